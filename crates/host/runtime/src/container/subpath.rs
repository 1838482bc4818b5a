//! A file or directory inside a volume as the source of a mount.
//!
//! Other containers of the volume can replace any part of the path with a symbolic link at any time. So the kernel resolves
//! it once, beneath the volume, and the open file is mounted in the task's directory. The runtime gets that mount point.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Component, Path};

use rustix::fs::{Mode, OFlags, ResolveFlags, open, openat2};
use rustix::io::Errno;

use super::BadContainer;

/// Attempts to resolve a path: `..` in a link fails while anything on the host is renamed.
const ATTEMPTS: usize = 32;

/// Mounts `subpath` of the volume with its files in `data` at `point`, which must not exist.
pub(super) fn pin(data: &Path, subpath: &str, point: &Path) -> Result<(), BadContainer> {
    let mount = || {
        let source = open_beneath(data, subpath)?;
        if source.metadata()?.is_dir() {
            fs::create_dir(point)?;
        } else {
            File::create_new(point)?;
        }
        let opened = format!("/proc/self/fd/{}", source.as_raw_fd());
        Ok(rustix::mount::mount_bind_recursive(opened, point)?)
    };
    mount().map_err(|source| BadContainer::Subpath {
        path: subpath.to_owned(),
        source,
    })
}

fn open_beneath(data: &Path, subpath: &str) -> io::Result<File> {
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    let root = open(data, flags, Mode::empty())?;
    let beneath = ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS;
    for _ in 0..ATTEMPTS {
        match openat2(&root, subpath, flags, Mode::empty(), beneath) {
            Err(Errno::AGAIN) => {}
            Err(Errno::XDEV) => return Err(io::Error::other("it leads out of the volume")),
            opened => return Ok(opened?.into()),
        }
    }
    Err(Errno::AGAIN.into())
}

/// Creates a directory in a volume, and those above it, without following links. Returns whether it is new; [`pin`] reports
/// what is wrong.
pub(super) fn create(volume: &Path, path: &str) -> bool {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let (mut parent, mut is_new) = (open(volume, flags, Mode::empty()), false);
    for part in Path::new(path).components() {
        let (Ok(directory), Component::Normal(name)) = (&parent, part) else {
            return false;
        };
        is_new = rustix::fs::mkdirat(directory, name, Mode::from_raw_mode(0o755)).is_ok();
        parent = rustix::fs::openat(directory, name, flags | OFlags::NOFOLLOW, Mode::empty());
    }
    is_new
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn links_are_followed_inside_the_volume_only() {
        let data = tempfile::tempdir().unwrap();
        fs::create_dir(data.path().join("a")).unwrap();
        for (link, target) in [("inside", "a/../a"), ("up", ".."), ("absolute", "/")] {
            symlink(target, data.path().join(link)).unwrap();
        }
        assert!(open_beneath(data.path(), "inside").is_ok());
        for subpath in ["up", "absolute/etc", "a/../..", "/etc"] {
            let error = open_beneath(data.path(), subpath).unwrap_err();
            assert_eq!(error.to_string(), "it leads out of the volume", "{subpath}");
        }
        let missing = open_beneath(data.path(), "missing").unwrap_err();
        assert_eq!(missing.kind(), io::ErrorKind::NotFound);
    }
}
