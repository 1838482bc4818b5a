//! Makes the content of one file equal to that of another: by a reflink, else by writing the blocks that differ.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::thread;

use rustix::fs::{FallocateFlags, SeekFrom, fallocate, ioctl_ficlone, seek};
use rustix::io::Errno;

use super::Guard;

/// Two of them stay in a core's cache.
const BLOCK: usize = 128 << 10;
/// The least part of a file that is worth a thread, and the most threads.
const PART: u64 = 4 << 20;
const THREADS: u64 = 4;

pub(super) fn copy(source: &File, path: &Path, guard: Guard<'_>) -> io::Result<()> {
    let copy = &File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)?;
    let length = source.metadata()?.len();
    copy.set_len(length)?;
    if ioctl_ficlone(copy, source).is_ok() {
        return Ok(());
    }
    let parts = (length / PART).clamp(1, THREADS);
    let size = length.div_ceil(parts).next_multiple_of(BLOCK as u64);
    let part = |index: u64| {
        copy_range(
            source,
            copy,
            index * size..length.min((index + 1) * size),
            guard,
        )
    };
    thread::scope(|scope| {
        let others = Vec::from_iter((1..parts).map(|it| scope.spawn(move || part(it))));
        part(0)?;
        others.into_iter().try_for_each(|it| {
            it.join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    })
}

/// Holes are not read, and stay holes.
fn copy_range(
    source: &File,
    copy: &File,
    Range { mut start, end }: Range<u64>,
    guard: Guard<'_>,
) -> io::Result<()> {
    let find = |place| match seek(source, place) {
        Err(Errno::NXIO) => Ok(end),
        found => found.map(|it| it.min(end)),
    };
    let block = |length: u64| usize::try_from(length).map_or(BLOCK, |it| it.min(BLOCK));
    let [mut new, mut old] = [(); 2].map(|()| vec![0; block(end.saturating_sub(start))]);
    while start < end {
        let data = find(SeekFrom::Data(start))?;
        if data > start {
            fallocate(
                copy,
                FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE,
                start,
                data - start,
            )?;
        }
        start = find(SeekFrom::Hole(data))?;
        for offset in (data..start).step_by(BLOCK) {
            guard()?;
            let length = block(start - offset);
            let (new, old) = (&mut new[..length], &mut old[..length]);
            match source.read_exact_at(new, offset) {
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
                    return Err(io::Error::new(ErrorKind::NotFound, "a file has shrunk"));
                }
                read => read?,
            }
            copy.read_exact_at(old, offset)?;
            if new != old {
                copy.write_all_at(new, offset)?;
            }
        }
    }
    Ok(())
}
