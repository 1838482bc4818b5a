//! Mount points, and removal of directories that never crosses one.
//!
//! `std::fs::remove_dir_all` descends into mounts, and would empty a file server that is mounted
//! below netd's state. The product calls [`remove_tree`] instead; `cargo xtask verify` checks that.
#![forbid(unsafe_code)]

use std::ffi::{OsStr, OsString};
use std::fs;
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, Dir, Mode, OFlags, ResolveFlags, open, openat2, unlinkat};
use rustix::io::Errno;
use rustix::mount::{MountPropagationFlags, UnmountFlags, mount_change, unmount};

/// Removes a directory with its contents, if it exists. Symbolic links are not followed.
///
/// # Errors
/// [`ErrorKind::CrossesDevices`] when it is or contains a mount point, whose files stay untouched.
pub fn remove_tree(path: &Path) -> io::Result<()> {
    let name = path.file_name().ok_or(ErrorKind::InvalidInput)?;
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    match open(parent.unwrap_or(Path::new(".")), flags, Mode::empty()) {
        Err(Errno::NOENT) => Ok(()),
        parent => remove_at(parent?.as_fd(), name, path),
    }
}

/// `path` is for the error.
fn remove_at(parent: BorrowedFd<'_>, name: &OsStr, path: &Path) -> io::Result<()> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    // Unlike a comparison of device numbers, this also stops at bind mounts of the same file system.
    let kind = match openat2(parent, name, flags, Mode::empty(), ResolveFlags::NO_XDEV) {
        Ok(directory) => {
            let mut entries = Dir::new(directory)?;
            while let Some(entry) = entries.read() {
                let entry = entry?;
                let name = OsStr::from_bytes(entry.file_name().to_bytes());
                if name != "." && name != ".." {
                    remove_at(entries.fd()?, name, &path.join(name))?;
                }
            }
            AtFlags::REMOVEDIR
        }
        Err(Errno::NOTDIR | Errno::LOOP) => AtFlags::empty(),
        Err(Errno::NOENT) => return Ok(()),
        Err(Errno::XDEV) => {
            let text = format!("{} is a mount point", path.display());
            return Err(io::Error::new(ErrorKind::CrossesDevices, text));
        }
        Err(error) => return Err(error.into()),
    };
    match unlinkat(parent, name, kind) {
        Err(Errno::NOENT) => Ok(()),
        removed => Ok(removed?),
    }
}

/// The mount points at and below a path. It does not enter the path: a file server that does not
/// answer cannot block it.
///
/// # Errors
/// When the mount table cannot be read.
pub fn below(path: &Path) -> io::Result<Vec<PathBuf>> {
    let path = match resolve(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        path => path?,
    };
    let table = fs::read("/proc/self/mountinfo")?;
    let lines = table.split(|byte| *byte == b'\n');
    let points = lines.filter_map(|line| line.split(|byte| *byte == b' ').nth(4));
    let points = points.map(unescape);
    Ok(points.filter(|it| it.starts_with(&path)).collect())
}

/// Whether a path is a mount point.
///
/// # Errors
/// As [`below`].
pub fn is_mounted(path: &Path) -> io::Result<bool> {
    let points = below(path)?;
    Ok(!points.is_empty() && points.contains(&resolve(path)?))
}

/// Unmounts everything at and below a path. Processes that use the files keep them.
///
/// # Errors
/// When a mount stays.
pub fn detach(path: &Path) -> io::Result<()> {
    for point in below(path)?.iter().rev() {
        // Unmounting the parts of a recursive bind mount would propagate to their originals.
        let private = MountPropagationFlags::PRIVATE | MountPropagationFlags::REC;
        let _ = mount_change(point, private);
    }
    for point in below(path)?.iter().rev() {
        match unmount(point, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW) {
            // It has gone with its parent.
            Ok(()) | Err(Errno::INVAL | Errno::NOENT) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// The path as the mount table has it: without symbolic links.
fn resolve(path: &Path) -> io::Result<PathBuf> {
    match (path.parent(), path.file_name()) {
        (Some(parent), Some(name)) => Ok(parent.canonicalize()?.join(name)),
        _ => path.canonicalize(),
    }
}

/// The kernel writes blanks, tabs, line feeds and backslashes as `\` and three octal digits.
fn unescape(field: &[u8]) -> PathBuf {
    let mut parts = field.split(|byte| *byte == b'\\');
    let mut path = parts.next().unwrap_or_default().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at(part.len().min(3));
        let digits = str::from_utf8(digits).unwrap_or_default();
        path.extend(u8::from_str_radix(digits, 8));
        path.extend(rest);
    }
    OsString::from_vec(path).into()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;
    use std::process::Command;

    use rustix::mount::mount_bind;

    use super::*;

    /// A state directory with a bind mount of the same file system, and the source with one file.
    fn mounted() -> ([tempfile::TempDir; 2], PathBuf) {
        let [state, source] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        fs::write(source.path().join("file"), "precious").unwrap();
        let point = state.path().join("netd/tasks/a b\\c/_data");
        fs::create_dir_all(&point).unwrap();
        fs::write(state.path().join("netd/.own"), "").unwrap();
        symlink(source.path(), state.path().join("netd/link")).unwrap();
        mount_bind(source.path(), &point).unwrap();
        ([state, source], point)
    }

    #[test]
    fn removal_stops_at_a_mount_point() {
        let ([state, source], point) = mounted();
        let root = state.path().join("netd");
        let refused = [&root, &point].map(|it| remove_tree(it).map_err(|error| error.kind()));
        let found = (below(&root).unwrap(), is_mounted(&point).unwrap());
        detach(&root).unwrap();
        assert_eq!(refused, [Err(ErrorKind::CrossesDevices); 2]);
        assert_eq!(found, (vec![resolve(&point).unwrap()], true));
        remove_tree(&root).unwrap();
        assert!(!root.exists());
        assert!(source.path().join("file").exists());
        remove_tree(&root.join("missing")).unwrap();
    }

    #[test]
    fn purge_of_the_package_keeps_volumes_and_stops_at_a_mount_point() {
        let ([state, source], point) = mounted();
        let root = state.path().join("netd");
        for directory in ["n1/volumes/db/_data", "n1/images/blobs", "n2/volumes"] {
            fs::create_dir_all(root.join(directory)).unwrap();
        }
        let script = include_str!("../../../../contrib/debian/postrm")
            .replace("/var/lib/netd", root.to_str().unwrap())
            .replace("/etc/netd", state.path().join("etc").to_str().unwrap())
            .replace("systemctl", "true");
        let mut purge = Command::new("sh");
        let purged = purge.args(["-c", &script, "postrm", "purge"]).output();
        detach(&root).unwrap();
        let purged = purged.unwrap();
        assert!(purged.status.success(), "{purged:?}");
        let said = String::from_utf8_lossy(&purged.stderr);
        assert!(
            said.contains("_data") && said.contains("n1/volumes"),
            "{said}"
        );
        assert!(root.join("n1/volumes/db/_data").exists());
        assert!(!root.join("n1/images").exists() && !root.join("n2").exists());
        assert!(source.path().join("file").exists());
        assert!(point.exists() && !root.join(".own").exists() && !root.join("link").exists());
    }
}
