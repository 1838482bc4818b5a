//! Tasks: what runs where, and what has run.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::{ServicePort, TaskSpec};
use crate::Timestamp;

/// One scheduled unit of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Task {
    /// Its identifier.
    #[serde(rename = "ID")]
    pub id: String,
    /// Service and slot, `web.1`; of a global service the node's identifier is the slot. Those that had the
    /// slot before have the same.
    pub name: String,
    /// The service's name; its identifier once the service is gone.
    pub service: String,
    /// The hostname of its node; empty until it has one.
    pub node: String,
    /// The identifier of its node; empty until it has one.
    #[serde(rename = "NodeID")]
    pub node_id: String,
    /// What it is to come to, in Swarm's words: `running`, `shutdown`.
    pub desired_state: String,
    /// What it has come to: `pending`, `running`, `failed`.
    pub state: String,
    /// Since when.
    pub since: Timestamp,
    /// What is being done.
    pub message: String,
    /// What went wrong, or what it waits for; empty if nothing.
    pub error: String,
    /// What its process ended with, below 0 a signal; `null` until then.
    pub exit: Option<i32>,
    /// Its process on its node; `null` while it has none.
    #[serde(rename = "PID")]
    pub pid: Option<u32>,
    /// What it runs.
    pub command: Vec<String>,
    /// Where it is reached.
    pub networks: Vec<TaskNetwork>,
    /// Its service's identifier.
    #[serde(rename = "ServiceID", default)]
    pub service_id: String,
    /// Its number in a replicated service, from 1; 0 elsewhere.
    #[serde(default)]
    pub slot: u64,
    /// Grows with every change of this object.
    #[serde(default)]
    pub version: u64,
    /// When it was made.
    #[serde(default)]
    pub created: Option<Timestamp>,
    /// When it was changed last.
    #[serde(default)]
    pub updated: Option<Timestamp>,
    /// Its container; empty for a command of the host.
    #[serde(rename = "ContainerID", default)]
    pub container_id: String,
    /// The image of that.
    #[serde(default)]
    pub image: String,
    /// Whether it is as its service wants its replicas now; never for a canary's task.
    #[serde(default)]
    pub up_to_date: bool,
    /// Of a job's task: the start of the job that it belongs to, as in its service.
    #[serde(default)]
    pub iteration: u64,
    /// Its settings, if its service has others by now.
    #[serde(default)]
    pub spec: Option<Box<TaskSpec>>,
    /// Ports that it publishes on its own node only.
    #[serde(default)]
    pub host_ports: Vec<ServicePort>,
}

impl Task {
    /// The beginning of the message of a task that runs with less than its service has asked for, or beside another writer.
    pub const STARTED_WITH_REMARK: &str = "started ";

    /// Whether it is a task of its service's canary, and so no replica. Such a task has a name like `web.canary-1`.
    #[must_use]
    pub fn is_canary(&self) -> bool {
        let slot = self.name.strip_prefix(&self.service);
        slot.is_some_and(|slot| slot.starts_with(".canary-"))
    }
}

/// A task's place on a network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TaskNetwork {
    /// The network's name.
    pub network: String,
    /// Its addresses there, at most one of each family.
    pub addresses: Vec<IpAddr>,
}
