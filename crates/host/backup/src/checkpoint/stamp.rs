//! Proof that a file has not changed since it was copied.
//!
//! A stamp is a hash of the file's inode and change time, kept as the access time of its copy, which restic does not store. So
//! there is no index, and whatever disturbs a stamp only costs a comparison.
//!
//! A change time alone proves nothing: writes through mmap(2) update it only at a page's first fault. Writing the file back
//! protects its pages again, on the file systems listed here. So a file gets a stamp only if it has not changed since before
//! a write-back. That is one for the file system: one for each file would flush the disk as often.

use std::collections::BTreeSet;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::time::UNIX_EPOCH;

use rustix::fs::Timespec;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The magic numbers of ext4, XFS and Btrfs.
const FILE_SYSTEMS: [i64; 3] = [0xEF53, 0x5846_5342, 0x9123_683E];
/// Seconds since a file's last change. A write sets the time first, and may then wait for the disk.
const QUIET: i64 = if cfg!(test) { 0 } else { 30 };

pub(super) struct Stamps {
    /// Of the boot: a copy is not written to disk, so a crash may keep a stamp and lose the data.
    seed: u64,
    /// The start of the pass, in seconds since 1970.
    start: i64,
    /// The devices that have been written back since.
    synced: BTreeSet<u64>,
}

impl Stamps {
    pub(super) fn new() -> io::Result<Self> {
        Ok(Self {
            seed: xxh3_64(&fs::read("/proc/sys/kernel/random/boot_id")?),
            start: UNIX_EPOCH
                .elapsed()
                .unwrap_or_default()
                .as_secs()
                .cast_signed(),
            synced: BTreeSet::new(),
        })
    }

    pub(super) fn is_valid(&self, file: &Metadata, copy: &Metadata) -> bool {
        let stamp = self.of(file);
        (copy.atime(), copy.atime_nsec(), copy.len()) == (stamp.tv_sec, stamp.tv_nsec, file.len())
    }

    /// The stamp for a copy that is made after this call; `None` if a change could go unseen.
    pub(super) fn take(
        &mut self,
        file: &File,
        metadata: &Metadata,
    ) -> io::Result<Option<Timespec>> {
        if self.start - metadata.ctime() <= QUIET
            || !FILE_SYSTEMS.contains(&rustix::fs::fstatfs(file)?.f_type)
        {
            return Ok(None);
        }
        if self.synced.insert(metadata.dev()) {
            rustix::fs::syncfs(file)?;
        }
        Ok(Some(self.of(metadata)))
    }

    fn of(&self, file: &Metadata) -> Timespec {
        let fields = [
            file.dev(),
            file.ino(),
            file.ctime().cast_unsigned(),
            file.ctime_nsec().cast_unsigned(),
        ];
        let hash = xxh3_64_with_seed(fields.map(u64::to_le_bytes).as_flattened(), self.seed);
        Timespec {
            tv_sec: (hash >> 33).cast_signed(),
            tv_nsec: (hash & 0x1FFF_FFFF).cast_signed(),
        }
    }
}
