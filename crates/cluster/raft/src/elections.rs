//! Election timeouts.
//!
//! openraft 0.9 draws its election timeout once per process, and checks it every 150 ms: two members with the same
//! timeout split every vote, for ever. So its timer is off, and this one draws each timeout anew. When the leader's
//! process has ended, followers do not draw: they become candidates one after the other, those with a slow disk last. As
//! leaders they would delay all changes.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use formats::Format;
use openraft::{RaftMetrics, ServerState};
use tokio::sync::watch;
use tokio::time::{self, Instant};

use crate::durable::Durable;
use crate::host::Host;
use crate::transport::{Transport, Unreachable};
use crate::wire::{Raft, Request};
use crate::write_format::WriteFormat;
use crate::{leadership, network, pre_vote};

/// How long members grant no vote after a message of a leader.
pub(crate) const VOTE_LEASE: Duration = Duration::from_millis(200);
/// How long a leader may be silent until others ask for votes, if its process may still run.
pub(crate) const LEASE: Duration = Duration::from_millis(600);
/// Time between two messages of a leader.
pub(crate) const HEARTBEAT: Duration = Duration::from_millis(100);
/// Minimum of the random part of the timeout; the maximum is twice as long.
const SPREAD: Duration = Duration::from_millis(300);

/// Time without a heartbeat after which the leader is asked whether it still leads.
const PROBE_DELAY: Duration = Duration::from_millis(150);
/// Time between the candidacies of one follower and the next after the leader's process has ended.
const CANDIDATE_INTERVAL: Duration = Duration::from_millis(50);

/// Most terms that a candidate skips at once.
const MAX_TERMS: u64 = 16;

/// A disk that takes longer for a write is slow.
const SLOW_WRITE: Duration = Duration::from_millis(20);
/// Longest time by which a slow disk delays a candidacy.
const MAX_DISK_DELAY: Duration = Duration::from_millis(500);

/// Starts an election whenever `leader_seen` has not changed for the timeout: it signals messages of a leader, or of a
/// candidate that got this member's vote. `refused` is the term of a candidate that cannot lead, since it lacks entries of this member:
/// this one becomes a candidate at once, if the leader does not lead any more. Ends with openraft.
pub(crate) async fn run(
    raft: Raft,
    (transport, host): (Arc<dyn Transport>, Arc<dyn Host>),
    (write_format, durable): (WriteFormat, Durable),
    (mut leader_seen, mut refused): (watch::Receiver<Option<Instant>>, watch::Receiver<u64>),
) {
    let spread = || spread(host.random()) + disk_delay(durable.write_time());
    let mut metrics = raft.metrics();
    let is_only_voter = metrics.borrow().membership_config.voter_ids().count() == 1;
    let mut timeout = if is_only_voter {
        Duration::ZERO
    } else {
        LEASE + spread()
    };
    loop {
        let follows = metrics.wait_for(|now| now.state != ServerState::Leader);
        if !follows
            .await
            .is_ok_and(|now| now.state != ServerState::Shutdown)
            || metrics.has_changed().is_err()
        {
            return;
        }
        tokio::select! {
            seen = leader_seen.changed() => match seen {
                Ok(()) => timeout = LEASE + spread(),
                Err(_) => return,
            },
            () = elected(raft.metrics()) => {}
            term = refused.changed() => {
                if term.is_err() {
                    return;
                }
                let term = *refused.borrow_and_update();
                let probe = probe_leader(&raft, (&*transport, write_format.spoken()));
                let probed = time::timeout(PROBE_DELAY, probe).await;
                if probed == Ok(LeaderProbe::Leads) {
                    timeout = LEASE + spread();
                    continue;
                }
                // The other one votes for a later term than its own.
                let own = metrics.borrow().current_term;
                for _ in 0..(term + 1).saturating_sub(own).clamp(1, MAX_TERMS) {
                    if raft.trigger().elect().await.is_err() {
                        return;
                    }
                }
                timeout = spread();
            }
            still_leads = leader_timeout(&raft, (&*transport, write_format.spoken()), (timeout, &durable)) => {
                if still_leads {
                    timeout = LEASE + spread();
                    continue;
                }
                // openraft ignores this on learners and leaders.
                if raft.trigger().elect().await.is_err() {
                    return;
                }
                timeout = spread();
            }
        }
    }
}

/// Returns when this member is the leader, or openraft has ended.
async fn elected(mut metrics: watch::Receiver<RaftMetrics<u64, String>>) {
    let _ = metrics
        .wait_for(|now| matches!(now.state, ServerState::Leader | ServerState::Shutdown))
        .await;
}

/// Result of a request to a silent leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaderProbe {
    /// It is the leader: openraft sends no heartbeats while large entries are on their way.
    Leads,
    /// Its process has ended. The number is this follower's position among the candidates, from 0.
    Ended(u32),
    /// It does not answer, or is not the leader.
    NoAnswer,
}

/// Returns after `timeout` and a pre-vote, or earlier if the leader's process has ended; `true` if the leader still leads.
async fn leader_timeout(
    raft: &Raft,
    transport: (&dyn Transport, Format),
    (timeout, durable): (Duration, &Durable),
) -> bool {
    let begin = Instant::now();
    time::sleep(timeout.min(PROBE_DELAY)).await;
    let mut reaching = pin!(pre_vote::reaches_quorum(raft, transport));
    let mut probing = pin!(probe_leader(raft, transport));
    let probed = time::timeout_at(begin + timeout, async {
        let (probed, is_connected) = tokio::select! {
            biased;
            is_connected = &mut reaching => (probing.await, is_connected),
            probed = &mut probing => (probed, probed == LeaderProbe::Leads || reaching.await),
        };
        // A firewall that cuts this member off may refuse connections, too.
        (is_connected || probed == LeaderProbe::Leads).then_some(probed)
    });
    let probed = probed.await.ok().flatten().unwrap_or(LeaderProbe::NoAnswer);
    let limit = match probed {
        LeaderProbe::Leads => return true,
        LeaderProbe::Ended(place) => {
            // The others may have heard from the leader one heartbeat later.
            let lease = VOTE_LEASE + HEARTBEAT;
            lease + CANDIDATE_INTERVAL * place + disk_delay(durable.write_time())
        }
        LeaderProbe::NoAnswer => timeout,
    };
    time::sleep_until(begin + limit.min(timeout)).await;
    while probed == LeaderProbe::NoAnswer && !pre_vote::is_granted(raft, transport).await {
        time::sleep(timeout.clamp(HEARTBEAT, SPREAD)).await;
    }
    false
}

/// Asks the leader whether it still leads.
pub(crate) async fn probe_leader(raft: &Raft, transport: (&dyn Transport, Format)) -> LeaderProbe {
    let now = raft.metrics().borrow().clone();
    let leader = now.current_leader;
    let Some(leader) = leader.and_then(|leader| leadership::member(&now, leader)) else {
        return LeaderProbe::NoAnswer;
    };
    match network::ask(transport, &leader, Request::Presence)
        .answer()
        .await
    {
        Ok(Some(true)) => return LeaderProbe::Leads,
        Ok(_) | Err(Unreachable::Failed(_)) => return LeaderProbe::NoAnswer,
        Err(Unreachable::Refused) => {}
    }
    let voters = now.membership_config.voter_ids();
    let before = voters.filter(|voter| *voter != leader.id && *voter < now.id);
    LeaderProbe::Ended(u32::try_from(before.count()).unwrap_or(u32::MAX))
}

/// The delay of a candidate whose disk takes so long for a write: four times as long, if it is slow.
fn disk_delay(write: Duration) -> Duration {
    if write < SLOW_WRITE {
        return Duration::ZERO;
    }
    (write * 4).min(MAX_DISK_DELAY)
}

/// A random duration between one and two times [`SPREAD`].
fn spread(random: u128) -> Duration {
    let part = u32::try_from(random >> 112).unwrap_or_default();
    SPREAD + SPREAD * part / (1 << 16)
}
