//! Settings of a container's cgroup that the scheduler does not count.

use serde::{Deserialize, Serialize};

/// Settings of a cgroup, in Docker's units. Zero, empty and `None` leave the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cgroup {
    /// Relative weight of CPU time, from 2 to 262,144; the default is 1,024.
    pub cpu_shares: u64,
    /// CPUs that it runs on: `0-2,5`.
    pub cpuset_cpus: String,
    /// NUMA nodes that it takes memory from.
    pub cpuset_mems: String,
    /// Memory in bytes that it keeps when the host reclaims some.
    pub memory_reservation_bytes: u64,
    /// Swap in bytes besides its memory limit, -1 for any amount; by default as much as the limit.
    pub swap_bytes: Option<i64>,
    /// Tendency to swap, from 0 to 100.
    pub swappiness: Option<u64>,
    /// Relative weight of block I/O, from 10 to 1,000.
    pub block_weight: u16,
    /// Limits of block I/O, by device.
    pub block_limits: Vec<BlockLimit>,
}

/// A limit of I/O on one block device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockLimit {
    /// The device's path on the host.
    pub path: String,
    /// The unit of `value`.
    pub kind: BlockLimitKind,
    /// The weight, or the maximum per second.
    pub value: u64,
}

/// The quantity that a [`BlockLimit`] limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BlockLimitKind {
    /// Relative weight.
    Weight,
    /// Bytes read.
    ReadBytes,
    /// Bytes written.
    WriteBytes,
    /// Read operations.
    Reads,
    /// Write operations.
    Writes,
}

/// A setting of a cgroup is out of range.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid {option} {value}: expected {expected}")]
pub struct BadCgroup {
    option: &'static str,
    value: String,
    expected: &'static str,
}

impl Cgroup {
    /// Checks the ranges of all settings.
    ///
    /// # Errors
    /// When no kernel takes one of them.
    pub fn check(&self) -> Result<(), BadCgroup> {
        let check = |is_valid: bool, option, value: &dyn ToString, expected| {
            let value = value.to_string();
            is_valid.then_some(()).ok_or(BadCgroup {
                option,
                value,
                expected,
            })
        };
        for (option, set) in [
            ("cpuset-cpus", &self.cpuset_cpus),
            ("cpuset-mems", &self.cpuset_mems),
        ] {
            check(is_set(set), option, set, "a list such as 0-2,5")?;
        }
        let shares = self.cpu_shares;
        let is_valid = shares != 1 && shares <= 262_144;
        check(is_valid, "cpu-shares", &shares, "2 to 262144")?;
        let swap = self.swap_bytes.unwrap_or_default();
        check(swap >= -1, "swap", &swap, "bytes, or -1 for no limit")?;
        let level = self.swappiness.unwrap_or_default();
        check(level <= 100, "memory-swappiness", &level, "0 to 100")?;
        let limits = self.block_limits.iter();
        let weights = limits.filter(|it| it.kind == BlockLimitKind::Weight);
        for weight in weights.map(|it| it.value).chain([self.block_weight.into()]) {
            let is_valid = weight == 0 || (10..=1000).contains(&weight);
            check(is_valid, "blkio-weight", &weight, "10 to 1000")?;
        }
        for BlockLimit { path, .. } in &self.block_limits {
            check(path.starts_with('/'), "device", path, "an absolute path")?;
        }
        Ok(())
    }
}

/// Whether the text is in the list format of cpuset(7).
fn is_set(text: &str) -> bool {
    let is_range = |range: &str| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        matches!((first.parse::<u16>(), last.parse::<u16>()), (Ok(first), Ok(last)) if first <= last)
    };
    text.is_empty() || text.split(',').all(is_range)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_out_of_range_are_refused() {
        let is_valid = |change: fn(&mut Cgroup)| {
            let mut cgroup = Cgroup::default();
            change(&mut cgroup);
            cgroup.check().is_ok()
        };
        assert!(is_valid(|it| it.cpuset_cpus = "0-2,5".to_owned()));
        assert!(is_valid(|it| it.swap_bytes = Some(-1)));
        assert!(!is_valid(|it| it.cpuset_cpus = "2-0".to_owned()));
        assert!(!is_valid(|it| it.cpuset_mems = "0,".to_owned()));
        assert!(!is_valid(|it| it.cpu_shares = 1));
        assert!(!is_valid(|it| it.swap_bytes = Some(-2)));
        assert!(!is_valid(|it| it.swappiness = Some(101)));
        assert!(!is_valid(|it| it.block_weight = 5));
    }
}
