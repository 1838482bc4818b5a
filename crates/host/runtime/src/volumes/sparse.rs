//! Copies files with large holes. rsync(1) would read, send and hash the holes as zeros.
//!
//! ```text
//! target ── path, hashes of its blocks ──► source
//!        ◄── length, time, blocks that differ ──
//! ```
//!
//! Both sides read only blocks with data, at the same time. The target's file gets content, length and modification
//! time, so that rsync skips it, and sets its other attributes.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::os::unix::net::UnixStream;
use std::path::Path;

use rustix::fs::{
    FallocateFlags, Mode, OFlags, ResolveFlags, SeekFrom, Timespec, Timestamps, fallocate,
    futimens, openat2, seek,
};
use rustix::io::Errno;

/// Unit of comparison, in bytes.
const BLOCK: u64 = 1 << 20;
/// Unit of holes in a block that is written.
const PAGE: usize = 4096;
/// Smaller holes take rsync less time than a further connection takes.
const LEAST_HOLES: u64 = 16 << 20;
const MAX_PATH: u64 = 4096;
/// In place of a block's offset, and of the length of a file that has gone.
const END: u64 = u64::MAX;

/// Hashes of the blocks with data, by their offsets.
type Hashes = BTreeMap<u64, u128>;

/// Whether a file is worth being copied here. rsync keeps those with hard links, and those whose paths it would take for
/// patterns.
pub(super) fn is_sparse(path: &Path, metadata: &Metadata) -> bool {
    let holes = metadata.len().saturating_sub(metadata.blocks() * 512);
    let is_plain = |it: &u8| !b"*?[\\\n\r".contains(it);
    metadata.is_file()
        && metadata.nlink() == 1
        && holes >= LEAST_HOLES
        && path.as_os_str().as_bytes().iter().all(is_plain)
}

/// Answers [`fetch_sparse`] with the files below `root`, until the stream ends. This blocks.
///
/// # Errors
/// When a file cannot be read, or the stream breaks off.
pub fn send_sparse(root: &Path, stream: &UnixStream) -> io::Result<()> {
    let root = File::open(root)?;
    let (mut from, mut to) = (BufReader::new(stream), BufWriter::new(stream));
    while let length @ ..=MAX_PATH = number(&mut from)? {
        let path = bytes(&mut from, length)?;
        // A running task may have removed it.
        let file = open(&root, Path::new(OsStr::from_bytes(&path)), OFlags::RDONLY).ok();
        let metadata = file.as_ref().map(File::metadata).transpose()?;
        let own = file.as_ref().map(hashes).transpose()?.unwrap_or_default();
        let theirs = read_hashes(&mut from)?;
        let Some((file, metadata)) = file.zip(metadata) else {
            put(&mut to, &[END])?;
            to.flush()?;
            continue;
        };
        let time = [metadata.mtime(), metadata.mtime_nsec()].map(i64::cast_unsigned);
        put(&mut to, &[metadata.len(), time[0], time[1]])?;
        let changed = own.iter().filter(|(at, it)| theirs.get(at) != Some(it));
        let emptied = theirs.keys().filter(|it| !own.contains_key(it));
        for offset in changed.map(|(at, _)| at).chain(emptied) {
            let block = block(&file, *offset)?;
            put(&mut to, &[*offset, block.len() as u64])?;
            to.write_all(&block)?;
        }
        put(&mut to, &[END])?;
        to.flush()?;
    }
    Ok(())
}

/// Makes these files below `root` equal to the source's; `show` gets the bytes so far. Returns false if the source or
/// `root` lacks a part of their paths. This blocks.
///
/// # Errors
/// When a file cannot be written, or the stream breaks off.
pub fn fetch_sparse(
    root: &Path,
    paths: &[Vec<u8>],
    stream: &UnixStream,
    show: impl Fn(u64),
) -> io::Result<bool> {
    let (mut from, mut to) = (BufReader::new(stream), BufWriter::new(stream));
    let (mut is_complete, mut copied) = (true, 0);
    for path in paths {
        let Some(file) = open_copy(root, Path::new(OsStr::from_bytes(path)))? else {
            is_complete = false;
            continue;
        };
        put(&mut to, &[path.len() as u64])?;
        to.write_all(path)?;
        to.flush()?;
        for (offset, hash) in hashes(&file)? {
            put(&mut to, &[offset])?;
            to.write_all(&hash.to_le_bytes())?;
        }
        put(&mut to, &[END])?;
        to.flush()?;
        let Some(length) = unless_end(&mut from)? else {
            is_complete = false;
            continue;
        };
        let time = Timespec {
            tv_sec: number(&mut from)?.cast_signed(),
            tv_nsec: number(&mut from)?.cast_signed(),
        };
        while let Some(offset) = unless_end(&mut from)? {
            let length = number(&mut from)?.min(BLOCK);
            write_block(&file, offset, &bytes(&mut from, length)?)?;
            copied += length;
            show(copied);
        }
        file.set_len(length)?;
        let times = Timestamps {
            last_access: time,
            last_modification: time,
        };
        futimens(&file, &times)?;
    }
    put(&mut to, &[END])?;
    to.flush()?;
    Ok(is_complete)
}

/// Opens a regular file. Containers choose the paths and the symbolic links in a volume.
fn open(root: &File, path: &Path, flags: OFlags) -> io::Result<File> {
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
    let handle = openat2(
        root,
        path,
        OFlags::PATH | OFlags::CLOEXEC,
        Mode::empty(),
        resolve,
    )?;
    let handle = File::from(handle);
    if !handle.metadata()?.is_file() {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    Ok(rustix::fs::open(by_handle(&handle), flags | OFlags::CLOEXEC, Mode::empty())?.into())
}

fn by_handle(handle: &File) -> String {
    format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(handle))
}

/// Opens or creates the target's file, in place of anything else; `None` without its directory.
fn open_copy(directory: &Path, path: &Path) -> io::Result<Option<File>> {
    let root = File::open(directory)?;
    let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
        return Err(io::ErrorKind::InvalidInput.into());
    };
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
    let parent = Path::new(".").join(parent);
    let Ok(parent) = openat2(&root, parent, flags, Mode::empty(), resolve).map(File::from) else {
        return Ok(None);
    };
    let place = Path::new(&by_handle(&parent)).join(name);
    match fs::symlink_metadata(&place) {
        Ok(it) if it.is_dir() => mounts::remove_tree(&directory.join(path))?,
        Ok(it) if !it.is_file() || it.nlink() > 1 => fs::remove_file(&place)?,
        Ok(_) | Err(_) => {}
    }
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(false);
    options.open(place).map(Some)
}

fn hashes(file: &File) -> io::Result<Hashes> {
    let (mut all, mut next) = (Hashes::new(), 0);
    loop {
        let offset = match seek(file, SeekFrom::Data(next)) {
            Err(Errno::NXIO) => return Ok(all),
            found => found? / BLOCK * BLOCK,
        };
        all.insert(offset, xxhash_rust::xxh3::xxh3_128(&block(file, offset)?));
        next = offset + BLOCK;
    }
}

/// The last one of a file is shorter.
fn block(file: &File, offset: u64) -> io::Result<Vec<u8>> {
    seek(file, SeekFrom::Start(offset))?;
    let mut block = Vec::with_capacity(1 << 20);
    file.take(BLOCK).read_to_end(&mut block)?;
    Ok(block)
}

/// Replaces a block; its pages of zeros become holes.
fn write_block(file: &File, offset: u64, block: &[u8]) -> io::Result<()> {
    const ZEROS: [u8; PAGE] = [0; PAGE];
    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    if fallocate(file, flags, offset, BLOCK).is_err() {
        return file.write_all_at(block, offset);
    }
    let is_empty: Vec<_> = block
        .chunks(PAGE)
        .map(|it| *it == ZEROS[..it.len()])
        .collect();
    let mut start = 0;
    for run in is_empty.chunk_by(|one, next| one == next) {
        let end = block.len().min(start + run.len() * PAGE);
        if !run[0] {
            file.write_all_at(&block[start..end], offset + start as u64)?;
        }
        start = end;
    }
    Ok(())
}

fn read_hashes(from: &mut impl Read) -> io::Result<Hashes> {
    let mut all = Hashes::new();
    while let Some(offset) = unless_end(from)? {
        let mut hash = [0; size_of::<u128>()];
        from.read_exact(&mut hash)?;
        all.insert(offset, u128::from_le_bytes(hash));
    }
    Ok(all)
}

fn put(to: &mut impl Write, numbers: &[u64]) -> io::Result<()> {
    numbers
        .iter()
        .try_for_each(|it| to.write_all(&it.to_le_bytes()))
}

fn number(from: &mut impl Read) -> io::Result<u64> {
    let mut bytes = [0; size_of::<u64>()];
    from.read_exact(&mut bytes)?;
    Ok(u64::from_le_bytes(bytes))
}

fn unless_end(from: &mut impl Read) -> io::Result<Option<u64>> {
    Ok(Some(number(from)?).filter(|it| *it != END))
}

fn bytes(from: &mut impl Read, length: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(length).map_err(io::Error::other)?];
    from.read_exact(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::os::unix::fs::symlink;

    use super::*;

    /// Returns whether all is complete, and the bytes that have travelled.
    fn copy(source: &Path, target: &Path, path: &str) -> (bool, u64) {
        let ((near, far), copied) = (UnixStream::pair().unwrap(), Cell::new(0));
        std::thread::scope(|scope| {
            scope.spawn(|| send_sparse(source, &far).unwrap());
            let is_complete = fetch_sparse(target, &[path.into()], &near, |it| copied.set(it));
            (is_complete.unwrap(), copied.get())
        })
    }

    #[test]
    fn only_blocks_with_data_that_differ_travel() {
        let [source, target] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [original, copied] = [&source, &target].map(|it| it.path().join("disk"));
        let file = File::create(&original).unwrap();
        let check = |bytes| {
            assert_eq!(copy(source.path(), target.path(), "disk"), (true, bytes));
            assert!(fs::read(&original).unwrap() == fs::read(&copied).unwrap());
            let [original, copied] = [&original, &copied].map(|it| it.metadata().unwrap());
            assert_eq!(original.modified().unwrap(), copied.modified().unwrap());
            assert!(is_sparse(Path::new("disk"), &copied));
        };
        file.write_all_at(b"first", BLOCK - 2).unwrap();
        file.write_all_at(b"last", 30 * BLOCK).unwrap();
        check(2 * BLOCK + 4);
        check(0);
        // One block changes, one becomes a hole, and the file gets shorter.
        file.write_all_at(b"other", 7).unwrap();
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        fallocate(&file, flags, BLOCK, BLOCK).unwrap();
        file.set_len(20 * BLOCK + 1).unwrap();
        check(2 * BLOCK);
    }

    #[test]
    fn symbolic_links_lead_out_of_neither_volume() {
        let [source, target, host] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let secret = host.path().join("secret");
        fs::write(&secret, "of the host").unwrap();
        symlink(&secret, source.path().join("read")).unwrap();
        assert_eq!(copy(source.path(), target.path(), "read"), (false, 0));
        fs::create_dir(source.path().join("through")).unwrap();
        for path in ["written", "through/secret"] {
            fs::write(source.path().join(path), "of the volume").unwrap();
        }
        symlink(&secret, target.path().join("written")).unwrap();
        symlink(host.path(), target.path().join("through")).unwrap();
        assert!(copy(source.path(), target.path(), "written").0);
        assert!(!copy(source.path(), target.path(), "through/secret").0);
        assert_eq!(fs::read_to_string(secret).unwrap(), "of the host");
    }
}
