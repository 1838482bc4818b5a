//! Keeps the unnamed volumes of tasks that a release before 0.10.0 has started. They are in the task's directory.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use model::Id;
use mounts::remove_tree;
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat2, renameat};
use serde_json::Value;

use super::{DATA, PROGRAM_KEY, STANDALONE, VolumeError, VolumeSettings, Volumes, to};

/// A volume in a container's specification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MountedVolume {
    /// Its path in the container.
    pub target: String,
    /// `None` for one that ends with the task.
    pub name: Option<String>,
    source: PathBuf,
}

impl Volumes {
    /// The writable volumes of the task in a directory.
    #[must_use]
    pub fn mounted_in(&self, task: &Path) -> Vec<MountedVolume> {
        let spec: Value = shim::read(&task.join(shim::SPEC)).unwrap_or_default();
        let volume = |mount: &Value| {
            let source = Path::new(mount["source"].as_str()?);
            let (parent, last) = (source.parent()?, source.file_name()?.to_str()?);
            let is_own = parent == task && last.trim_start_matches("image-").starts_with("volume-")
                // The files of a device stay where they are.
                && mounts::is_mounted(source).is_ok_and(|it| !it);
            let is_named = parent.parent() == Some(&self.0) && last == DATA;
            let is_writable = mount["options"].as_array()?.contains(&"rw".into());
            let name = parent.file_name()?.to_str()?.to_owned();
            ((is_own || is_named) && is_writable).then_some(MountedVolume {
                target: mount["destination"].as_str()?.to_owned(),
                name: is_named.then_some(name),
                source: source.to_owned(),
            })
        };
        let mounts = spec["mounts"].as_array().into_iter().flatten();
        mounts.filter_map(volume).collect()
    }

    /// The running standalone containers that write a volume, with their programs, if those are known, and their command lines.
    #[must_use]
    pub fn standalone_writers(&self, name: &str) -> Vec<(Id, Option<String>, Vec<String>)> {
        let all = fs::read_dir(self.0.with_file_name(STANDALONE))
            .into_iter()
            .flatten()
            .flatten();
        let writes = |it: &fs::DirEntry| {
            self.mounted_in(&it.path())
                .iter()
                .any(|it| it.name.as_deref() == Some(name))
        };
        let describe = |it: fs::DirEntry| {
            let mut spec: Value = shim::read(&it.path().join(shim::SPEC)).ok()?;
            let command = serde_json::from_value(spec["process"]["args"].take()).ok()?;
            let program = spec[PROGRAM_KEY].as_str().map(str::to_owned);
            Some((it.file_name().to_str()?.parse().ok()?, program, command))
        };
        all.filter(writes).filter_map(describe).collect()
    }

    /// Makes a new volume of an ended task's own, unless that is empty. Returns false if the name is taken.
    ///
    /// # Errors
    /// When the host refuses.
    pub fn rescue(
        &self,
        own: &MountedVolume,
        name: &str,
        settings: &VolumeSettings,
    ) -> Result<bool, VolumeError> {
        if is_empty(&own.source) {
            return Ok(true);
        }
        let place = self.create(name, settings)?.directory;
        move_files(&own.source, &place)
    }

    /// Moves the files of an ended task's own volume to the directory that it has covered in another one. Returns false if
    /// that has files.
    ///
    /// # Errors
    /// When the host refuses.
    pub fn rescue_into(own: &MountedVolume, outer: &MountedVolume) -> Result<bool, VolumeError> {
        let below = Path::new(&own.target).strip_prefix(&outer.target).ok();
        let open = |below: &Path| {
            // Other containers of the volume can make a symbolic link of any part.
            let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
            let (volume, parent) = (
                File::open(&outer.source).ok()?,
                Path::new(".").join(below.parent()?),
            );
            openat2(
                volume,
                parent,
                OFlags::PATH | OFlags::CLOEXEC,
                Mode::empty(),
                resolve,
            )
            .ok()
        };
        let Some((parent, name)) = below.and_then(|it| open(it).zip(it.file_name())) else {
            return Ok(false);
        };
        // On the volume's file system, and out of their reach.
        let beside = outer.source.with_file_name("rescued");
        if !move_files(&own.source, &beside)? {
            return Ok(false);
        }
        if renameat(CWD, &beside, parent, name).is_ok() {
            return Ok(true);
        }
        move_files(&beside, &own.source).map(|_| false)
    }
}

fn is_empty(directory: &Path) -> bool {
    match fs::read_dir(directory) {
        Ok(mut entries) => entries.next().is_none(),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}

/// Replaces an empty directory, which may be on another disk. After a failure both are as they were.
fn move_files(from: &Path, place: &Path) -> Result<bool, VolumeError> {
    if !is_empty(place) {
        return Ok(false);
    }
    let moved = match fs::rename(from, place) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => copy_files(from, place),
        moved => moved,
    };
    moved.map_err(to("keep the files of an unnamed volume"))?;
    Ok(true)
}

fn copy_files(from: &Path, place: &Path) -> io::Result<()> {
    let part = place.with_extension("part");
    remove_tree(&part)?;
    let output = Command::new("cp").arg("-aT").args([from, &part]).output()?;
    if !output.status.success() {
        remove_tree(&part)?;
        return Err(io::Error::other(
            String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        ));
    }
    rustix::fs::syncfs(File::open(&part)?)?;
    fs::rename(part, place)?;
    remove_tree(from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_stay_with_their_task_until_a_disk_has_room_for_all() {
        if !rustix::process::geteuid().is_root() {
            return eprintln!("SKIPPED: needs root");
        }
        let state = tempfile::tempdir().unwrap();
        let (volumes, source) = (Volumes::new(state.path()), state.path().join("volume-0"));
        let mount = |options: &str| {
            let mut mount = Command::new("mount");
            mount
                .args(["-t", "tmpfs", "-o", options, "disk"])
                .arg(&volumes.0);
            assert!(mount.status().unwrap().success());
        };
        for directory in [&volumes.0, &source] {
            fs::create_dir(directory).unwrap();
        }
        let rows = vec![7; 200_000];
        fs::write(source.join("rows"), &rows).unwrap();
        let own = MountedVolume {
            target: "/data".to_owned(),
            name: None,
            source,
        };
        let rescue = || {
            volumes
                .rescue(&own, "kept", &VolumeSettings::default())
                .ok()
        };
        mount("size=64k");
        let when_full = [rescue(), rescue()];
        mount("remount,size=1m");
        let (with_room, kept) = (rescue(), fs::read(volumes.0.join("kept/_data/rows")));
        mounts::detach(&volumes.0).unwrap();
        assert_eq!((when_full, with_room), ([None; 2], Some(true)));
        assert_eq!(kept.unwrap(), rows);
    }
}
