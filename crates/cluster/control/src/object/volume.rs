//! Volumes that have one writer.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use model::Id;
use model::spec::Process;
use serde::{Deserialize, Serialize};

use super::Meta;
use crate::Time;

/// A volume of tasks that must neither start on other files nor beside their predecessors. It outlives its services.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Volume {
    pub id: Id,
    pub meta: Meta,
    pub name: String,
    /// The node with the files; `None` if they are on a device, which any node may mount.
    pub owner: Option<Id>,
    /// Identifies the valid copy of the files. The owner stores it beside them.
    pub copy: Id,
    pub files: VolumeFiles,
    /// Names of the services that claim it, also of those without tasks.
    pub services: Vec<String>,
    /// Assigned tasks that are not known to have ended.
    pub users: BTreeMap<Id, VolumeUser>,
    pub moving: Option<Move>,
    /// Of the last move, if it has failed.
    pub failure: Option<MoveFailure>,
    /// From the end of a move until its tasks have started.
    #[serde(default)]
    pub arrival: Option<Arrival>,
    /// Another valid copy that a node has shown. After a restore that may be the newer one.
    #[serde(default)]
    pub contender: Option<NodeCopy>,
    /// The last copies that recoveries have replaced. They are no contenders, and their nodes set them aside.
    #[serde(default)]
    pub superseded: Vec<NodeCopy>,
    /// The removed service that has had it: as an unnamed volume, or as a named one of its only task.
    #[serde(default)]
    pub left_by: Option<RemovedService>,
    /// Whether no service has claimed it since a restore. One that the backup lacks may have.
    #[serde(default)]
    pub is_restored: bool,
    #[serde(default)]
    pub backup: super::BackupRecord,
    /// After a restore, the node with the copy that the backup knows. A node that has yet to return may have a newer one.
    #[serde(default)]
    pub returned: Option<Id>,
}

/// The named volumes on a node's disk, at its last report. They answer for the node while it is down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeVolumes {
    /// Identifier of the node.
    pub id: Id,
    pub meta: Meta,
    /// Never empty.
    pub names: BTreeSet<String>,
}

/// A [`Volume::copy`] on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCopy {
    pub node: Id,
    pub copy: Id,
}

/// A removed service. The next one with its name gets its unnamed volumes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedService {
    pub name: String,
    /// Unused.
    pub stack: String,
    /// Unused.
    pub program: String,
    pub time: Time,
    /// Without paths in the record of a named volume.
    pub volumes: super::UnnamedVolumes,
}

impl Volume {
    /// Whether a task has failed to start on the node to which it has moved.
    #[must_use]
    pub fn has_failed_here(&self) -> bool {
        let targets = self.failure.iter().flat_map(|it| &it.targets);
        targets.copied().any(|it| Some(it) == self.owner)
    }

    /// Whether a recovery has replaced this copy.
    #[must_use]
    pub fn has_superseded(&self, copy: Id) -> bool {
        self.superseded.iter().any(|it| it.copy == copy)
    }

    /// Whether a node has the files, is getting them, or may write them.
    #[must_use]
    pub fn concerns(&self, node: Id) -> bool {
        self.owner == Some(node)
            || self.moving.as_ref().is_some_and(|it| it.to == node)
            || self.users.values().any(|it| it.node == node)
    }
}

/// Knowledge about the owner's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeFiles {
    /// The first task is to create them.
    New,
    /// They are whatever the owner has under the volume's name.
    Adopted,
    /// The owner has stored [`Volume::copy`] beside them. No task starts without it. Without an owner: a node has found them
    /// on a file system that all nodes share.
    Marked,
}

/// A task's use of a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeUser {
    pub node: Id,
    pub writes: bool,
    /// Whether its predecessors have ended. It is never withdrawn.
    pub may_start: bool,
}

/// A move to another node. Volumes that share a task move together, with one identifier.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// Becomes [`Volume::copy`].
    pub id: Id,
    pub to: Id,
    /// Underlay address of the owner.
    pub source: IpAddr,
    pub state: MoveState,
    pub progress: MoveProgress,
    /// The tasks for the target, which prepares them before any task stops.
    #[serde(default)]
    pub processes: Vec<Process>,
    /// Whether it undoes a move after which a task has not started.
    #[serde(default)]
    pub is_return: bool,
}

/// A finished move that is undone if a task fails to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arrival {
    pub from: Id,
    pub progress: MoveProgress,
}

/// States of a move in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MoveState {
    /// The target copies while tasks run.
    Copying,
    /// The target waits.
    Copied,
    /// The tasks end, and no new one starts.
    Stopping,
    /// The target compares the content, and copies the differences.
    Verifying,
    /// The target has an equal copy on its disk.
    Verified,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveProgress {
    pub copied_bytes: u64,
    pub total_bytes: u64,
    /// Estimated duration of [`MoveState::Verifying`].
    pub pause_ms: u64,
    #[serde(default)]
    pub copied_files: u64,
    #[serde(default)]
    pub total_files: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveFailure {
    pub reason: String,
    pub time: Time,
    /// Failed moves in a row.
    pub count: u32,
    /// The nodes to which moves have failed since the last delay.
    #[serde(default)]
    pub targets: Vec<Id>,
}

/// A node's report about a volume. The node repeats it until its assignment shows the effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeReport {
    pub volume: Id,
    /// The copy or the move that it is about.
    pub copy: Id,
    pub event: VolumeEvent,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeEvent {
    /// The volume is a directory of the owner, which has stored the copy's identifier.
    Marked,
    /// The node mounts a device as this volume that other nodes can mount, too.
    Mounted,
    /// A user has removed the volume from the node.
    Removed,
    Copying(MoveProgress),
    Copied(MoveProgress),
    Verified,
    /// The move has failed for this reason.
    Failed(String),
    /// The device that the node mounts as this volume is its own.
    Local,
    /// The node has this copy of the volume with this name, and is not its owner. It does not know the volume's identifier.
    Found(String),
}
