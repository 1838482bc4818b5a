//! Recovery of a log that has lost its quorum for good, and creation of a log from a backup.

use std::collections::{BTreeMap, BTreeSet};

use control::{State, Transaction};

use crate::disk::DiskError;
use crate::events::{Committed, Publisher};
use crate::journal::Journal;
use crate::machine::Machine;
use crate::start::Settings;
use crate::transport::Member;
use crate::wire::{LogId, Membership};

/// Makes `member` the only member of the log in its files, which must be closed. The log keeps all its entries,
/// committed or not, and then applies `change`.
///
/// `member` has a new identifier, so that late messages of the old members are not for it. The old members must never
/// form a quorum again: they would be a second cluster.
///
/// # Errors
/// When the files cannot be read, are damaged, or are empty. They are unchanged then.
pub fn force_new_cluster(
    settings: &Settings,
    member: &Member,
    change: impl FnOnce(&State) -> Option<Transaction>,
) -> Result<(), DiskError> {
    let store = settings.store()?;
    let journal = Journal::open(store.clone())?;
    let mut machine = Machine::open(store, Publisher::new())?;
    machine.check(&journal)?;
    machine.replay(journal.after(machine.applied())?);
    reset(settings, &journal, machine, member, change)
}

/// Creates a log from the state of another one, with `member` as the only member, and applies `change`. Its directory
/// must be empty.
///
/// # Errors
/// When the files cannot be written.
pub fn restore(
    settings: &Settings,
    member: &Member,
    before: Committed,
    change: impl FnOnce(&State) -> Option<Transaction>,
) -> Result<(), DiskError> {
    let store = settings.store()?;
    let journal = Journal::open(store.clone())?;
    let mut machine = Machine::open(store, Publisher::new())?;
    machine.replace_state(before);
    reset(settings, &journal, machine, member, change)
}

fn reset(
    settings: &Settings,
    journal: &Journal,
    mut machine: Machine,
    member: &Member,
    change: impl FnOnce(&State) -> Option<Transaction>,
) -> Result<(), DiskError> {
    let last = machine.applied();
    let last = last.ok_or_else(|| machine.missing())?;
    let at = LogId::new(last.leader_id, last.index + 1);
    let nodes = BTreeMap::from([(member.id, member.address.clone())]);
    let alone = openraft::Membership::new(vec![BTreeSet::from([member.id])], nodes);
    machine.reset(
        at,
        Membership::new(Some(at), alone),
        &*settings.host,
        change,
    )?;
    journal.reset(at)
}

#[cfg(test)]
mod tests {
    use control::{Draft, Time};
    use model::Id;

    use super::*;
    use crate::Backup;
    use crate::testing::{Cluster, member, secret, secrets};

    #[tokio::test]
    async fn the_last_manager_continues_alone_with_the_whole_state() {
        let cluster = Cluster::of(3).await;
        let leader = cluster.leader().await;
        for number in [7, 8] {
            leader
                .submit(secret(&State::default(), number))
                .await
                .unwrap();
        }
        let left = cluster.followers().await.remove(0);
        left.barrier().await.unwrap();
        for id in 1..=3 {
            cluster.close(id).await;
        }
        let settings = cluster.settings(left.id());
        let change = |state: &State| {
            let mut draft = Draft::new(state, Time::default(), 9);
            draft.remove::<control::Secret>(Id::new(7));
            draft.finish()
        };
        force_new_cluster(&settings, &member(4), change).unwrap();
        std::fs::rename(cluster.directory(left.id()), cluster.directory(4)).unwrap();
        let log = cluster.open(4).await.unwrap();
        log.submit(secret(&State::default(), 10)).await.unwrap();
        assert_eq!(secrets(&log), [8, 10].map(Id::new));
        assert_eq!(log.members().len(), 1);
    }

    #[tokio::test]
    async fn a_new_log_starts_from_a_backup() {
        let cluster = Cluster::of(1).await;
        let leader = cluster.leader().await;
        leader.submit(secret(&State::default(), 7)).await.unwrap();
        let backup = Backup::new(&leader.state().borrow());
        cluster.close(1).await;
        let before = backup.open().unwrap();
        restore(&cluster.settings(4), &member(4), before, |_| None).unwrap();
        let log = cluster.open(4).await.unwrap();
        log.submit(secret(&State::default(), 8)).await.unwrap();
        assert_eq!(secrets(&log), [7, 8].map(Id::new));
    }

    #[test]
    fn a_new_cluster_cannot_be_forced_from_an_empty_directory() {
        let settings = Cluster::new().settings(1);
        assert!(force_new_cluster(&settings, &member(1), |_| None).is_err());
    }
}
