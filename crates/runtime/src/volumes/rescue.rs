//! Keeps the unnamed volumes of tasks that a release before 0.10.0 has started. They are in the task's directory.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat2, renameat};
use serde_json::Value;

use super::{DATA, VolumeError, VolumeSettings, Volumes, to};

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

/// Replaces an empty directory, which may be on another disk.
fn move_files(from: &Path, place: &Path) -> Result<bool, VolumeError> {
    if !is_empty(place) {
        return Ok(false);
    }
    let output = Command::new("mv").arg("-T").args([from, place]).output();
    let moved = output.and_then(|it| {
        let errors = || io::Error::other(String::from_utf8_lossy(&it.stderr).trim().to_owned());
        it.status.success().then_some(true).ok_or_else(errors)
    });
    moved.map_err(to("keep the files of an unnamed volume"))
}
