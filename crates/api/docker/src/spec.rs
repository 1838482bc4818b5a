//! Specs of services in Docker's form, which netd's own specs are made of, and made into.

mod container;
mod mount;
mod stated;
mod task;
mod update;

use std::collections::BTreeMap;

use api::cluster as wire;
use api::{PortMode, Protocol};
use serde::{Deserialize, Serialize, Serializer};

pub(crate) use container::{HealthConfig, Ulimit, health};
pub(crate) use mount::{Mount, mount};
use stated::Stated;
pub(crate) use task::{NetworkUse, TaskSpec};

use crate::error::{Error, Result};
use crate::names::Names;

pub(crate) type Labels = BTreeMap<String, String>;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct ServiceSpec {
    pub(crate) name: String,
    pub(crate) labels: Labels,
    pub(crate) task_template: TaskSpec,
    pub(crate) mode: Mode,
    #[serde(skip_serializing_if = "Option::is_none")]
    update_config: Option<UpdateConfig>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rollback_config: Option<UpdateConfig>,
    /// Clients of API 1.24 state networks here.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    networks: Vec<NetworkUse>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) endpoint_spec: Option<EndpointSpec>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Mode {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) replicated: Option<Replicated>,
    #[serde(skip_serializing_if = "Option::is_none")]
    global: Option<Nothing>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) replicated_job: Option<ReplicatedJob>,
    #[serde(skip_serializing_if = "Option::is_none")]
    global_job: Option<Nothing>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Replicated {
    pub(crate) replicas: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct ReplicatedJob {
    max_concurrent: Option<u64>,
    total_completions: Option<u64>,
}

/// An empty object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Nothing {}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct UpdateConfig {
    parallelism: u64,
    #[serde(skip_serializing_if = "is_default")]
    delay: i64,
    #[serde(skip_serializing_if = "String::is_empty")]
    failure_action: String,
    #[serde(skip_serializing_if = "is_default")]
    monitor: i64,
    #[serde(serialize_with = "shortest")]
    max_failure_ratio: f32,
    order: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct EndpointSpec {
    #[serde(skip_serializing_if = "String::is_empty")]
    mode: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ports: Vec<PortConfig>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct PortConfig {
    #[serde(skip_serializing_if = "String::is_empty")]
    name: String,
    protocol: String,
    target_port: u16,
    #[serde(skip_serializing_if = "is_default")]
    published_port: u16,
    #[serde(skip_serializing_if = "String::is_empty")]
    publish_mode: String,
}

/// 0.4 stays 0.4, as in Go.
fn shortest<S: Serializer>(value: &f32, serializer: S) -> std::result::Result<S::Ok, S::Error> {
    serializer.serialize_f64(value.to_string().parse().unwrap_or_default())
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Nanoseconds as milliseconds. A shorter time than one is one.
pub(crate) fn millis(nanoseconds: i64) -> u64 {
    u64::try_from(nanoseconds)
        .unwrap_or_default()
        .div_ceil(1_000_000)
}

pub(crate) fn nanos(milliseconds: u64) -> i64 {
    i64::try_from(milliseconds.saturating_mul(1_000_000)).unwrap_or(i64::MAX)
}

/// Reads one of netd's words; an empty one is the default.
pub(crate) fn word<T: std::str::FromStr + Default>(text: &str, what: &str) -> Result<T> {
    if text.is_empty() {
        return Ok(T::default());
    }
    let read = text.parse();
    read.map_err(|_| Error::invalid(format!("invalid {what}: \"{text}\"")))
}

impl ServiceSpec {
    /// The spec in netd's form.
    pub(crate) fn wire(&self, login: Option<wire::RegistryLogin>) -> Result<wire::ServiceSpec> {
        let mut task = self.task_template.clone();
        if task.networks.is_empty() {
            task.networks.clone_from(&self.networks);
        }
        let endpoint = self.endpoint_spec.clone().unwrap_or_default();
        let ports = endpoint.ports.iter().map(PortConfig::wire);
        let spec = wire::ServiceSpec {
            name: self.name.clone(),
            labels: self.labels.clone(),
            mode: self.mode.wire(),
            task: task.wire(login)?,
            endpoint_mode: word(&endpoint.mode, "endpoint mode")?,
            ports: ports.collect::<Result<_>>()?,
            update: update(self.update_config.as_ref())?,
            rollback: update(self.rollback_config.as_ref())?,
            docker: Some(Stated::of(self).to_json()),
            ..wire::ServiceSpec::default()
        };
        Ok(spec.with_label_settings()?)
    }

    /// A spec as clients see it.
    pub(crate) fn show(spec: &wire::ServiceSpec, names: &Names) -> Self {
        let mut shown = Self::of(spec, names);
        let stated = spec.docker.as_ref();
        if let Some(stated) = stated.and_then(|text| serde_json::from_str::<Stated>(text).ok()) {
            stated.restore(&mut shown, spec);
        }
        shown
    }

    pub(crate) fn of(spec: &wire::ServiceSpec, names: &Names) -> Self {
        Self {
            name: spec.name.clone(),
            labels: spec.labels.clone(),
            task_template: TaskSpec::of(&spec.task, names),
            mode: Mode::of(spec.mode),
            update_config: Some(UpdateConfig::of(&spec.update)),
            rollback_config: Some(UpdateConfig::of(&spec.rollback)),
            networks: Vec::new(),
            endpoint_spec: Some(EndpointSpec {
                mode: spec.endpoint_mode.as_str().to_owned(),
                ports: spec.ports.iter().map(PortConfig::of).collect(),
            }),
        }
    }
}

impl Mode {
    fn wire(&self) -> wire::Mode {
        if self.global.is_some() {
            wire::Mode::Global
        } else if self.global_job.is_some() {
            wire::Mode::GlobalJob
        } else if let Some(job) = &self.replicated_job {
            let concurrent = job.max_concurrent.unwrap_or(1);
            let total = job.total_completions.unwrap_or(concurrent);
            wire::Mode::ReplicatedJob { concurrent, total }
        } else {
            let replicas = self.replicated.as_ref().and_then(|it| it.replicas);
            let replicas = replicas.unwrap_or(1);
            wire::Mode::Replicated { replicas }
        }
    }

    fn of(mode: wire::Mode) -> Self {
        match mode {
            wire::Mode::Replicated { replicas } => Self {
                replicated: Some(Replicated {
                    replicas: Some(replicas),
                }),
                ..Self::default()
            },
            wire::Mode::Global => Self {
                global: Some(Nothing {}),
                ..Self::default()
            },
            wire::Mode::ReplicatedJob { concurrent, total } => Self {
                replicated_job: Some(ReplicatedJob {
                    max_concurrent: Some(concurrent),
                    total_completions: Some(total),
                }),
                ..Self::default()
            },
            wire::Mode::GlobalJob => Self {
                global_job: Some(Nothing {}),
                ..Self::default()
            },
        }
    }
}

fn update(config: Option<&UpdateConfig>) -> Result<wire::UpdatePolicy> {
    let Some(config) = config else {
        return Ok(wire::UpdatePolicy::default());
    };
    Ok(wire::UpdatePolicy {
        parallelism: Some(config.parallelism),
        delay_ms: millis(config.delay),
        monitor_ms: (config.monitor != 0).then(|| millis(config.monitor)),
        failure_action: word(&config.failure_action, "failure action")?,
        max_failure_ratio: config.max_failure_ratio,
        order: word(&config.order, "update order")?,
    })
}

impl UpdateConfig {
    fn of(policy: &wire::UpdatePolicy) -> Self {
        Self {
            parallelism: policy.parallelism.unwrap_or(1),
            delay: nanos(policy.delay_ms),
            failure_action: policy.failure_action.as_str().to_owned(),
            monitor: nanos(policy.monitor_ms.unwrap_or_default()),
            max_failure_ratio: policy.max_failure_ratio,
            order: policy.order.as_str().to_owned(),
        }
    }
}

impl PortConfig {
    fn wire(&self) -> Result<wire::Publish> {
        Ok(wire::Publish {
            port: Some(self.published_port).filter(|port| *port != 0),
            target: self.target_port,
            protocol: protocol(&self.protocol)?,
            mode: match self.publish_mode.as_str() {
                "" | "ingress" => PortMode::Ingress,
                "host" => PortMode::Host,
                other => return Err(Error::invalid(format!("invalid publish mode: \"{other}\""))),
            },
            algorithm: None,
            affinity: 0,
            direct_return: false,
            firewall: None,
            from: Vec::new(),
            rate: None,
            addresses: Vec::new(),
        })
    }

    fn of(port: &wire::Publish) -> Self {
        Self {
            name: String::new(),
            protocol: port.protocol.to_string(),
            target_port: port.target,
            published_port: port.port.unwrap_or_default(),
            publish_mode: port.mode.as_str().to_owned(),
        }
    }

    /// The same with the name that it has in a spec.
    pub(crate) fn named(mut self, spec: &EndpointSpec) -> Self {
        let is_same = |it: &&Self| {
            (it.target_port, &it.protocol) == (self.target_port, &self.protocol)
                && [0, self.published_port].contains(&it.published_port)
        };
        let found = spec.ports.iter().find(is_same);
        self.name = found.map(|it| it.name.clone()).unwrap_or_default();
        self
    }

    /// A port with the number that managers have chosen.
    pub(crate) fn allocated(port: &wire::ServicePort) -> Self {
        Self {
            name: String::new(),
            protocol: port.protocol.to_string(),
            target_port: port.target,
            published_port: port.port,
            publish_mode: port.mode.as_str().to_owned(),
        }
    }
}

fn protocol(text: &str) -> Result<Protocol> {
    match text {
        "" | "tcp" => Ok(Protocol::Tcp),
        "udp" => Ok(Protocol::Udp),
        other => Err(Error::unsupported(format!(
            "netd publishes ports of TCP and UDP, not of {other}"
        ))),
    }
}

#[cfg(test)]
mod tests;
