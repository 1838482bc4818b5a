//! Extraction of a layer into a directory for overlayfs.
//!
//! A layer is a tar archive whose whiteouts (`.wh.NAME`, `.wh..wh..opq`) delete files of the layers below. overlayfs has
//! character devices with number 0 and the attribute `trusted.overlay.opaque` for them.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{DirBuilder, File};
use std::io::{self, BufRead, BufReader, Read};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use flate2::bufread::MultiGzDecoder;
use rustix::fs::{
    AtFlags, FileType, Gid, Mode, OFlags, Timespec, Timestamps, Uid, XattrFlags, chmodat, chownat,
    linkat, lsetxattr, makedev, mkdirat, mknodat, openat, statat, symlinkat, utimensat,
};
use rustix::io::Errno;

use crate::digest::{Digest, Hasher};
use crate::member::{self, Member};
use crate::space::{CHECK, SpaceGuard};
use crate::tree::{Tree, clean, is_name, path_in, remove};

pub(crate) const WHITEOUT: &[u8] = b".wh.";
pub(crate) const OPAQUE: &[u8] = b".wh..wh..opq";
/// Files of aufs, which have no meaning elsewhere.
const AUFS: &[u8] = b".wh..wh.";
pub(crate) const OVERLAY_OPAQUE: &str = "trusted.overlay.opaque";

/// Maximum number of files in a layer.
const MAX_FILES: u64 = 10_000_000;
/// Disk space of a file besides its content.
const BLOCK: u64 = 4096;
/// Maximum memory for decompressing xz, in KiB; `xz -9` needs 65 MiB.
const XZ_MEMORY: u32 = 256 << 10;

/// Why a layer cannot be extracted.
#[derive(Debug, thiserror::Error)]
pub enum LayerError {
    /// The blob cannot be read or decompressed, or is cut off.
    #[error("read the archive")]
    Read(#[source] io::Error),
    /// A file cannot be created.
    #[error("write {}", path.display())]
    Write {
        /// The file in the image.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// A file has a name or type that no image can have.
    #[error("{} cannot be a file of an image", path.display())]
    BadFile {
        /// As the archive says.
        path: PathBuf,
    },
    /// The layer has more files than the limit.
    #[error("more than {MAX_FILES} files")]
    TooManyFiles,
    /// The uncompressed content is not what the image's configuration says.
    #[error("the uncompressed content has digest {0}")]
    WrongDigest(Digest),
}

/// Extracts the layer `blob` into the new directory `into`, and checks the digest of its uncompressed content.
pub(crate) fn extract(blob: File, into: &Path, content: &Digest) -> Result<(), LayerError> {
    match extract_archive(blob, into)? {
        actual if actual == *content => Ok(()),
        actual => Err(LayerError::WrongDigest(actual)),
    }
}

/// Extracts an archive as a layer into the new directory `into`, and returns the digest of its uncompressed content.
///
/// # Errors
/// When it is malformed, or the disk is nearly full.
pub fn extract_archive(blob: File, into: &Path) -> Result<Digest, LayerError> {
    let written = |source| LayerError::Write {
        path: "/".into(),
        source,
    };
    let created = DirBuilder::new().mode(0o755).create(into);
    created.map_err(written)?;
    let tree = Tree::open(into).map_err(written)?;
    let mut source = Hashing {
        source: decompress(blob).map_err(LayerError::Read)?,
        hasher: Hasher::new(),
    };
    let mut extraction = Extraction {
        tree,
        place: None,
        times: BTreeMap::new(),
        space: SpaceGuard::default(),
    };
    let mut count = 0;
    member::each(&mut source, LayerError::Read, |entry| {
        count += 1;
        if count > MAX_FILES {
            return Err(LayerError::TooManyFiles);
        }
        extraction.add(entry)
    })?;
    extraction.finish()?;
    // The digest covers what follows the last file.
    io::copy(&mut source, &mut io::sink()).map_err(LayerError::Read)?;
    Ok(source.hasher.finish())
}

/// Decompresses gzip, zstd, xz and bzip2, which are told by their first bytes: media types are often wrong.
///
/// # Errors
/// When the first bytes cannot be read.
pub(crate) fn decompress(blob: impl Read + Send + 'static) -> io::Result<Box<dyn Read + Send>> {
    let mut blob = BufReader::with_capacity(1 << 16, blob);
    let start = blob.fill_buf()?;
    if start.starts_with(&[0x1f, 0x8b]) {
        Ok(Box::new(MultiGzDecoder::new(blob)))
    } else if start.starts_with(&[0x28, 0xb5, 0x2f, 0xfd]) {
        Ok(Box::new(zstd::Decoder::with_buffer(blob)?))
    } else if start.starts_with(b"\xfd7zXZ\0") {
        Ok(Box::new(lzma_rust2::XzReader::new_mem_limit(
            blob, true, XZ_MEMORY,
        )))
    } else if start.starts_with(b"BZh") && start.get(4..10) == Some(b"1AY&SY") {
        Ok(Box::new(bzip2::bufread::MultiBzDecoder::new(blob)))
    } else {
        Ok(Box::new(blob))
    }
}

struct Hashing<R> {
    source: R,
    hasher: Hasher,
}

impl<R: Read> Read for Hashing<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.source.read(buffer)?;
        self.hasher.update(&buffer[..count]);
        Ok(count)
    }
}

struct Extraction {
    tree: Tree,
    /// The directory of the last file: most files follow one of the same directory.
    place: Option<(PathBuf, OwnedFd)>,
    /// Modification times of directories, which change with each file in them.
    times: BTreeMap<PathBuf, u64>,
    space: SpaceGuard,
}

/// What becomes of an archive's entry.
enum Kind {
    Directory,
    File,
    HardLink(PathBuf),
    SymbolicLink(PathBuf),
    Node(FileType, u64),
    Whiteout,
}

impl Extraction {
    fn add(&mut self, mut entry: Member<'_>) -> Result<(), LayerError> {
        let path = entry.path.clone();
        self.charge(&path, BLOCK)?;
        let kind = kind(&entry).ok_or_else(|| LayerError::BadFile { path: path.clone() })?;
        let Some(name) = path.file_name() else {
            // The root directory.
            if !matches!(kind, Kind::Directory) {
                return Err(LayerError::BadFile { path });
            }
            return self.finish_file(&path, OsStr::new("."), &entry, &kind);
        };
        let parent = path.parent().unwrap_or(Path::new(""));
        self.enter(parent)?;
        if name.as_bytes() == OPAQUE {
            return self.at(&path, |directory| set_opaque(directory, OsStr::new(".")));
        }
        if name.as_bytes().starts_with(AUFS) {
            return Ok(());
        }
        if let Some(deleted) = name.as_bytes().strip_prefix(WHITEOUT) {
            let deleted = OsStr::from_bytes(deleted);
            if !is_name(deleted) || deleted == "." || deleted == ".." {
                return Err(LayerError::BadFile { path });
            }
            return self.at(&path, |directory| {
                match create(directory, deleted, &Kind::Whiteout, None) {
                    // The layer itself has the file, too.
                    Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
                    created => created,
                }
            });
        }
        let mut link = None;
        if let Kind::HardLink(target) = &kind {
            let target = clean(target);
            let directory = target.parent().unwrap_or(Path::new(""));
            let directory = self.tree.directory(directory);
            let directory = directory.map_err(|source| LayerError::Write {
                path: target.clone(),
                source,
            })?;
            link = Some((directory, target));
        }
        self.at(&path, |directory| {
            let is_whiteout = match create(directory, name, &kind, link.as_ref()) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                    let old = statat(directory, name, AtFlags::SYMLINK_NOFOLLOW)?;
                    let old_type = FileType::from_raw_mode(old.st_mode);
                    if matches!(kind, Kind::Directory) && old_type == FileType::Directory {
                        return Ok(());
                    }
                    remove(directory, name)?;
                    create(directory, name, &kind, link.as_ref())?;
                    old_type == FileType::CharacterDevice && old.st_rdev == 0
                }
                created => return created,
            };
            // It hides the directory of the layers below, which the whiteout has deleted.
            if is_whiteout && matches!(kind, Kind::Directory) {
                set_opaque(directory, name)?;
            }
            Ok(())
        })?;
        if matches!(kind, Kind::File) {
            self.copy(&path, name, &mut entry.content)?;
        }
        if matches!(kind, Kind::HardLink(_)) {
            return Ok(());
        }
        self.finish_file(&path, name, &entry, &kind)
    }

    fn charge(&mut self, path: &Path, bytes: u64) -> Result<(), LayerError> {
        let charged = self.space.charge(bytes, &self.tree);
        self.at(path, |_| charged)
    }

    /// Opens the directory of a file.
    fn enter(&mut self, parent: &Path) -> Result<(), LayerError> {
        if self.place.as_ref().is_some_and(|(path, _)| path == parent) {
            return Ok(());
        }
        let directory = self.tree.directory(parent);
        let directory = directory.map_err(|source| LayerError::Write {
            path: parent.to_owned(),
            source,
        })?;
        self.place = Some((parent.to_owned(), directory));
        Ok(())
    }

    /// Does something in the directory of the file `path`.
    fn at<T>(
        &self,
        path: &Path,
        act: impl FnOnce(BorrowedFd<'_>) -> io::Result<T>,
    ) -> Result<T, LayerError> {
        let directory = match &self.place {
            Some((_, directory)) => directory.as_fd(),
            None => self.tree.as_fd(),
        };
        act(directory).map_err(|source| LayerError::Write {
            path: path.to_owned(),
            source,
        })
    }

    fn copy(&mut self, path: &Path, name: &OsStr, entry: &mut impl Read) -> Result<(), LayerError> {
        let flags = OFlags::WRONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let opened = self.at(path, |directory| {
            Ok(openat(directory, name, flags, Mode::empty())?)
        });
        let mut file = File::from(opened?);
        loop {
            let copied = io::copy(&mut entry.by_ref().take(CHECK), &mut file);
            let copied = copied.map_err(|source| LayerError::Write {
                path: path.to_owned(),
                source,
            })?;
            self.charge(path, copied)?;
            if copied < CHECK {
                return Ok(());
            }
        }
    }

    /// Sets owner, permissions, attributes and time.
    fn finish_file(
        &mut self,
        path: &Path,
        name: &OsStr,
        entry: &Member<'_>,
        kind: &Kind,
    ) -> Result<(), LayerError> {
        let header = &entry.header;
        let owner = entry.owner().ok_or_else(|| LayerError::BadFile {
            path: path.to_owned(),
        })?;
        let mode = header.mode().unwrap_or(0o755) & 0o7777;
        let time = header.mtime().unwrap_or_default();
        let mut attributes = Vec::new();
        for (key, value) in &entry.records {
            let name = key.strip_prefix(b"SCHILY.xattr.");
            // Others would change what overlayfs or this host does.
            let is_kept =
                |name: &&[u8]| name.starts_with(b"user.") || *name == b"security.capability";
            if let Some(name) = name.filter(is_kept) {
                attributes.push((name, value));
            }
        }
        let is_link = matches!(kind, Kind::SymbolicLink(_));
        if path.as_os_str().is_empty() {
            self.place = None;
        }
        self.at(path, |directory| {
            let (user, group) = (Uid::from_raw(owner.0), Gid::from_raw(owner.1));
            let flags = AtFlags::SYMLINK_NOFOLLOW;
            chownat(directory, name, Some(user), Some(group), flags)?;
            if !is_link {
                // Changing the owner clears some bits.
                chmodat(directory, name, Mode::from_raw_mode(mode), AtFlags::empty())?;
            }
            for (attribute, value) in &attributes {
                let file = path_in(directory, name);
                match lsetxattr(&file, *attribute, value, XattrFlags::empty()) {
                    // Not every file system has them, and links have few.
                    Ok(()) | Err(Errno::OPNOTSUPP | Errno::PERM) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            if !matches!(kind, Kind::Directory) {
                utimensat(directory, name, &at_time(time), flags)?;
            }
            Ok(())
        })?;
        if matches!(kind, Kind::Directory) {
            self.times.insert(path.to_owned(), time);
        }
        Ok(())
    }

    fn finish(mut self) -> Result<(), LayerError> {
        for (path, time) in std::mem::take(&mut self.times) {
            let set = |path: &Path| -> io::Result<()> {
                let directory = self.tree.existing_directory(path)?;
                let name = path_in(directory.as_fd(), OsStr::new("."));
                Ok(utimensat(
                    rustix::fs::CWD,
                    &name,
                    &at_time(time),
                    AtFlags::empty(),
                )?)
            };
            match set(&path) {
                // A later entry has taken its place.
                Err(error)
                    if matches!(
                        error.kind(),
                        io::ErrorKind::NotADirectory | io::ErrorKind::NotFound
                    ) => {}
                done => done.map_err(|source| LayerError::Write { path, source })?,
            }
        }
        Ok(())
    }
}

fn kind(entry: &Member<'_>) -> Option<Kind> {
    let target = || entry.link.clone();
    let header = &entry.header;
    let number = || {
        let major = header.device_major().ok()??;
        let minor = header.device_minor().ok()??;
        Some(makedev(major, minor))
    };
    let kind = header.entry_type();
    if kind.is_file() || kind.is_contiguous() || kind.is_gnu_sparse() {
        Some(Kind::File)
    } else if kind.is_dir() {
        Some(Kind::Directory)
    } else if kind.is_hard_link() {
        target().map(Kind::HardLink)
    } else if kind.is_symlink() {
        target().map(Kind::SymbolicLink)
    } else if kind.is_character_special() {
        Some(Kind::Node(FileType::CharacterDevice, number()?))
    } else if kind.is_block_special() {
        Some(Kind::Node(FileType::BlockDevice, number()?))
    } else {
        kind.is_fifo().then_some(Kind::Node(FileType::Fifo, 0))
    }
}

/// Creates a file, which must not be there. `link` is the directory and the path of the other name of a hard link.
fn create(
    directory: BorrowedFd<'_>,
    name: &OsStr,
    kind: &Kind,
    link: Option<&(OwnedFd, PathBuf)>,
) -> io::Result<()> {
    // Until its owner is set.
    let mode = Mode::from_raw_mode(0o700);
    match kind {
        Kind::Directory => mkdirat(directory, name, mode)?,
        Kind::File => {
            let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
            drop(openat(directory, name, flags, mode)?);
        }
        Kind::HardLink(_) => {
            let (other, target) = link.ok_or(io::ErrorKind::NotFound)?;
            let target = target.file_name().ok_or(io::ErrorKind::InvalidInput)?;
            linkat(other, target, directory, name, AtFlags::empty())?;
        }
        Kind::SymbolicLink(target) => symlinkat(target, directory, name)?,
        Kind::Node(kind, number) => mknodat(directory, name, *kind, mode, *number)?,
        Kind::Whiteout => mknodat(directory, name, FileType::CharacterDevice, mode, 0)?,
    }
    Ok(())
}

fn set_opaque(directory: BorrowedFd<'_>, name: &OsStr) -> io::Result<()> {
    let path = path_in(directory, name);
    Ok(lsetxattr(&path, OVERLAY_OPAQUE, b"y", XattrFlags::empty())?)
}

fn at_time(seconds: u64) -> Timestamps {
    let time = Timespec {
        tv_sec: i64::try_from(seconds).unwrap_or(i64::MAX),
        tv_nsec: 0,
    };
    Timestamps {
        last_access: time,
        last_modification: time,
    }
}

#[cfg(test)]
mod tests;
