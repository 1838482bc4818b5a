//! What is in a container's root directory, which this process makes its own first, as in `pack`.

use std::fs;
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt, chroot};
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, Result};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use nix::unistd::{Gid, Uid, setfsgid, setfsuid};
use rustix::fs::{CWD, FileType, Mode, OFlags, openat};
use rustix::mount::{MoveMountFlags, OpenTreeFlags, move_mount, open_tree};
use rustix::thread::{CapabilitySet, capabilities, set_capabilities};
use shim::FileStat;
use tar::Archive;

/// Enters a root directory. `mounts` are volumes of a container that does not run: three arguments each, what is mounted, where in
/// the container, and `ro` or `rw`. Only this process sees them, so that nothing that is done with the root directory on the host
/// reaches a volume. `/proc/PID/root` stands for a copy of that process's mounts.
pub(crate) fn enter(mut root: &str, mounts: &[&str]) -> Result<()> {
    let own = fs::File::open("/proc/self").context("open /proc")?;
    let process = root.strip_suffix("/root");
    let process = process.filter(|it| Path::new(it).parent() == Some(Path::new("/proc")));
    if let Some(process) = process {
        let namespace = fs::File::open(format!("{process}/ns/mnt"))?;
        setns(namespace, CloneFlags::CLONE_NEWNS).context("enter the container's mounts")?;
        root = "/";
    }
    let has_mounts = process.is_some() || !mounts.is_empty();
    let mut opened = Vec::new();
    if has_mounts {
        unshare(CloneFlags::CLONE_NEWNS).context("leave the host's mounts")?;
        let (none, flags) = (None::<&str>, MsFlags::MS_REC | MsFlags::MS_SLAVE);
        mount(none, "/", none, flags, none).context("leave the host's mounts")?;
    }
    for volume in mounts.chunks_exact(3) {
        let flags = OpenTreeFlags::OPEN_TREE_CLONE
            | OpenTreeFlags::OPEN_TREE_CLOEXEC
            | OpenTreeFlags::AT_RECURSIVE;
        let source = open_tree(CWD, volume[0], flags);
        let source = source.with_context(|| format!("open the volume at {}", volume[1]))?;
        opened.push((source, Path::new(volume[1]), volume[2] == "ro"));
    }
    chroot(root).context("enter the container's root directory")?;
    std::env::set_current_dir("/").context("enter the container's root directory")?;
    for (source, target, is_read_only) in opened {
        attach(&source, target, is_read_only)
            .with_context(|| format!("mount the volume at {}", target.display()))?;
    }
    if has_mounts {
        hide_processes(&own).context("unmount /proc")?;
    }
    Ok(())
}

/// Unmounts each procfs: its links `root`, `cwd` and `fd/N` lead out of any root directory. `own` is this process's directory there.
fn hide_processes(own: &fs::File) -> Result<()> {
    let mut mounts = Vec::new();
    let file = openat(own, "mountinfo", OFlags::RDONLY, Mode::empty())?;
    fs::File::from(file).read_to_end(&mut mounts)?;
    let mounts = String::from_utf8_lossy(&mounts);
    let lines = mounts.lines().rev().filter(|it| it.contains(" - proc "));
    for place in lines.filter_map(|it| it.split(' ').nth(4)) {
        let flags = MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW;
        // Fails for one that another mount covers.
        let _ = umount2(place.replace("\\040", " ").as_str(), flags);
    }
    // For one that the container has moved meanwhile: these links need the capabilities of their process.
    let mut sets = capabilities(None)?;
    sets.effective.remove(CapabilitySet::SYS_PTRACE);
    Ok(set_capabilities(None, sets)?)
}

fn attach(source: &OwnedFd, target: &Path, is_read_only: bool) -> Result<()> {
    let is_directory = rustix::fs::fstat(source).map(|it| FileType::from_raw_mode(it.st_mode))?
        == FileType::Directory;
    if is_directory {
        fs::create_dir_all(target)?;
    } else if fs::symlink_metadata(target).is_err() {
        fs::create_dir_all(target.parent().unwrap_or(Path::new("/")))?;
        fs::File::create(target)?;
    }
    let flags = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_SYMLINKS;
    move_mount(source, "", CWD, target, flags)?;
    if is_read_only {
        let (none, flags) = (
            None::<&str>,
            MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY,
        );
        mount(none, target, none, flags, none)?;
    }
    Ok(())
}

/// Prints what is at a path, as JSON.
pub(crate) fn stat(root: &str, path: &str, mounts: &[&str]) -> Result<()> {
    enter(root, mounts)?;
    let metadata = fs::symlink_metadata(path)?;
    let modified = metadata.modified().context("read the time")?;
    let target = if metadata.is_symlink() {
        fs::canonicalize(path).or_else(|_| fs::read_link(path))?
    } else {
        PathBuf::new()
    };
    let stat = FileStat {
        name: name(path),
        size: metadata.size(),
        mode: metadata.mode(),
        modified,
        target,
    };
    serde_json::to_writer(io::stdout(), &stat)?;
    Ok(())
}

/// Extracts an archive into a directory, with owners and permissions.
pub(crate) fn unpack(root: &str, path: &str, mounts: &[&str]) -> Result<()> {
    enter(root, mounts)?;
    if !fs::metadata(path)?.is_dir() {
        return Err(io::Error::from(io::ErrorKind::NotADirectory).into());
    }
    let mut archive = Archive::new(io::stdin().lock());
    archive.set_preserve_permissions(true);
    let owner = std::env::var(shim::OWNER).unwrap_or_default();
    archive.set_preserve_ownerships(owner.is_empty());
    if let Some((user, group)) = owner.split_once(':') {
        let sets = capabilities(None)?;
        setfsgid(Gid::from_raw(group.parse()?));
        setfsuid(Uid::from_raw(user.parse()?));
        // That has cleared those for files.
        set_capabilities(None, sets)?;
    }
    archive.set_preserve_mtime(true);
    archive.set_overwrite(true);
    archive.unpack(path)?;
    Ok(())
}

/// The last name of a path; `/` for the root directory.
pub(crate) fn name(path: &str) -> PathBuf {
    let mut names = Vec::new();
    for component in Path::new(path).components() {
        match component {
            Component::Normal(name) => names.push(name),
            Component::ParentDir => drop(names.pop()),
            Component::CurDir | Component::RootDir | Component::Prefix(_) => {}
        }
    }
    names.last().map_or_else(|| "/".into(), PathBuf::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_has_a_last_name() {
        for (path, expected) in [
            ("/etc/hosts", "hosts"),
            ("/etc/", "etc"),
            ("/etc/.", "etc"),
            ("/a/b/..", "a"),
            ("/", "/"),
        ] {
            assert_eq!(name(path), Path::new(expected), "{path}");
        }
    }
}
