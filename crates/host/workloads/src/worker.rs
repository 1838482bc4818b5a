//! Runs the tasks assigned to this node.
//!
//! One async task owns them all. Each has its own life cycle, which receives the desired state and
//! reports the status. Statuses go to the manager, and to the data plane as this node's part of the
//! topology.

mod assigned;
mod attachments;
mod dependencies;
pub(crate) mod directories;
mod files;
mod part;
mod policy;
mod requests;
mod statuses;
mod steps;
pub(crate) mod unnamed;
pub(crate) mod writers;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::IpAddr;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Result;
use control::{
    Assignment, Difference, Object, Service, Slot, Stored as _, Task, TaskState, TaskStatus,
};
use dataplane::Namespace;
use model::{EndpointMode, Id};
use runtime::{Executor, Volumes};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep_until};
use topology::{NAMESPACES, NodePart};
use tracing::error;

use crate::events::Events;
pub use crate::host::{TASKS, shim};
use crate::images::Images;
use crate::lifecycle::{Lifecycle, Owner, Request, Stop, Workload, driver};
use agent::{Live, State};
pub use assigned::Assigned;
pub(crate) use assigned::Interruption;
pub use attachments::Attachments;
pub(crate) use files::etc;
pub use files::open_owned;
pub use files::volumes;
pub use part::{full_name, part};
use steps::TaskSteps;

/// Statuses that may wait for the worker.
const BACKLOG: usize = 64;
/// Most tasks that wait for their addresses at a time. Hundreds would starve the agent with their polls, and time out.
const ATTACHING: usize = 32;
/// Interval at which all statuses are resent. A new leader gets them at once, so this only bounds the harm of a lost one.
pub const REPEAT: Duration = Duration::from_secs(60);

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
    /// The volumes of containers.
    pub volumes: Volumes,
    /// Where it is noted what managers want here.
    pub assigned: Assigned,
    /// Places of this node's own containers.
    pub attachments: Attachments,
    /// Receives the events of the tasks' containers.
    pub events: Events,
}

/// Owns all tasks of this node.
#[derive(Debug)]
pub struct Worker {
    host: Arc<Host>,
    /// Tasks left by a previous netd, until they are adopted or removed.
    found: BTreeSet<Id>,
    assignment: Arc<Assignment>,
    tasks: BTreeMap<Id, Known>,
    /// Tasks that are to stop, and serve until this time so that readers of the catalog can drop them first.
    delayed: BTreeMap<Id, Instant>,
    lives: JoinSet<()>,
    attaching: Arc<Semaphore>,
    /// Cloned for each task's life cycle.
    statuses: mpsc::Sender<(Id, TaskStatus)>,
    said: mpsc::Sender<(Id, TaskStatus)>,
    part: watch::Sender<NodePart>,
    builder: part::Builder,
}

/// A task that is alive, or whose end the manager has not noted yet.
#[derive(Debug)]
struct Known {
    request: watch::Sender<Request>,
    addresses: watch::Sender<Vec<IpAddr>>,
    status: TaskStatus,
    /// [`Task::network_of`], which outlasts the task's place in the assignment.
    provider: Option<Id>,
}

impl Worker {
    /// Follows assignments until the channel closes; tasks then keep running, and the next netd
    /// finds them. The initial values of `assignments` and of the topology part are ignored: it
    /// waits for both. `sessions` changes before the first assignment of each session with a leader.
    ///
    /// # Errors
    /// When it cannot be found out what runs.
    pub fn start(
        host: Host,
        assignments: watch::Receiver<Arc<Assignment>>,
        sessions: watch::Receiver<()>,
        said: mpsc::Sender<(Id, TaskStatus)>,
    ) -> Result<watch::Receiver<NodePart>, runtime::Error> {
        let (statuses, heard) = mpsc::channel(BACKLOG);
        let (part, parts) = watch::channel(NodePart::default());
        let worker = Self {
            found: found(&host.instance, &host.executor)?,
            host: Arc::new(host),
            assignment: Arc::default(),
            tasks: BTreeMap::new(),
            delayed: BTreeMap::new(),
            lives: JoinSet::new(),
            attaching: Arc::new(Semaphore::new(ATTACHING)),
            statuses,
            said,
            part,
            builder: part::Builder::default(),
        };
        tokio::spawn(worker.run(assignments, sessions, heard));
        Ok(parts)
    }

    async fn run(
        mut self,
        mut assignments: watch::Receiver<Arc<Assignment>>,
        mut sessions: watch::Receiver<()>,
        mut heard: mpsc::Receiver<(Id, TaskStatus)>,
    ) {
        let mut repeat = interval(REPEAT);
        repeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut agent, mut supervision) = (self.host.agent.clone(), None);
        let mut shutdown = self.host.assigned.shutdown();
        loop {
            let passed = async { agent.as_mut()?.changed().await.ok() };
            let due = self.delayed.values().min().copied();
            let is_due = async move {
                sleep_until(due?.into()).await;
                Some(())
            };
            tokio::select! {
                changed = assignments.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    if supervision.is_none() {
                        supervision = Some(self.host.assigned.supervise().await);
                    }
                    let next = Arc::clone(&assignments.borrow_and_update());
                    self.follow(next);
                    if sessions.borrow_and_update().has_changed() {
                        repeat.reset_immediately();
                    }
                }
                Some(()) = passed => self.update_requests(),
                Some(()) = is_due => self.end_delays(),
                Ok(()) = shutdown.changed() => self.shut_down().await,
                Some((task, status)) = heard.recv() => {
                    self.note(task, status).await;
                    // Each update of the part visits all tasks of the node.
                    while let Ok((task, status)) = heard.try_recv() {
                        self.note(task, status).await;
                    }
                    if self.tasks.values().any(|known| known.provider.is_some() || known.request.borrow().has_guests) {
                        self.update_requests();
                    }
                    self.publish();
                }
                Some(Err(error)) = self.lives.join_next() => {
                    error!(%error, "the life cycle of a task has failed");
                }
                _ = repeat.tick() => self.repeat().await,
            }
        }
    }

    fn follow(&mut self, next: Arc<Assignment>) {
        // Before a task that has one starts.
        self.host.assigned.set(next.clone());
        self.assignment = next.clone();
        let problems = self.problems();
        for task in next.tasks() {
            match self.tasks.get(&task.id) {
                Some(known) => drop(known.addresses.send_replace(part::addresses(&next, task))),
                // A report of its end would have the leader replace it at once, perhaps here again.
                None if self.is_shutting_down() && !self.found.contains(&task.id) => {}
                None => self.begin(task, request(&next, Some(task), problems.get(&task.id))),
            }
        }
        self.tasks
            .retain(|id, known| next.get::<Task>(*id).is_some() || !known.status.state.has_ended());
        self.update_requests();
        for id in std::mem::take(&mut self.found) {
            // A standalone container in this namespace ends, and its restart gets another attachment.
            let reason = "the cluster has removed the container's place on its networks";
            let life = Lifecycle::discard(reason.to_owned(), Instant::now());
            let requests = watch::channel(Request::default()).1;
            self.lives
                .spawn(driver::drive(life, self.steps(id), requests));
        }
        self.publish();
    }

    /// The reasons why the agent has left tasks out.
    fn problems(&self) -> BTreeMap<Id, String> {
        let agent = self.host.agent.as_ref();
        let rejections = agent
            .map(|it| it.borrow().rejections.clone())
            .unwrap_or_default();
        let tasks = rejections.iter().flat_map(|it| {
            it.object
                .tasks
                .iter()
                .map(move |task| (*task, it.to_string()))
        });
        tasks.collect()
    }

    fn is_shutting_down(&self) -> bool {
        *self.host.assigned.shutdown().borrow()
    }

    async fn shut_down(&mut self) {
        for task in self.tasks.keys().copied().collect::<Vec<_>>() {
            self.note(task, statuses::stopping()).await;
        }
        self.publish();
        self.update_requests();
    }

    fn update_requests(&mut self) {
        let (problems, is_shutting_down) = (self.problems(), self.is_shutting_down());
        let live = self
            .tasks
            .values()
            .filter(|known| !known.status.state.has_ended());
        let providers = BTreeSet::from_iter(live.filter_map(|known| known.provider));
        let stays = |id| {
            let is_up = |known: &Known| {
                !known.status.state.has_ended() && known.status.message != TaskStatus::STOPPING
            };
            self.tasks.get(&id).is_some_and(is_up)
                && self
                    .assignment
                    .get::<Task>(id)
                    .is_some_and(|task| task.is_wanted())
        };
        for (id, known) in &self.tasks {
            let task = self.assignment.get::<Task>(*id).map(AsRef::as_ref);
            let mut next = request(
                &self.assignment,
                task.filter(|_| !is_shutting_down),
                problems.get(id),
            );
            next.has_guests = providers.contains(id);
            if known.provider.is_some_and(|provider| !stays(provider)) {
                next.stop = Some(Stop::default());
            }
            let is_serving =
                known.status.state == TaskState::Running && known.request.borrow().stop.is_none();
            if is_serving && next.stop.is_some() {
                let service = task.and_then(|it| self.assignment.get::<Service>(it.service));
                let delay = service.map(|it| it.spec.deregister_delay());
                if let Some(delay) = delay.filter(|it| !it.is_zero()) {
                    self.delayed.entry(*id).or_insert(Instant::now() + delay);
                    next.stop = None;
                }
            }
            known
                .request
                .send_if_modified(|now| std::mem::replace(now, next) != *now);
        }
    }

    /// Stops the tasks whose delay is over.
    fn end_delays(&mut self) {
        let now = Instant::now();
        for (id, _) in self.delayed.extract_if(.., |_, until| *until <= now) {
            if let Some(known) = self.tasks.get(&id) {
                let stop = Some(Stop::default());
                known.request.send_modify(|it| it.stop = stop);
            }
        }
        self.publish();
    }

    fn begin(&mut self, task: &Arc<Task>, mut request: Request) {
        let (host, assignment) = (&self.host, &self.assignment);
        // After a restart of netd, a provider may be adopted before its guests.
        request.has_guests = self.found.contains(&task.id)
            && assignment
                .tasks()
                .any(|other| other.network_of == Some(task.id));
        let has_process = task.slot.has_service();
        let is_found = self.found.remove(&task.id);
        let running = is_found.then(|| host.executor.find(task.id)).flatten();
        let process = running.map(|it| driver::observe(&it, &task.spec.process));
        // Processes that netd did not start have only the namespace.
        let goes_on = process.is_some() || (is_found && !has_process);
        let mut status = if goes_on {
            task.status.clone()
        } else {
            TaskStatus::default()
        };
        if let Some(process) = &process {
            // It may have gone on while no manager was reachable.
            let is_serving = process
                .as_ref()
                .is_ok_and(|it| !it.has_check && !it.has_ended);
            let reached = if is_serving {
                TaskState::Running
            } else {
                TaskState::Starting
            };
            status.state = status.state.max(reached);
        }
        if task.slot == Slot::Container && !host.attachments.is_wanted(task.id) {
            request.stop = Some(Stop::default());
        }
        let network = host
            .namespace(task.network_of.unwrap_or(task.id))
            .path()
            .to_owned();
        let needs_files = has_process && process.is_none();
        let (addresses, given) = watch::channel(part::addresses(assignment, task));
        let steps = TaskSteps {
            task: Some(Arc::clone(task)),
            files: Mutex::new(needs_files.then(|| files::files(assignment, task, network))),
            addresses: given,
            endpoints: part::names(assignment, task),
            ..self.steps(task.id)
        };
        let owner = Owner::Task {
            known: task.status.state,
        };
        let workload = Workload { owner, has_process };
        let life = match process {
            Some(process) => Lifecycle::adopt(workload, request.clone(), process, Instant::now()),
            None => Lifecycle::start(workload, request.clone(), Instant::now()),
        };
        let (request, requests) = watch::channel(request);
        self.tasks.insert(
            task.id,
            Known {
                request,
                addresses,
                status,
                provider: task.network_of,
            },
        );
        self.lives.spawn(driver::drive(life, steps, requests));
    }

    /// Steps that can only remove a task.
    fn steps(&self, id: Id) -> TaskSteps {
        TaskSteps {
            host: Arc::clone(&self.host),
            id,
            task: None,
            files: Mutex::default(),
            addresses: watch::channel(Vec::new()).1,
            endpoints: Vec::new(),
            last_check: Mutex::default(),
            unnamed_volumes: Mutex::default(),
            directories: Mutex::default(),
            had_volumes: false.into(),
            attaching: self.attaching.clone(),
            permit: Mutex::default(),
            statuses: self.statuses.clone(),
        }
    }

    /// Passes on the status of a task.
    async fn note(&mut self, task: Id, mut status: TaskStatus) {
        if status.message == TaskStatus::STOPPING {
            // A task that has never served must not count as running.
            match self.tasks.get(&task).map(|it| &it.status) {
                Some(known) if known.state == TaskState::Running => status.pid = known.pid,
                _ => return,
            }
        }
        let has_ended = status.state.has_ended();
        // A namespace that has outlived netd is prepared again while processes use it.
        if let Some(known) = self.tasks.get_mut(&task)
            && known.status.state <= status.state
        {
            known.status = status.clone();
        }
        if has_ended && self.assignment.get::<Task>(task).is_none() {
            self.tasks.remove(&task);
        }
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
        let _ = self.said.send((task, status)).await;
    }

    fn publish(&mut self) {
        let assignment = self.with_delays();
        let state = |task| {
            let known = self.tasks.get(&task);
            known.map_or(TaskState::New, |known| known.status.state)
        };
        let (builder, instance) = (&mut self.builder, &self.host.instance);
        self.part
            .send_if_modified(|part| builder.update(part, &assignment, state, instance));
    }

    /// The assignment in which delayed tasks are still wanted: the data plane gives them new connections. A removed
    /// service stays without its addresses, so that its tasks keep their names and identity. Its ports are free for
    /// other services at once, unless another program is taking them over: then its connections last as long as its tasks.
    fn with_delays(&self) -> Arc<Assignment> {
        let mut assignment = self.assignment.clone();
        let assigned = self.host.assigned.get();
        let kept = assigned.changes_since(&self.assignment);
        for service in kept.filter_map(|(_, kept)| Service::unwrap(kept?)) {
            if self.assignment.get::<Service>(service.id).is_none() {
                let mut removed = Service::clone(service);
                let mut others = self.assignment.all::<Service>();
                removed.endpoint.vips.clear();
                if service.spec.handover().is_none()
                    || others.any(|it| it.spec.name == service.spec.name)
                {
                    removed.endpoint = control::Endpoint::default();
                } else {
                    // It must supersede the description with addresses, which other nodes may still announce.
                    removed.meta.version += 1;
                }
                removed.spec.endpoint.mode = EndpointMode::Vip;
                let (put, gone) = (vec![Object::Service(removed.into())], Vec::new());
                Arc::make_mut(&mut assignment).apply(Difference { put, gone });
            }
        }
        let delayed = self.delayed.keys();
        for task in delayed.filter_map(|id| self.assignment.get::<Task>(*id)) {
            let wanted = Task {
                desired: TaskState::Running,
                ..Task::clone(task)
            };
            let (put, gone) = (vec![Object::Task(wanted.into())], Vec::new());
            Arc::make_mut(&mut assignment).apply(Difference { put, gone });
        }
        assignment
    }
}

/// The desired state of a task; of one that has left the assignment with `None`.
fn request(assignment: &Assignment, task: Option<&Task>, problem: Option<&String>) -> Request {
    let is_granted = task.is_none_or(|it| assignment.may_start(it.id));
    let desired = task.map_or(TaskState::Remove, |it| it.desired);
    Request {
        may_start: desired >= TaskState::Running && is_granted,
        stop: (desired >= TaskState::Shutdown).then(Stop::default),
        problem: problem.cloned(),
        has_guests: false,
    }
}

/// Stops all tasks of an abandoned instance.
///
/// # Errors
/// When something is left.
pub async fn end_all(instance: &str, state: &Path) -> Result<()> {
    let executor = Executor::new(shim(), state.join(TASKS));
    for task in found(instance, &executor)? {
        if let Some(running) = executor.find(task) {
            running.remove().await?;
        }
        namespace(instance, task).remove()?;
    }
    Ok(executor.remove_ended_logs(&BTreeSet::new())?)
}

impl Host {
    fn namespace(&self, task: Id) -> Namespace {
        namespace(&self.instance, task)
    }
}

/// The tasks of which a previous netd has left a process or a namespace.
pub(crate) fn found(instance: &str, executor: &Executor) -> Result<BTreeSet<Id>, runtime::Error> {
    let running = executor.adopt()?.into_iter().map(|(task, _)| task);
    Ok(running.chain(with_namespace(instance)).collect())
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
