//! Encrypted storage: files cannot be read or changed without the key.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use formats::Format;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{oneshot, watch};

use crate::disk::{Disk, DiskError, Lock};
use crate::seal::Key;
use crate::wire;

/// Storage of a log. Clones share it, and its files are locked as long as there is one.
#[derive(Clone, Debug)]
pub(crate) struct Store {
    disk: Arc<dyn Disk>,
    key: watch::Sender<Key>,
    lock: Arc<FileLock>,
}

/// Fields are dropped in this order: `closed` closes after the files are unlocked.
#[derive(Debug)]
struct FileLock {
    _lock: Lock,
    closed: watch::Sender<()>,
}

impl Store {
    pub(crate) fn open(disk: Arc<dyn Disk>, key: Key) -> Result<Self, DiskError> {
        let lock = disk.lock().map_err(|source| DiskError::Io {
            path: disk.path(""),
            source,
        })?;
        let closed = watch::Sender::default();
        let lock = Arc::new(FileLock {
            _lock: lock,
            closed,
        });
        let key = watch::Sender::new(key);
        Ok(Self { disk, key, lock })
    }

    /// Closes when the files are unlocked.
    pub(crate) fn closing(&self) -> watch::Receiver<()> {
        self.lock.closed.subscribe()
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.disk.path(name)
    }

    pub(crate) fn damaged(&self, name: &str) -> DiskError {
        DiskError::damaged(&self.path(name))
    }

    pub(crate) fn missing(&self, name: &str) -> DiskError {
        let path = self.path(name);
        DiskError::Missing { path }
    }

    fn key(&self) -> Key {
        self.key.borrow().clone()
    }

    /// Encrypts with this key from now on.
    pub(crate) fn set_key(&self, key: Key) {
        self.key.send_replace(key);
    }

    /// Encrypts data of the file `name` again, with the present key. Its length stays.
    pub(crate) fn reseal(&self, name: &str, sealed: &[u8]) -> Result<Vec<u8>, DiskError> {
        let (key, (format, sealed)) = (self.key(), formats::read_label(sealed));
        let packed = key.unseal(sealed).ok_or_else(|| self.damaged(name))?;
        Ok(formats::label(format, key.seal(packed)))
    }

    /// Compresses and encrypts data of a format. The format itself can be read without the key.
    pub(crate) fn seal(&self, format: Format, content: Vec<u8>) -> Vec<u8> {
        let packed = formats::pack(format, content);
        formats::label(format, self.key().seal(packed))
    }

    /// Decrypts data of the file `name`, and returns its format; `None` if it is damaged, or was encrypted with another
    /// key.
    pub(crate) fn unseal(
        &self,
        name: &str,
        sealed: &[u8],
    ) -> Result<Option<(Format, Vec<u8>)>, DiskError> {
        let (format, sealed) = formats::read_label(sealed);
        if !format.is_known() {
            let path = self.path(name);
            return Err(DiskError::Newer { path, format });
        }
        let packed = self.key().unseal(sealed);
        let content = packed.and_then(|it| formats::unpack(format, it, usize::MAX));
        Ok(content.map(|it| (format, it)))
    }

    /// Reads a file with one value. `of` is the name of its type in the schemas.
    pub(crate) fn read<T: DeserializeOwned>(
        &self,
        name: &str,
        of: &str,
    ) -> Result<Option<T>, DiskError> {
        let Some(sealed) = self.read_raw(name)? else {
            return Ok(None);
        };
        let content = self.unseal(name, &sealed)?;
        let value = content.and_then(|(format, it)| formats::decode(format, of, &it).ok());
        value.map(Some).ok_or_else(|| self.damaged(name))
    }

    pub(crate) fn replace<T: Serialize>(
        &self,
        name: &str,
        (format, of): (Format, &str),
        value: &T,
    ) -> Result<(), DiskError> {
        let content = wire::encode(format, of, value);
        self.replace_raw(name, &self.seal(format, content))
    }

    pub(crate) fn read_raw(&self, name: &str) -> Result<Option<Vec<u8>>, DiskError> {
        self.named(name, self.disk.read(name))
    }

    pub(crate) fn read_part(&self, name: &str, part: Range<u64>) -> Result<Vec<u8>, DiskError> {
        self.named(name, self.disk.read_part(name, part))
    }

    pub(crate) fn replace_raw(&self, name: &str, content: &[u8]) -> Result<(), DiskError> {
        self.named(name, self.disk.replace(name, content))
    }

    pub(crate) fn append(&self, name: &str, end: u64, content: &[u8]) -> Result<(), DiskError> {
        self.named(name, self.disk.append(name, end, content))
    }

    fn named<T>(&self, name: &str, done: io::Result<T>) -> Result<T, DiskError> {
        done.map_err(|source| DiskError::Io {
            path: self.path(name),
            source,
        })
    }

    /// Runs blocking work outside of the runtime's threads.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, DiskError> + Send + 'static,
    ) -> Result<T, DiskError> {
        let (answer, done) = oneshot::channel();
        let work = move || {
            // After the log is closed there is no receiver.
            let _ = answer.send(work());
        };
        self.disk.run(Box::new(work)).await;
        // The work has panicked: its files are unreliable.
        done.await.unwrap_or_else(|_| Err(self.damaged("")))
    }
}
