//! The snapshot file. A newer snapshot replaces it atomically.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::watch;

use crate::disk::DiskError;
use crate::store::Store;
use crate::wire::{LogId, SnapshotMeta, entry};

const FILE: &str = "snapshot";

/// The snapshot file and the last log index in it.
#[derive(Clone, Debug)]
pub(crate) struct Snapshots {
    store: Store,
    /// Locked during a write.
    newest: Arc<Mutex<Option<LogId>>>,
    saved: watch::Sender<Option<LogId>>,
}

/// Name of the type in the schemas.
const NAME: &str = "Snapshot";

/// A snapshot as it is stored: metadata, and the state with the label of its format.
pub(crate) type StoredSnapshot = (SnapshotMeta, Vec<u8>);

impl Snapshots {
    pub(crate) fn new(store: Store) -> Self {
        Self {
            store,
            newest: Arc::default(),
            saved: watch::Sender::default(),
        }
    }

    /// The same file, without keeping [`saved`](Self::saved) open: by that a purge learns that the state machine has failed.
    pub(crate) fn detached(&self) -> Self {
        Self {
            saved: watch::Sender::default(),
            ..self.clone()
        }
    }

    pub(crate) const fn store(&self) -> &Store {
        &self.store
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.store.path(FILE)
    }

    pub(crate) fn missing(&self) -> DiskError {
        self.store.missing(FILE)
    }

    pub(crate) fn read(&self) -> Result<Option<StoredSnapshot>, DiskError> {
        let stored: Option<(entry::SnapshotMeta, Vec<u8>)> = self.store.read(FILE, NAME)?;
        let stored = stored.map(|(meta, state)| (meta.into(), state));
        if let Some((meta, _)) = &stored {
            self.set_saved(meta);
        }
        Ok(stored)
    }

    /// Last log index of the snapshot on disk.
    pub(crate) fn saved(&self) -> watch::Receiver<Option<LogId>> {
        self.saved.subscribe()
    }

    fn set_saved(&self, meta: &SnapshotMeta) {
        self.saved.send_if_modified(|saved| {
            let is_newer = meta.last_log_id > *saved;
            *saved = (*saved).max(meta.last_log_id);
            is_newer
        });
    }

    /// Returns when the snapshot is durable. A snapshot older than the stored one is dropped.
    pub(crate) fn write(&self, meta: &SnapshotMeta, state: &[u8]) -> Result<(), DiskError> {
        let (format, _) = formats::read_label(state);
        let mut newest = self.newest.lock().unwrap_or_else(PoisonError::into_inner);
        if *newest > meta.last_log_id {
            return Ok(());
        }
        let stored = (entry::SnapshotMeta::from(meta.clone()), state);
        self.store.replace(FILE, (format, NAME), &stored)?;
        *newest = meta.last_log_id;
        self.set_saved(meta);
        Ok(())
    }

    /// Encrypts the file with the store's present key.
    pub(crate) fn reseal(&self) -> Result<(), DiskError> {
        let _writing = self.newest.lock().unwrap_or_else(PoisonError::into_inner);
        match self.store.read_raw(FILE)? {
            Some(sealed) => self
                .store
                .replace_raw(FILE, &self.store.reseal(FILE, &sealed)?),
            None => Ok(()),
        }
    }
}
