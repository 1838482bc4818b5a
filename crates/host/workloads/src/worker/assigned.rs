//! The managers' assignment for this node, and the containers of its tasks.

mod api_sockets;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::sync::{Arc, Mutex};

use api::ContainerPort;
use control::{Assignment, Difference, Network, Object, Service, Task, TaskState};
use model::spec::Process;
use model::{Id, Protocol, PublishMode};
use runtime::{Running, Volumes};
use tokio::sync::{OwnedRwLockReadGuard, RwLock, RwLockWriteGuard, watch};

use super::full_name;
use crate::description;
use crate::host::lock;
use crate::proxies::Proxies;
use crate::spec::{timestamp, wire_task};
use api_sockets::ApiSockets;

/// The reason for which netd stops a task without its managers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Interruption {
    Client,
    Import,
}

/// The managers' assignment for this node. Clones share it.
#[derive(Clone, Debug)]
pub struct Assigned {
    assignment: Arc<Mutex<Arc<Assignment>>>,
    /// Read-locked by a worker from its first assignment on.
    supervision: Arc<RwLock<()>>,
    shutdown: watch::Sender<bool>,
    api_sockets: Arc<ApiSockets>,
    proxies: Proxies,
    volumes: Volumes,
    /// Tasks that netd stops for a client or an import, not for managers.
    interrupted: Arc<Mutex<BTreeMap<Id, Interruption>>>,
}

impl Assigned {
    /// An empty assignment of the node with this state directory.
    pub fn new(state: &Path) -> Self {
        Self {
            assignment: Arc::default(),
            supervision: Arc::default(),
            shutdown: watch::Sender::default(),
            api_sockets: Arc::new(ApiSockets::open(state)),
            proxies: Proxies::default(),
            volumes: Volumes::new(state),
            interrupted: Arc::default(),
        }
    }

    /// Replaces the assignment. A removed service stays known while its tasks end: their containers keep name and labels.
    pub fn set(&self, mut assignment: Arc<Assignment>) {
        let mut known = lock(&self.assignment);
        let services = assignment.tasks().map(|it| it.service);
        let removed = services.filter(|id| assignment.get::<Service>(*id).is_none());
        let removed = removed.filter_map(|id| known.get::<Service>(id).cloned());
        let put: Vec<_> = removed.map(Object::Service).collect();
        if !put.is_empty() {
            let gone = Vec::new();
            Arc::make_mut(&mut assignment).apply(Difference { put, gone });
        }
        let last = std::mem::replace(&mut *known, assignment.clone());
        drop(known);
        self.api_sockets.follow(&assignment);
        self.proxies.follow_assignment(&last, &assignment);
    }

    /// The tasks of the cluster's proxy on this node.
    pub const fn proxies(&self) -> &Proxies {
        &self.proxies
    }

    /// The requests that those tasks have counted.
    pub async fn proxy_counters(&self) -> Vec<proxy::Counters> {
        self.proxies.counters().await
    }

    /// The sockets of services with the label `netd.api`, by service. They do not block.
    pub fn api_sockets(&self) -> watch::Receiver<BTreeMap<Id, Arc<UnixListener>>> {
        self.api_sockets.listeners.subscribe()
    }

    /// Gives a task that is about to start its socket, if it has the label `netd.api`.
    pub(super) fn add_api_socket(&self, task: Id, process: &mut Process) -> anyhow::Result<()> {
        let assignment = self.get();
        match assignment.get::<Task>(task) {
            Some(task) if control::has_api_socket(assignment.get(task.service), task) => {
                self.api_sockets.mount(task.service, process)
            }
            _ => Ok(()),
        }
    }

    /// The newest assignment. It is empty after a restart of netd, until managers answer.
    pub fn get(&self) -> Arc<Assignment> {
        lock(&self.assignment).clone()
    }

    /// Becomes `true` when the host is about to power off. Tasks then stop, and no others start, whatever is assigned.
    pub fn shutdown(&self) -> watch::Receiver<bool> {
        self.shutdown.subscribe()
    }

    /// Keeps the exit of a task from counting as its success.
    pub(crate) fn note_interruption(&self, task: Id, reason: Interruption) {
        lock(&self.interrupted).entry(task).or_insert(reason);
    }

    pub(super) fn take_interruption(&self, task: Id) -> Option<Interruption> {
        lock(&self.interrupted).remove(&task)
    }

    pub(crate) fn begin_shutdown(&self) {
        self.shutdown.send_replace(true);
    }

    pub(crate) fn is_supervised(&self) -> bool {
        self.supervision.try_write().is_err()
    }

    /// Marks the tasks as supervised by a worker, which cleans up after them.
    pub(super) async fn supervise(&self) -> OwnedRwLockReadGuard<()> {
        self.supervision.clone().read_owned().await
    }

    /// Returns when no worker supervises the tasks, and keeps it so.
    pub(crate) async fn unsupervised(&self) -> RwLockWriteGuard<'_, ()> {
        self.supervision.write().await
    }

    /// A task's container as it is now; `None` for a command of the host. Without an assignment, the
    /// stored description takes its place.
    pub(crate) fn describe(&self, id: Id, running: &Running) -> Option<api::Container> {
        if let Some(mut container) = self.planned(id) {
            if let Some(settings) = &mut container.spec.task.container {
                super::unnamed::describe_parts(&mut settings.mounts, || {
                    self.volumes.mounted_in(running.directory())
                });
            }
            return Some(description::with_process(container, running));
        }
        let container = description::with_process(running.description()?, running);
        // Without an assignment the worker does not watch the process.
        let is_lost = container.state.is_active() && !running.has_shim();
        Some(if is_lost {
            description::ended(container, String::new())
        } else {
            container
        })
    }

    /// The name `web.1.ID` of a task, unless the task is ending.
    pub(crate) fn current_name(&self, id: Id, running: &Running) -> Option<String> {
        let assignment = self.get();
        match assignment.get::<Task>(id) {
            Some(task) => {
                (task.desired <= TaskState::Running).then(|| full_name(&assignment, task))
            }
            None => self
                .describe(id, running)
                .filter(|it| it.state.is_active())
                .map(|it| it.name),
        }
    }

    /// A task's container before its start; `None` for a command of the host.
    pub(super) fn planned(&self, id: Id) -> Option<api::Container> {
        let assignment = &*self.get();
        let task = assignment.get::<Task>(id)?;
        let process = &task.spec.process;
        let container = process.container.as_deref()?;
        let labels = labels(assignment, task);
        let mut spec = api::ContainerSpec {
            task: api::cluster::TaskSpec {
                labels,
                hostname: super::part::stated_hostname(assignment, task),
                networks: networks(assignment, task),
                ..wire_task(&task.spec, |id| id.to_string())
            },
            open_stdin: container.has_input,
            ..api::ContainerSpec::default()
        };
        if let Some((settings, service)) = spec
            .task
            .container
            .as_mut()
            .zip(assignment.get::<Service>(task.service))
        {
            super::unnamed::describe(&mut settings.mounts, service, task);
        }
        let name = full_name(assignment, task);
        Some(api::Container {
            addresses: addresses(assignment, task),
            macs: super::part::macs(assignment, task),
            ports: ports(task),
            ..description::created(id, name, timestamp(task.meta.created), spec)
        })
    }
}

/// The labels of a task for `inspect`, events and log drivers. Docker's tools find the containers of a service by the added ones.
pub(super) fn labels(assignment: &Assignment, task: &Task) -> BTreeMap<String, String> {
    let service = assignment.get::<Service>(task.service);
    let name = service.map_or_else(String::new, |it| it.spec.name.to_string());
    let node = task.node.map_or_else(String::new, |it| it.to_string());
    let labels = [
        ("node.id", node),
        ("service.id", task.service.to_string()),
        ("service.name", name),
        ("task", String::new()),
        ("task.id", task.id.to_string()),
        ("task.name", full_name(assignment, task)),
    ];
    let label = |(name, value)| (format!("com.docker.swarm.{name}"), value);
    task.spec
        .process
        .labels
        .clone()
        .into_iter()
        .chain(labels.map(label))
        .collect()
}

/// Ports in host mode. Those of the routing mesh belong to the service.
fn ports(task: &Task) -> Vec<ContainerPort> {
    let ports = task.endpoint.ports.iter();
    let ports = ports.filter(|it| it.spec.mode == PublishMode::Host);
    let ports = ports.map(|it| ContainerPort {
        last_port: None,
        address: None,
        port: Some(it.port.get()),
        target: it.spec.target.get(),
        protocol: match it.spec.protocol {
            Protocol::Tcp => api::Protocol::Tcp,
            Protocol::Udp => api::Protocol::Udp,
        },
    });
    ports.collect()
}

fn networks(assignment: &Assignment, task: &Task) -> Vec<api::cluster::NetworkUse> {
    let known = task.spec.networks.iter().filter_map(|it| {
        Some(api::cluster::NetworkUse {
            network: assignment.get::<Network>(it.network)?.spec.name.to_string(),
            aliases: it.aliases.iter().map(ToString::to_string).collect(),
        })
    });
    known.collect()
}

fn addresses(assignment: &Assignment, task: &Task) -> BTreeMap<String, Vec<IpAddr>> {
    let attachments = task.attachments.iter();
    let places = attachments.filter_map(|it| {
        let network = assignment.get::<Network>(it.network)?;
        Some((network.spec.name.to_string(), it.addresses.clone()))
    });
    places.collect()
}
