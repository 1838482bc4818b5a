//! Free space of the store's file system. Images never take the last of it: the node's log and its tasks need it.

use std::io;
use std::os::fd::AsFd;

use rustix::fs::fstatvfs;

/// Downloads and extraction stop when less is left: a small archive can hold any amount of zeros.
const RESERVE: u64 = 256 << 20;
/// Bytes between two looks at the free space.
pub(crate) const CHECK: u64 = 64 << 20;
/// Space is short when less than this is left, and less than a tenth.
const PLENTY: u64 = 10 << 30;

/// Bytes written since the last look at the free space.
#[derive(Debug)]
pub(crate) struct SpaceGuard(u64);

impl Default for SpaceGuard {
    /// Looks at the first write: an image may have many small layers.
    fn default() -> Self {
        Self(CHECK)
    }
}

impl SpaceGuard {
    /// Counts bytes written to the file system of `file`; fails when that is nearly full.
    pub(crate) fn charge(&mut self, bytes: u64, file: impl AsFd) -> io::Result<()> {
        self.0 += bytes;
        if self.0 < CHECK {
            return Ok(());
        }
        self.0 = 0;
        let space = fstatvfs(file)?;
        if space.f_bavail * space.f_frsize < RESERVE {
            let text = format!("less than {} MiB are left on the disk", RESERVE >> 20);
            return Err(io::Error::new(io::ErrorKind::StorageFull, text));
        }
        Ok(())
    }
}

/// Whether unused images should make room on the file system of `file`.
pub(crate) fn is_short(file: impl AsFd) -> io::Result<bool> {
    let space = fstatvfs(file)?;
    let wanted = (space.f_blocks * space.f_frsize / 10).clamp(RESERVE, PLENTY);
    Ok(space.f_bavail * space.f_frsize < wanted)
}
