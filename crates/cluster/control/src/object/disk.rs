//! The space on a node's disk.

use std::fmt;
use std::str::FromStr;

/// A disk is low while less than this percentage of its bytes or inodes is free. So many free bytes are enough on a disk of any size.
const LOW: (u64, u64) = (15, 50 << 30);
/// The same for a disk that is nearly full.
const NEARLY_FULL: (u64, u64) = (10, 10 << 30);
/// Images are not stored with less.
const LAST_BYTES: u64 = 256 << 20;
const LAST_INODES: u64 = 1000;
/// A node reports its disk again when the free space has changed by this part, and at least by these amounts.
const REPORTED_PERCENT: u64 = 2;
const REPORTED_BYTES: u64 = 16 << 20;
const REPORTED_INODES: u64 = 500;

/// The file system of a directory. As in df(1), the blocks that are reserved for root count as neither used nor free.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disk {
    pub directory: String,
    pub bytes: u64,
    pub free_bytes: u64,
    /// 0 on a file system without a fixed number, such as Btrfs.
    pub inodes: u64,
    pub free_inodes: u64,
}

/// How full a disk is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskState {
    #[default]
    Good,
    /// A problem, and no more.
    Low,
    /// New tasks avoid the node.
    NearlyFull,
    Full,
}

impl Disk {
    #[must_use]
    pub fn state(&self) -> DiskState {
        let lacks_inodes = |least| self.inodes > 0 && self.free_inodes < least;
        let is_below = |(percent, enough): (u64, u64)| {
            self.free_bytes < (self.bytes / 100 * percent).min(enough)
                || lacks_inodes(self.inodes / 100 * percent)
        };
        if self.free_bytes < LAST_BYTES || lacks_inodes(LAST_INODES) {
            DiskState::Full
        } else if is_below(NEARLY_FULL) {
            DiskState::NearlyFull
        } else if is_below(LOW) {
            DiskState::Low
        } else {
            DiskState::Good
        }
    }

    /// Whether managers need this measurement in place of the `reported` one. Each report is an entry in their log. A disk
    /// that stays at a limit does not change its state with each measurement.
    #[must_use]
    pub fn outdates(&self, reported: &Self) -> bool {
        let has_moved = |new: u64, old: u64, least: u64| {
            new.abs_diff(old) > least.max(old / 100 * REPORTED_PERCENT)
        };
        self.state() > reported.state()
            || self.directory != reported.directory
            || has_moved(self.free_bytes, reported.free_bytes, REPORTED_BYTES)
            || has_moved(self.free_inodes, reported.free_inodes, REPORTED_INODES)
    }

    /// The free space, as a sentence for the operator.
    #[must_use]
    pub fn describe(&self) -> String {
        let size = |bytes: u64| match bytes >> 20 {
            mebibytes @ ..10_240 => format!("{mebibytes} MiB"),
            mebibytes => format!("{} GiB", mebibytes >> 10),
        };
        let inodes = match self.inodes {
            0 => String::new(),
            all => format!(", and {} of {all} inodes", self.free_inodes),
        };
        format!(
            "the disk of {} has {} of {} free{inodes}",
            self.directory,
            size(self.free_bytes),
            size(self.bytes)
        )
    }
}

/// The form in a node's description.
impl fmt::Display for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} {} {} {} {}",
            self.bytes, self.free_bytes, self.inodes, self.free_inodes, self.directory
        )
    }
}

impl FromStr for Disk {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut words = text.splitn(5, ' ');
        let mut number = || words.next().unwrap_or_default().parse();
        Ok(Self {
            bytes: number()?,
            free_bytes: number()?,
            inodes: number()?,
            free_inodes: number()?,
            directory: words.next().unwrap_or_default().to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::DiskState::{Full, Good, Low, NearlyFull};
    use super::*;
    use crate::testing::disk;

    #[test]
    fn bytes_and_inodes_decide_how_full_a_disk_is() {
        for (mebibytes, free, inodes, free_inodes, expected) in [
            (100_000, 15_001, 0, 0, Good),
            (100_000, 14_999, 0, 0, Low),
            (100_000, 9999, 0, 0, NearlyFull),
            (100_000, 255, 0, 0, Full),
            (4_000_000, 52_000, 0, 0, Good),
            (4_000_000, 51_000, 0, 0, Low),
            (4_000_000, 10_000, 0, 0, NearlyFull),
            (100_000, 90_000, 100_000, 15_000, Good),
            (100_000, 90_000, 100_000, 14_999, Low),
            (100_000, 90_000, 100_000, 999, Full),
        ] {
            let measured = Disk {
                inodes,
                free_inodes,
                ..disk(mebibytes, free)
            };
            assert_eq!(measured.state(), expected, "{measured}");
            assert_eq!(measured.to_string().parse(), Ok(measured));
        }
    }

    #[test]
    fn a_disk_at_a_limit_is_reported_once() {
        let mut reported = disk(100_000, 15_100);
        let mut reports = Vec::new();
        for free in [15_001, 14_999, 15_001, 14_990, 15_100, 15_400] {
            if disk(100_000, free).outdates(&reported) {
                reported = disk(100_000, free);
                reports.push(free);
            }
        }
        assert_eq!(reports, [14_999, 15_400]);
    }
}
