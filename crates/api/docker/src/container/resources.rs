//! Limits of a container, as clients state them when they create or update it.

use api::cluster::{BlockLimit, BlockLimitKind, Cgroup, TaskSpec};
use serde::Deserialize;

use crate::error::{Error, Result};

const PERIOD_US: u64 = 100_000;

/// Settings of the cgroup; 0, an empty text and `null` change nothing.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Resources {
    memory: u64,
    memory_reservation: u64,
    /// Memory and swap together; -1 is no limit.
    memory_swap: i64,
    /// Old clients send -1 for the default.
    memory_swappiness: Option<i64>,
    nano_cpus: u64,
    /// -1 is no limit.
    cpu_quota: i64,
    cpu_period: u64,
    cpu_shares: u64,
    cpuset_cpus: String,
    cpuset_mems: String,
    /// 0 and -1 are no limit.
    pids_limit: Option<i64>,
    blkio_weight: u16,
    blkio_weight_device: Option<Vec<DeviceLimit>>,
    blkio_device_read_bps: Option<Vec<DeviceLimit>>,
    blkio_device_write_bps: Option<Vec<DeviceLimit>>,
    #[serde(rename = "BlkioDeviceReadIOps")]
    blkio_device_read_iops: Option<Vec<DeviceLimit>>,
    #[serde(rename = "BlkioDeviceWriteIOps")]
    blkio_device_write_iops: Option<Vec<DeviceLimit>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct DeviceLimit {
    path: String,
    weight: u64,
    rate: u64,
}

/// Replaces `current` unless `stated` is zero or empty.
fn set<T: Clone + Default + PartialEq>(current: &mut T, stated: &T) {
    if *stated != T::default() {
        current.clone_from(stated);
    }
}

impl Resources {
    /// Changes the limits that are stated.
    pub(super) fn apply(&self, task: &mut TaskSpec) -> Result<()> {
        let limits = &mut task.resources;
        let before = limits.limit_memory_bytes;
        set(&mut limits.limit_memory_bytes, &self.memory);
        if self.cpu_quota < 0 {
            limits.limit_nano_cpus = 0;
        }
        set(&mut limits.limit_nano_cpus, &self.nano_cpus()?);
        if let Some(pids) = self.pids_limit {
            limits.limit_pids = u64::try_from(pids).unwrap_or_default();
        }
        let memory = limits.limit_memory_bytes;
        let Some(container) = &mut task.container else {
            return Ok(());
        };
        let cgroup = &mut container.cgroup;
        set(&mut cgroup.cpu_shares, &self.cpu_shares);
        set(&mut cgroup.cpuset_cpus, &self.cpuset_cpus);
        set(&mut cgroup.cpuset_mems, &self.cpuset_mems);
        set(&mut cgroup.block_weight, &self.blkio_weight);
        cgroup.set_total_swap(self.memory_swap, (before, memory))?;
        let swappiness = self.memory_swappiness.and_then(|it| it.try_into().ok());
        set(&mut cgroup.swappiness, &swappiness);
        let reservation = &mut cgroup.memory_reservation_bytes;
        set(reservation, &self.memory_reservation);
        if (1..*reservation).contains(&memory) {
            let text =
                "Minimum memory limit can not be less than memory reservation limit, see usage";
            return Err(Error::invalid(text));
        }
        self.apply_block_limits(cgroup);
        Ok(())
    }

    /// CPU time in billionths of a CPU: as stated, or by quota and period in microseconds.
    fn nano_cpus(&self) -> Result<u64> {
        let period = match self.cpu_period {
            0 => PERIOD_US,
            period => period,
        };
        match (
            self.nano_cpus,
            u64::try_from(self.cpu_quota).unwrap_or_default(),
        ) {
            (0, quota) => Ok(quota.saturating_mul(1_000_000_000) / period),
            (stated, 0) => Ok(stated),
            _ => Err(Error::invalid(
                "Conflicting options: Nano CPUs and CPU Quota cannot both be set",
            )),
        }
    }

    /// A list replaces all limits of its kind.
    fn apply_block_limits(&self, cgroup: &mut Cgroup) {
        for (kind, stated) in [
            (BlockLimitKind::Weight, &self.blkio_weight_device),
            (BlockLimitKind::ReadBytes, &self.blkio_device_read_bps),
            (BlockLimitKind::WriteBytes, &self.blkio_device_write_bps),
            (BlockLimitKind::Reads, &self.blkio_device_read_iops),
            (BlockLimitKind::Writes, &self.blkio_device_write_iops),
        ] {
            let Some(stated) = stated else { continue };
            cgroup.block_limits.retain(|it| it.kind != kind);
            cgroup
                .block_limits
                .extend(stated.iter().map(|it| BlockLimit {
                    path: it.path.clone(),
                    kind,
                    value: it.weight.max(it.rate),
                }));
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::json::from_value;

    fn applied(steps: &[Value]) -> Result<TaskSpec> {
        let mut task = TaskSpec {
            container: Some(Default::default()),
            ..TaskSpec::default()
        };
        for step in steps {
            from_value::<Resources>(step.clone())?.apply(&mut task)?;
        }
        Ok(task)
    }

    #[test]
    fn only_stated_limits_change() {
        let task = applied(&[
            json!({"Memory": 100, "CpusetCpus": "0", "PidsLimit": 7, "MemorySwappiness": 0,
                "BlkioDeviceReadBps": [{"Path": "/a", "Rate": 5}], "BlkioDeviceWriteIOps": [{"Path": "/a", "Rate": 6}]}),
            json!({"MemorySwap": 150, "CpuQuota": 5, "CpuPeriod": 10, "PidsLimit": -1, "MemorySwappiness": -1, "BlkioDeviceReadBps": []}),
        ]);
        let task = task.unwrap();
        let limits = task.resources;
        assert_eq!(
            [
                limits.limit_memory_bytes,
                limits.limit_nano_cpus,
                limits.limit_pids
            ],
            [100, 500_000_000, 0]
        );
        let expected = json!({"CpusetCpus": "0", "SwapBytes": 50, "Swappiness": 0,
            "BlockLimits": [{"Path": "/a", "Kind": "write-iops", "Value": 6}]});
        let expected: Cgroup = serde_json::from_value(expected).unwrap();
        assert_eq!(task.container.unwrap().cgroup, expected);
    }

    #[test]
    fn more_memory_leaves_less_swap_and_limits_can_be_lifted() {
        let first = json!({"Memory": 100, "MemorySwap": 150, "CpuQuota": 5, "PidsLimit": 7});
        let second = json!({"Memory": 140, "CpuQuota": -1, "PidsLimit": 0});
        let task = applied(&[first.clone(), second]).unwrap();
        assert_eq!(task.container.unwrap().cgroup.swap_bytes, Some(10));
        assert_eq!(
            [task.resources.limit_nano_cpus, task.resources.limit_pids],
            [0, 0]
        );
        assert!(applied(&[first, json!({"Memory": 151})]).is_err());
    }

    #[test]
    fn limits_that_contradict_each_other_are_refused() {
        for limits in [
            json!({"MemorySwap": 5}),
            json!({"Memory": 6, "MemorySwap": 5}),
            json!({"Memory": 6, "MemoryReservation": 7}),
            json!({"NanoCpus": 1, "CpuQuota": 1}),
        ] {
            assert!(applied(std::slice::from_ref(&limits)).is_err(), "{limits}");
        }
    }
}
