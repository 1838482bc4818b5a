//! Services as they are to be. `null` and what is left out have Swarm's defaults.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Container, Labels, OptionError};
use crate::{PortMode, Protocol};

/// A service that is to be.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct ServiceSpec {
    /// Its name, unique in the cluster: one label of DNS. It cannot change.
    pub name: String,
    /// Notes about it.
    pub labels: Labels,
    /// How many tasks it has, and for how long. Only the numbers in it can change.
    pub mode: Mode,
    /// What each of its tasks is.
    pub task: TaskSpec,
    /// What its name stands for.
    pub endpoint_mode: EndpointMode,
    /// How backends of its VIPs are chosen, by an IPVS name; `rr` by default.
    pub algorithm: Option<String>,
    /// For how many seconds a client stays with its backend after its last new flow; 0 for no affinity.
    pub affinity: u32,
    /// The ports that it publishes.
    pub ports: Vec<Publish>,
    /// How its tasks are replaced when this changes.
    pub update: UpdatePolicy,
    /// How they are when the change before is taken back.
    pub rollback: UpdatePolicy,
    /// How a client of Docker has stated it, where that differs: for such clients only. Other clients leave it as it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub docker: Option<String>,
    /// In a request: whether the service may leave a directory or a volume that is in the way, without its files. It is not stored.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub force_data: bool,
    /// In a request: whether it is a step of `netctl migrate`. It is not stored.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub of_takeover: bool,
}

impl ServiceSpec {
    /// The label that gives [`Self::algorithm`] in Docker's API and in Compose files.
    pub const ALGORITHM_LABEL: &str = "netd.algorithm";
    /// The label that gives [`Self::affinity`] there.
    pub const AFFINITY_LABEL: &str = "netd.affinity";

    /// Takes the settings that its labels give.
    ///
    /// # Errors
    /// When the affinity is not a number.
    pub fn with_label_settings(mut self) -> Result<Self, OptionError> {
        self.algorithm = self.labels.get(Self::ALGORITHM_LABEL).cloned();
        if let Some(text) = self.labels.get(Self::AFFINITY_LABEL) {
            let invalid = |_| OptionError::Affinity(text.clone());
            self.affinity = text.parse().map_err(invalid)?;
        }
        Ok(self)
    }
}

/// How many tasks a service has: `{"Replicated": {"Replicas": 3}}`, `"Global"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all_fields = "PascalCase")]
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
    /// Swarm's word for it: `replicated`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Replicated { .. } => "replicated",
            Self::Global => "global",
            Self::ReplicatedJob { .. } => "replicated-job",
            Self::GlobalJob => "global-job",
        }
    }
}

words! {
    /// What a service's name stands for.
    EndpointMode {
        /// Its VIPs.
        #[default]
        Vip "vip",
        /// The addresses of its tasks.
        RoundRobin "dnsrr",
    }
}

/// A port that a service is to publish.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct Publish {
    /// What clients dial; `null` for any that is free.
    #[serde(default)]
    pub port: Option<u16>,
    /// What the tasks listen on.
    pub target: u16,
    /// The protocol.
    pub protocol: Protocol,
    /// Which nodes answer.
    pub mode: PortMode,
    /// How a backend is chosen, by an IPVS name; `mh` by default.
    #[serde(default)]
    pub algorithm: Option<String>,
    /// As in [`ServiceSpec`].
    #[serde(default)]
    pub affinity: u32,
    /// Whether replies go straight from the backend's node to the client.
    #[serde(default)]
    pub direct_return: bool,
    /// The clients that may connect, by prefixes of their addresses; left out for all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub from: Vec<String>,
    /// The limit of each client's new connections, such as `100/s` or `10/m`; left out for none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<String>,
    /// The addresses of nodes on which the port answers; left out for all. `0.0.0.0` ends such a restriction.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<std::net::IpAddr>,
    /// `obey` or `bypass` changes the port's relation to the host's firewall. Only requests have this: the list of ports shows the result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub firewall: Option<String>,
}

/// A task that is to be. A task whose service says something else is replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct TaskSpec {
    /// The program and its arguments; empty only in a container, for those of its image.
    pub command: Vec<String>,
    /// `NAME=value`, the last of a name counts; values may be templates.
    pub environment: Vec<String>,
    /// Where it starts; `/` by default.
    pub directory: Option<String>,
    /// Who it is, a name or a number, with a group behind a colon; root by default.
    pub user: Option<String>,
    /// What it takes for the host's name; may be a template.
    pub hostname: Option<String>,
    /// Notes about the task.
    pub labels: Labels,
    /// The signal that asks it to end; `SIGTERM` by default.
    pub stop_signal: Option<String>,
    /// How many milliseconds it may take to end before it is killed; 10,000 by default.
    pub stop_grace_ms: Option<u64>,
    /// How one finds out whether it works; `null` if it does as soon as it runs.
    pub health: Option<Health>,
    /// Secrets that it can read.
    pub secrets: Vec<DataUse>,
    /// Configs that it can read.
    pub configs: Vec<DataUse>,
    /// Linux capabilities that it has besides Docker's, by their names, or `ALL`; this and [`Self::cap_drop`] are `null`
    /// where nothing was said of them, and do not change them in an update then. Clients of release 0.1 do not know them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cap_add: Option<Vec<String>>,
    /// Those of Docker's that it does not have, or `ALL`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cap_drop: Option<Vec<String>>,
    /// The container that it runs in; `null` for the host's file system.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub container: Option<Container>,
    /// The networks that it is on.
    pub networks: Vec<NetworkUse>,
    /// What it may use, and what has to be there for it.
    pub resources: Resources,
    /// What happens when it ends.
    pub restart: Restart,
    /// Where it runs.
    pub placement: Placement,
    /// Raised to have all tasks replaced though nothing else has changed.
    pub force: u64,
}

/// A command that ends with 0 if a task works.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct Health {
    /// The program and its arguments; empty for the test of the image, whose times are the defaults then.
    pub test: Vec<String>,
    /// Milliseconds between two tests; 30,000 by default.
    pub interval_ms: Option<u64>,
    /// Milliseconds that one may take; 30,000 by default.
    pub timeout_ms: Option<u64>,
    /// After how many failures in a row the task does not work; 3 by default.
    pub retries: Option<u32>,
    /// Milliseconds after the start in which failures do not count; 0 by default.
    pub start_period_ms: Option<u64>,
    /// Milliseconds between two tests until then; 5,000 by default.
    pub start_interval_ms: Option<u64>,
}

impl Health {
    /// Reads a test in the form of Docker and of images.
    #[must_use]
    pub fn test_from_docker(test: &[String]) -> Vec<String> {
        match test {
            [kind, command @ ..] if kind == "CMD-SHELL" && !command.is_empty() => {
                let shell = ["/bin/sh", "-c"].map(str::to_owned);
                [&shell, command].concat()
            }
            [kind, command @ ..] if kind == "CMD" => command.to_vec(),
            test => test.to_vec(),
        }
    }

    /// The test in the form of Docker and of images.
    #[must_use]
    pub fn docker_test(&self) -> Vec<String> {
        let test = self.test.as_slice();
        let with = |kind: &str, words: &[String]| {
            let kind = std::iter::once(kind.to_owned());
            kind.chain(words.iter().cloned()).collect()
        };
        match test {
            [] => Vec::new(),
            [word] if word == "NONE" => test.to_vec(),
            [shell, option, command] if shell == "/bin/sh" && option == "-c" => {
                with("CMD-SHELL", std::slice::from_ref(command))
            }
            words => with("CMD", words),
        }
    }
}

/// A secret or config as a task sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct DataUse {
    /// The secret or config.
    pub source: String,
    /// The file, in the directory of secrets or absolute; the name of the source by default.
    pub target: Option<String>,
    /// Number of the file's owner.
    pub uid: u32,
    /// Number of the file's group.
    pub gid: u32,
    /// The file's permissions; 0444, which is 292, by default.
    pub mode: Option<u32>,
}

/// A network that a task is on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct NetworkUse {
    /// The network.
    pub network: String,
    /// More names that the service goes by there.
    pub aliases: Vec<String>,
}

/// Limits hold a task back; reservations are what a node has to have left for it. 0 is none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct Resources {
    /// Most processor time, in billionths of a CPU.
    pub limit_nano_cpus: u64,
    /// Most memory, in bytes.
    pub limit_memory_bytes: u64,
    /// Most processes and threads.
    pub limit_pids: u64,
    /// Processor time that is set aside, in billionths of a CPU.
    pub reserve_nano_cpus: u64,
    /// Memory that is set aside, in bytes.
    pub reserve_memory_bytes: u64,
    /// Anything else that nodes have a number of, by its kind.
    pub reserve_generic: BTreeMap<String, u64>,
}

/// What happens when a task ends.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct Restart {
    /// When another takes its place.
    pub condition: RestartCondition,
    /// How many milliseconds after its end; 5,000 by default.
    pub delay_ms: Option<u64>,
    /// How often at most; 0 is always.
    pub max_attempts: u64,
    /// The milliseconds in which attempts count; 0 is ever.
    pub window_ms: u64,
}

words! {
    /// When another task takes the place of one that has ended.
    RestartCondition {
        /// Never.
        None "none",
        /// When it has failed.
        OnFailure "on-failure",
        /// Always; of a job, when it has failed.
        #[default]
        Any "any",
    }
}

/// Which nodes a task may run on, and which of them are better.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct Placement {
    /// What nodes have to be: `node.role==manager`.
    pub constraints: Vec<String>,
    /// Labels over whose values tasks are spread, the most important first: `node.labels.rack`.
    pub spread: Vec<String>,
    /// Most tasks of the service on one node; 0 is any number.
    pub max_per_node: u64,
    /// What nodes may run on, in Go's words: `linux/amd64`. Either part may be left out; empty for anything.
    pub platforms: Vec<String>,
}

/// How the tasks of a service are replaced by others.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct UpdatePolicy {
    /// How many at a time; 0 is all, 1 the default.
    pub parallelism: Option<u64>,
    /// How many milliseconds to wait after each.
    pub delay_ms: u64,
    /// For how many milliseconds a new task is watched; 5,000 by default.
    pub monitor_ms: Option<u64>,
    /// What happens when too many have failed.
    pub failure_action: FailureAction,
    /// The share of all tasks, 0 to 1, that may fail.
    pub max_failure_ratio: f32,
    /// What goes first.
    pub order: UpdateOrder,
}

words! {
    /// What happens when an update fails.
    FailureAction {
        /// It stops where it is.
        #[default]
        Pause "pause",
        /// It goes on.
        Continue "continue",
        /// The service is made what it was before.
        Rollback "rollback",
    }
}

words! {
    /// What goes first when a task is replaced.
    UpdateOrder {
        /// The old one ends, then the new one starts.
        #[default]
        StopFirst "stop-first",
        /// The new one runs, then the old one ends.
        StartFirst "start-first",
    }
}
