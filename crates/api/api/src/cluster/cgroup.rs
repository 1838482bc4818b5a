//! Settings of a container's cgroup that the scheduler does not count.

use serde::{Deserialize, Serialize};

/// Settings of a cgroup, in Docker's units. Zero, empty and `null` leave the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct Cgroup {
    /// Relative weight of CPU time, from 2 to 262,144; the default is 1,024.
    #[serde(skip_serializing_if = "is_default")]
    pub cpu_shares: u64,
    /// CPUs that it runs on: `0-2,5`.
    #[serde(skip_serializing_if = "is_default")]
    pub cpuset_cpus: String,
    /// NUMA nodes that it takes memory from.
    #[serde(skip_serializing_if = "is_default")]
    pub cpuset_mems: String,
    /// Memory in bytes that it keeps when the host reclaims some.
    #[serde(skip_serializing_if = "is_default")]
    pub memory_reservation_bytes: u64,
    /// Swap in bytes besides its memory limit, -1 for any amount; by default as much as the limit.
    #[serde(skip_serializing_if = "is_default")]
    pub swap_bytes: Option<i64>,
    /// Tendency to swap, from 0 to 100.
    #[serde(skip_serializing_if = "is_default")]
    pub swappiness: Option<u64>,
    /// Relative weight of block I/O, from 10 to 1,000.
    #[serde(skip_serializing_if = "is_default")]
    pub block_weight: u16,
    /// Limits of block I/O, by device.
    #[serde(skip_serializing_if = "is_default")]
    pub block_limits: Vec<BlockLimit>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A limit of I/O on one block device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct BlockLimit {
    /// The device's path on the host.
    pub path: String,
    /// The unit of `value`.
    pub kind: BlockLimitKind,
    /// The weight, or the maximum per second.
    pub value: u64,
}

words! {
    /// The quantity that a [`BlockLimit`] limits.
    BlockLimitKind {
        /// Relative weight.
        #[default]
        Weight "weight",
        /// Bytes read.
        ReadBytes "read-bps",
        /// Bytes written.
        WriteBytes "write-bps",
        /// Read operations.
        Reads "read-iops",
        /// Write operations.
        Writes "write-iops",
    }
}
