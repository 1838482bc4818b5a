//! Network namespaces by file descriptor.
//!
//! A new thread enters the namespace, runs the work and exits. Shared threads never change their
//! namespace, so every tokio worker stays where the process started.

use std::fs::{File, Metadata};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{FlockOperation, FsWord, flock, fstatfs};
use rustix::io::Errno;
use rustix::mount::{
    MountPropagationFlags, UnmountFlags, mount_bind, mount_bind_recursive, mount_change, unmount,
};
use rustix::thread::{LinkNameSpaceType, UnshareFlags, move_into_link_name_space, unshare_unsafe};

/// `NSFS_MAGIC` of linux/magic.h.
const NSFS: FsWord = 0x6e73_6673;

/// An open network namespace, kept alive by this value.
#[derive(Clone, Debug)]
pub(crate) struct Netns {
    file: Arc<File>,
    path: PathBuf,
}

/// A namespace cannot be opened or entered.
#[derive(Debug, thiserror::Error)]
#[error("{action} namespace {path}")]
pub(crate) struct NetnsError {
    action: &'static str,
    path: PathBuf,
    #[source]
    source: io::Error,
}

impl NetnsError {
    /// Whether the path is not a namespace, as opposed to a failure of the host.
    pub(crate) fn is_missing(&self) -> bool {
        self.source.kind() == io::ErrorKind::NotFound || self.source.raw_os_error().is_none()
    }
}

impl Netns {
    /// Opens the namespace bound to `path`.
    ///
    /// # Errors
    /// When there is no such file, or it is no namespace.
    pub(crate) fn open(path: &Path) -> Result<Self, NetnsError> {
        let error = |source| NetnsError {
            action: "open",
            path: path.to_owned(),
            source,
        };
        let file = File::open(path).map_err(error)?;
        let filesystem = fstatfs(&file).map_err(|errno| error(errno.into()))?;
        if filesystem.f_type != NSFS {
            return Err(error(io::Error::other("not a network namespace")));
        }
        Ok(Self {
            file: Arc::new(file),
            path: path.to_owned(),
        })
    }

    /// Creates a namespace and binds it to `path`. That directory must contain namespaces only.
    ///
    /// # Errors
    /// When the host refuses it. A file may be left at `path`.
    pub(crate) fn create(path: &Path) -> Result<Self, NetnsError> {
        let made = std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().name("netns".to_owned());
            let thread = thread.spawn_scoped(scope, || bind_new(path))?;
            thread
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        });
        made.map_err(|source| NetnsError {
            action: "create",
            path: path.to_owned(),
            source,
        })?;
        Self::open(path)
    }

    /// Unbinds a namespace from `path`; it ends with its last process. Succeeds if there is none.
    ///
    /// # Errors
    /// When the host refuses it.
    pub(crate) fn remove(path: &Path) -> Result<(), NetnsError> {
        let removed = match unmount(path, UnmountFlags::DETACH) {
            // Only the file exists, or nothing at all.
            Ok(()) | Err(Errno::INVAL | Errno::NOENT) => std::fs::remove_file(path),
            Err(errno) => Err(errno.into()),
        };
        match removed {
            Err(source) if source.kind() != io::ErrorKind::NotFound => Err(NetnsError {
                action: "remove",
                path: path.to_owned(),
                source,
            }),
            _ => Ok(()),
        }
    }

    /// Whether the calling thread is in this namespace.
    ///
    /// # Errors
    /// When the kernel does not allow it.
    pub(crate) fn is_here(&self) -> Result<bool, NetnsError> {
        let identity = |file: io::Result<Metadata>| file.map(|it| (it.dev(), it.ino()));
        let error = |source| self.error("compare", source);
        let own = identity(std::fs::metadata("/proc/thread-self/ns/net")).map_err(error)?;
        Ok(identity(self.file.metadata()).map_err(error)? == own)
    }

    /// Runs `work` inside the namespace, on a new thread, and waits for it.
    pub(crate) fn run<T, F>(&self, work: F) -> Result<T, NetnsError>
    where
        T: Send,
        F: FnOnce() -> T + Send,
    {
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new()
                .name("netns".to_owned())
                .spawn_scoped(scope, || {
                    move_into_link_name_space(self.as_fd(), Some(LinkNameSpaceType::Network))?;
                    Ok::<T, Errno>(work())
                })
                .map_err(|source| self.error("start a thread for", source))?;
            match thread.join() {
                Ok(Ok(value)) => Ok(value),
                Ok(Err(errno)) => Err(self.error("enter", errno.into())),
                Err(panic) => std::panic::resume_unwind(panic),
            }
        })
    }

    fn error(&self, action: &'static str, source: io::Error) -> NetnsError {
        NetnsError {
            action,
            path: self.path.clone(),
            source,
        }
    }
}

/// Moves the calling thread into a new namespace and binds it to `path`, which keeps it alive.
#[expect(unsafe_code, reason = "unshare")]
fn bind_new(path: &Path) -> io::Result<()> {
    if let Some(directory) = path.parent() {
        share(directory)?;
    }
    File::create(path)?;
    // SAFETY: the flag leaves file descriptors shared as they are.
    unsafe { unshare_unsafe(UnshareFlags::NEWNET) }?;
    Ok(mount_bind("/proc/thread-self/ns/net", path)?)
}

/// Makes the directory a shared mount, as `ip netns` does, so that mounts and unmounts propagate to
/// all mount namespaces. A remaining copy of a mount would keep a namespace alive.
fn share(directory: &Path) -> io::Result<()> {
    std::fs::create_dir_all(directory)?;
    let locked = File::open(directory)?;
    flock(&locked, FlockOperation::LockExclusive)?;
    let shared = MountPropagationFlags::SHARED | MountPropagationFlags::REC;
    match mount_change(directory, shared) {
        // The directory is not a mount point yet.
        Err(Errno::INVAL) => {
            mount_bind_recursive(directory, directory)?;
            Ok(mount_change(directory, shared)?)
        }
        outcome => Ok(outcome?),
    }
}

impl AsFd for Netns {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_files_are_rejected() {
        let error = Netns::open(Path::new("/proc/self/status")).unwrap_err();
        assert!(error.to_string().contains("/proc/self/status"));
    }

    #[test]
    fn work_runs_inside_the_namespace() {
        let here = Netns::open(Path::new("/proc/thread-self/ns/net")).unwrap();
        assert!(here.is_here().unwrap());
        if rustix::process::geteuid().is_root() {
            assert_eq!(here.run(|| 7).unwrap(), 7);
        } else {
            eprintln!("SKIPPED: needs root");
        }
    }
}
