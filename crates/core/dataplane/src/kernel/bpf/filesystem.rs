//! The BPF file system: mounted by netd if there is none, and unmounted by its cleanup.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, FsWord, StatxFlags, statfs, statx};
use rustix::io::Errno;
use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};

use super::pins::PinError;

/// `BPF_FS_MAGIC` of linux/magic.h.
const BPF_FS: FsWord = 0xcafe_4a11;

/// Mount source that identifies netd's own mounts.
const SOURCE: &str = "netd";

/// The list of mounts (proc(5)).
const MOUNTS: &str = "/proc/thread-self/mountinfo";

/// Mounts a BPF file system at `path` unless there is one. Hold the host lock: daemons that start
/// together would otherwise mount several on top of each other.
pub(crate) fn mount_bpffs(path: &Path) -> Result<(), PinError> {
    fs::create_dir_all(path).map_err(|source| PinError::new("create", path, source))?;
    if is_bpffs(path)? {
        return Ok(());
    }
    let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
    mount(SOURCE, path, "bpf", flags, None)
        .map_err(|errno| PinError::new("mount a BPF file system at", path, errno))
}

/// Unmounts the BPF file system and deletes its pins. Returns `false` if the mount is busy, or if
/// another process has unmounted it.
pub(crate) fn unmount_bpffs(path: &Path) -> Result<bool, PinError> {
    // A lazy unmount would discard the pins that a process with an open directory is about to create.
    match unmount(path, UnmountFlags::empty()) {
        Ok(()) => Ok(true),
        Err(errno) if errno == Errno::BUSY || !is_mounted(path) => Ok(false),
        Err(errno) => Err(PinError::new("unmount the BPF file system at", path, errno)),
    }
}

/// Whether a BPF file system is mounted at `path`.
pub(crate) fn is_mounted(path: &Path) -> bool {
    is_bpffs(path).unwrap_or(false)
}

/// Whether netd mounted the BPF file system at `path`, and it is empty except for `leaving`.
pub(crate) fn is_spare(path: &Path, leaving: &[PathBuf]) -> bool {
    is_mounted(path) && is_own(path).unwrap_or(false) && is_left(path, leaving).unwrap_or(false)
}

fn is_bpffs(path: &Path) -> Result<bool, PinError> {
    let filesystem = statfs(path).map_err(|errno| PinError::new("inspect", path, errno))?;
    Ok(filesystem.f_type == BPF_FS)
}

fn is_own(path: &Path) -> io::Result<bool> {
    let mount = statx(CWD, path, AtFlags::empty(), StatxFlags::MNT_ID)?.stx_mnt_id;
    let mounts = fs::read_to_string(MOUNTS)?;
    Ok(mounts.lines().any(|line| is_ours(line, mount)))
}

/// Whether a line of [`MOUNTS`] describes the mount with this id, created by netd.
fn is_ours(line: &str, mount: u64) -> bool {
    let Some((place, filesystem)) = line.split_once(" - ") else {
        return false;
    };
    let number = place.split(' ').next().and_then(|it| it.parse().ok());
    number == Some(mount) && filesystem.split(' ').nth(1) == Some(SOURCE)
}

/// Whether the file system is empty except for `leaving` and the kernel's own entries.
fn is_left(path: &Path, leaving: &[PathBuf]) -> io::Result<bool> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        let is_kernels = entry.file_name().to_string_lossy().ends_with(".debug");
        if !is_kernels && !leaving.contains(&entry.path()) {
            return Ok(false);
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::testing::in_node;

    #[test]
    fn mount_that_is_gone_needs_no_unmount() {
        in_node("192.0.2.1/24", |directory| async move {
            let path = directory.join("bpf");
            mount_bpffs(&path).unwrap();
            assert!(unmount_bpffs(&path).unwrap());
            assert!(!unmount_bpffs(&path).unwrap());
            fs::remove_dir(&path).unwrap();
            assert!(!unmount_bpffs(&path).unwrap());
        });
    }

    #[test]
    fn mounts_of_netd_are_identified_by_their_source() {
        let line = "512 30 0:49 / /sys/fs/bpf rw,nosuid shared:9 - bpf netd rw";
        assert!(is_ours(line, 512));
        assert!(!is_ours(line, 51));
        assert!(!is_ours(&line.replace("bpf netd", "bpf bpf"), 512));
        assert!(!is_ours("512 30 0:49 / /sys", 512));
    }
}
