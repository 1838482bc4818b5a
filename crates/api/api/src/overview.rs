//! Summaries of a cluster, for clients that ask after every change or every few seconds.

use serde::{Deserialize, Serialize};

use crate::Volume;
use crate::cluster::{Node, ServicePort, Task};

/// The cluster as one manager knows it, also without a quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Overview {
    /// Name of the manager that answers.
    pub manager: String,
    /// Whether it is the leader.
    pub is_leader: bool,
    /// Whether a quorum has confirmed that this state is the newest.
    pub has_quorum: bool,
    /// All nodes, by name.
    pub nodes: Vec<NodeSummary>,
    /// All services, by name.
    pub services: Vec<ServiceSummary>,
    /// All problems, each followed by its effects.
    pub problems: Vec<crate::ClusterProblem>,
    /// The backups, without their warnings.
    #[serde(default)]
    pub backups: crate::BackupStatus,
}

/// A node with the number of its tasks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeSummary {
    /// The node.
    #[serde(flatten)]
    pub node: Node,
    /// Tasks of services that run on it.
    pub running: u64,
    /// CPUs that they reserve, in billionths.
    #[serde(default)]
    pub reserved_nano_cpus: u64,
    /// Memory that they reserve.
    #[serde(default)]
    pub reserved_memory_bytes: u64,
}

/// A service without its specification.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceSummary {
    /// Its name.
    pub name: String,
    /// Its stack; empty for none.
    pub stack: String,
    /// `replicated`, `global`, `replicated-job` or `global-job`.
    pub mode: String,
    /// Its image; empty for a command of the host.
    pub image: String,
    /// Tasks that run; of a job also those that have completed.
    pub running: u64,
    /// Tasks that are to run; of a job those that it has started.
    pub desired: u64,
    /// Tasks that have failed in the last ten minutes; above 100, as far as the task history has them.
    pub recent_failures: u64,
    /// Tasks that have failed since its creation.
    #[serde(default)]
    pub failures: u64,
    /// Tasks that have replaced one which had ended by itself.
    #[serde(default)]
    pub restarts: u64,
    /// The cause of its problem; empty for none.
    pub reason: String,
    /// State of its last update; empty without one.
    pub update: String,
    /// Its published ports.
    pub ports: Vec<ServicePort>,
    /// Of a scheduled job.
    #[serde(default)]
    pub schedule: Option<crate::JobSchedule>,
}

/// The work of a node, as managers know it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeWork {
    /// Its tasks, ended ones included.
    pub tasks: Vec<Task>,
    /// The volumes that it owns, with names and ownership only.
    pub volumes: Vec<Volume>,
}
