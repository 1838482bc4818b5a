//! Volumes of a node.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize, Serializer};

use crate::Timestamp;

/// Data that outlives containers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Volume {
    /// Its name.
    pub name: String,
    /// `local`: there is no other driver.
    pub driver: String,
    /// The directory of the node with its files.
    pub mountpoint: String,
    /// When it was created; `null` if the file system does not say.
    pub created_at: Option<Timestamp>,
    /// What is mounted there: `type`, `device` and `o`.
    pub options: BTreeMap<String, String>,
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// IDs of the containers and tasks that have it.
    pub used_by: Vec<String>,
    /// The node that has these files. This and the size are only in a manager's list of all nodes' volumes.
    #[serde(default)]
    pub node: Option<String>,
    /// Length of its files, if the node has measured them in time.
    #[serde(default)]
    pub size_bytes: Option<u64>,
    /// The backups of the owner's copy, in that list.
    #[serde(default)]
    pub backup: Option<crate::BackupItem>,
    /// The managers' record, if the name has an owner.
    #[serde(flatten, serialize_with = "or_nulls")]
    pub ownership: Option<VolumeOwner>,
}

impl Volume {
    /// The label of volumes with a generated name, as in Docker. A container that is removed at its end takes them with it.
    pub const ANONYMOUS: &str = model::spec::Mount::ANONYMOUS;

    /// Whether it is dangling, and a prune may remove it: no container has it, and no service names it.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        let ownership = self.ownership.as_ref();
        self.used_by.is_empty() && ownership.is_none_or(|it| it.services.is_empty())
    }
}

/// Every volume has the same fields, which templates rely on.
fn or_nulls<S: Serializer>(ownership: &Option<VolumeOwner>, to: S) -> Result<S::Ok, S::Error> {
    match ownership {
        Some(ownership) => ownership.serialize(to),
        None => {
            to.collect_map(["Owner", "OwnerID", "Services", "Move", "Error"].map(|it| (it, ())))
        }
    }
}

/// The node whose copy of a volume is the valid one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct VolumeOwner {
    /// Its name; its ID if it was removed; empty if services name the volume, and no node owns it.
    pub owner: String,
    /// Its ID.
    #[serde(rename = "OwnerID", default)]
    pub owner_id: String,
    /// Names of the services that keep their data in it.
    pub services: Vec<String>,
    /// The move that is under way.
    #[serde(rename = "Move", default)]
    pub moving: Option<VolumeMove>,
    /// The reason why the last move has failed.
    #[serde(default)]
    pub error: Option<String>,
    /// Whether the files are on a device that any node may mount. Only managers' answers to nodes have this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_on_device: bool,
    /// Whether a task waits for a node, which then becomes the owner. Only managers' answers to nodes have this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_awaited: bool,
    /// Whether a takeover is about to return it to the swarm. Only managers' answers to nodes have this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_returning: bool,
    /// Whether a scheduled job is going to use it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_scheduled: bool,
}

/// A volume on its way to another node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct VolumeMove {
    /// Name of the target.
    pub to: String,
    /// `copying` while tasks run, then `stopping`, `verifying`, and `starting` on the target.
    pub state: String,
    /// Bytes of the first pass so far.
    pub copied_bytes: u64,
    /// Length of all files.
    pub total_bytes: u64,
    /// Files of the first pass so far.
    #[serde(default)]
    pub copied_files: u64,
    /// Files that the first pass has found so far.
    #[serde(default)]
    pub total_files: u64,
    /// Estimated duration of `verifying`; 0 before there is an estimate.
    pub expected_pause_seconds: u64,
}

/// Volumes to ask about.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct VolumeNames {
    /// Their names.
    pub names: Vec<String>,
}

/// A volume to create.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct VolumeSpec {
    /// Its name, unique on the node; `null` for any.
    pub name: Option<String>,
    /// What is to be mounted there: `type`, `device` and `o`. None for a directory of the node.
    pub options: BTreeMap<String, String>,
    /// Labels.
    pub labels: BTreeMap<String, String>,
}
