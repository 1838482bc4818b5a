//! Volumes of a lab's nodes, as `netctl` lists them and as they are on disk.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;

use super::Lab;
use crate::{command, wait};

/// Time limit for a step of a move.
const TIMEOUT: Duration = Duration::from_secs(40);

impl Lab {
    /// The volumes of all nodes, as a running manager lists them.
    ///
    /// # Errors
    /// When it does not answer.
    pub fn volumes(&self) -> Result<Vec<Value>> {
        let managers = self.managers();
        let manager = managers.first().context("no manager runs")?;
        let list = self.netctl(manager, &["volume", "ls", "--format=json"])?;
        let parse = |line| serde_json::from_str(line).context("read a volume");
        list.lines().map(parse).collect()
    }

    /// Waits until the owner's copy of a volume meets a condition, and returns its entry.
    ///
    /// # Errors
    /// When the time limit is exceeded; the message contains the last list.
    pub fn wait_volume(
        &self,
        name: &str,
        what: &str,
        is_it: impl Fn(&Value) -> bool,
    ) -> Result<Value> {
        let mut last = String::new();
        let found = wait::some(TIMEOUT, &format!("{name} {what}"), || {
            let list = self.volumes();
            last = format!("{:?}", list.as_deref().map(serde_json::to_string));
            let mut list = list.ok()?.into_iter();
            list.find(|it| it["Name"] == name && it["Node"] == it["Owner"] && is_it(it))
        });
        found.context(last)
    }

    /// The node that owns a volume, once no move is under way.
    ///
    /// # Errors
    /// As [`Lab::wait_volume`].
    pub fn owner(&self, name: &str) -> Result<String> {
        let volume = self.wait_volume(name, "stays with an owner", |it| it["Move"].is_null())?;
        Ok(volume["Owner"].as_str().context("an owner")?.to_owned())
    }

    /// The directory with all volumes of a node.
    #[must_use]
    pub fn volumes_directory(&self, node: &str) -> PathBuf {
        self.file(node).join("volumes")
    }

    /// The directory with the files of a node's copy of a volume.
    #[must_use]
    pub fn volume_files(&self, node: &str, name: &str) -> PathBuf {
        self.volumes_directory(node).join(name).join("_data")
    }

    /// Puts a node's volumes on another file system; `source` are arguments of mount(8).
    ///
    /// # Errors
    /// When it cannot be mounted.
    pub fn mount_disk(&self, node: &str, source: &[&str]) -> Result<Disk> {
        let directory = self.volumes_directory(node);
        fs::create_dir_all(&directory).context("create the directory of volumes")?;
        command::run("mount", &[source, &[&directory.to_string_lossy()]].concat())?;
        Ok(Disk(directory))
    }
}

/// A file system for a node's volumes; dropping it unmounts it.
#[derive(Debug)]
pub struct Disk(PathBuf);

impl Drop for Disk {
    fn drop(&mut self) {
        // A mount that stays makes the removal of the lab fail, which reports it.
        drop(command::run("umount", &[Path::new("--lazy"), &self.0]));
    }
}
