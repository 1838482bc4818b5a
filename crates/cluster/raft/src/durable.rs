//! The part of the log that is on disk.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;

use crate::disk::DiskError;

/// Writes whose times are kept.
const MEASURED: usize = 4;

/// Durable end of the log on this manager. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Durable {
    progress: watch::Sender<Progress>,
    /// How long the last writes have taken.
    write_times: Arc<Mutex<[Duration; MEASURED]>>,
    /// Number and total time of all writes.
    writes: watch::Sender<(u64, Duration)>,
}

#[derive(Clone, Debug, Default)]
struct Progress {
    /// Index after the last entry on disk.
    next: u64,
    /// The error after which nothing is written any more.
    fault: Option<Arc<DiskError>>,
}

impl Durable {
    pub(crate) fn new(next: u64) -> Self {
        let fault = None;
        Self {
            progress: watch::Sender::new(Progress { next, fault }),
            write_times: Arc::default(),
            writes: watch::Sender::default(),
        }
    }

    /// Counts a write that has taken so long.
    pub(crate) fn measure(&self, time: Duration) {
        let mut times = self.write_times();
        times.rotate_right(1);
        times[0] = time;
        self.writes.send_modify(|it| *it = (it.0 + 1, it.1 + time));
    }

    pub(crate) fn writes(&self) -> (u64, Duration) {
        *self.writes.borrow()
    }

    /// How long a write takes at least. A large one says nothing of the others.
    pub(crate) fn write_time(&self) -> Duration {
        self.write_times().iter().min().copied().unwrap_or_default()
    }

    fn write_times(&self) -> MutexGuard<'_, [Duration; MEASURED]> {
        self.write_times
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn next(&self) -> u64 {
        self.progress.borrow().next
    }

    /// Marks all entries before `next` as durable.
    pub(crate) fn advance(&self, next: u64) {
        self.progress.send_if_modified(|now| {
            let is_more = next > now.next;
            now.next = now.next.max(next);
            is_more
        });
    }

    /// Marks the entries from `next` on as truncated.
    pub(crate) fn truncate(&self, next: u64) {
        self.progress
            .send_modify(|now| now.next = now.next.min(next));
    }

    pub(crate) fn fail(&self, fault: DiskError) {
        let fault = Some(Arc::new(fault));
        self.progress.send_modify(|now| now.fault = fault);
    }

    /// Returns when an entry is on disk.
    pub(crate) async fn wait_for(&self, index: u64) -> Result<(), Arc<DiskError>> {
        let is_over = |now: &Progress| now.next > index || now.fault.is_some();
        match self.wait_until(is_over).await {
            Progress { next, .. } if next > index => Ok(()),
            Progress { fault, .. } => fault.map_or(Ok(()), Err),
        }
    }

    /// Returns when the disk has failed.
    pub(crate) async fn fault(&self) -> Arc<DiskError> {
        let now = self.wait_until(|now| now.fault.is_some()).await;
        now.fault.expect("it was waited for")
    }

    async fn wait_until(&self, is_so: impl Fn(&Progress) -> bool) -> Progress {
        let mut progress = self.progress.subscribe();
        let now = progress.wait_for(is_so).await;
        now.expect("this is a sender itself").clone()
    }
}
