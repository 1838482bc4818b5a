//! Services: what is wanted, and how far that has come.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::ServiceSpec;
use crate::{PortMode, Protocol, Timestamp};

/// A service.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Service {
    /// Its identifier.
    #[serde(rename = "ID")]
    pub id: String,
    /// Its name, unique in the cluster.
    pub name: String,
    /// Grows with every change of this object, those that managers make included.
    pub version: u64,
    /// When it was made.
    pub created: Timestamp,
    /// When it was changed last.
    pub updated: Timestamp,
    /// How many of its tasks run.
    pub running: u64,
    /// How many are to run.
    pub desired: u64,
    /// Of a job: how many tasks have completed since it was started last.
    pub completed: u64,
    /// Of a job: whether its last run has failed, and is not tried again.
    #[serde(default)]
    pub failed: bool,
    /// Of a job: how often it was started again.
    #[serde(default)]
    pub iteration: u64,
    /// What is wanted.
    pub spec: ServiceSpec,
    /// What was wanted before, and is again after a rollback; `null` if it has never changed.
    pub previous_spec: Option<ServiceSpec>,
    /// The addresses that stand for it, one of each family on each of its networks.
    pub vips: Vec<ServiceVip>,
    /// Its published ports, those included that managers have chosen.
    pub ports: Vec<ServicePort>,
    /// How its tasks are being replaced, or how that ended; `null` if they never were.
    pub update: Option<UpdateStatus>,
    /// Of a scheduled job.
    #[serde(default)]
    pub schedule: Option<crate::JobSchedule>,
    /// `null` if it has never been rebalanced.
    #[serde(default)]
    pub rebalance: Option<crate::RebalanceStatus>,
    /// The directories that keep its tasks on one node.
    #[serde(default)]
    pub ties: Vec<crate::Tie>,
    /// Its canary, also an aborted one; `null` without one. Its tasks count neither as running nor as desired.
    #[serde(default)]
    pub canary: Option<Box<super::Canary>>,
}

/// An address that stands for a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceVip {
    /// The network's name.
    pub network: String,
    /// The address.
    pub address: IpAddr,
}

/// A port that a service publishes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServicePort {
    /// What clients dial.
    pub port: u16,
    /// What the tasks listen on.
    pub target: u16,
    /// The protocol.
    pub protocol: Protocol,
    /// Which nodes answer.
    pub mode: PortMode,
}

/// How the tasks of a service are being replaced, or how that ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UpdateStatus {
    /// Swarm's word: `updating`, `paused`, `completed`, `rollback_started`, `rollback_paused` or
    /// `rollback_completed`.
    pub state: String,
    /// When it began.
    pub started: Timestamp,
    /// When it ended; `null` until then.
    pub ended: Option<Timestamp>,
    /// What the operator has to know.
    pub message: String,
}

/// How many tasks a service is to have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Scale {
    /// So many; of a job, so many that succeed.
    pub replicas: u64,
    /// Whether a rollback is to undo the last update, instead of this change.
    #[serde(default)]
    pub keep_previous: bool,
}
