//! Makes a private directory equal to a volume, at the cost of what has changed since the last time.
//!
//! The volume's tasks may swap any path for a link during a pass, so it is read through descriptors that follow none.
//! Only this module writes the copy. A file that has a valid [`stamp`] is skipped; others are cloned or compared.

mod content;
mod stamp;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, lchown};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, FileType, Mode, OFlags, Timespec, Timestamps, XattrFlags};
use rustix::io::Errno;
use walkdir::WalkDir;

use stamp::Stamps;

/// The kernel's limit for the value of an extended attribute, and for the list of their names.
const MAX_ATTRIBUTE: usize = 64 << 10;
/// Most directories inside each other. Each takes two descriptors.
const MAX_DEPTH: usize = 256;

/// The state of a volume's tasks during a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writers {
    /// The pass does most of the work, and its result is of no single moment.
    Running,
    Paused,
}

/// The entries of a directory that are no directories, and the length of the regular ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    pub files: u64,
    pub bytes: u64,
}

impl Totals {
    /// # Errors
    /// When the path cannot be read.
    pub fn of(path: &Path) -> io::Result<Self> {
        let mut totals = Self::default();
        for entry in WalkDir::new(path) {
            totals.count(&entry?.metadata()?);
        }
        Ok(totals)
    }

    fn count(&mut self, entry: &Metadata) {
        self.files += u64::from(!entry.is_dir());
        self.bytes += if entry.is_file() { entry.len() } else { 0 };
    }
}

/// Asked before each file and each block that takes work; its error ends the pass.
pub type Guard<'a> = &'a (dyn Fn() -> io::Result<()> + Sync);

/// Runs one pass. Sockets are left out. If the source is a single file, so is the copy.
///
/// # Errors
/// When a file cannot be read or written, or the guard objects. A later pass completes the copy.
pub fn refresh(
    volume: &Path,
    copy: &Path,
    writers: Writers,
    guard: Guard<'_>,
) -> io::Result<Totals> {
    let mut walk = Walk {
        writers,
        guard,
        stamps: Stamps::new()?,
        links: BTreeMap::new(),
        totals: Totals::default(),
    };
    let source = fs::canonicalize(volume)?;
    match source.parent().zip(source.file_name()) {
        Some((parent, name)) if !source.is_dir() => {
            walk.entry(&File::open(parent)?, name, copy, 0)?
        }
        Some(_) | None => walk.directory(&File::open(&source)?, copy, 0)?,
    }
    Ok(walk.totals)
}

struct Walk<'a> {
    writers: Writers,
    guard: Guard<'a>,
    stamps: Stamps,
    /// The first copy of each file with several names, by device and inode.
    links: BTreeMap<(u64, u64), PathBuf>,
    totals: Totals,
}

impl Walk<'_> {
    fn directory(&mut self, source: &File, copy: &Path, depth: usize) -> io::Result<()> {
        if depth > MAX_DEPTH {
            return Err(io::Error::other(format!(
                "more than {MAX_DEPTH} directories are inside each other"
            )));
        }
        for old in fs::read_dir(copy)? {
            let old = old?;
            match rustix::fs::statat(source, old.file_name(), AtFlags::SYMLINK_NOFOLLOW) {
                Err(Errno::NOENT) => remove(&old.path())?,
                found => drop(found?),
            }
        }
        for entry in fs::read_dir(path_of(source))? {
            match entry.and_then(|entry| {
                self.entry(
                    source,
                    &entry.file_name(),
                    &copy.join(entry.file_name()),
                    depth,
                )
            }) {
                Err(error)
                    if error.kind() == ErrorKind::NotFound && self.writers == Writers::Running => {}
                copied => copied?,
            }
        }
        let metadata = source.metadata()?;
        copy_attributes(source, &metadata, copy, None)
    }

    fn entry(&mut self, parent: &File, name: &OsStr, copy: &Path, depth: usize) -> io::Result<()> {
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let source = File::from(rustix::fs::openat(parent, name, flags, Mode::empty())?);
        let (metadata, old) = (source.metadata()?, fs::symlink_metadata(copy).ok());
        if metadata.file_type().is_socket() {
            return remove(copy);
        }
        self.totals.count(&metadata);
        if metadata.is_file() && metadata.nlink() > 1 {
            match self.links.entry((metadata.dev(), metadata.ino())) {
                Entry::Vacant(first) => drop(first.insert(copy.to_owned())),
                Entry::Occupied(first)
                    if Some(fs::symlink_metadata(first.get())?.ino())
                        == old.as_ref().map(Metadata::ino) =>
                {
                    return Ok(());
                }
                Entry::Occupied(first) => {
                    return remove(copy).and_then(|()| fs::hard_link(first.get(), copy));
                }
            }
        }
        if metadata.is_file()
            && old
                .as_ref()
                .is_some_and(|it| self.stamps.is_valid(&metadata, it))
        {
            return Ok(());
        }
        (self.guard)()?;
        // A write in place would reach the other names of the copy.
        let is_usable = old.is_some_and(|it| {
            it.file_type() == metadata.file_type()
                && (it.is_dir() || it.is_file() && it.nlink() == 1)
        });
        if !is_usable {
            remove(copy)?;
        }
        let mut stamp = None;
        if metadata.is_dir() {
            fs::create_dir_all(copy)?;
            return self.directory(&source, copy, depth + 1);
        } else if metadata.is_file() {
            let file = File::open(path_of(&source))?;
            if self.writers == Writers::Running {
                stamp = self.stamps.take(&file, &metadata)?;
            }
            content::copy(&file, copy, self.guard)?;
        } else if metadata.is_symlink() {
            let target = rustix::fs::readlinkat(&source, "", Vec::new())?;
            rustix::fs::symlink(target, copy)?;
        } else {
            rustix::fs::mknodat(
                CWD,
                copy,
                FileType::from_raw_mode(metadata.mode()),
                Mode::empty(),
                metadata.rdev(),
            )?;
        }
        copy_attributes(&source, &metadata, copy, stamp)
    }
}

/// A path that leads to an open file, whatever has become of its name.
fn path_of(file: &File) -> String {
    format!("/proc/self/fd/{}", file.as_raw_fd())
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::IsADirectory => mounts::remove_tree(path),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// The owner comes first, since a change of it clears set-user-ID and capabilities; the stamp comes last.
fn copy_attributes(
    source: &File,
    metadata: &Metadata,
    copy: &Path,
    stamp: Option<Timespec>,
) -> io::Result<()> {
    lchown(copy, Some(metadata.uid()), Some(metadata.gid()))?;
    if !metadata.is_symlink() {
        let (wanted, present) = (
            extended_attributes(path_of(source).as_ref())?,
            extended_attributes(copy)?,
        );
        for name in present.keys().filter(|it| !wanted.contains_key(*it)) {
            rustix::fs::removexattr(copy, name.as_slice())?;
        }
        for (name, value) in wanted
            .iter()
            .filter(|(name, value)| present.get(*name) != Some(value))
        {
            rustix::fs::setxattr(copy, name.as_slice(), value, XattrFlags::empty())?;
        }
        fs::set_permissions(copy, metadata.permissions())?;
    }
    let modified = Timespec {
        tv_sec: metadata.mtime(),
        tv_nsec: metadata.mtime_nsec(),
    };
    let times = Timestamps {
        last_access: stamp.unwrap_or(modified),
        last_modification: modified,
    };
    Ok(rustix::fs::utimensat(
        CWD,
        copy,
        &times,
        AtFlags::SYMLINK_NOFOLLOW,
    )?)
}

/// ACLs are among them.
fn extended_attributes(path: &Path) -> io::Result<BTreeMap<Vec<u8>, Vec<u8>>> {
    let mut all = BTreeMap::new();
    if matches!(
        rustix::fs::listxattr_query(path),
        Ok(0) | Err(Errno::NOTSUP)
    ) {
        return Ok(all);
    }
    let (mut names, mut value) = (vec![0; MAX_ATTRIBUTE], vec![0; MAX_ATTRIBUTE]);
    let length = rustix::fs::listxattr(path, &mut names[..])?;
    for name in names[..length]
        .split(|it| *it == 0)
        .filter(|it| !it.is_empty())
    {
        match rustix::fs::getxattr(path, name, &mut value[..]) {
            Err(Errno::NODATA) => {}
            length => drop(all.insert(name.to_vec(), value[..length?].to_vec())),
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests;
