//! Locks: one process for each instance on a host, and one for each state directory.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use crate::problem::{Problem, ProblemCode};

/// Directory of the lock files.
pub(crate) const DIRECTORY: &str = "/run/netd";

/// Suffix of the lock files.
const SUFFIX: &str = ".lock";

/// Held by the process that runs an instance; released when the process ends. The lock file is
/// removed as well, unless the process is killed.
#[derive(Debug)]
pub(crate) struct Lock {
    path: PathBuf,
    file: File,
}

impl Lock {
    /// Locks an instance; `directory` is [`DIRECTORY`].
    pub(crate) fn instance(directory: &Path, instance: &str) -> Result<Self, Problem> {
        let path = directory.join(format!("{instance}{SUFFIX}"));
        let what = format!("another process runs the instance {instance}");
        loop {
            make(directory, &path)?;
            let file = File::create(&path).map_err(|source| unusable(&path, &source))?;
            let lock = Self::take(&path, file, &what)?;
            // The previous holder may have removed the file meanwhile.
            if lock.is_there()? {
                return Ok(lock);
            }
        }
    }

    /// Locks a state directory, by a lock on the directory itself.
    pub(crate) fn state(directory: &Path) -> Result<Self, Problem> {
        make(directory, directory)?;
        let file = File::open(directory).map_err(|source| unusable(directory, &source))?;
        let what = format!("another process has its state in {}", directory.display());
        Self::take(directory, file, &what)
    }

    fn take(path: &Path, file: File, busy: &str) -> Result<Self, Problem> {
        match file.try_lock() {
            Ok(()) => Ok(Self {
                path: path.to_owned(),
                file,
            }),
            Err(TryLockError::Error(source)) => Err(unusable(path, &source)),
            Err(TryLockError::WouldBlock) => {
                let message = format!("{busy}: stop it first");
                Err(Problem::new(ProblemCode::Busy, message, ""))
            }
        }
    }

    fn is_there(&self) -> Result<bool, Problem> {
        let metadata = self.file.metadata();
        let metadata = metadata.map_err(|source| unusable(&self.path, &source))?;
        Ok(metadata.nlink() > 0)
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // A state directory is its own lock file, and cannot be removed like a file.
        if self.is_there().is_ok_and(|is_there| is_there) {
            let _ = fs::remove_file(&self.path);
        }
        // Unlock explicitly: a child process that is just starting may still hold a copy of the
        // descriptor, which keeps the lock.
        let _ = self.file.unlock();
    }
}

/// Waits for the lock of resources that all instances on a host share; released when the file is
/// closed.
pub(crate) fn host(directory: &Path) -> Result<File, Problem> {
    make(directory, directory)?;
    let file = File::open(directory).map_err(|source| unusable(directory, &source))?;
    file.lock().map_err(|source| unusable(directory, &source))?;
    Ok(file)
}

/// The instances with a lock file in `directory`, held or not.
pub(crate) fn instances(directory: &Path) -> BTreeSet<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries
        .filter_map(|entry| {
            let name = entry.file_name();
            Some(name.to_str()?.strip_suffix(SUFFIX)?.to_owned())
        })
        .collect()
}

fn make(directory: &Path, path: &Path) -> Result<(), Problem> {
    let mut builder = DirBuilder::new();
    let made = builder.recursive(true).mode(0o755).create(directory);
    made.map_err(|source| unusable(path, &source))
}

fn unusable(path: &Path, source: &io::Error) -> Problem {
    let message = format!("lock {}: {source}", path.display());
    Problem::new(
        ProblemCode::Record,
        message,
        "a directory that can be written",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instance_can_be_locked_once() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path().join("run");
        let lock = Lock::instance(&directory, "a").unwrap();
        let busy = Lock::instance(&directory, "a").unwrap_err();
        assert_eq!(busy.code, ProblemCode::Busy);
        let reported = "another process runs the instance a: stop it first";
        assert_eq!(busy.to_string(), reported);
        let other = Lock::instance(&directory, "b").unwrap();
        assert_eq!(instances(&directory), ["a", "b"].map(str::to_owned).into());
        drop(lock);
        assert_eq!(instances(&directory), ["b".to_owned()].into());
        drop(Lock::instance(&directory, "a").unwrap());
        drop(other);
        assert!(instances(&directory).is_empty());
    }

    #[test]
    fn dropping_a_lock_releases_it_despite_duplicated_descriptors() {
        let directory = tempfile::tempdir().unwrap();
        let state = Lock::state(directory.path()).unwrap();
        let instance = Lock::instance(directory.path(), "a").unwrap();
        let copies = [&state, &instance].map(|lock| lock.file.try_clone().unwrap());
        drop((state, instance));
        assert!(Lock::state(directory.path()).is_ok());
        assert!(Lock::instance(directory.path(), "a").is_ok());
        drop(copies);
    }

    #[test]
    fn state_directory_can_be_locked_once() {
        let directory = tempfile::tempdir().unwrap();
        let state = directory.path().join("state");
        let lock = Lock::state(&state).unwrap();
        assert_eq!(Lock::state(&state).unwrap_err().code, ProblemCode::Busy);
        drop(lock);
        assert!(Lock::state(&state).is_ok());
        assert_eq!(fs::read_dir(&state).unwrap().count(), 0);
    }
}
