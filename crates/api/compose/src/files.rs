//! The client's files, as the caller provides them.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

/// Read access to files. Symbolic links are followed.
pub trait Files {
    /// The first `limit` bytes of a file.
    ///
    /// # Errors
    /// When it cannot be read; [`io::ErrorKind::NotFound`] if it is missing.
    fn read(&self, path: &Path, limit: u64) -> io::Result<Vec<u8>>;

    /// The kind and permissions of a file.
    ///
    /// # Errors
    /// As for [`Self::read`].
    fn metadata(&self, path: &Path) -> io::Result<Metadata>;

    /// The names in a directory, in any order.
    ///
    /// # Errors
    /// As for [`Self::read`].
    fn list(&self, path: &Path) -> io::Result<Vec<OsString>>;

    /// Whether two paths lead to one file, as through a link.
    fn is_same(&self, one: &Path, other: &Path) -> bool {
        one == other
    }
}

/// The kind and permissions of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metadata {
    /// Its kind.
    pub kind: FileKind,
    /// Its `st_mode`; only the permissions count.
    pub mode: u32,
}

/// A kind of file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// A regular file.
    File,
    /// A directory.
    Directory,
    /// A socket, pipe or device.
    Other,
}

/// Files in memory, by their absolute paths; all are readable by everyone.
impl Files for BTreeMap<PathBuf, Vec<u8>> {
    fn read(&self, path: &Path, limit: u64) -> io::Result<Vec<u8>> {
        let bytes = self.get(path).ok_or(io::ErrorKind::NotFound)?;
        let length = bytes.len().min(limit.try_into().unwrap_or(usize::MAX));
        Ok(bytes[..length].to_vec())
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let (kind, mode) = if self.contains_key(path) {
            (FileKind::File, 0o644)
        } else if self.keys().any(|it| it.starts_with(path)) {
            (FileKind::Directory, 0o755)
        } else {
            return Err(io::ErrorKind::NotFound.into());
        };
        Ok(Metadata { kind, mode })
    }

    fn list(&self, path: &Path) -> io::Result<Vec<OsString>> {
        let below = self.keys().filter_map(|it| it.strip_prefix(path).ok());
        let names: BTreeSet<_> = below.filter_map(|it| it.iter().next()).collect();
        Ok(names.into_iter().map(OsString::from).collect())
    }
}
