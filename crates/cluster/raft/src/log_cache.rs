//! The end of the log in memory.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::record::Record;
use crate::wire::{Entry, LogId, Vote};

/// Entries and facts that need not be read from the file.
#[derive(Debug, Default)]
pub(crate) struct LogCache {
    /// Entries with their sizes in bytes: the state machine and other members are about to read them.
    entries: BTreeMap<u64, (usize, Entry)>,
    /// Index of the next entry.
    pub(crate) next: u64,
    pub(crate) vote: Option<Vote>,
    /// Written with the next records, or when the log is idle: if it is lost, the next leader sends it again.
    pub(crate) committed: Option<LogId>,
    /// The last entry that was purged because a snapshot has it.
    pub(crate) purged: Option<LogId>,
}

impl LogCache {
    pub(crate) fn apply(&mut self, record: Record, size: usize) {
        match record {
            Record::Vote(vote) => self.vote = Some(vote),
            Record::Committed(committed) => self.committed = committed,
            Record::Entry(entry) => {
                let index = entry.log_id.index;
                self.truncate(index);
                self.entries.insert(index, (size, entry));
                self.next = index + 1;
            }
            Record::Cut(since) => self.truncate(since),
            Record::Purged(upto) => {
                self.begin_at(upto.index + 1);
                self.next = self.next.max(upto.index + 1);
                self.purged = Some(upto);
            }
        }
    }

    fn truncate(&mut self, since: u64) {
        self.entries.split_off(&since);
        self.next = since;
    }

    pub(crate) fn begin_at(&mut self, index: u64) {
        self.entries = self.entries.split_off(&index);
    }

    /// Whether a range can be read without the file.
    pub(crate) fn has(&self, range: &Range<u64>) -> bool {
        let first = self.entries.keys().next().unwrap_or(&self.next);
        *first <= range.start
    }

    /// Entries of a range that are in memory, up to the one that reaches `most` bytes, and the index of the first one.
    /// All before it are on disk.
    pub(crate) fn read(&self, Range { start, end }: Range<u64>, most: usize) -> (u64, Vec<Entry>) {
        let first = self.entries.keys().next().copied().unwrap_or(end);
        let begin = first.clamp(start, end);
        let mut bytes = 0;
        let entries = self
            .entries
            .range(begin..end)
            .map_while(|(_, (size, entry))| {
                let room = bytes < most;
                bytes += size;
                room.then(|| entry.clone())
            });
        (begin, entries.collect())
    }
}
