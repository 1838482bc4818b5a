use std::time::Instant;

use control::State;
use model::Id;
use tokio::time::timeout;

use super::*;
use crate::elections::{LeaderProbe, probe_leader};
use crate::testing::{Cluster, cut_off, large_secret, member, secret, secrets};
use crate::{ChangeError, StateEvent};
use crate::{Key, Settings};

async fn add(log: &Log, number: u128) -> Result<Arc<[Event]>, ProposeError> {
    log.propose(secret(&State::default(), number)).await
}

#[tokio::test]
async fn committed_transactions_are_visible_after_a_barrier() {
    let cluster = Cluster::of(3).await;
    let events = add(&cluster.leader().await, 7).await.unwrap();
    assert_eq!(events.len(), 1);
    for log in cluster.followers().await {
        log.barrier().await.unwrap();
        assert_eq!(secrets(&log), [7].map(Id::new));
    }
}

#[tokio::test]
async fn a_follower_names_the_leader() {
    let cluster = Cluster::of(2).await;
    let follower = cluster.followers().await.remove(0);
    let leader = member(cluster.leader().await.id);
    let error = add(&follower, 7).await.unwrap_err();
    assert_eq!(error, Unavailable::NotLeader { leader }.into());
}

#[tokio::test]
async fn any_manager_submits_transactions_and_reads_them() {
    let cluster = Cluster::of(3).await;
    for (log, number) in cluster.followers().await.iter().zip([7, 8]) {
        let transaction = secret(&State::default(), number);
        log.submit(transaction.clone()).await.unwrap();
        assert!(secrets(log).contains(&Id::new(number)));
        log.submit(transaction).await.unwrap();
        let other = secret(&State::default(), number);
        let refusal = log.submit(other).await.unwrap_err();
        assert_eq!(refusal.to_string(), "update out of sequence");
    }
}

#[tokio::test]
async fn the_next_leader_commits_what_was_submitted_while_the_last_one_ended() {
    let cluster = Cluster::of(3).await;
    let follower = cluster.followers().await.remove(0);
    cluster.kill(cluster.leader().await.id);
    follower.submit(secret(&State::default(), 7)).await.unwrap();
    assert_eq!(secrets(&follower), [7].map(Id::new));
}

#[tokio::test]
async fn an_interrupted_promotion_gives_no_vote_until_it_is_repeated() {
    let cluster = Cluster::of(2).await;
    let leader = cluster.leader().await;
    cluster.open(3).await.unwrap();
    leader.add(member(3)).await.unwrap();
    // Polled once, it writes the joint membership only.
    let change = openraft::ChangeMembers::AddVoterIds([3].into());
    tokio::select! {
        biased;
        _ = leader.raft.change_membership(change, true) => panic!("it needs the others"),
        () = std::future::ready(()) => {}
    }
    add(&leader, 7).await.unwrap();
    let voters = || leader.members().iter().filter(|it| it.votes).count();
    assert_eq!(voters(), 2);
    leader.promote(3).await.unwrap();
    assert_eq!(voters(), 3);
    cluster.kill(leader.id);
    add(&cluster.leader().await, 8).await.unwrap();
}

#[tokio::test]
async fn an_unconfirmed_manager_proposes_nothing() {
    let cluster = Cluster::of(1).await;
    let leader = cluster.leader().await;
    let envelope = crate::wire::Envelope {
        to: leader.id,
        request: Request::Propose(secret(&State::default(), 7)),
    };
    let request = crate::wire::encode(Format::NEWEST, "Envelope", &envelope);
    leader.handle_unconfirmed(Format::NEWEST, &request).await;
    assert_eq!(secrets(&leader), []);
    leader.handle(Format::NEWEST, &request).await;
    assert_eq!(secrets(&leader), [Id::new(7)]);
}

#[tokio::test]
async fn a_leader_that_transfers_its_leadership_becomes_a_follower() {
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    leader.transfer_leadership().await;
    let next = cluster.leader().await;
    assert_ne!(next.id, leader.id);
    leader.submit(secret(&State::default(), 7)).await.unwrap();
}

#[tokio::test]
async fn leader_knows_which_followers_are_silent() {
    let cluster = Cluster::of(2).await;
    let leader = cluster.leader().await;
    let follower = cluster.followers().await[0].id;
    let begin = Instant::now();
    add(&leader, 7).await.unwrap();
    assert!(leader.contacts.silence(follower).unwrap() <= begin.elapsed());
    cluster.kill(follower);
    let silent = async {
        while leader.contacts.silence(follower).unwrap() < LEASE {
            time::sleep(LEASE / 10).await;
        }
    };
    timeout(100 * LEASE, silent).await.unwrap();
}

#[tokio::test]
async fn a_busy_leader_can_transfer_its_leadership() {
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let busy = leader.clone();
    let work = tokio::spawn(async move {
        for number in 1.. {
            busy.submit(secret(&State::default(), number))
                .await
                .unwrap();
        }
    });
    leader.transfer_leadership().await;
    assert_ne!(cluster.leader().await.id, leader.id);
    assert!(!work.is_finished(), "nothing was refused");
    work.abort();
}

#[tokio::test]
async fn a_transaction_that_does_not_fit_is_refused_and_changes_nothing() {
    let cluster = Cluster::of(1).await;
    let leader = cluster.leader().await;
    let mut events = leader.events();
    add(&leader, 7).await.unwrap();
    let error = add(&leader, 7).await.unwrap_err();
    assert_eq!(error.to_string(), "update out of sequence");
    add(&leader, 8).await.unwrap();
    for number in [7, 8] {
        let Some(StateEvent::Applied(events)) = events.next().await else {
            panic!("there is news");
        };
        let id = events[0].after.as_ref().unwrap().id();
        assert_eq!(id, Id::new(number));
    }
}

#[tokio::test]
async fn proposals_of_many_are_all_answered() {
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let adding = (0..500).map(|number| {
        let leader = leader.clone();
        tokio::spawn(async move { add(&leader, number).await.unwrap() })
    });
    for added in adding.collect::<Vec<_>>() {
        added.await.unwrap();
    }
    assert_eq!(secrets(&leader).len(), 500);
}

#[tokio::test]
async fn an_entry_that_takes_longer_than_a_heartbeat_arrives() {
    let cluster = Cluster::of(2).await;
    let transaction = large_secret(&State::default(), 7, 400_000);
    cluster.leader().await.propose(transaction).await.unwrap();
}

#[tokio::test]
async fn distant_members_keep_their_leader() {
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let mut leadership = leader.leadership();
    let before = leadership.borrow_and_update().clone();
    cluster.delay(Duration::from_millis(150));
    let changed = timeout(Duration::from_secs(3), leadership.changed()).await;
    assert!(changed.is_err(), "{:?}", leadership.borrow());
    add(&leader, 7).await.unwrap();
    assert_eq!(*leadership.borrow(), before);
}

#[tokio::test]
async fn another_leads_within_two_seconds_after_the_leader_has_gone() {
    let cluster = Cluster::of(3).await;
    let old = cluster.leader().await;
    add(&old, 7).await.unwrap();
    let begin = Instant::now();
    cluster.cut(old.id);
    let new = cluster.leader().await;
    add(&new, 8).await.unwrap();
    assert!(
        begin.elapsed() < Duration::from_secs(2),
        "{:?}",
        begin.elapsed()
    );
    assert_eq!(secrets(&new), [7, 8].map(Id::new));
    cluster.heal();
    old.barrier().await.unwrap();
    assert_eq!(secrets(&old), [7, 8].map(Id::new));
}

#[tokio::test]
async fn followers_become_candidates_in_turn_after_the_leaders_process_has_ended() {
    let cluster = Cluster::of(3).await;
    let (old, followers) = (cluster.leader().await, cluster.followers().await);
    let way = (&*old.transport, Format::NEWEST);
    assert_eq!(
        probe_leader(&followers[0].raft, way).await,
        LeaderProbe::Leads
    );
    cluster.kill(old.id);
    for (log, place) in followers.iter().zip(0..) {
        let found = probe_leader(&log.raft, (&*log.transport, Format::NEWEST)).await;
        assert_eq!(found, LeaderProbe::Ended(place));
    }
    add(&cluster.leader().await, 7).await.unwrap();
}

#[tokio::test]
async fn the_log_survives_a_restart_of_all_managers() {
    let cluster = Cluster::of(3).await;
    add(&cluster.leader().await, 7).await.unwrap();
    for id in 1..=3 {
        cluster.close(id).await;
    }
    for id in 1..=3 {
        cluster.open(id).await.unwrap();
    }
    let leader = cluster.leader().await;
    assert_eq!(
        (secrets(&leader), leader.members().len()),
        (vec![Id::new(7)], 3)
    );
    add(&leader, 8).await.unwrap();
}

#[tokio::test]
async fn a_manager_that_restarts_without_a_quorum_knows_the_last_changes() {
    let cluster = Cluster::of(2).await;
    let leader = cluster.leader().await;
    for number in [7, 8] {
        add(&leader, number).await.unwrap();
    }
    for id in 1..=2 {
        cluster.close(id).await;
    }
    let alone = cluster.open(leader.id).await.unwrap();
    assert!(secrets(&alone).contains(&Id::new(7)));
    let tentative = alone.tentative_state().unwrap();
    assert!(tentative.get::<control::Secret>(Id::new(8)).is_some());
}

#[tokio::test]
async fn acknowledged_transactions_survive_a_kill() {
    let cluster = Cluster::of(1).await;
    add(&cluster.leader().await, 7).await.unwrap();
    // A copy of the files at this moment is what a killed process leaves.
    let (killed, copy) = (cluster.directory(1), cluster.directory(2));
    std::fs::create_dir(&copy).unwrap();
    for file in std::fs::read_dir(&killed).unwrap() {
        let file = file.unwrap();
        std::fs::copy(file.path(), copy.join(file.file_name())).unwrap();
    }
    cluster.close(1).await;
    std::fs::remove_dir_all(&killed).unwrap();
    std::fs::rename(copy, killed).unwrap();
    cluster.open(1).await.unwrap();
    assert_eq!(secrets(&cluster.leader().await), [Id::new(7)]);
}

#[tokio::test]
async fn a_minority_refuses_within_three_seconds_and_says_why() {
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let followers = cluster.followers().await;
    followers.iter().for_each(|log| cluster.cut(log.id));
    for log in [&leader, &followers[0]] {
        let begin = Instant::now();
        // A follower that is cut off keeps its leader, so `propose` would only name that.
        let writing = log.submit(secret(&State::default(), 7));
        let (written, read) = tokio::join!(writing, log.barrier());
        assert_eq!(read, Err(Unavailable::NoQuorum));
        let text = written.unwrap_err().to_string();
        assert!(text.ends_with("Make sure more than half of the managers are online."));
        assert!(begin.elapsed() < QUORUM_TIMEOUT + Duration::from_millis(500));
    }
    cluster.heal();
    // Not `propose`: the old leader may regain a follower just before the other one is elected.
    let leader = cluster.leader().await;
    leader.submit(secret(&State::default(), 8)).await.unwrap();
}

#[tokio::test]
async fn a_member_that_lacks_purged_entries_gets_a_snapshot() {
    let cluster = Cluster::of(1).await;
    let leader = cluster.leader().await;
    add(&leader, 7).await.unwrap();
    cut_off(&leader).await.unwrap();

    let new = cluster.open(2).await.unwrap();
    let mut events = new.events();
    leader.add(member(2)).await.unwrap();
    leader.promote(2).await.unwrap();
    assert!(matches!(events.next().await, Some(StateEvent::Lagged)));
    assert_eq!(secrets(&new), [7].map(Id::new));

    cluster.close(1).await;
    cluster.open(1).await.unwrap();
    assert_eq!(secrets(&cluster.leader().await), [Id::new(7)]);
}

#[tokio::test]
async fn follower_that_is_restored_from_an_older_copy_catches_up() {
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let id = cluster.followers().await[0].id;
    let file = cluster.directory(id).join("log");
    cluster.close(id).await;
    let older = std::fs::read(&file).unwrap();
    let follower = cluster.open(id).await.unwrap();
    add(&leader, 7).await.unwrap();
    follower.barrier().await.unwrap();
    cluster.close(id).await;
    std::fs::write(&file, older).unwrap();
    let follower = cluster.open(id).await.unwrap();
    follower.barrier().await.unwrap();
    assert_eq!(secrets(&follower), [Id::new(7)]);
    add(&leader, 8).await.unwrap();
}

#[tokio::test]
async fn panic_of_openraft_is_a_fault_after_which_the_log_opens() {
    let cluster = Cluster::of(1).await;
    let leader = cluster.leader().await;
    add(&leader, 7).await.unwrap();
    leader
        .raft
        .external_request(|_| panic!("an injected fault"));
    timeout(QUORUM_TIMEOUT, leader.fault()).await.unwrap();
    timeout(QUORUM_TIMEOUT, cluster.close(1)).await.unwrap();
    cluster.open(1).await.unwrap();
    assert_eq!(secrets(&cluster.leader().await), [Id::new(7)]);
}

#[tokio::test]
async fn a_learner_that_is_behind_does_not_become_a_voter() {
    let cluster = Cluster::of(1).await;
    let leader = cluster.leader().await;
    leader.add(member(2)).await.unwrap();
    assert_eq!(leader.promote(2).await, Err(ChangeError::Behind(2)));
    assert_eq!(leader.demote(1).await, Err(ChangeError::Last));
    leader.remove(2).await.unwrap();
    assert_eq!(leader.members().len(), 1);
    add(&leader, 7).await.unwrap();
}

#[tokio::test]
async fn the_others_elect_a_leader_after_the_leader_is_removed() {
    let cluster = Cluster::of(3).await;
    let old = cluster.leader().await;
    old.remove(old.id).await.unwrap();
    cluster.close(old.id).await;
    let new = cluster.leader().await;
    add(&new, 7).await.unwrap();
    assert_eq!(new.members().len(), 2);
}

#[tokio::test]
async fn a_log_of_large_entries_stays_short() {
    let cluster = Cluster::of(1).await;
    let leader = cluster.leader().await;
    for number in 1..41 {
        let transaction = large_secret(&leader.state().borrow().state, number, 300_000);
        leader.propose(transaction).await.unwrap();
    }
    let file = cluster.directory(1).join("log");
    let is_short = || std::fs::metadata(&file).unwrap().len() < 8 << 20;
    let mut metrics = leader.raft.metrics();
    metrics.wait_for(|now| now.purged.is_some()).await.unwrap();
    // Purged entries are removed from the file with the next write.
    let deadline = Instant::now() + Duration::from_secs(20);
    for number in 41.. {
        if is_short() {
            break;
        }
        assert!(Instant::now() < deadline, "{:?}", std::fs::metadata(&file));
        add(&leader, number).await.unwrap();
        time::sleep(Duration::from_millis(50)).await;
    }
    let before = secrets(&leader);
    cluster.close(1).await;
    let log = cluster.open(1).await.unwrap();
    log.barrier().await.unwrap();
    assert_eq!(secrets(&log), before);
}

#[tokio::test]
async fn a_member_that_is_cut_off_does_not_raise_its_term() {
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let raise = Transaction {
        format: Some(Format::NEWEST),
        ..secret(&State::default(), 7)
    };
    leader.submit(raise).await.unwrap();
    let follower = cluster.followers().await.remove(0);
    follower.barrier().await.unwrap();
    cluster.cut(follower.id);
    let term = follower.raft.metrics().borrow().current_term;
    // This takes longer than two election timeouts.
    assert_eq!(follower.barrier().await, Err(Unavailable::NoQuorum));
    assert_eq!(follower.raft.metrics().borrow().current_term, term);
    cluster.heal();
    cluster.cut(cluster.leader().await.id);
    add(&cluster.leader().await, 8).await.unwrap();
}

#[tokio::test]
async fn after_a_new_key_the_former_one_opens_no_file() {
    let cluster = Cluster::of(1).await;
    let log = cluster.leader().await;
    add(&log, 7).await.unwrap();
    cut_off(&log).await.unwrap();
    add(&log, 8).await.unwrap();
    let (former, key) = (cluster.settings(1), Key::new(&[8; Key::LENGTH]));
    log.rekey(key.clone().or(former.key.clone())).await.unwrap();
    add(&log, 9).await.unwrap();
    cluster.close(1).await;
    assert!(cluster.open(1).await.is_err());
    cluster.open_with(Settings { key, ..former }).await.unwrap();
    assert_eq!(secrets(&cluster.leader().await), [7, 8, 9].map(Id::new));
}
