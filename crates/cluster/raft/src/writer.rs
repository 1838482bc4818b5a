//! Log storage for openraft, which writes in the background.
//!
//! openraft waits for the leader's disk before it sends an entry to followers. Here `append` returns as soon as entries
//! are in memory, so that all disks write at the same time. Operations that need an entry on this manager's disk wait
//! for [`Durable`]; the table in the crate's documentation lists them.

use std::ops::RangeBounds;
use std::time::Duration;

use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{EntryPayload, LogState, OptionalSend, RaftLogReader};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};

use crate::durable::Durable;
use crate::journal::Journal;
use crate::log_size::MAX_BYTES;
use crate::record_batch::RecordBatch;
use crate::wire::{Entry, LogId, StorageError, Types, Vote};

/// Maximum number of batches in one write.
const MAX_BATCHES: usize = 64;
/// Idle time after which the commit index is written: a manager that starts without a quorum then knows it.
const IDLE: Duration = Duration::from_millis(500);

/// Writes batches of records in order, in a task of its own.
#[derive(Clone, Debug)]
pub(crate) struct Writer {
    id: u64,
    journal: Journal,
    jobs: mpsc::UnboundedSender<Job>,
    durable: Durable,
    /// Last log index of the snapshot on disk.
    saved: Option<watch::Receiver<Option<LogId>>>,
    is_long: watch::Receiver<bool>,
}

#[derive(Debug)]
struct Job {
    records: RecordBatch,
    done: oneshot::Sender<()>,
}

impl Writer {
    pub(crate) fn start(id: u64, journal: Journal) -> Self {
        let durable = Durable::new(journal.next());
        let (jobs, queue) = mpsc::unbounded_channel();
        let (length, is_long) = watch::channel(false);
        tokio::spawn(run(journal.clone(), queue, durable.clone(), length));
        Self {
            id,
            journal,
            jobs,
            durable,
            saved: None,
            is_long,
        }
    }

    /// Makes [`purge`](RaftLogStorage::purge) wait for the snapshot on disk: openraft purges entries while their
    /// snapshot is still being written.
    pub(crate) fn set_saved(&mut self, saved: watch::Receiver<Option<LogId>>) {
        self.saved = Some(saved);
    }

    /// Whether the log exceeds [`MAX_BYTES`].
    pub(crate) fn is_long(&self) -> watch::Receiver<bool> {
        self.is_long.clone()
    }

    pub(crate) const fn durable(&self) -> &Durable {
        &self.durable
    }

    fn submit(
        &self,
        records: RecordBatch,
    ) -> impl Future<Output = Result<(), StorageError>> + use<> {
        let (done, written) = oneshot::channel();
        let sent = self.jobs.send(Job { records, done });
        let durable = self.durable.clone();
        async move {
            match written.await {
                Ok(()) if sent.is_ok() => Ok(()),
                // The writer ends with the first fault.
                _ => Err(StorageError::from(&*durable.fault().await)),
            }
        }
    }
}

/// Writes batches until all senders are dropped, or the disk fails.
async fn run(
    journal: Journal,
    mut jobs: mpsc::UnboundedReceiver<Job>,
    durable: Durable,
    is_long: watch::Sender<bool>,
) {
    let mut batch = Vec::with_capacity(MAX_BATCHES);
    let mut has_committed = true;
    loop {
        let waiting = jobs.recv_many(&mut batch, MAX_BATCHES);
        let limit = if has_committed { Duration::MAX } else { IDLE };
        let Ok(count) = timeout(limit, waiting).await else {
            has_committed = true;
            let next = durable.next();
            // After a fault the next write fails, too, and reports it.
            let _ = journal.run(move |it| it.write_committed(next)).await;
            continue;
        };
        if count == 0 {
            return;
        }
        has_committed = false;
        let (mut batches, mut rest) = (Vec::new(), Vec::new());
        for Job { records, done } in batch.drain(..) {
            rest.push((records.next(), done));
            batches.push(records);
        }
        let progress = durable.clone();
        let begin = Instant::now();
        let written = journal.run(move |it| {
            // A busy log is never idle, and the commit index costs no fsync here.
            if let Some(last) = batches.last_mut() {
                it.add_committed(last, progress.next());
            }
            it.write(&batches)?;
            // In the writing thread, without a detour through the runtime: followers and clients wait for it.
            for (next, done) in rest {
                progress.advance(next);
                // `append` does not wait for its entries.
                let _ = done.send(());
            }
            Ok(())
        });
        if let Err(fault) = written.await {
            return durable.fail(fault);
        }
        durable.measure(begin.elapsed());
        let is_too_long = journal.needed_bytes() > MAX_BYTES;
        is_long.send_if_modified(|known| std::mem::replace(known, is_too_long) != is_too_long);
        if journal.needs_compaction() {
            // Without room for a second file the present one stays.
            let _ = journal.run(Journal::compact).await;
        }
    }
}

impl RaftLogReader<Types> for Writer {
    async fn try_get_log_entries<R>(&mut self, range: R) -> Result<Vec<Entry>, StorageError>
    where
        R: RangeBounds<u64> + Clone + std::fmt::Debug + OptionalSend,
    {
        self.journal.try_get_log_entries(range).await
    }
}

impl RaftLogStorage<Types> for Writer {
    type LogReader = Journal;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, StorageError> {
        Ok(LogState {
            last_purged_log_id: self.journal.purged(),
            last_log_id: self.journal.last()?,
        })
    }

    async fn get_log_reader(&mut self) -> Journal {
        self.journal.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), StorageError> {
        self.submit(self.journal.save_vote(*vote)).await
    }

    /// openraft lets a leader continue after a restart in the same term. Followers may have entries that this manager
    /// had sent and has lost: it must be elected again.
    async fn read_vote(&mut self) -> Result<Option<Vote>, StorageError> {
        let vote = self.journal.vote();
        Ok(vote.map(|vote| Vote {
            committed: vote.committed && vote.leader_id.node_id != self.id,
            ..vote
        }))
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), StorageError> {
        self.journal.commit(committed, self.durable.next());
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, StorageError> {
        Ok(self.journal.committed())
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: LogFlushed<Types>,
    ) -> Result<(), StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<_> = entries.into_iter().collect();
        let mut payloads = entries.iter().map(|entry| &entry.payload);
        let has_members = payloads.any(|it| matches!(it, EntryPayload::Membership(_)));
        let written = self.submit(self.journal.append(entries));
        if has_members {
            written.await?;
        }
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, since: LogId) -> Result<(), StorageError> {
        self.submit(self.journal.truncate(since.index)).await?;
        self.durable.truncate(since.index);
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), StorageError> {
        if let Some(saved) = &mut self.saved {
            let saved = saved.wait_for(|saved| *saved >= Some(upto)).await;
            // Without a state machine there will be no snapshot.
            saved.map_err(|_| self.journal.missing())?;
        }
        self.submit(self.journal.purge(upto)).await
    }
}
