use std::fs;
use std::path::Path;
use std::time::Duration;

use openraft::storage::RaftLogStorage as _;
use openraft::testing::{StoreBuilder, Suite};
use tempfile::TempDir;

use super::*;
use crate::OpenError;
use crate::journal::Journal;
use crate::testing::{Cluster, cut_off, secret, store};
use crate::writer::Writer;

struct Builder;

impl StoreBuilder<Types, Writer, Machine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, Writer, Machine), StorageError> {
        let directory = TempDir::new().unwrap();
        let store = store(directory.path())?;
        let journal = Journal::open(store.clone())?;
        let machine = Machine::open(store, Publisher::new())?;
        Ok((directory, Writer::start(u64::MAX, journal), machine))
    }
}

#[tokio::test]
async fn entries_are_kept_until_a_snapshot_on_disk_has_them() {
    let directory = TempDir::new().unwrap();
    let journal = Journal::open(store(directory.path()).unwrap()).unwrap();
    let machine = Machine {
        applied: Some(LogId::new(CommittedLeaderId::new(1, 1), 7)),
        ..Machine::open(journal.store().clone(), Publisher::new()).unwrap()
    };
    let mut writer = Writer::start(1, journal.clone());
    writer.set_saved(machine.saved());
    let upto = machine.applied.unwrap();
    let early = tokio::time::timeout(Duration::from_millis(100), writer.purge(upto));
    assert!(early.await.is_err() && journal.purged().is_none());
    machine.save().unwrap();
    writer.purge(upto).await.unwrap();
    assert_eq!(journal.purged(), Some(upto));
}

#[test]
fn the_storage_passes_the_test_suite_of_openraft() {
    Suite::test_all(Builder).unwrap();
}

/// A closed manager with a snapshot and a log of later entries.
async fn closed() -> Cluster {
    let cluster = Cluster::of(1).await;
    let leader = cluster.leader().await;
    let transaction = secret(&State::default(), 7);
    leader.propose(transaction).await.unwrap();
    cut_off(&leader).await.unwrap();
    cluster.close(1).await;
    cluster
}

async fn error_after(damage: impl FnOnce(&Path)) -> OpenError {
    let cluster = closed().await;
    damage(&cluster.directory(1));
    cluster.open(1).await.unwrap_err()
}

fn text(error: &dyn std::error::Error) -> String {
    let cause = error.source().map(text).unwrap_or_default();
    format!("{error}: {cause}")
}

#[tokio::test]
async fn a_snapshot_that_is_not_what_was_written_is_named() {
    let error = error_after(|directory| {
        let path = directory.join("snapshot");
        let mut bytes = fs::read(&path).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        fs::write(path, bytes).unwrap();
    });
    assert!(text(&error.await).contains("1/snapshot is damaged"));
}

#[tokio::test]
async fn a_missing_snapshot_is_not_taken_for_an_empty_state() {
    let error = error_after(|directory| fs::remove_file(directory.join("snapshot")).unwrap());
    assert!(text(&error.await).contains("1/snapshot is missing or too old"));
}

#[tokio::test]
async fn a_missing_log_is_not_taken_for_a_new_one() {
    let error = error_after(|directory| fs::remove_file(directory.join("log")).unwrap());
    assert!(text(&error.await).contains("1/log is missing or too old"));
}

#[tokio::test]
async fn files_belong_to_one_log_at_a_time() {
    let cluster = Cluster::of(1).await;
    let error = cluster.open(1).await.unwrap_err();
    assert!(text(&error).contains("resource busy"), "{}", text(&error));
}
