//! Log entries and the vote, in a file that survives power loss.

use std::ops::{Bound, Range, RangeBounds};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use openraft::{OptionalSend, RaftLogReader};

use crate::disk::DiskError;
use crate::log_cache::LogCache;
use crate::record::Record;
use crate::record_batch::RecordBatch;
use crate::store::Store;
use crate::wal::Wal;
use crate::wire::{Entry, LogId, StorageError, Types, Vote};
use crate::write_format::WriteFormat;

/// The file, and the records that are about to be written to it. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Journal(Arc<Inner>);

/// A handle of the journal that does not keep its file open.
#[derive(Clone, Debug)]
pub(crate) struct WeakJournal(Weak<Inner>);

#[derive(Debug)]
struct Inner {
    store: Store,
    cache: Mutex<LogCache>,
    wal: Mutex<Wal>,
    write_format: WriteFormat,
}

impl Journal {
    pub(crate) fn open(store: Store) -> Result<Self, DiskError> {
        let mut cache = LogCache::default();
        let write_format = WriteFormat::new();
        let wal = Wal::open(&store, |record, size| {
            write_format.raise(record.raises().unwrap_or_default());
            cache.apply(record, size);
        })?;
        Ok(Self(Arc::new(Inner {
            store,
            cache: cache.into(),
            wal: wal.into(),
            write_format,
        })))
    }

    pub(crate) fn downgrade(&self) -> WeakJournal {
        WeakJournal(Arc::downgrade(&self.0))
    }

    #[cfg(test)]
    pub(crate) fn store(&self) -> &Store {
        &self.0.store
    }

    /// The format of new records.
    pub(crate) fn write_format(&self) -> &WriteFormat {
        &self.0.write_format
    }

    fn cache(&self) -> MutexGuard<'_, LogCache> {
        let cache = self.0.cache.lock();
        cache.unwrap_or_else(PoisonError::into_inner)
    }

    fn wal(&self) -> MutexGuard<'_, Wal> {
        let wal = self.0.wal.lock();
        wal.unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn vote(&self) -> Option<Vote> {
        self.cache().vote
    }

    /// The last entry that was purged because a snapshot has it.
    pub(crate) fn purged(&self) -> Option<LogId> {
        self.cache().purged
    }

    /// The last committed entry, as far as this manager knows.
    pub(crate) fn committed(&self) -> Option<LogId> {
        self.cache().committed
    }

    /// Index of the next entry.
    pub(crate) fn next(&self) -> u64 {
        self.cache().next
    }

    /// Whether nothing was ever written.
    pub(crate) fn is_new(&self) -> bool {
        let cache = self.cache();
        cache.vote.is_none() && cache.next == 0
    }

    pub(crate) fn missing(&self) -> DiskError {
        Wal::missing(&self.0.store)
    }

    /// The last entry, or the last purged one.
    pub(crate) fn last(&self) -> Result<Option<LogId>, DiskError> {
        let next = self.next();
        let last = self.entries(next.saturating_sub(1)..next, usize::MAX)?;
        Ok(last.first().map(|last| last.log_id).or(self.purged()))
    }

    /// All entries after `last`.
    pub(crate) fn after(&self, last: Option<LogId>) -> Result<Vec<Entry>, DiskError> {
        let first = last.map_or(0, |last| last.index + 1);
        self.entries(first..u64::MAX, usize::MAX)
    }

    /// Entries of a range, up to the one that reaches `most` bytes.
    pub(crate) fn entries(&self, range: Range<u64>, most: usize) -> Result<Vec<Entry>, DiskError> {
        let (start, rest, cache) = {
            let cache = self.cache();
            let start = cache.purged.map_or(0, |last| last.index + 1);
            let range = range.start.max(start)..range.end.min(cache.next);
            if range.is_empty() {
                return Ok(Vec::new());
            }
            let start = range.start;
            let (rest, cache) = cache.read(range, most);
            (start, rest, cache)
        };
        if rest == start {
            return Ok(cache);
        }
        let (mut entries, bytes) = self.wal().read(&self.0.store, start..rest, most)?;
        if bytes < most {
            entries.extend(cache);
        }
        Ok(entries)
    }

    /// Appends entries in memory, where they are readable at once; returns the records to write.
    pub(crate) fn append(&self, entries: Vec<Entry>) -> RecordBatch {
        let index = |entry: Option<&Entry>| entry.map_or(0, |entry| entry.log_id.index);
        let range = index(entries.first())..index(entries.last()) + u64::from(!entries.is_empty());
        RecordBatch {
            entries: range,
            ..self.encode(entries.into_iter().map(Record::Entry))
        }
    }

    pub(crate) fn save_vote(&self, vote: Vote) -> RecordBatch {
        self.encode([Record::Vote(vote)])
    }

    /// Truncates the log: removes the entries from `since` on.
    pub(crate) fn truncate(&self, since: u64) -> RecordBatch {
        self.encode([Record::Cut(since)])
    }

    /// Purges entries that a snapshot has.
    pub(crate) fn purge(&self, upto: LogId) -> RecordBatch {
        RecordBatch {
            purged: upto.index + 1,
            ..self.encode([Record::Purged(upto)])
        }
    }

    fn encode(&self, records: impl IntoIterator<Item = Record>) -> RecordBatch {
        let mut bytes = Vec::new();
        let mut cache = self.cache();
        let records: Vec<_> = records.into_iter().collect();
        let raised = records.iter().filter_map(Record::raises).max();
        self.0.write_format.raise(raised.unwrap_or_default());
        let format = self.0.write_format.format();
        for record in records {
            let start = bytes.len();
            record.write(format, &mut bytes);
            cache.apply(record, bytes.len() - start);
        }
        RecordBatch {
            bytes,
            format,
            ..RecordBatch::default()
        }
    }

    /// Returns when all batches are on disk.
    pub(crate) fn write(&self, batches: &[RecordBatch]) -> Result<(), DiskError> {
        self.wal().write(&self.0.store, batches)
    }

    /// Removes all entries: the next one follows `last`.
    pub(crate) fn reset(&self, last: LogId) -> Result<(), DiskError> {
        let purged = self.purge(last);
        self.write(&[purged, self.encode([Record::Committed(Some(last))])])
    }

    /// Runs blocking work on the journal, outside of the runtime's threads.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T, DiskError> + Send + 'static,
    ) -> Result<T, DiskError> {
        let journal = self.clone();
        self.0.store.run(move || work(&journal)).await
    }

    /// Like [`Self::entries`], without blocking the runtime.
    async fn read(&self, range: Range<u64>, most: usize) -> Result<Vec<Entry>, DiskError> {
        if self.cache().has(&range) {
            return self.entries(range, most);
        }
        self.run(move |journal| journal.entries(range, most)).await
    }

    /// Sets the commit index; entries from `next` on are not on disk yet.
    pub(crate) fn commit(&self, committed: Option<LogId>, next: u64) {
        let mut cache = self.cache();
        // Entries up to the previous commit index are applied, and sent to all members that keep up.
        let rest = cache.committed.map_or(0, |before| before.index + 1);
        cache.begin_at(rest.min(next));
        cache.committed = committed;
    }

    /// Adds the commit index to a batch, if the entry itself is on disk; entries from `next` on are not.
    pub(crate) fn add_committed(&self, batch: &mut RecordBatch, next: u64) {
        let committed = self.committed();
        if committed.is_some_and(|last| last.index < next) {
            Record::Committed(committed).write(batch.format, &mut batch.bytes);
        }
    }

    /// Writes the commit index alone, if the entry itself is on disk.
    pub(crate) fn write_committed(&self, next: u64) -> Result<(), DiskError> {
        let mut batch = RecordBatch {
            format: self.0.write_format.format(),
            ..RecordBatch::default()
        };
        self.add_committed(&mut batch, next);
        if batch.bytes.is_empty() {
            return Ok(());
        }
        self.write(&[batch])
    }

    /// Encrypts the file with the store's present key.
    pub(crate) fn reseal(&self) -> Result<(), DiskError> {
        self.wal().reseal(&self.0.store)
    }

    /// Bytes of the file from the first needed frame on.
    pub(crate) fn needed_bytes(&self) -> u64 {
        self.wal().needed_bytes()
    }

    pub(crate) fn needs_compaction(&self) -> bool {
        self.wal().needs_compaction()
    }

    /// Removes the records from the file that are no longer needed.
    pub(crate) fn compact(&self) -> Result<(), DiskError> {
        let (vote, purged) = {
            let cache = self.cache();
            (cache.vote, cache.purged)
        };
        let vote = vote.map(Record::Vote);
        let purged = purged.map(Record::Purged);
        let facts = vote.into_iter().chain(purged);
        self.wal()
            .compact(&self.0.store, facts, self.0.write_format.format())
    }
}

impl WeakJournal {
    /// `None` once the log is closed.
    pub(crate) fn upgrade(&self) -> Option<Journal> {
        self.0.upgrade().map(Journal)
    }
}

impl RaftLogReader<Types> for Journal {
    async fn try_get_log_entries<R>(&mut self, range: R) -> Result<Vec<Entry>, StorageError>
    where
        R: RangeBounds<u64> + Clone + std::fmt::Debug + OptionalSend,
    {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(before) => before + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => last + 1,
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        Ok(self.read(start..end, usize::MAX).await?)
    }

    /// Entries for one request: many small ones or a single large one.
    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, StorageError> {
        const MOST: usize = 1 << 20;
        Ok(self.read(start..end, MOST).await?)
    }
}
