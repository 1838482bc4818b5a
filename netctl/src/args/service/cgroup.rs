//! Options for a container's cgroup, besides the limits of CPU time, memory and processes.

use api::cluster::{BlockLimit, BlockLimitKind, Cgroup};
use api::parse_size;

use super::settings::{keep, set};
use crate::args::value::{Pair, number};

/// Options that are not given change nothing.
#[derive(Clone, Debug, clap::Args)]
pub(in crate::args) struct CgroupArgs {
    /// Relative weight of CPU time, 2 to 262144 [default: 1024]
    #[arg(short, long, value_name = "WEIGHT")]
    cpu_shares: Option<u64>,
    /// CPUs that the container runs on: 0-2,5 [default: all]
    #[arg(long, value_name = "LIST")]
    cpuset_cpus: Option<String>,
    /// NUMA nodes that the container takes memory from: 0-1 [default: all]
    #[arg(long, value_name = "LIST")]
    cpuset_mems: Option<String>,
    /// Soft memory limit: the container keeps this much when the host reclaims memory
    #[arg(long, value_name = "BYTES", value_parser = parse_size)]
    memory_reservation: Option<u64>,
    /// Tendency to swap the container's memory, 0 to 100; cgroup v1 only
    #[arg(long, value_name = "NUMBER")]
    memory_swappiness: Option<u64>,
    /// Relative weight of block I/O, 10 to 1000
    #[arg(long, value_name = "WEIGHT")]
    blkio_weight: Option<u16>,
    /// Relative weight of block I/O on one device: /dev/sda:200; 0 for none
    #[arg(long, value_name = "DEVICE:WEIGHT", value_parser = count)]
    blkio_weight_device: Vec<Pair<u64>>,
    /// Maximum bytes read per second from a device: /dev/sda:10m; 0 for unlimited
    #[arg(long, value_name = "DEVICE:BYTES", value_parser = bytes)]
    device_read_bps: Vec<Pair<u64>>,
    /// Maximum bytes written per second to a device: /dev/sda:10m; 0 for unlimited
    #[arg(long, value_name = "DEVICE:BYTES", value_parser = bytes)]
    device_write_bps: Vec<Pair<u64>>,
    /// Maximum read operations per second on a device: /dev/sda:1000; 0 for unlimited
    #[arg(long, value_name = "DEVICE:NUMBER", value_parser = count)]
    device_read_iops: Vec<Pair<u64>>,
    /// Maximum write operations per second on a device: /dev/sda:1000; 0 for unlimited
    #[arg(long, value_name = "DEVICE:NUMBER", value_parser = count)]
    device_write_iops: Vec<Pair<u64>>,
}

impl CgroupArgs {
    pub(in crate::args) fn apply(self, cgroup: &mut Cgroup) {
        set(&mut cgroup.cpu_shares, self.cpu_shares);
        set(&mut cgroup.cpuset_cpus, self.cpuset_cpus);
        set(&mut cgroup.cpuset_mems, self.cpuset_mems);
        set(
            &mut cgroup.memory_reservation_bytes,
            self.memory_reservation,
        );
        keep(&mut cgroup.swappiness, self.memory_swappiness);
        set(&mut cgroup.block_weight, self.blkio_weight);
        let limits = &mut cgroup.block_limits;
        for (kind, stated) in [
            (BlockLimitKind::Weight, self.blkio_weight_device),
            (BlockLimitKind::ReadBytes, self.device_read_bps),
            (BlockLimitKind::WriteBytes, self.device_write_bps),
            (BlockLimitKind::Reads, self.device_read_iops),
            (BlockLimitKind::Writes, self.device_write_iops),
        ] {
            for Pair { name: path, value } in stated {
                let is_same = |it: &BlockLimit| it.kind == kind && it.path == path;
                match limits.iter().position(is_same) {
                    Some(index) if value == 0 => drop(limits.remove(index)),
                    Some(index) => limits[index].value = value,
                    None => limits.extend((value > 0).then_some(BlockLimit { path, kind, value })),
                }
            }
        }
    }
}

/// `/dev/sda:10m`
fn bytes(text: &str) -> Result<Pair<u64>, String> {
    limit(text, |it| parse_size(it).map_err(|error| error.to_string()))
}

/// `/dev/sda:1000`
fn count(text: &str) -> Result<Pair<u64>, String> {
    limit(text, number)
}

fn limit(text: &str, read: fn(&str) -> Result<u64, String>) -> Result<Pair<u64>, String> {
    let (path, value) = text.rsplit_once(':').ok_or("expected DEVICE:LIMIT")?;
    Ok(Pair {
        name: path.to_owned(),
        value: read(value)?,
    })
}
