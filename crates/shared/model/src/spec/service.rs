//! What a service is to be.

mod check;
mod compose;
mod discovery;
mod routes;
mod steering;

use serde::{Deserialize, Serialize};

pub use check::{BadService, MAX_REPLICAS};

use super::{Labels, Process, TaskSpec, UpdateSpec};
use crate::steering::Rate;
use crate::{
    Affinity, Algorithm, Balancing, EndpointMode, Port, Protocol, PublishMode, Returns,
    ServiceName, Sources,
};

/// A service as somebody wants it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ServiceSpec {
    /// Unique in the cluster; cannot change.
    pub name: ServiceName,
    /// Notes about it.
    pub labels: Labels,
    /// How many tasks it has, and for how long. Its kind cannot change.
    pub mode: Mode,
    /// What each of its tasks is.
    pub task: TaskSpec,
    /// How it is reached.
    pub endpoint: EndpointSpec,
    /// How its tasks are replaced when this changes. Jobs have the default: theirs are not replaced.
    pub update: UpdateSpec,
    /// How they are when the change before is taken back.
    pub rollback: UpdateSpec,
    /// How a client of Docker has stated it, where that differs: for such clients only.
    #[serde(default)]
    pub docker: String,
}

impl ServiceSpec {
    /// The label with the cron expression of a job.
    pub const SCHEDULE: &str = "netd.schedule";
    /// The label with the time zone of that expression.
    pub const TIME_ZONE: &str = "netd.timezone";
    /// The label with the time limit of a job's runs.
    pub const RUN_TIMEOUT: &str = "netd.run-timeout";
    /// The start of the error of a task that managers have stopped for that limit.
    pub const RUN_TIMED_OUT: &str = "the run has exceeded its time limit";

    /// The value of a label of the service, else of its containers: Compose files have both kinds.
    #[must_use]
    pub fn any_label(&self, name: &str) -> Option<&str> {
        self.labels
            .get(name)
            .or_else(|| self.task.process.labels.get(name))
            .map(String::as_str)
    }

    /// One task that runs a program, with Swarm's defaults for all else.
    #[must_use]
    pub fn new(name: ServiceName, command: &[&str]) -> Self {
        let process = Process {
            command: command.iter().map(ToString::to_string).collect(),
            ..Process::default()
        };
        Self {
            name,
            labels: Labels::new(),
            mode: Mode::default(),
            task: TaskSpec {
                process,
                ..TaskSpec::default()
            },
            endpoint: EndpointSpec::default(),
            update: UpdateSpec::default(),
            rollback: UpdateSpec::default(),
            docker: String::new(),
        }
    }
}

/// How many tasks a service has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// So many, wherever there is room.
    Replicated {
        /// How many.
        replicas: u64,
    },
    /// One on each node that meets its constraints.
    Global,
    /// Tasks that end, until so many have succeeded.
    ReplicatedJob {
        /// How many at a time.
        concurrent: u64,
        /// How many altogether.
        total: u64,
    },
    /// One on each node, which ends.
    GlobalJob,
}

impl Default for Mode {
    fn default() -> Self {
        Self::Replicated { replicas: 1 }
    }
}

impl Mode {
    /// Whether its tasks are to end by themselves.
    #[must_use]
    pub const fn is_job(self) -> bool {
        matches!(self, Self::ReplicatedJob { .. } | Self::GlobalJob)
    }

    /// Number of its tasks that run at a time in a cluster of so many nodes.
    #[must_use]
    pub fn tasks_at_a_time(self, nodes: u64) -> u64 {
        match self {
            Self::Replicated { replicas } => replicas,
            Self::ReplicatedJob { concurrent, total } => concurrent.min(total),
            Self::Global | Self::GlobalJob => nodes,
        }
    }

    /// Whether every node is to have one of its tasks.
    #[must_use]
    pub const fn is_global(self) -> bool {
        matches!(self, Self::Global | Self::GlobalJob)
    }
}

/// How a service is reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndpointSpec {
    /// What its name stands for.
    pub mode: EndpointMode,
    /// How backends of its VIPs are chosen.
    pub balancing: Balancing,
    /// The ports that it publishes.
    pub ports: Vec<PublishSpec>,
}

/// A VIP, and no ports.
impl Default for EndpointSpec {
    fn default() -> Self {
        Self {
            mode: EndpointMode::Vip,
            balancing: Balancing {
                algorithm: Algorithm::DEFAULT_VIP,
                affinity: Affinity::default(),
            },
            ports: Vec::new(),
        }
    }
}

impl EndpointSpec {
    /// Whether its tasks have to be on the ingress network.
    #[must_use]
    pub fn needs_ingress(&self) -> bool {
        let mut ports = self.ports.iter();
        ports.any(|port| port.mode == PublishMode::Ingress)
    }
}

/// A port that is reached from outside.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PublishSpec {
    /// What clients dial; `None` for any that is free.
    pub published: Option<Port>,
    /// What the tasks listen on.
    pub target: Port,
    /// TCP or UDP.
    pub protocol: Protocol,
    /// Whose tasks answer.
    pub mode: PublishMode,
    /// How a backend is chosen.
    pub balancing: Balancing,
    /// Which way replies take.
    pub returns: Returns,
    /// The clients that may connect.
    #[serde(default)]
    pub from: Sources,
    /// The limit of each client's new connections.
    #[serde(default)]
    pub rate: Option<Rate>,
    /// Whether the service's labels hold beside `from` and `rate`. Managers set it. In format 9 a port's own options have replaced
    /// the labels, and they go on doing so until a command changes either.
    #[serde(default)]
    pub is_within_labels: bool,
    /// The addresses of nodes on which it answers; none for all.
    #[serde(default)]
    pub addresses: std::collections::BTreeSet<std::net::IpAddr>,
    /// Only a request has this. Managers move it to the cluster's record of bypasses.
    #[serde(default)]
    pub firewall: Option<crate::firewall::Firewall>,
}
