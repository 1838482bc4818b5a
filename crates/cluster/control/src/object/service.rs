//! Services.

use std::net::IpAddr;

use model::spec::{PublishSpec, ServiceSpec, TaskSpec};
use model::{Id, Port};
use serde::{Deserialize, Serialize};

use super::{Canary, Meta, Slot, Tie};
use crate::Time;
use crate::schedule::Schedule;

/// A service.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Service {
    pub id: Id,
    pub meta: Meta,
    pub spec: ServiceSpec,
    /// Spec before the last change.
    pub previous: Option<Box<ServiceSpec>>,
    /// Counts changes of the spec. Each task has the generation from which it was created.
    pub generation: u64,
    /// Addresses and published ports.
    pub endpoint: Endpoint,
    /// The last update, if there was one.
    pub update: Option<Update>,
    /// Number of times that a job was started.
    pub iteration: u64,
    /// The paths at which its tasks have had volumes without a name.
    #[serde(default)]
    pub unnamed_volumes: Vec<String>,
    /// The holder of the unnamed volumes that it has taken over: an earlier service with its name, or its last replica.
    #[serde(default)]
    pub predecessor: Option<Id>,
    /// The last generation whose tasks have got its unnamed volumes, before it stopped passing them on.
    #[serde(default)]
    pub passed_until: u64,
    /// Format 9: the directories to which a constraint ties it, once a task has run with them.
    #[serde(default)]
    pub data_dirs: Vec<String>,
    /// The version before the last change that took access away. A lost node's records up to it are void: they would open the
    /// ports of before, and lead to tasks with the policy of before.
    #[serde(default)]
    pub restricted_after: u64,
    /// The last generation that has kept an older [`Self::previous`]. If its tasks fail, that is no reason to go back there.
    #[serde(default)]
    pub adjusted: u64,
    /// Whether a node has been removed, with its records of traffic, since the policy under audit has last changed.
    #[serde(default)]
    pub has_audit_gap: bool,
    /// Ports in host mode that it has got while another service had them. Only the tasks that have reserved one publish it.
    #[serde(default)]
    pub contested_ports: Vec<Port>,
    /// Of a scheduled job, which has tasks only during a run.
    #[serde(default)]
    pub runs: Option<Box<Runs>>,
    /// The last rebalancing.
    #[serde(default)]
    pub rebalance: Option<Box<Rebalance>>,
    /// The newest first, with those of directories that only earlier specs have.
    #[serde(default)]
    pub ties: Vec<Tie>,
    /// Whether it has been scaled to 0 from several tasks at a time. It may then return to several.
    #[serde(default)]
    pub has_stopped_replicas: bool,
    #[serde(default)]
    pub canary: Option<Box<Canary>>,
}

/// The runs of a scheduled job. Each is one [`Service::iteration`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Runs {
    pub schedule: Schedule,
    /// The start of the run that has not ended.
    pub started: Option<Time>,
    pub last: Option<EndedRun>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedRun {
    pub iteration: u64,
    pub ended: Time,
    /// As [`super::TaskStatus::exit`], of a task that has failed.
    pub exit: Option<i32>,
    /// Empty after a success.
    pub error: String,
}

/// Moves of a service's tasks to other nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rebalance {
    /// The [`Service::generation`] for which they are planned.
    pub generation: u64,
    /// Those that remain.
    pub moves: Vec<TaskMove>,
    /// The reason for an early end; empty for none.
    pub error: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskMove {
    pub task: Id,
    pub to: Id,
    /// The task on that node, once the move has begun.
    pub successor: Option<Id>,
}

impl Service {
    /// A service without addresses and tasks.
    #[must_use]
    pub fn new(id: Id, spec: ServiceSpec) -> Self {
        Self {
            id,
            meta: Meta::default(),
            spec,
            previous: None,
            generation: 1,
            endpoint: Endpoint::default(),
            update: None,
            iteration: 0,
            unnamed_volumes: Vec::new(),
            predecessor: None,
            passed_until: 0,
            data_dirs: Vec::new(),
            restricted_after: 0,
            adjusted: 0,
            has_audit_gap: false,
            contested_ports: Vec::new(),
            runs: None,
            rebalance: None,
            ties: Vec::new(),
            has_stopped_replicas: false,
            canary: None,
        }
    }

    /// Its canary, unless that has been aborted.
    #[must_use]
    pub fn live_canary(&self) -> Option<&Canary> {
        self.canary.as_deref().filter(|canary| canary.has_tasks())
    }

    /// The spec that the task of a slot is to have.
    pub(crate) fn task_spec(&self, slot: Slot) -> &TaskSpec {
        let canary = self.canary.as_ref().filter(|_| slot.is_canary());
        canary.map_or(&self.spec.task, |canary| &canary.task)
    }

    /// Whether it is a scheduled job between two runs.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.runs.as_ref().is_some_and(|it| it.started.is_none())
    }

    /// Starts a run of a scheduled job. Its tasks wait for the end of earlier ones.
    pub(crate) fn start_run(&mut self, now: Time) {
        if let Some(runs) = &mut self.runs {
            runs.started = Some(now);
            self.iteration += 1;
        }
    }

    /// The remaining moves of its tasks.
    #[must_use]
    pub fn moves(&self) -> &[TaskMove] {
        self.rebalance.as_ref().map_or(&[], |it| &it.moves)
    }

    /// Its ports for which the endpoint of a task has another number, each with that.
    pub fn own_ports<'a>(
        &'a self,
        task: &'a Endpoint,
    ) -> impl Iterator<Item = (&'a Published, Port)> {
        task.ports.iter().filter_map(|own| {
            let key = (own.stands_for()?, own.spec.protocol);
            let found = self
                .endpoint
                .ports
                .iter()
                .find(|it| it.is_per_task() && (it.port, it.spec.protocol) == key);
            Some((found?, own.port))
        })
    }

    /// Whether a port is one of [`Self::contested_ports`].
    #[must_use]
    pub fn is_contested(&self, port: &Published) -> bool {
        port.spec.mode == model::PublishMode::Host && self.contested_ports.contains(&port.port)
    }

    /// Its VIPs on the networks that its spec has left.
    pub(crate) fn former_vips(&self) -> impl Iterator<Item = &Vip> {
        let networks = &self.spec.task.networks;
        self.endpoint
            .vips
            .iter()
            .filter(|vip| networks.iter().all(|it| it.network != vip.network))
    }

    /// The identifier in the names of its unnamed volumes.
    #[must_use]
    pub fn volume_holder(&self) -> Id {
        self.predecessor.unwrap_or(self.id)
    }
}

/// Addresses and published ports of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    /// One VIP of each family on each network, also on a former one that still has tasks.
    pub vips: Vec<Vip>,
    /// Published ports, including automatically assigned ones.
    pub ports: Vec<Published>,
}

/// A virtual IP address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Vip {
    pub network: Id,
    pub address: IpAddr,
}

/// An allocated published port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Published {
    pub spec: PublishSpec,
    /// The port for clients.
    pub port: Port,
}

impl Published {
    /// The service's number, if this is a task's own. The spec of such a port states the number that it replaces.
    pub(crate) fn stands_for(&self) -> Option<Port> {
        self.spec
            .published
            .filter(|it| self.spec.mode == model::PublishMode::Host && *it != self.port)
    }

    /// Whether each task may have another number: it is in host mode, and states none.
    pub(crate) fn is_per_task(&self) -> bool {
        self.spec.mode == model::PublishMode::Host && self.spec.published.is_none()
    }
}

/// Progress or result of an update.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Update {
    pub state: UpdateState,
    pub started: Time,
    pub ended: Option<Time>,
    /// Text for the operator.
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpdateState {
    /// Tasks are being replaced.
    Updating,
    /// Too many tasks have failed: the others are not replaced.
    Paused,
    /// All tasks have been replaced.
    Completed,
    /// Too many tasks have failed: the service returns to its previous spec.
    RollbackStarted,
    /// Too many tasks have failed during the rollback.
    RollbackPaused,
    /// The service has its previous spec again.
    RollbackCompleted,
}
