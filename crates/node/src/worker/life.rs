//! The life of one task on this node, from its assignment to its end.

use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use control::{Slot, Task, TaskState, TaskStatus};
use dataplane::ShortGrace;
use model::{BackendState, Id};
use runtime::{Condition, Exit, HealthCheck, Running, TaskFiles};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::files::Unfit;
use super::{Host, image};
use crate::containers::{keep_summary, store_description};

/// For how long a task waits for its addresses before it is given up.
const ATTACHING: Duration = Duration::from_secs(30);
/// Time between two looks at them; each enters the task's namespace, which takes a thread and waits for the data plane.
const LOOK: Duration = Duration::from_millis(10);
/// The polling interval when the data plane signals changes.
const LONG_LOOK: Duration = Duration::from_millis(200);
/// Round trips that a short request takes after a node has sent it to the task: connection, request, and some more for its data.
const ROUND_TRIPS: u32 = 4;
/// Longest time for that.
const MAX_REST: Duration = Duration::from_millis(500);
/// Time between two attempts to remove what is left of a task.
const AGAIN: Duration = Duration::from_secs(5);

/// A task, and all that its life depends on.
#[derive(Debug)]
pub(super) struct Life {
    pub(super) host: Arc<Host>,
    pub(super) task: Arc<Task>,
    /// Addresses without which it does not start. Its networks may get other subnets meanwhile.
    pub(super) addresses: watch::Receiver<Vec<IpAddr>>,
    /// Names of the task's endpoints.
    pub(super) endpoints: Vec<String>,
    /// The desired state.
    pub(super) desired: watch::Receiver<TaskState>,
    /// Receives status updates.
    pub(super) statuses: mpsc::Sender<(Id, TaskStatus)>,
}

impl Life {
    /// Lives from the beginning; without files as a place that others enter.
    pub(super) async fn begin(self, files: Option<Result<TaskFiles, Unfit>>) {
        let started = self.start(files).await;
        self.go_on(started).await;
    }

    /// Lives on with a process that another netd has started.
    pub(super) async fn resume(self, running: Running) {
        self.go_on(Ok(running)).await;
    }

    /// Reports the exit only after cleanup: the task's addresses are free then.
    async fn go_on(&self, started: Result<Running, TaskStatus>) {
        let end = match &started {
            Ok(running) => {
                store_description(&self.host.assigned.get(), self.task.id, running);
                self.accompany(running).await
            }
            Err(end) => end.clone(),
        };
        if self.task.slot == Slot::Container {
            let ended = "a manager has taken the container off its networks";
            let reason = Some(&*end.error).filter(|it| !it.is_empty());
            let attachments = &self.host.attachments;
            attachments.refuse(self.task.id, reason.unwrap_or(ended).to_owned());
            attachments.released(self.task.id).await;
        }
        if let Ok(running) = &started {
            let assignment = self.host.assigned.get();
            keep_summary(&assignment, self.task.id, running, &end.error);
        }
        clear(&self.host, self.task.id, started.ok()).await;
        self.say(end).await;
    }

    /// Goes as far as a running process, or to an early end.
    async fn start(&self, files: Option<Result<TaskFiles, Unfit>>) -> Result<Running, TaskStatus> {
        // A place for others is as good when it is made anew.
        if files.is_some() && self.task.status.state >= TaskState::Starting {
            let error = "nothing is left of it on its node";
            return Err(failed(error.to_owned(), None));
        }
        let attachments = &self.host.attachments;
        let is_container = self.task.slot == Slot::Container;
        if is_container && !attachments.is_wanted(self.task.id) {
            return Err(shut_down(None));
        }
        self.say(status(TaskState::Accepted, "accepted")).await;
        let files = files.transpose().map_err(rejected)?;
        let grace = ShortGrace::begin();
        let namespace = self.host.namespace(self.task.id);
        namespace.create().await.map_err(rejected)?;
        if !is_container {
            let container = files.as_ref().and_then(|it| it.process.container.as_ref());
            let servers = container.map(|it| it.dns_servers.as_slice());
            let noted = namespace.set_name_servers(servers.unwrap_or_default());
            noted.map_err(rejected)?;
        }
        self.say(status(TaskState::Preparing, "preparing")).await;
        tokio::select! {
            attached = self.attached() => attached?,
            () = self.is_to(TaskState::Shutdown) => return Err(shut_down(None)),
        }
        drop(grace);
        let Some(mut files) = files else {
            self.say(status(TaskState::Running, "attached")).await;
            attachments.set_ready(self.task.id);
            tokio::select! {
                () = self.is_to(TaskState::Shutdown) => {}
                () = attachments.released(self.task.id), if is_container => {}
            }
            return Err(shut_down(None));
        };
        let mut _reservation = None;
        if let Some(container) = &files.process.container {
            tokio::select! {
                prepared = self.host.images.prepare(container) => {
                    let (root, reservation) = prepared.map_err(rejected)?;
                    files.root = Some(root);
                    _reservation = Some(reservation);
                }
                () = self.is_to(TaskState::Shutdown) => return Err(shut_down(None)),
            }
        }
        self.say(status(TaskState::Ready, "prepared")).await;
        self.is_to(TaskState::Running).await;
        if *self.desired.borrow() >= TaskState::Shutdown {
            return Err(shut_down(None));
        }
        self.say(status(TaskState::Starting, "starting")).await;
        let _grace = ShortGrace::begin();
        self.host.executor.start(files).await.map_err(rejected)
    }

    /// Waits until the data plane has given the task its addresses.
    async fn attached(&self) -> Result<(), TaskStatus> {
        let namespace = self.host.namespace(self.task.id);
        let mut agent = self.host.agent.clone();
        let look = async {
            loop {
                if let Some(agent) = &mut agent {
                    agent.mark_unchanged();
                }
                let addresses = self.addresses.borrow().clone();
                let has_network = !addresses.is_empty() || self.host.live.is_none();
                if namespace.has_addresses(&addresses).map_err(rejected)?
                    && (has_network || namespace.has_default_route())
                {
                    return Ok(());
                }
                match &mut agent {
                    Some(agent) => {
                        if let Ok(Err(_)) = timeout(LONG_LOOK, agent.changed()).await {
                            // netd ends.
                            sleep(LOOK).await;
                        }
                    }
                    None => sleep(LOOK).await,
                }
            }
        };
        let missing = || rejected(Unattached(self.addresses.borrow().clone()));
        timeout(ATTACHING, look).await.map_err(|_| missing())?
    }

    /// Waits until the task is to come at least so far.
    async fn is_to(&self, state: TaskState) {
        let mut desired = self.desired.clone();
        if desired.wait_for(|desired| *desired >= state).await.is_err() {
            // The sender is gone: the desired state never changes again.
            std::future::pending::<()>().await;
        }
    }

    /// Waits for a process to exit, and returns its status.
    async fn accompany(&self, running: &Running) -> TaskStatus {
        match self.watch(running).await {
            Ok(end) => end,
            Err(error) => failed(error_chain(error), None),
        }
    }

    async fn watch(&self, running: &Running) -> Result<TaskStatus, runtime::Error> {
        let process = &self.task.spec.process;
        let defaults = running.image_defaults();
        let health = image::health(process.health.as_ref(), defaults.as_ref());
        let check = health.map(|it| HealthCheck::new(running.clone(), it));
        let mut check = check.transpose()?;
        let now = running.status()?;
        let pid = now.pid.and_then(|pid| pid.try_into().ok());
        let started = started(&now.unlimited);
        let works = || TaskStatus {
            pid,
            ..status(TaskState::Running, &started)
        };
        // One that another netd has known to work is not taken out of its service.
        let was_known = check.is_none() || self.task.status.state == TaskState::Running;
        if was_known && now.end.is_none() {
            self.say(works()).await;
        }
        // Names no signal only if another netd has started it: this one would not have.
        let signal = image::stop_signal(process, defaults.as_ref());
        let mut ended = pin!(running.wait());
        loop {
            tokio::select! {
                exit = &mut ended => return by_itself(running, exit?),
                () = self.is_to(TaskState::Shutdown) => {
                    tokio::select! {
                        exit = &mut ended => return by_itself(running, exit?),
                        () = self.take_leave() => {}
                    }
                    let exit = running.stop(signal, process.stop_grace).await?;
                    return Ok(shut_down(code(&exit)));
                }
                condition = changed(&mut check) => match condition {
                    Condition::Starting => {}
                    Condition::Healthy => self.say(works()).await,
                    Condition::Unhealthy => {
                        let exit = running.stop(signal, process.stop_grace).await?;
                        return Ok(failed("unhealthy container".to_owned(), code(&exit)));
                    }
                },
            }
        }
    }

    /// Returns when no node gives it new connections any more, as far as they have confirmed that, and short requests that were under
    /// way have been answered.
    async fn take_leave(&self) {
        let Some(live) = &self.host.live else {
            return;
        };
        let begin = Instant::now();
        for endpoint in &self.endpoints {
            match live.drain(endpoint.clone(), BackendState::Draining).await {
                Ok(Ok(known)) if known.missing.is_empty() => {}
                Ok(Ok(known)) => {
                    let missing: Vec<_> = known.missing.iter().map(ToString::to_string).collect();
                    let missing = missing.join(", ");
                    warn!(endpoint, missing, "some nodes may still pick it");
                }
                // The endpoint is gone, or the other nodes cannot be notified.
                Ok(Err(_)) | Err(_) => {}
            }
        }
        // The farthest node has needed so long for one question and its answer.
        sleep(MAX_REST.min(begin.elapsed() * ROUND_TRIPS)).await;
    }

    async fn say(&self, status: TaskStatus) {
        // The receiver is gone during shutdown.
        let _ = self.statuses.send((self.task.id, status)).await;
    }
}

/// The minimum state of a task that has a process. Health checks determine the rest.
pub(super) fn reached(task: &Task, running: &Running) -> TaskState {
    let defaults = running.image_defaults();
    let has_check = image::health(task.spec.process.health.as_ref(), defaults.as_ref()).is_some();
    let has_ended = running.status().is_ok_and(|it| it.end.is_some());
    if has_check || has_ended {
        TaskState::Starting
    } else {
        TaskState::Running
    }
}

async fn changed(check: &mut Option<HealthCheck>) -> Condition {
    match check {
        Some(check) => check.changed().await,
        None => std::future::pending().await,
    }
}

/// Removes all that there is of a task on this node, however long that takes.
pub(super) async fn clear(host: &Host, task: Id, running: Option<Running>) {
    loop {
        let grace = ShortGrace::begin();
        let removed = match &running {
            Some(running) => running.remove().await.map_err(anyhow::Error::from),
            None => Ok(()),
        };
        let namespace = || host.namespace(task).remove().map_err(Into::into);
        match removed.and_then(|()| namespace()) {
            Ok(()) => return,
            Err(error) => warn!(%task, error = format!("{error:#}"), "something is left of a task"),
        }
        drop(grace);
        sleep(AGAIN).await;
    }
}

/// The data plane has not done its part.
#[derive(Debug, thiserror::Error)]
#[error("the task has not got its addresses {0:?}")]
struct Unattached(Vec<IpAddr>);

fn status(state: TaskState, message: &str) -> TaskStatus {
    TaskStatus {
        state,
        message: message.to_owned(),
        ..TaskStatus::default()
    }
}

/// Status message of a started task, with the limits that could not be applied.
fn started(unlimited: &[String]) -> String {
    if unlimited.is_empty() {
        return "started".to_owned();
    }
    let what = unlimited.join(", ");
    format!("started without its limit of {what}: this host has no control group for that")
}

fn rejected(error: impl Into<anyhow::Error>) -> TaskStatus {
    TaskStatus {
        error: error_chain(error),
        ..status(TaskState::Rejected, "rejected")
    }
}

fn failed(error: String, exit: Option<i32>) -> TaskStatus {
    TaskStatus {
        error,
        exit,
        ..status(TaskState::Failed, "failed")
    }
}

fn shut_down(exit: Option<i32>) -> TaskStatus {
    TaskStatus {
        exit,
        ..status(TaskState::Shutdown, "shutdown")
    }
}

/// The error of a task that has exceeded its memory limit.
pub(super) const OUT_OF_MEMORY: &str = "task: out of memory";

fn by_itself(running: &Running, exit: Exit) -> Result<TaskStatus, runtime::Error> {
    let exit_code = code(&exit);
    let end = running.status()?.end;
    let is_out_of_memory = end.is_some_and(|it| it.out_of_memory);
    Ok(match exit {
        Exit::Code(1..) | Exit::Signal(_) if is_out_of_memory => {
            failed(OUT_OF_MEMORY.to_owned(), exit_code)
        }
        Exit::Code(0) => TaskStatus {
            exit: exit_code,
            ..status(TaskState::Complete, "finished")
        },
        Exit::Code(code) => failed(format!("task: non-zero exit ({code})"), exit_code),
        // As a shell reports it.
        Exit::Signal(signal) => {
            failed(format!("task: non-zero exit ({})", 128 + signal), exit_code)
        }
        Exit::Failed(reason) => failed(reason, exit_code),
    })
}

const fn code(exit: &Exit) -> Option<i32> {
    match exit {
        Exit::Code(code) => Some(*code),
        Exit::Signal(signal) => Some(-*signal),
        Exit::Failed(_) => None,
    }
}

/// An error with all its causes.
fn error_chain(error: impl Into<anyhow::Error>) -> String {
    format!("{:#}", error.into())
}
