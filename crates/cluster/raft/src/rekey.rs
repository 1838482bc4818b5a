//! Replaces the encryption key of an open log.

use tokio::sync::{mpsc, oneshot};

use crate::disk::DiskError;
use crate::journal::Journal;
use crate::log::Log;
use crate::seal::Key;
use crate::snapshot::Snapshots;
use crate::wire::Raft;

/// The files may still need a former key.
#[derive(Debug, thiserror::Error)]
pub enum RekeyError {
    /// A file cannot be read or written.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The log is closed.
    #[error("the log is closed")]
    Closed,
}

/// A new key with the channel for the outcome.
pub(crate) type Rekey = (Key, oneshot::Sender<Result<(), DiskError>>);

impl Log {
    /// Encrypts all files with `key`, which must [also decrypt](Key::or) them as they are. Afterwards no file needs a
    /// former key.
    ///
    /// # Errors
    /// When a file cannot be written again. New data has the new key all the same.
    pub async fn rekey(&self, key: Key) -> Result<(), RekeyError> {
        let (answer, done) = oneshot::channel();
        let queued = self.rekey.send((key, answer)).await;
        queued.map_err(|_| RekeyError::Closed)?;
        Ok(done.await.map_err(|_| RekeyError::Closed)??)
    }
}

/// Handles requests until openraft ends. Handles of the log must not own the files: they outlive [`Log::close`].
pub(crate) fn start(raft: &Raft, journal: Journal, snapshots: Snapshots) -> mpsc::Sender<Rekey> {
    let (sender, mut requests) = mpsc::channel::<Rekey>(1);
    let mut server = raft.server_metrics();
    tokio::spawn(async move {
        loop {
            let request = tokio::select! {
                biased;
                _ = server.wait_for(|_| false) => None,
                request = requests.recv() => request,
            };
            let Some((key, answer)) = request else {
                return;
            };
            snapshots.store().set_key(key);
            let snapshots = snapshots.clone();
            let resealed = journal.run(move |it| it.reseal().and_then(|()| snapshots.reseal()));
            // The caller may have given up.
            let _ = answer.send(resealed.await);
        }
    });
    sender
}
