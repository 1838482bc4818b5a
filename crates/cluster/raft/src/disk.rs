//! Storage of a log, which the caller provides.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::pin::Pin;

use formats::Format;
use openraft::{AnyError, ErrorSubject, ErrorVerb, StorageIOError};

use crate::wire::StorageError;

/// The files of one log, by name.
pub trait Disk: std::fmt::Debug + Send + Sync + 'static {
    /// Path of a file, for messages.
    fn path(&self, name: &str) -> PathBuf;

    /// Locks all files until the returned value is dropped.
    ///
    /// # Errors
    /// [`io::ErrorKind::ResourceBusy`] when they are locked.
    fn lock(&self) -> io::Result<Lock>;

    /// The content of a file; `None` if it does not exist.
    ///
    /// # Errors
    /// When it cannot be read.
    fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>>;

    /// Replaces a file atomically. Returns when the new content is durable.
    ///
    /// # Errors
    /// When it cannot be written. The old content remains.
    fn replace(&self, name: &str, content: &[u8]) -> io::Result<()>;

    /// A range of an existing file.
    ///
    /// # Errors
    /// When it cannot be read, or is shorter.
    fn read_part(&self, name: &str, part: Range<u64>) -> io::Result<Vec<u8>>;

    /// Truncates an existing file to `end` and appends `content`. Returns when that is durable. Zeros may follow the
    /// content, which readers of all releases take for a torn frame.
    ///
    /// # Errors
    /// When it cannot be written, or is shorter than `end`. It may then have a part of `content`.
    fn append(&self, name: &str, end: u64, content: &[u8]) -> io::Result<()>;

    /// Runs blocking work outside of the caller's thread.
    fn run(&self, work: Work) -> Pin<Box<dyn Future<Output = ()> + Send>>;
}

/// Work for [`Disk::run`].
pub type Work = Box<dyn FnOnce() + Send>;

/// A lock of [`Disk::lock`].
pub type Lock = Box<dyn std::fmt::Debug + Send + Sync>;

const REMEDY: &str = "run `netctl cluster leave --force` and join again, or restore a backup if no other manager is left";

/// A file of the log is unusable.
#[derive(Debug, thiserror::Error)]
pub enum DiskError {
    /// Reading or writing has failed.
    #[error("{}", path.display())]
    Io { path: PathBuf, source: io::Error },
    /// The content is damaged, or encrypted with another key.
    #[error("{} is damaged, or encrypted with another key: {REMEDY}", path.display())]
    Damaged { path: PathBuf },
    /// A newer release of netd has written the file.
    #[error(
        "{} has format {format}, and this release of netd reads formats up to {}: start a newer one",
        path.display(),
        Format::NEWEST
    )]
    Newer { path: PathBuf, format: Format },
    /// The file is missing, or does not continue the other one.
    #[error("{} is missing or too old: {REMEDY}", path.display())]
    Missing { path: PathBuf },
}

impl DiskError {
    pub(crate) fn damaged(path: &Path) -> Self {
        let path = path.to_owned();
        Self::Damaged { path }
    }
}

/// openraft stops for good after any of these errors.
impl From<&DiskError> for StorageError {
    fn from(error: &DiskError) -> Self {
        let error = AnyError::new(error);
        StorageIOError::new(ErrorSubject::Store, ErrorVerb::Write, error).into()
    }
}

impl From<DiskError> for StorageError {
    fn from(error: DiskError) -> Self {
        Self::from(&error)
    }
}
