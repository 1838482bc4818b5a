use std::fs;
use std::path::PathBuf;

use openraft::{CommittedLeaderId, EntryPayload};
use tempfile::TempDir;

use super::*;
use crate::journal::Journal;
use crate::testing::store;
use crate::wire::{LogId, Vote};

struct Files(TempDir);

impl Files {
    fn new() -> Self {
        Self(TempDir::new().unwrap())
    }

    fn open(&self) -> Result<Journal, DiskError> {
        Journal::open(store(self.0.path())?)
    }

    fn path(&self) -> PathBuf {
        self.0.path().join(FILE)
    }

    fn change(&self, change: impl FnOnce(&mut Vec<u8>)) {
        let mut content = fs::read(self.path()).unwrap();
        change(&mut content);
        fs::write(self.path(), content).unwrap();
    }
}

fn id(term: u64, index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(term, 1), index)
}

/// Writes entries of a term, each in a batch of its own.
fn write(journal: &Journal, term: u64, range: Range<u64>) {
    for index in range {
        let entry = Entry {
            log_id: id(term, index),
            payload: EntryPayload::Blank,
        };
        journal.write(&[journal.append(vec![entry])]).unwrap();
    }
}

/// The terms of all entries.
fn terms(journal: &Journal) -> Vec<u64> {
    let all = journal.after(None).unwrap();
    all.iter().map(|it| it.log_id.leader_id.term).collect()
}

#[test]
fn records_survive_a_restart() {
    let files = Files::new();
    let journal = files.open().unwrap();
    assert!(journal.is_new());
    write(&journal, 1, 0..6);
    let vote = Vote::new(2, 7);
    journal
        .write(&[journal.truncate(3), journal.save_vote(vote)])
        .unwrap();
    write(&journal, 2, 3..5);
    journal.write(&[journal.purge(id(1, 0))]).unwrap();
    let check = |journal: Journal| {
        assert_eq!(terms(&journal), [1, 1, 2, 2]);
        assert_eq!(journal.last().unwrap(), Some(id(2, 4)));
        assert_eq!(journal.purged(), Some(id(1, 0)));
        assert_eq!(journal.vote(), Some(vote));
        // Entries are read from the file from here on.
        journal.commit(Some(id(2, 4)), 5);
        journal.commit(Some(id(2, 4)), 5);
        assert_eq!(terms(&journal), [1, 1, 2, 2]);
        assert_eq!(journal.last().unwrap(), Some(id(2, 4)));
    };
    check(journal);
    check(files.open().unwrap());
}

#[test]
fn replaced_entries_are_not_read() {
    let files = Files::new();
    let journal = files.open().unwrap();
    let entry = |term, index| Entry {
        log_id: id(term, index),
        payload: EntryPayload::Blank,
    };
    let first = journal.append((0..5).map(|index| entry(1, index)).collect());
    journal.write(&[first]).unwrap();
    journal.write(&[journal.truncate(2)]).unwrap();
    write(&journal, 2, 2..5);
    journal.commit(Some(id(2, 4)), 5);
    journal.commit(Some(id(2, 4)), 5);
    for most in 1..20 {
        let some = journal.entries(0..5, most).unwrap();
        let terms: Vec<_> = some.iter().map(|it| it.log_id.leader_id.term).collect();
        assert!([1, 1, 2, 2, 2].starts_with(&terms), "{most}: {terms:?}");
    }
}

#[test]
fn a_torn_frame_counts_as_never_written() {
    let tears: [fn(&mut Vec<u8>); 3] = [
        |content| content.truncate(3 * SECTOR - 1),
        |content| content[2 * SECTOR..].fill(0),
        |content| content[2 * SECTOR + 20..].fill(0),
    ];
    for tear in tears {
        let files = Files::new();
        write(&files.open().unwrap(), 1, 0..3);
        files.change(tear);
        let journal = files.open().unwrap();
        assert_eq!(terms(&journal), [1, 1]);
        write(&journal, 2, 2..4);
        drop(journal);
        assert_eq!(terms(&files.open().unwrap()), [1, 1, 2, 2]);
    }
}

#[test]
fn a_damaged_file_is_reported() {
    for place in [10, SECTOR + 10, 2 * SECTOR + 10] {
        let files = Files::new();
        write(&files.open().unwrap(), 1, 0..3);
        files.change(|content| content[place] ^= 1);
        let error = files.open().unwrap_err().to_string();
        assert!(error.contains("/log is damaged"), "{error}");
    }
    // A sector of zeros is damage if a frame follows it.
    let files = Files::new();
    write(&files.open().unwrap(), 1, 0..3);
    files.change(|content| content[SECTOR..2 * SECTOR].fill(0));
    files.open().unwrap_err();
}

#[test]
fn compaction_shortens_a_file_that_is_mostly_purged() {
    let files = Files::new();
    let journal = files.open().unwrap();
    journal
        .write(&[journal.save_vote(Vote::new(2, 7))])
        .unwrap();
    let entries = MIN_COMPACTION / SECTOR as u64;
    write(&journal, 1, 0..entries + 5);
    assert!(!journal.needs_compaction());
    journal.write(&[journal.purge(id(1, entries))]).unwrap();
    assert!(journal.needs_compaction());
    journal.compact().unwrap();
    assert_eq!(fs::metadata(files.path()).unwrap().len(), 6 * SECTOR as u64);
    write(&journal, 2, entries + 5..entries + 6);
    let check = |journal: Journal| {
        assert_eq!(terms(&journal), [1, 1, 1, 1, 2]);
        assert_eq!(journal.vote(), Some(Vote::new(2, 7)));
        journal.commit(journal.last().unwrap(), u64::MAX);
        journal.commit(journal.last().unwrap(), u64::MAX);
        assert_eq!(terms(&journal), [1, 1, 1, 1, 2]);
    };
    check(journal);
    check(files.open().unwrap());
}

#[test]
fn opening_the_log_writes_its_file_again() {
    let files = Files::new();
    write(&files.open().unwrap(), 1, 0..3);
    let inode = || std::os::unix::fs::MetadataExt::ino(&fs::metadata(files.path()).unwrap());
    let before = inode();
    assert_eq!(terms(&files.open().unwrap()), [1, 1, 1]);
    // The new file is synchronised before it replaces the old one.
    assert_ne!(inode(), before);
}
