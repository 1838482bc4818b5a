//! A directory tree whose paths cannot leave it, whatever symbolic links it has.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{
    AtFlags, FileType, Mode, OFlags, ResolveFlags, fstat, mkdirat, openat2, statat, unlinkat,
};
use rustix::io::Errno;

/// The root of a tree. Paths are resolved as by a process whose root directory it is: `..` and absolute links stay inside.
#[derive(Debug)]
pub struct Tree(OwnedFd);

impl Tree {
    /// Opens the tree at a directory.
    ///
    /// # Errors
    /// When it is none.
    pub fn open(root: &Path) -> io::Result<Self> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        Ok(Self(rustix::fs::open(root, flags, Mode::empty())?))
    }

    /// Opens what a path leads to.
    fn find(&self, path: &Path, flags: OFlags) -> Result<OwnedFd, Errno> {
        let path = if path.as_os_str().is_empty() {
            Path::new(".")
        } else {
            path
        };
        let flags = flags | OFlags::CLOEXEC;
        loop {
            match openat2(&self.0, path, flags, Mode::empty(), ResolveFlags::IN_ROOT) {
                // Something was renamed meanwhile.
                Err(Errno::AGAIN | Errno::INTR) => {}
                found => return found,
            }
        }
    }

    /// Opens a file for reading.
    ///
    /// # Errors
    /// When there is no regular file at the path.
    pub fn read(&self, path: &Path) -> io::Result<File> {
        // Opening a FIFO waits, and opening a device acts on the host: O_PATH does neither.
        let found = self.find(path, OFlags::PATH)?;
        if FileType::from_raw_mode(fstat(&found)?.st_mode) != FileType::RegularFile {
            let text = "not a regular file";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        let same = format!("/proc/self/fd/{}", found.as_raw_fd());
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        Ok(rustix::fs::open(same, flags, Mode::empty())?.into())
    }

    /// The path without symbolic links, as far as it exists. It begins with `/`, the root of the tree.
    ///
    /// # Errors
    /// When a part of it is no directory, or links form a loop.
    pub fn resolve(&self, path: &Path) -> io::Result<PathBuf> {
        /// As in the kernel.
        const MAX_LINKS: u32 = 40;
        self.resolve_within(path, MAX_LINKS)
    }

    fn resolve_within(&self, path: &Path, links: u32) -> io::Result<PathBuf> {
        let path = clean(path);
        let mut existing = path.as_path();
        let found = loop {
            match self.find(existing, OFlags::PATH) {
                Err(Errno::NOENT) => {}
                found => break found?,
            }
            existing = existing.parent().ok_or(io::ErrorKind::NotFound)?;
        };
        let rest = path.strip_prefix(existing).map_err(io::Error::other)?;
        let [root, real] = [self.0.as_fd(), found.as_fd()].map(real_path);
        let inside = Path::new("/").join(real?.strip_prefix(root?).map_err(io::Error::other)?);
        let mut parts = rest.components();
        if let Some(Component::Normal(next)) = parts.next()
            && let Ok(target) = rustix::fs::readlinkat(&found, next, Vec::new())
        {
            // A link to a missing file.
            let target = inside.join(OsStr::from_bytes(target.as_bytes()));
            return self.resolve_within(
                &target.join(parts),
                links.checked_sub(1).ok_or(Errno::LOOP)?,
            );
        }
        // `join` would end the path of an existing file with a slash, which crun 1.8 takes for a directory.
        Ok(inside.iter().chain(rest).collect())
    }

    /// Whether there is a directory at a path, or nothing. A symbolic link is neither.
    ///
    /// # Errors
    /// When the parent directory cannot be read.
    pub fn is_directory_or_missing(&self, path: &Path) -> io::Result<bool> {
        match statat(&self.0, clean(path), AtFlags::SYMLINK_NOFOLLOW) {
            Ok(found) => Ok(FileType::from_raw_mode(found.st_mode) == FileType::Directory),
            Err(Errno::NOENT) => Ok(true),
            Err(error) => Err(error.into()),
        }
    }

    pub(crate) fn existing_directory(&self, path: &Path) -> io::Result<OwnedFd> {
        Ok(self.find(path, OFlags::PATH | OFlags::DIRECTORY)?)
    }

    /// Opens a directory, which is created if it is missing, with its parents.
    pub(crate) fn directory(&self, path: &Path) -> io::Result<OwnedFd> {
        let flags = OFlags::PATH | OFlags::DIRECTORY;
        match self.find(path, flags) {
            Err(Errno::NOENT) => {}
            found => return Ok(found?),
        }
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
            return Err(io::ErrorKind::NotFound.into());
        };
        mkdirat(self.directory(parent)?, name, Mode::from_raw_mode(0o755))?;
        Ok(self.find(path, flags)?)
    }
}

impl AsFd for Tree {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// A path from the root of a tree: relative, without `.` and `..`.
pub(crate) fn clean(path: &Path) -> PathBuf {
    let mut clean = PathBuf::new();
    for component in path.components() {
        match component {
            Component::Normal(name) => clean.push(name),
            // That of the root is the root.
            Component::ParentDir => {
                clean.pop();
            }
            Component::CurDir | Component::RootDir | Component::Prefix(_) => {}
        }
    }
    clean
}

/// A path to a file in an open directory, for system calls that take no directory.
pub(crate) fn path_in(directory: BorrowedFd<'_>, name: &OsStr) -> PathBuf {
    let mut path = PathBuf::from(format!("/proc/self/fd/{}", directory.as_raw_fd()));
    path.push(name);
    path
}

fn real_path(file: BorrowedFd<'_>) -> io::Result<PathBuf> {
    std::fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

/// Removes what a name stands for, if there is anything.
pub(crate) fn remove(directory: BorrowedFd<'_>, name: &OsStr) -> io::Result<()> {
    match unlinkat(directory, name, AtFlags::empty()) {
        Ok(()) | Err(Errno::NOENT) => Ok(()),
        Err(Errno::ISDIR | Errno::PERM) => mounts::remove_tree(&path_in(directory, name)),
        Err(error) => Err(error.into()),
    }
}

/// Whether a name from an archive is one of a file in its directory.
pub(crate) fn is_name(name: &OsStr) -> bool {
    !name.is_empty() && !name.as_bytes().contains(&b'/')
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Read;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn special_files_are_not_opened() {
        let root = tempfile::tempdir().unwrap();
        let tree = Tree::open(root.path()).unwrap();
        symlink("/device", root.path().join("link")).unwrap();
        // No driver has the number 0: `open` would fail with another error.
        for (name, kind) in [
            ("fifo", FileType::Fifo),
            ("device", FileType::CharacterDevice),
        ] {
            rustix::fs::mknodat(&tree, name, kind, Mode::RUSR, 0).unwrap();
        }
        for name in ["fifo", "device", "link", "."] {
            let error = tree.read(Path::new(name)).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidInput, "{name}");
        }
    }

    #[test]
    fn links_cannot_leave_the_tree() {
        let outside = tempfile::tempdir().unwrap();
        let root = outside.path().join("root");
        fs::create_dir_all(root.join("etc")).unwrap();
        fs::write(outside.path().join("secret"), "out").unwrap();
        fs::write(root.join("secret"), "in").unwrap();
        symlink("../../../secret", root.join("etc/up")).unwrap();
        symlink("/secret", root.join("etc/top")).unwrap();
        symlink("/etc", root.join("link")).unwrap();
        symlink("/nowhere", root.join("dangling")).unwrap();
        let tree = Tree::open(&root).unwrap();
        for path in ["etc/up", "/etc/top", "../secret", "/link/../etc/top"] {
            let mut text = String::new();
            let read = tree
                .read(Path::new(path))
                .unwrap()
                .read_to_string(&mut text);
            read.unwrap();
            assert_eq!(text, "in", "{path}");
        }
        let resolve = |path: &str| tree.resolve(Path::new(path)).ok();
        assert_eq!(resolve("/link/a/b"), Some("/etc/a/b".into()));
        assert_eq!(resolve("/"), Some("/".into()));
        assert_eq!(resolve("/dangling/x"), Some("/nowhere/x".into()));
        symlink("../../gone", root.join("etc/out")).unwrap();
        assert_eq!(resolve("/link/out"), Some("/gone".into()));
        symlink("gone/../loop", root.join("loop")).unwrap();
        assert_eq!(resolve("/loop"), None);
        let is_real = |path: &str| tree.is_directory_or_missing(Path::new(path)).unwrap();
        assert!(is_real("/etc") && is_real("/new") && !is_real("/link"));
        tree.directory(Path::new("link/new/deep")).unwrap();
        assert!(root.join("etc/new/deep").is_dir());
        assert!(tree.directory(Path::new("dangling/x")).is_err());
    }
}
