//! Specs of tasks.

use api::cluster as wire;
use serde::{Deserialize, Serialize};

use super::container::ContainerSpec;
use super::{Labels, millis, nanos, word};
use crate::error::{Error, Result};
use crate::names::Names;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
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

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct NetworkUse {
    target: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    aliases: Vec<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Driver {
    name: String,
    #[serde(skip_serializing_if = "Labels::is_empty")]
    options: Labels,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ResourceRequirements {
    limits: Limits,
    reservations: Reservations,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Limits {
    #[serde(rename = "NanoCPUs", skip_serializing_if = "is_zero")]
    nano_cpus: u64,
    #[serde(skip_serializing_if = "is_zero")]
    memory_bytes: u64,
    #[serde(skip_serializing_if = "is_zero")]
    pids: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Reservations {
    #[serde(rename = "NanoCPUs", skip_serializing_if = "is_zero")]
    nano_cpus: u64,
    #[serde(skip_serializing_if = "is_zero")]
    memory_bytes: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    generic_resources: Vec<GenericResource>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct GenericResource {
    discrete_resource_spec: DiscreteResource,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct DiscreteResource {
    kind: String,
    value: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct RestartPolicy {
    condition: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    delay: Option<i64>,
    max_attempts: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    window: Option<i64>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Placement {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) constraints: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    preferences: Vec<Preference>,
    #[serde(skip_serializing_if = "is_zero")]
    max_replicas: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    platforms: Vec<Platform>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Preference {
    spread: Spread,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Spread {
    spread_descriptor: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Platform {
    architecture: String,
    #[serde(rename = "OS")]
    os: String,
}

fn is_zero(value: &u64) -> bool {
    *value == 0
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
            if let Some(driver) = &self.log_driver {
                container.log_driver = Some(driver.name.clone()).filter(|it| !it.is_empty());
                container.log_options.clone_from(&driver.options);
            }
        }
        let (limits, reservations) = (&self.resources.limits, &self.resources.reservations);
        let generic = reservations.generic_resources.iter();
        let generic = generic.map(|it| &it.discrete_resource_spec);
        let restart = self.restart_policy.clone().unwrap_or_default();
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
            restart: wire::Restart {
                condition: word(&restart.condition, "restart condition")?,
                delay_ms: restart.delay.map(millis),
                max_attempts: restart.max_attempts,
                window_ms: restart.window.map(millis).unwrap_or_default(),
            },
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
            },
            restart_policy: Some(RestartPolicy {
                condition: task.restart.condition.as_str().to_owned(),
                delay: task.restart.delay_ms.map(nanos),
                max_attempts: task.restart.max_attempts,
                window: (task.restart.window_ms != 0).then(|| nanos(task.restart.window_ms)),
            }),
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

fn generic_resource((kind, value): (&String, &u64)) -> GenericResource {
    GenericResource {
        discrete_resource_spec: DiscreteResource {
            kind: kind.clone(),
            value: *value,
        },
    }
}
