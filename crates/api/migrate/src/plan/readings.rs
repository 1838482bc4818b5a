//! The answers that the checks of a move need beside the survey. All are read first, so that no check does I/O.

use std::collections::BTreeMap;
use std::time::SystemTime;

use api::NodeApi as _;
use api::cluster::Task;
use futures_util::future::try_join_all;
use ipnetwork::IpNetwork;
use serde_json::Value;

use super::networks::is_leftover;
use crate::data::needed_paths;
use crate::engine::Call;
use crate::error::{Error, Result};
use crate::journal::{Group, Phase};
use crate::objects::{Container, Object, items, text};
use crate::session::Migration;
use crate::spec;
use crate::spellings::Spellings;
use crate::step::{Listener, Step};
use crate::survey::{Machine, Survey};
use crate::switch::Side;

pub(super) struct Readings {
    pub(super) now: SystemTime,
    pub(super) doctors: Doctors,
    pub(super) settings: ClusterSettings,
    pub(super) encrypts_all: bool,
    /// Those of netd, as are the networks, the volumes and the tasks.
    pub(super) configs: Vec<Object>,
    pub(super) networks: Vec<Value>,
    pub(super) volumes: Vec<api::Volume>,
    pub(super) tasks: Vec<Task>,
    /// Those of the swarm's tasks.
    pub(super) listeners: Vec<Listener>,
    pub(super) spellings: Spellings,
    /// By the IDs of the services that have not begun to move.
    pub(super) services: BTreeMap<String, ServiceReadings>,
    /// By the names of their groups.
    pub(super) hosts: BTreeMap<String, HostReadings>,
}

/// The results of `doctor`, each with the name of its node.
pub(crate) type Doctors = Vec<(String, Vec<api::Finding>)>;

/// The answers of both clusters to `/swarm`.
pub(crate) struct ClusterSettings {
    pub(super) netd: Value,
    pub(super) swarm: Value,
}

pub(super) struct ServiceReadings {
    /// In the order of [`Survey::tasks`].
    pub(super) tasks: Vec<TaskReadings>,
    /// netd's warnings about the spec, or its refusal.
    pub(super) admission: std::result::Result<Vec<String>, String>,
}

/// The facts that only the node of a task can see.
#[derive(Default)]
pub(super) struct TaskReadings {
    pub(super) missing_paths: Vec<String>,
    /// Its files of settings, each with the prefixes in it.
    pub(super) prefixes: Vec<(String, Vec<IpNetwork>)>,
    pub(super) covered_mounts: Vec<String>,
    pub(super) proxied_ports: Vec<u64>,
}

/// The state of the hosts that matters to the data of one group, in either direction.
pub(crate) struct HostReadings {
    /// The backups that would miss the group, each after the name of its node.
    pub(super) scripts: Vec<(String, String)>,
    pub(super) nodes_without_holder: Vec<String>,
}

impl Migration {
    pub(super) async fn readings(&self, survey: &Survey, groups: &[Group]) -> Result<Readings> {
        let mut readings = Readings {
            now: SystemTime::now(),
            doctors: self.doctors(survey).await?,
            settings: self.cluster_settings(survey).await?,
            encrypts_all: self.encrypts_all().await?,
            configs: Call::get("/configs").to(&self.netd).await?,
            networks: Call::get("/networks").to(&self.netd).await?,
            volumes: self.netd.cluster_volumes().await?,
            tasks: self.netd.tasks().await?,
            listeners: self
                .listeners(Side::Swarm(survey.manager()), survey)
                .await?,
            spellings: self.spellings(survey).await,
            services: BTreeMap::new(),
            hosts: BTreeMap::new(),
        };
        readings
            .networks
            .retain(|network| !is_leftover(network, survey));
        for group in groups.iter().filter(|group| group.phase == Phase::Swarm) {
            for member in group.services.values() {
                let Some(service) = survey.service(&member.id) else {
                    continue;
                };
                let mut tasks = Vec::new();
                for (machine, task) in survey.tasks(&service.id) {
                    tasks.push(self.read_task(service, machine, task).await?);
                }
                let admission = self
                    .try_spec(spec::translate(service, survey, member))
                    .await?;
                readings
                    .services
                    .insert(service.id.clone(), ServiceReadings { tasks, admission });
            }
            readings
                .hosts
                .insert(group.name(), self.read_hosts(survey, group).await?);
        }
        Ok(readings)
    }

    pub(crate) async fn doctors(&self, survey: &Survey) -> Result<Doctors> {
        let ask = async |machine: &Machine| {
            let checks = self.on(&machine.node, Step::Doctor).await?;
            Ok::<_, Error>((machine.node.name.clone(), checks))
        };
        try_join_all(survey.reachable().map(ask)).await
    }

    pub(crate) async fn cluster_settings(&self, survey: &Survey) -> Result<ClusterSettings> {
        Ok(ClusterSettings {
            netd: Call::get("/swarm").to(&self.netd).await?,
            swarm: self.dockerd(survey.manager(), Call::get("/swarm")).await?,
        })
    }

    /// Whether netd encrypts all networks, whatever their options are.
    pub(crate) async fn encrypts_all(&self) -> Result<bool> {
        let cluster = self.netd.membership().await?.cluster;
        Ok(cluster.is_some_and(|cluster| cluster.spec.encrypted == Some(true)))
    }

    async fn read_task(
        &self,
        service: &Object,
        machine: &Machine,
        task: &Container,
    ) -> Result<TaskReadings> {
        let (node, boxed) = (&machine.node, || Box::new(task.clone()));
        let mut readings = TaskReadings {
            missing_paths: self.missing_paths(service, machine).await?,
            ..TaskReadings::default()
        };
        if service.is_in_mesh() && !task.mounts.is_empty() {
            readings.prefixes = self.on(node, Step::Prefixes(boxed())).await?;
        }
        if task.mounts.len() > 1 {
            readings.covered_mounts = self.on(node, Step::CoveredMounts(boxed())).await?;
        }
        if items(&task.ports).iter().any(|port| port["IP"] == "::") {
            readings.proxied_ports = self.on(node, Step::ProxiedPorts(boxed())).await?;
        }
        Ok(readings)
    }

    /// The paths without which neither cluster could start another task of a service on a node.
    pub(crate) async fn missing_paths(
        &self,
        service: &Object,
        machine: &Machine,
    ) -> Result<Vec<String>> {
        let paths = needed_paths(&service.spec, machine);
        if paths.is_empty() {
            return Ok(paths);
        }
        self.on(&machine.node, Step::Missing(paths)).await
    }

    /// Has netd check a spec, without the objects that only `prepare` brings.
    async fn try_spec(&self, mut spec: Value) -> Result<std::result::Result<Vec<String>, String>> {
        let task = &mut spec["TaskTemplate"];
        let networks = items(&task["Networks"]).iter();
        task["Networks"] = networks
            .filter(|network| network["Target"] == "host")
            .cloned()
            .collect();
        for kind in ["Secrets", "Configs"] {
            task["ContainerSpec"][kind] = Value::Null;
        }
        match Call::post("/service-plan", spec)
            .to::<Value>(&self.netd)
            .await
        {
            Ok(answer) => {
                let warnings = items(&answer["Warnings"]).iter();
                Ok(Ok(warnings
                    .map(|warning| text(warning).to_owned())
                    .collect()))
            }
            Err(Error::Refused { message, .. }) => Ok(Err(message)),
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn read_hosts(&self, survey: &Survey, group: &Group) -> Result<HostReadings> {
        let volumes = group.volumes().into_iter().map(|volume| &volume.name);
        let names = group
            .stacks
            .iter()
            .chain(group.services.keys())
            .chain(volumes);
        let names = Vec::from_iter(names.cloned());
        let mut scripts = Vec::new();
        for (_, machine) in survey.members().filter(|_| group.stops_first) {
            let step = Step::Scripts {
                names: names.clone(),
                is_return: group.phase != Phase::Swarm,
            };
            for script in self.on::<Vec<String>>(&machine.node, step).await? {
                scripts.push((machine.node.name.clone(), script));
            }
        }
        Ok(HostReadings {
            scripts,
            nodes_without_holder: self.nodes_without_holder(survey, group).await?,
        })
    }
}
