//! Measures the disks of the state directory.

use std::cmp::Reverse;
use std::path::Path;

use control::Disk;

/// Parts of the state directory that may be on disks of their own.
const PARTS: [&str; 4] = ["cluster", "images", "tasks", "volumes"];

/// The fullest disk of the state directory; `None` if none can be measured.
pub(super) fn fullest(state_dir: &Path) -> Option<Disk> {
    let parts = PARTS.iter().map(|part| state_dir.join(part));
    let directories = [state_dir.to_owned()].into_iter().chain(parts);
    let mut disks = Vec::from_iter(directories.filter_map(|directory| measure(&directory)));
    disks.sort_by_key(|(system, _)| *system);
    disks.dedup_by_key(|(system, _)| *system);
    let free_thousandths = |disk: &Disk| disk.free_bytes / (disk.bytes / 1000).max(1);
    let disks = disks.into_iter().map(|(_, disk)| disk);
    disks.min_by_key(|disk| (Reverse(disk.state()), free_thousandths(disk)))
}

/// The identifier of a directory's file system, and its space.
fn measure(directory: &Path) -> Option<(u64, Disk)> {
    let system = rustix::fs::statvfs(directory).ok()?;
    let used = system.f_blocks.saturating_sub(system.f_bfree);
    let disk = Disk {
        directory: directory.display().to_string(),
        bytes: (used + system.f_bavail) * system.f_frsize,
        free_bytes: system.f_bavail * system.f_frsize,
        inodes: system.f_files,
        free_inodes: system.f_favail,
    };
    // A file system without a size, such as ramfs, is never full.
    (disk.bytes > 0).then_some((system.f_fsid, disk))
}
