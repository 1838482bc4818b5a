//! Runs the tasks assigned to this node.
//!
//! One async task owns them all. Each has its own `life`, which receives the desired state and
//! reports the status. Statuses go to the manager, and to the data plane as this node's part of the
//! topology.

mod files;
mod image;
mod life;
mod part;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use control::{Assignment, Task, TaskState, TaskStatus};
use dataplane::{Cleanup, Namespace};
use model::{Id, NAMESPACES, raw};
use raft::NodeReport;
use runtime::{Executor, Running, Volumes};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};
use tracing::error;

use crate::agent::{Live, State};
use crate::containers::{self, Assigned, Attachments};
use crate::events::Events;
use crate::images::Images;
pub use files::{host_files, hostname_file, hosts_file, resolver, volumes};
pub use image::{health, stop_signal};
use life::Life;
pub use part::{full_name, validated};

/// Where tasks have their directories, in the state directory.
pub const TASKS: &str = "tasks";
/// How many words of tasks may wait for the manager.
const BACKLOG: usize = 64;
/// Interval at which all statuses are resent: a new leader may have missed them.
const REPEAT: Duration = Duration::from_secs(5);

/// Where tasks live.
#[derive(Debug)]
pub struct Host {
    /// This node.
    pub node: Id,
    /// Goes into the names of namespaces, so that several netd can share a host.
    pub instance: String,
    /// Starts processes.
    pub executor: Executor,
    /// Has endpoints take leave of all nodes; `None` where there are no others.
    pub live: Option<Live>,
    /// Signals that the data plane may have connected a task.
    pub agent: Option<watch::Receiver<Arc<State>>>,
    /// The images of containers.
    pub images: Images,
    /// Where it is noted what managers want here.
    pub assigned: Assigned,
    /// Places of this node's own containers.
    pub attachments: Attachments,
    /// Receives start and exit events of the tasks' containers.
    pub events: Events,
}

/// Owns all tasks of this node.
#[derive(Debug)]
pub struct Worker {
    host: Arc<Host>,
    /// Tasks left by a previous netd, until they are adopted or removed.
    found: BTreeMap<Id, Option<Running>>,
    assignment: Arc<Assignment>,
    tasks: BTreeMap<Id, Known>,
    lives: JoinSet<()>,
    /// Cloned for each task's `life`.
    statuses: mpsc::Sender<(Id, TaskStatus)>,
    said: mpsc::Sender<NodeReport>,
    part: watch::Sender<raw::Topology>,
}

/// A task that is alive, or whose end the manager has not noted yet.
#[derive(Debug)]
struct Known {
    desired: watch::Sender<TaskState>,
    addresses: watch::Sender<Vec<IpAddr>>,
    status: TaskStatus,
}

impl Worker {
    /// Follows assignments until the channel closes; tasks then keep running, and the next netd
    /// finds them. The initial values of `assignments` and of the topology part are ignored: it
    /// waits for both.
    ///
    /// # Errors
    /// When it cannot be found out what runs.
    pub fn start(
        host: Host,
        assignments: watch::Receiver<Arc<Assignment>>,
        said: mpsc::Sender<NodeReport>,
    ) -> Result<watch::Receiver<raw::Topology>, runtime::Error> {
        let (statuses, heard) = mpsc::channel(BACKLOG);
        let (part, parts) = watch::channel(raw::Topology::default());
        let worker = Self {
            found: host.found()?,
            host: Arc::new(host),
            assignment: Arc::default(),
            tasks: BTreeMap::new(),
            lives: JoinSet::new(),
            statuses,
            said,
            part,
        };
        tokio::spawn(worker.run(assignments, heard));
        Ok(parts)
    }

    async fn run(
        mut self,
        mut assignments: watch::Receiver<Arc<Assignment>>,
        mut heard: mpsc::Receiver<(Id, TaskStatus)>,
    ) {
        let mut repeat = interval(REPEAT);
        repeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                changed = assignments.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    let next = Arc::clone(&assignments.borrow_and_update());
                    self.follow(next);
                }
                Some((task, status)) = heard.recv() => self.note(task, status).await,
                Some(Err(error)) = self.lives.join_next() => {
                    error!(%error, "nobody looks after a task any more");
                }
                _ = repeat.tick() => self.repeat().await,
            }
        }
    }

    fn follow(&mut self, next: Arc<Assignment>) {
        // Before a task that has one starts.
        self.host.assigned.set(next.clone());
        for task in next.tasks() {
            match self.tasks.get(&task.id) {
                Some(known) => {
                    known.desired.send_replace(task.desired);
                    let addresses = part::addresses(&next, task);
                    known.addresses.send_replace(addresses);
                }
                None => self.begin(&next, task),
            }
        }
        self.tasks.retain(|id, known| {
            let is_assigned = next.get::<Task>(*id).is_some();
            if !is_assigned {
                known.desired.send_replace(TaskState::Remove);
            }
            is_assigned || !known.status.state.has_ended()
        });
        for (task, running) in std::mem::take(&mut self.found) {
            let host = Arc::clone(&self.host);
            self.lives.spawn(async move {
                if host.attachments.is_wanted(task) {
                    // Managers do not know the place of a container any more: it gets another one.
                    let reason = "the cluster has removed the container's place on its networks";
                    host.attachments.refuse(task, reason.to_owned());
                    host.attachments.released(task).await;
                }
                life::clear(&host, task, running).await;
            });
        }
        self.assignment = next;
        self.publish();
    }

    fn begin(&mut self, assignment: &Assignment, task: &Arc<Task>) {
        let found = self.found.remove(&task.id);
        let (desired, wish) = watch::channel(task.desired);
        // Processes that netd did not start have only the namespace.
        let goes_on = match &found {
            Some(running) => running.is_some() || !task.slot.has_service(),
            None => false,
        };
        let running = found.flatten();
        let mut status = if goes_on {
            task.status.clone()
        } else {
            TaskStatus::default()
        };
        if let Some(running) = &running {
            // It may have gone on while no manager was reachable.
            status.state = status.state.max(life::reached(task, running));
        }
        let (addresses, given) = watch::channel(part::addresses(assignment, task));
        let known = Known {
            desired,
            addresses,
            status,
        };
        self.tasks.insert(task.id, known);
        let life = Life {
            host: Arc::clone(&self.host),
            task: Arc::clone(task),
            addresses: given,
            endpoints: part::names(assignment, task),
            desired: wish,
            statuses: self.statuses.clone(),
        };
        match running {
            Some(running) => self.lives.spawn(life.resume(running)),
            None => {
                let network = self.host.namespace_path(task.id);
                let has_process = task.slot.has_service();
                let files = has_process.then(|| files::files(assignment, task, network));
                self.lives.spawn(life.begin(files))
            }
        };
    }

    /// Passes on what a task has come to.
    async fn note(&mut self, task: Id, status: TaskStatus) {
        let has_ended = status.state.has_ended();
        let before = self.tasks.get(&task).map(|it| it.status.state);
        let events = &self.host.events;
        if status.state == TaskState::Running && before.is_some_and(|it| it < TaskState::Running) {
            events.task("start", &self.assignment, task, None);
        } else if has_ended && before.is_some_and(|it| it == TaskState::Running) {
            if status.error == life::OUT_OF_MEMORY {
                events.task("oom", &self.assignment, task, None);
            }
            events.task("die", &self.assignment, task, status.exit);
        }
        // A namespace that has outlived netd is prepared again while processes use it.
        if let Some(known) = self.tasks.get_mut(&task)
            && known.status.state <= status.state
        {
            known.status = status.clone();
        }
        if has_ended && self.assignment.get::<Task>(task).is_none() {
            self.tasks.remove(&task);
        }
        self.publish();
        self.say(task, status).await;
    }

    async fn repeat(&self) {
        for (task, known) in &self.tasks {
            if known.status.state > TaskState::Assigned {
                self.say(*task, known.status.clone()).await;
            }
        }
    }

    async fn say(&self, task: Id, status: TaskStatus) {
        // If no manager is listening, the report is resent later.
        let _ = self
            .said
            .send(NodeReport::Status(self.host.node, task, status))
            .await;
    }

    fn publish(&self) {
        let state = |task| {
            let known = self.tasks.get(&task);
            known.map_or(TaskState::New, |known| known.status.state)
        };
        let part = part::part(&self.assignment, state, &self.host.instance);
        self.part.send_if_modified(|now| {
            let is_changed = *now != part;
            *now = part;
            is_changed
        });
    }
}

/// Stops and removes the tasks of one instance, or of all, whose netd is not running. Returns a
/// list of them.
///
/// # Errors
/// When something is left.
pub async fn clean(wanted: &Cleanup) -> Result<Vec<String>> {
    let mut places = Vec::new();
    match &wanted.instance {
        Some(instance) => places.push((instance.clone(), wanted.state.clone())),
        None => {
            let entries = fs::read_dir(&wanted.state).into_iter().flatten().flatten();
            let place =
                |entry: fs::DirEntry| Some((entry.file_name().into_string().ok()?, entry.path()));
            places.extend(entries.filter_map(place));
        }
    }
    let mut told = Vec::new();
    for (instance, state) in places {
        let host = Host::abandoned(&instance, &state);
        for (task, running) in host.found()? {
            told.push(format!("task {task} of {instance}"));
            if !wanted.dry_run {
                host.end(task, running).await?;
            }
        }
        if !wanted.dry_run {
            host.executor.remove_ended_logs(&BTreeSet::new())?;
        }
        told.extend(containers::clean(&instance, &state, wanted.dry_run).await?);
        for volume in Volumes::new(&state).mounted()? {
            told.push(format!("the mount of volume {} of {instance}", volume.name));
            if !wanted.dry_run {
                mounts::detach(&volume.directory)?;
            }
        }
    }
    Ok(told)
}

/// Stops all tasks of an abandoned instance.
///
/// # Errors
/// When something is left.
pub async fn end_all(instance: &str, state: &Path) -> Result<()> {
    let host = Host::abandoned(instance, state);
    for (task, running) in host.found()? {
        host.end(task, running).await?;
    }
    host.executor.remove_ended_logs(&BTreeSet::new())?;
    Ok(())
}

/// The program that stays with tasks: beside this one.
pub fn shim() -> PathBuf {
    const NAME: &str = "netd-shim";
    let beside = std::env::current_exe().map(|it| it.with_file_name(NAME));
    beside.unwrap_or_else(|_| NAME.into())
}

impl Host {
    /// One whose tasks are only to end.
    fn abandoned(instance: &str, state: &Path) -> Self {
        Self {
            node: Id::new(0),
            instance: instance.to_owned(),
            executor: Executor::new(shim(), state.join(TASKS)),
            live: None,
            agent: None,
            images: Images::new(state),
            assigned: Assigned::default(),
            attachments: Attachments::default(),
            events: Events::default(),
        }
    }

    async fn end(&self, task: Id, running: Option<Running>) -> Result<()> {
        if let Some(running) = running {
            running.remove().await?;
        }
        Ok(self.namespace(task).remove()?)
    }

    fn namespace(&self, task: Id) -> Namespace {
        namespace(&self.instance, task)
    }

    fn namespace_path(&self, task: Id) -> PathBuf {
        self.namespace(task).path().to_owned()
    }

    /// All that another netd has left: processes, and namespaces with or without one.
    fn found(&self) -> Result<BTreeMap<Id, Option<Running>>, runtime::Error> {
        let tasks = with_namespace(&self.instance).into_iter();
        let mut found: BTreeMap<_, _> = tasks.map(|task| (task, None)).collect();
        let running = self.executor.adopt()?.into_iter();
        found.extend(running.map(|(task, running)| (task, Some(running))));
        Ok(found)
    }
}

/// Tasks of an instance that have a network namespace.
pub fn with_namespace(instance: &str) -> Vec<Id> {
    let namespaces = fs::read_dir(NAMESPACES).into_iter().flatten().flatten();
    let task = |entry: fs::DirEntry| {
        let name = entry.file_name();
        let rest = name.to_str()?.strip_prefix(instance)?;
        rest.strip_prefix('-')?.parse().ok()
    };
    namespaces.filter_map(task).collect()
}

/// The network namespace of a task.
pub fn namespace(instance: &str, task: Id) -> Namespace {
    Namespace::at(Path::new(NAMESPACES).join(namespace_name(instance, task)))
}

/// Name of a task's network namespace.
fn namespace_name(instance: &str, task: Id) -> String {
    format!("{instance}-{task}")
}

#[cfg(test)]
mod tests;
