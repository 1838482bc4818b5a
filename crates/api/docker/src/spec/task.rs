//! Specs of tasks.

use api::cluster as wire;
use serde::{Deserialize, Serialize};

use super::container::ContainerSpec;
use super::{Labels, is_default, millis, nanos, word};
use crate::error::{Error, Result};
use crate::names::Names;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct TaskSpec {
    pub(crate) container_spec: ContainerSpec,
    resources: ResourceRequirements,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) restart_policy: Option<RestartPolicy>,
    pub(super) placement: Placement,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) networks: Vec<NetworkUse>,
    #[serde(skip_serializing_if = "Option::is_none")]
    log_driver: Option<Driver>,
    force_update: u64,
    runtime: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct NetworkUse {
    pub(super) target: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    aliases: Vec<String>,
    /// Kept for clients only.
    #[serde(skip_serializing_if = "Labels::is_empty")]
    pub(super) driver_opts: Labels,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Driver {
    #[serde(skip_serializing_if = "String::is_empty")]
    name: String,
    #[serde(skip_serializing_if = "Labels::is_empty")]
    options: Labels,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ResourceRequirements {
    limits: Limits,
    reservations: Reservations,
    #[serde(skip_serializing_if = "Option::is_none")]
    swap_bytes: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    memory_swappiness: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Limits {
    #[serde(rename = "NanoCPUs", skip_serializing_if = "is_default")]
    nano_cpus: u64,
    #[serde(skip_serializing_if = "is_default")]
    memory_bytes: u64,
    #[serde(skip_serializing_if = "is_default")]
    pids: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Reservations {
    #[serde(rename = "NanoCPUs", skip_serializing_if = "is_default")]
    nano_cpus: u64,
    #[serde(skip_serializing_if = "is_default")]
    memory_bytes: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    generic_resources: Vec<GenericResource>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct GenericResource {
    discrete_resource_spec: DiscreteResource,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct DiscreteResource {
    kind: String,
    value: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct RestartPolicy {
    condition: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    delay: Option<i64>,
    max_attempts: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    window: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Placement {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) constraints: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    preferences: Vec<Preference>,
    #[serde(skip_serializing_if = "is_default")]
    max_replicas: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    platforms: Vec<Platform>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Preference {
    spread: Spread,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Spread {
    spread_descriptor: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Platform {
    architecture: String,
    #[serde(rename = "OS")]
    os: String,
}

impl TaskSpec {
    pub(super) fn wire(&self, login: Option<wire::RegistryLogin>) -> Result<wire::TaskSpec> {
        if !["", "container"].contains(&self.runtime.as_str()) {
            let text = format!("netd has no runtime {}: containers only", self.runtime);
            return Err(Error::unsupported(text));
        }
        let mut task = self.container_spec.task()?;
        if let Some(container) = &mut task.container {
            container.login = login;
            let resources = &self.resources;
            container.cgroup.swap_bytes = resources.swap_bytes;
            // -1 is the default.
            container.cgroup.swappiness = resources
                .memory_swappiness
                .and_then(|it| it.try_into().ok());
            if let Some(driver) = &self.log_driver {
                container.log_driver = Some(driver.name.clone()).filter(|it| !it.is_empty());
                container.log_options.clone_from(&driver.options);
            }
        }
        let (limits, reservations) = (&self.resources.limits, &self.resources.reservations);
        let generic = reservations.generic_resources.iter();
        let generic = generic.map(|it| &it.discrete_resource_spec);
        let platforms = self.placement.platforms.iter();
        let networks = self.networks.iter();
        Ok(wire::TaskSpec {
            networks: networks
                .map(|it| wire::NetworkUse {
                    network: it.target.clone(),
                    aliases: it.aliases.clone(),
                })
                .collect(),
            resources: wire::Resources {
                limit_nano_cpus: limits.nano_cpus,
                limit_memory_bytes: limits.memory_bytes,
                limit_pids: limits.pids,
                reserve_nano_cpus: reservations.nano_cpus,
                reserve_memory_bytes: reservations.memory_bytes,
                reserve_generic: generic.map(|it| (it.kind.clone(), it.value)).collect(),
            },
            restart: self.restart_policy.clone().unwrap_or_default().wire()?,
            placement: wire::Placement {
                constraints: self.placement.constraints.clone(),
                spread: self
                    .placement
                    .preferences
                    .iter()
                    .map(|it| it.spread.spread_descriptor.clone())
                    .collect(),
                max_per_node: self.placement.max_replicas,
                platforms: platforms
                    .map(|it| format!("{}/{}", it.os, it.architecture))
                    .collect(),
            },
            force: self.force_update,
            ..task
        })
    }

    pub(crate) fn of(task: &wire::TaskSpec, names: &Names) -> Self {
        let resources = &task.resources;
        let generic = resources.reserve_generic.iter();
        let container = task.container.as_ref();
        let logs = container.filter(|it| it.log_driver.is_some() || !it.log_options.is_empty());
        let platform = |text: &String| {
            let (os, architecture) = text.split_once('/').unwrap_or((text, ""));
            Platform {
                architecture: architecture.to_owned(),
                os: os.to_owned(),
            }
        };
        let preference = |text: &String| Preference {
            spread: Spread {
                spread_descriptor: text.clone(),
            },
        };
        Self {
            container_spec: ContainerSpec::of(task, names),
            resources: ResourceRequirements {
                limits: Limits {
                    nano_cpus: resources.limit_nano_cpus,
                    memory_bytes: resources.limit_memory_bytes,
                    pids: resources.limit_pids,
                },
                reservations: Reservations {
                    nano_cpus: resources.reserve_nano_cpus,
                    memory_bytes: resources.reserve_memory_bytes,
                    generic_resources: generic.map(generic_resource).collect(),
                },
                swap_bytes: container.and_then(|it| it.cgroup.swap_bytes),
                memory_swappiness: container.and_then(|it| it.cgroup.swappiness?.try_into().ok()),
            },
            restart_policy: Some(RestartPolicy::of(&task.restart)),
            placement: Placement {
                constraints: task.placement.constraints.clone(),
                preferences: task.placement.spread.iter().map(preference).collect(),
                max_replicas: task.placement.max_per_node,
                platforms: task.placement.platforms.iter().map(platform).collect(),
            },
            networks: task
                .networks
                .iter()
                .map(|it| NetworkUse {
                    target: names.network(&it.network),
                    aliases: it.aliases.clone(),
                    driver_opts: Labels::new(),
                })
                .collect(),
            log_driver: logs.map(|it| Driver {
                name: it.log_driver.clone().unwrap_or_default(),
                options: it.log_options.clone(),
            }),
            force_update: task.force,
            runtime: "container".to_owned(),
        }
    }
}

impl RestartPolicy {
    pub(super) fn wire(&self) -> Result<wire::Restart> {
        Ok(wire::Restart {
            condition: word(&self.condition, "restart condition")?,
            delay_ms: self.delay.map(millis),
            max_attempts: self.max_attempts,
            window_ms: self.window.map(millis).unwrap_or_default(),
        })
    }

    fn of(restart: &wire::Restart) -> Self {
        Self {
            condition: restart.condition.as_str().to_owned(),
            delay: restart.delay_ms.map(nanos),
            max_attempts: restart.max_attempts,
            window: (restart.window_ms != 0).then(|| nanos(restart.window_ms)),
        }
    }
}

fn generic_resource((kind, value): (&String, &u64)) -> GenericResource {
    GenericResource {
        discrete_resource_spec: DiscreteResource {
            kind: kind.clone(),
            value: *value,
        },
    }
}
