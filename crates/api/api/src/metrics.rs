//! Measurements of a node and its tasks.

use serde::{Deserialize, Serialize};

use crate::{Timestamp, TrafficRow, Usage};

/// The measurements that no other operation has.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeMetrics {
    /// The eBPF maps that netd writes, as of the last audit.
    pub maps: Vec<MapUsage>,
    /// Open connections to each service that this node has balanced any for.
    pub connections: Vec<(String, u64)>,
    /// The traffic between services and containers that still exist. All addresses outside count as one.
    pub traffic: Vec<TrafficRow>,
    /// End of the validity of the node's certificate; `null` without one.
    pub certificate_expiry: Option<Timestamp>,
    /// The log; `null` unless the node is a manager.
    pub raft: Option<RaftMetrics>,
    /// The disk; `null` in static and gossip mode.
    #[serde(default)]
    pub disk: Option<crate::cluster::Disk>,
}

/// Usage of one eBPF map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct MapUsage {
    /// Its name, lowercase.
    pub name: String,
    /// Entries.
    pub entries: u64,
    /// Maximum number of entries.
    pub capacity: u64,
}

/// A manager's Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RaftMetrics {
    /// Index of the last entry that it has applied.
    pub index: u64,
    /// Managers that count for the quorum.
    pub voters: u64,
    /// Writes to its disk, each with an fsync.
    pub writes: u64,
    /// Their total time.
    pub write_seconds: f64,
}

/// The resources that a running task uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TaskUsage {
    /// The task's identifier.
    #[serde(rename = "ID")]
    pub id: String,
    /// Name of its service.
    pub service: String,
    /// Its stack; empty for none.
    pub stack: String,
    /// Its number; in a global service its node's identifier.
    pub slot: String,
    /// Time of the reading, by its node's clock.
    pub time: Timestamp,
    /// The counters, named `SERVICE.SLOT`.
    #[serde(flatten)]
    pub usage: Usage,
}

/// The usage of a service's tasks on all nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceUsage {
    /// The running tasks, by name.
    pub tasks: Vec<TaskUsage>,
    /// A sentence for each node that has not answered.
    pub warnings: Vec<String>,
}
