//! Docker's settings of a cgroup, as files of version 2 and of version 1.

use std::fs;
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt};

use model::spec::{BlockLimit, BlockLimitKind, Cgroup};
use rustix::fs::{major, minor};
use shim::cgroup::Setting;

/// The settings that are stated, for a container with this memory limit.
pub(crate) fn settings(cgroup: &Cgroup, memory_bytes: u64) -> io::Result<Vec<Setting>> {
    let mut all = Vec::new();
    for (option, file, set) in [
        ("cpuset-cpus", "cpuset.cpus", &cgroup.cpuset_cpus),
        ("cpuset-mems", "cpuset.mems", &cgroup.cpuset_mems),
    ] {
        all.extend((!set.is_empty()).then(|| limit(option, set, &[(file, set)])));
    }
    if let shares @ 1.. = &cgroup.cpu_shares {
        let files: Files<'_> = &[("cpu.weight", &cpu_weight(*shares)), ("cpu.shares", shares)];
        all.push(hint("cpu-shares", shares, files));
    }
    if let bytes @ 1.. = &cgroup.memory_reservation_bytes {
        let files: Files<'_> = &[("memory.low", bytes), ("memory.soft_limit_in_bytes", bytes)];
        all.push(hint("memory-reservation", bytes, files));
    }
    if let Some(level) = &cgroup.swappiness {
        let files: Files<'_> = &[("memory.swappiness", level)];
        all.push(hint("memory-swappiness", level, files));
    }
    if let Some(bytes) = cgroup.swap_bytes {
        all.extend(swap(bytes, memory_bytes)?);
    }
    if cgroup.block_weight > 0 {
        all.push(block_weight("", cgroup.block_weight.into()));
    }
    for it in cgroup.block_limits.iter().filter(|it| it.value > 0) {
        all.push(block_limit(it)?);
    }
    Ok(all)
}

type Files<'a> = &'a [(&'a str, &'a dyn ToString)];

fn hint(option: &str, value: &dyn ToString, files: Files<'_>) -> Setting {
    let files = files.iter();
    Setting {
        name: format!("{option} {}", value.to_string()),
        is_limit: false,
        files: files
            .map(|(file, text)| ((*file).to_owned(), text.to_string()))
            .collect(),
    }
}

fn limit(option: &str, value: &dyn ToString, files: Files<'_>) -> Setting {
    Setting {
        is_limit: true,
        ..hint(option, value, files)
    }
}

/// The curve of runc 1.3 and crun 1.23, which maps minimum, default and maximum of version 1 to those of version 2.
fn cpu_weight(shares: u64) -> String {
    let bits = f64::from(u32::try_from(shares).unwrap_or(u32::MAX)).log2();
    let exponent = (bits - 1.0) * (bits + 126.0) / 612.0;
    format!("{:.0}", 10_f64.powf(exponent))
}

fn swap(bytes: i64, memory_bytes: u64) -> io::Result<Option<Setting>> {
    let [own, with_memory] = ["memory.swap.max", "memory.memsw.limit_in_bytes"];
    match (u64::try_from(bytes), memory_bytes) {
        (Err(_), 0) => Ok(None),
        (Err(_), _) => {
            let files: Files<'_> = &[(own, &"max"), (with_memory, &-1)];
            Ok(Some(hint("memory-swap", &-1, files)))
        }
        (Ok(_), 0) => Err(io::Error::other("a limit of swap needs a limit of memory")),
        (Ok(bytes), _) => {
            let sum = bytes.saturating_add(memory_bytes);
            let files: Files<'_> = &[(own, &bytes), (with_memory, &sum)];
            Ok(Some(limit("memory-swap", &sum, files)))
        }
    }
}

/// `device` is empty, or `MAJOR:MINOR` with a space.
fn block_weight(device: &str, weight: u64) -> Setting {
    let text = format!("{device}{weight}");
    // From 10..=1000 to 1..=10000.
    let scaled = format!("{device}{}", 1 + weight.saturating_sub(10) * 9999 / 990);
    let end = if device.is_empty() { "" } else { "_device" };
    let files: Files<'_> = &[
        ("io.bfq.weight", &text),
        ("io.weight", &scaled),
        (&format!("blkio.bfq.weight{end}"), &text),
        (&format!("blkio.weight{end}"), &text),
    ];
    hint("blkio-weight", &text, files)
}

fn block_limit(BlockLimit { path, kind, value }: &BlockLimit) -> io::Result<Setting> {
    let device = fs::metadata(path).ok();
    let device = device.filter(|it| it.file_type().is_block_device());
    let device = device.ok_or_else(|| io::Error::other(format!("{path} is no block device")))?;
    let device = format!("{}:{} ", major(device.rdev()), minor(device.rdev()));
    let (key, name) = match kind {
        BlockLimitKind::Weight => return Ok(block_weight(&device, *value)),
        BlockLimitKind::ReadBytes => ("rbps", "read_bps"),
        BlockLimitKind::WriteBytes => ("wbps", "write_bps"),
        BlockLimitKind::Reads => ("riops", "read_iops"),
        BlockLimitKind::Writes => ("wiops", "write_iops"),
    };
    let throttle = format!("blkio.throttle.{name}_device");
    let files: Files<'_> = &[
        ("io.max", &format!("{device}{key}={value}")),
        (&throttle, &format!("{device}{value}")),
    ];
    let option = format!("device-{}", name.replace('_', "-"));
    Ok(limit(&option, &format!("{path}:{value}"), files))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_have_the_units_of_both_versions() {
        assert_eq!([2, 1024, 262_144].map(cpu_weight), ["1", "100", "10000"]);
        assert_eq!(settings(&Cgroup::default(), 100).unwrap(), []);
        let swap = Cgroup {
            swap_bytes: Some(30),
            ..Cgroup::default()
        };
        let files: Files<'_> = &[
            ("memory.swap.max", &30),
            ("memory.memsw.limit_in_bytes", &130),
        ];
        let expected = limit("memory-swap", &130, files);
        assert_eq!(settings(&swap, 100).unwrap(), [expected]);
        assert!(settings(&swap, 0).is_err());
        assert_eq!(block_weight("8:0 ", 1000).files[1].1, "8:0 10000");
    }
}
