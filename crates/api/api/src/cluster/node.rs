//! Nodes as managers see them. As nodes see each other, they are [`crate::Member`]s.

use std::net::IpAddr;

use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};

use super::Labels;
use crate::Timestamp;

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Node {
    /// Its identifier.
    #[serde(rename = "ID")]
    pub id: String,
    /// Its host's name; with a number behind it if another node has the same.
    pub name: String,
    /// Grows with every change of this object.
    pub version: u64,
    /// What managers want of it.
    pub spec: NodeSpec,
    /// What it is at present; differs from the spec's while that changes.
    pub role: Role,
    /// Whether it takes tasks: `ready`; `down`; or `unknown`: it has not been heard yet, or cannot run tasks.
    pub state: String,
    /// Why, or what the operator has to know of it; empty if there is nothing to say.
    pub message: String,
    /// Since when it is in this state.
    pub since: Timestamp,
    /// Its underlay address.
    pub address: IpAddr,
    /// Its part in keeping the state: `leader`, `reachable`, `unreachable` or `unknown`; empty for workers.
    pub manager_status: String,
    /// What it runs on, in Go's words: `linux/amd64`.
    pub platform: String,
    /// Processor time, in billionths of a CPU.
    pub nano_cpus: u64,
    /// Memory in bytes.
    pub memory_bytes: u64,
    /// Notes in its own configuration.
    pub engine_labels: Labels,
    /// Prefixes that its host uses for something else than networks of the cluster.
    #[serde(default)]
    pub host_networks: Vec<IpNetwork>,
    /// Version of its netd.
    pub engine_version: String,
    /// Name and version of the program that starts containers; empty if there is none.
    #[serde(default)]
    pub runtime: String,
    /// Where its manager is reached: `host:port`; empty for workers.
    #[serde(default)]
    pub manager_address: String,
    /// When it joined.
    #[serde(default)]
    pub created: Option<Timestamp>,
    /// When it was changed last.
    #[serde(default)]
    pub updated: Option<Timestamp>,
    /// Its generic resources: `ssd=2` for a count, `gpu=UUID1` for each name.
    #[serde(default)]
    pub generic_resources: Vec<String>,
    /// Its disk; `null` until it has reported that.
    #[serde(default)]
    pub disk: Option<Disk>,
}

/// The fullest disk of a node's state directory. The node reports it again when the free space has changed by 2 %.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Disk {
    /// The directory that is on it.
    pub directory: String,
    /// Its size, without the blocks that are reserved for root.
    pub bytes: u64,
    /// The unused part of that.
    pub free_bytes: u64,
    /// Its inodes; 0 if their number is not fixed.
    pub inodes: u64,
    /// The unused ones.
    pub free_inodes: u64,
}

/// What managers want of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct NodeSpec {
    /// Notes about it, which constraints can refer to as `node.labels.NAME`.
    pub labels: Labels,
    /// Whether it is to be a manager.
    pub role: Role,
    /// Whether it takes tasks.
    pub availability: Availability,
    /// A name that a client of Docker has given it. Only such clients use it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
}

words! {
    /// What a node does for the cluster.
    Role {
        /// It runs tasks.
        #[default]
        Worker "worker",
        /// It keeps the cluster's state as well.
        Manager "manager",
    }
}

words! {
    /// Whether a node takes tasks.
    Availability {
        /// It does.
        #[default]
        Active "active",
        /// It keeps those that it has.
        Pause "pause",
        /// It has none: others take them over.
        Drain "drain",
    }
}
