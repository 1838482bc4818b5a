//! All containers of this node under one set of names: standalone ones, and those of tasks.
//!
//! No operation here needs a manager. The container of an ended task is removed at once; its description
//! and log stay for as long as managers keep the task.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use api::ContainerState;
use model::Id;
use runtime::{LogReader, Running, Signal};
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};

use super::{Container, ContainerError, Containers, OpenFiles};
use crate::description;
use crate::images::blocking;
use crate::lifecycle::Stop;
use crate::worker::Interruption;

/// Default grace period when a user stops the container of a task.
const TASK_GRACE: Duration = Duration::from_secs(10);
/// Timeout for the worker's clean-up of an ended task.
const CLEAN_TIMEOUT: Duration = Duration::from_secs(8);

/// The containers in a listing. Each scope includes the ones before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// Those that belong to no service.
    Standalone,
    /// Those of tasks that have not been cleaned up.
    Tasks,
    /// Those of ended tasks.
    EndedTasks,
}

/// A container that [`Containers::lookup`] has found.
#[derive(Clone, Debug)]
pub struct Entry {
    containers: Containers,
    pub(super) id: Id,
    name: String,
    /// `None` for a task.
    standalone: Option<Arc<Container>>,
}

/// The log of a container.
pub struct Log {
    /// Reads its lines.
    pub reader: LogReader,
    /// Whether more lines may follow.
    pub is_active: Box<dyn Fn() -> bool + Send + Sync>,
}

impl std::fmt::Debug for Log {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Log").finish_non_exhaustive()
    }
}

impl Containers {
    /// Describes containers: standalone ones first, of which the newest first. This blocks.
    pub fn describe_all(&self, scope: Scope) -> Vec<api::Container> {
        let mut all: Vec<_> = self.list().iter().map(|it| self.describe(it)).collect();
        if scope >= Scope::Tasks {
            let tasks = self.0.tasks.adopt().unwrap_or_default().into_iter();
            all.extend(tasks.filter_map(|(id, running)| self.0.assigned.describe(id, &running)));
        }
        // In this order no task is missed that ends meanwhile.
        if scope >= Scope::EndedTasks {
            let ended = self.0.tasks.summaries::<api::Container>(|_| true);
            let ids: BTreeSet<_> = ended.values().map(|it| &it.id).collect();
            all.retain(|it| !ids.contains(&it.id));
            all.extend(ended.into_values());
        }
        all
    }

    /// Describes a standalone container.
    pub fn describe(&self, container: &Container) -> api::Container {
        let phase = container.phase.borrow().clone();
        let process = container.process().ok();
        let tests = process.as_ref().and_then(Running::health);
        api::Container {
            state: phase.state,
            health: phase.health.to_owned(),
            health_tests: tests.map(description::health_tests).unwrap_or_default(),
            pid: process.and_then(|it| it.status().ok()?.pid),
            addresses: self.addresses(container),
            macs: self.macs(container),
            ..container.stored()
        }
    }

    /// Finds a container by its name or a prefix of its ID. A task is also found by a prefix of its own ID, and
    /// as `web.1` while it is the current one of that slot.
    pub fn lookup(&self, name: &str) -> Result<Entry, ContainerError> {
        let (id, name, standalone) = match self.find(name) {
            Ok(container) => (container.id, container.name(), Some(container)),
            Err(ContainerError::NotFound(_)) => (self.find_task(name)?, name.to_owned(), None),
            Err(error) => return Err(error),
        };
        let containers = self.clone();
        Ok(Entry {
            containers,
            id,
            name,
            standalone,
        })
    }

    /// Finds a standalone container. That of a task is refused with the reason.
    pub fn own(&self, name: &str) -> Result<Arc<Container>, ContainerError> {
        let standalone = self.lookup(name)?.standalone;
        standalone.ok_or_else(|| ContainerError::OfService(name.to_owned()))
    }

    /// The process of a task, also of a command of the host.
    pub fn task_process(&self, id: Id) -> Option<Running> {
        self.0.tasks.find(id)
    }

    /// Removes descriptions and logs of all ended tasks but these.
    pub fn remove_ended_tasks(&self, kept: &BTreeSet<Id>) -> Result<(), runtime::Error> {
        let ended = self.0.tasks.summaries(|id| !kept.contains(&id));
        self.0.tasks.remove_ended_logs(kept)?;
        for container in ended.into_values() {
            self.0.events.container("destroy", container);
        }
        Ok(())
    }

    fn find_task(&self, name: &str) -> Result<Id, ContainerError> {
        let wanted = name.trim_start_matches('/');
        let is_slot = |id, running: &Running| {
            let name = self.0.assigned.current_name(id, running);
            name.is_some_and(|it| it.rsplit_once('.').is_some_and(|(slot, _)| slot == wanted))
        };
        let present = self.0.tasks.adopt()?.into_iter();
        let present =
            present.filter(|(id, running)| is_named(*id, wanted) || is_slot(*id, running));
        let mut found: Vec<_> = present.map(|(id, _)| id).collect();
        if found.is_empty() {
            // `docker inspect` looks for a container first, and has to find an ended task by the task's ID.
            let is_it = |id: Id| is_named(id, wanted) && !id.to_string().starts_with(name);
            found.extend(self.0.tasks.summaries::<api::Container>(is_it).into_keys());
        }
        match found[..] {
            [] => Err(ContainerError::NotFound(name.to_owned())),
            [id] => Ok(id),
            _ => Err(ContainerError::Ambiguous(name.to_owned())),
        }
    }
}

/// Whether a name ends with the ID of a task, or is a prefix of that or of its container's.
fn is_named(id: Id, name: &str) -> bool {
    let begins = |id: String| !name.is_empty() && id.starts_with(name);
    match name.rsplit_once('.') {
        Some((_, last)) => id.to_string() == last,
        None => begins(id.to_string()) || begins(id.container_id()),
    }
}

impl Entry {
    /// The ID of the container, as clients know it.
    pub fn id(&self) -> String {
        self.id.container_id()
    }

    /// Its name; for a task, the one by which it was looked up.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The container as it is now. A task that is a command of the host has none.
    pub fn describe(&self) -> Result<api::Container, ContainerError> {
        if let Some(container) = &self.standalone {
            return Ok(self.containers.describe(container));
        }
        let shared = &self.containers.0;
        let present = self
            .task()
            .and_then(|it| shared.assigned.describe(self.id, &it));
        let found = present.or_else(|| shared.tasks.running(self.id).summary());
        found.ok_or_else(|| ContainerError::NotFound(self.name.clone()))
    }

    /// The file of its log, if its driver keeps one for other programs.
    pub fn log_path(&self) -> Option<PathBuf> {
        self.containers.0.executor.log_path(self.id)
    }

    /// Emits an event of it, unless it has gone or is a command of the host.
    pub fn emit(&self, action: &str) {
        if let Ok(container) = self.describe() {
            self.containers.0.events.container(action, container);
        }
    }

    /// Its process.
    pub fn process(&self) -> Result<Running, ContainerError> {
        match (&self.standalone, self.task()) {
            (Some(container), _) => container.process(),
            (None, Some(running)) => Ok(running),
            (None, None) => Err(ContainerError::NotRunning(self.describe()?.name)),
        }
    }

    /// Stops it, and returns when it has ended. A service replaces its task.
    pub async fn stop(&self, stop: Stop) -> Result<api::Container, ContainerError> {
        let before = self.describe()?;
        if let Some(container) = &self.standalone {
            container.stop(stop).await;
            if before.state.is_active() {
                self.containers.emit("stop", container);
            }
            return self.describe();
        }
        if let Some(running) = self.task() {
            if running.is_frozen() {
                running.freeze(false)?;
            }
            let own = before
                .spec
                .task
                .stop_signal
                .as_ref()
                .and_then(|it| it.parse().ok());
            let signal = stop.signal.or(own).unwrap_or(Signal::TERM);
            if before.state.is_active() {
                self.containers
                    .0
                    .assigned
                    .note_interruption(self.id, Interruption::Client);
                self.containers.0.events.kill(before.clone(), signal);
            }
            if stop.signal.is_none() && stop.grace.is_none() {
                running.stop_as_started().await?;
                return Ok(before);
            }
            running
                .stop(signal, stop.grace.unwrap_or(TASK_GRACE))
                .await?;
        }
        Ok(before)
    }

    /// Stops it and starts it again. For a task, its service does the latter.
    pub async fn restart(&self, stop: Stop) -> Result<api::Container, ContainerError> {
        let Some(container) = &self.standalone else {
            self.process()?;
            return self.stop(stop).await;
        };
        // Before it is stopped.
        if let Ok((process, _)) = crate::spec::local_task(&container.record().spec.task) {
            self.containers
                .check_volumes(&process)
                .map_err(|it| ContainerError::Spec(it.to_string()))?;
        }
        self.containers.restart(container, stop).await?;
        self.containers.emit("restart", container);
        self.describe()
    }

    /// Has a task that is about to be stopped replaced, whatever its restart policy is.
    pub(super) fn note_import(&self) {
        if self.standalone.is_none() {
            self.containers
                .0
                .assigned
                .note_interruption(self.id, Interruption::Import);
        }
    }

    /// Sends it a signal. After SIGKILL its restart policy does not apply.
    pub async fn signal(&self, signal: Signal) -> Result<api::Container, ContainerError> {
        let (before, running) = (self.describe()?, self.process()?);
        match &self.standalone {
            Some(container) if signal == Signal::KILL => {
                container.stop(Stop::KILL).await;
                return self.describe();
            }
            Some(_) | None => self.containers.0.events.kill(before.clone(), signal),
        }
        if self.standalone.is_none()
            && ["TERM", "INT", "QUIT"]
                .iter()
                .any(|it| it.parse().ok() == Some(signal))
        {
            self.containers
                .0
                .assigned
                .note_interruption(self.id, Interruption::Client);
        }
        running.signal(signal).await?;
        Ok(before)
    }

    /// Freezes or thaws its processes.
    pub fn set_paused(&self, is_paused: bool) -> Result<api::Container, ContainerError> {
        if let Some(container) = &self.standalone {
            container.pause(is_paused)?;
            self.containers.note_change();
        } else {
            self.describe()?;
            self.process()?.freeze(is_paused)?;
        }
        self.emit(if is_paused { "pause" } else { "unpause" });
        self.describe()
    }

    /// Returns at its next end, also if a restart follows; at once if it does not run.
    pub async fn ended(&self) -> Result<api::Container, ContainerError> {
        if let Some(container) = &self.standalone {
            let exit = container.next_end().await;
            let mut ended = self.containers.describe(container);
            // The next start clears it.
            ended.exit = ended.exit.or(exit);
            return Ok(ended);
        }
        let container = self.describe()?;
        let Some(running) = self
            .task()
            .filter(|_| container.state != ContainerState::Exited)
        else {
            return Ok(container);
        };
        match running.wait().await {
            Ok(exit) => Ok(api::Container {
                exit: exit.shell_code(),
                state: ContainerState::Exited,
                ..container
            }),
            // The worker may have replaced the status by a summary already.
            Err(error) => Ok(running.summary().ok_or(error)?),
        }
    }

    /// Returns its last description when it has been removed.
    pub async fn removed(&self) -> Result<api::Container, ContainerError> {
        if let Some(container) = &self.standalone {
            container.gone().await;
        }
        let last = self.ended().await?;
        while self.standalone.is_none() && self.describe().is_ok() {
            sleep(Duration::from_secs(1)).await;
        }
        Ok(last)
    }

    /// Removes it with its log. One that runs is killed with `force`, and else refused.
    pub async fn remove(&self, force: bool) -> Result<(), ContainerError> {
        if let Some(container) = &self.standalone {
            return self.containers.remove(container, force).await;
        }
        let container = self.describe()?;
        if container.state != ContainerState::Exited {
            if !force {
                return Err(ContainerError::Running(container.name));
            }
            self.stop(Stop::KILL).await?;
        }
        let cleaned = timeout(CLEAN_TIMEOUT, self.clean_task()).await;
        cleaned.map_err(|_| ContainerError::Removing(self.id()))??;
        self.containers.0.tasks.remove_ended_log(self.id)?;
        self.containers.0.events.container("destroy", container);
        Ok(())
    }

    /// Waits until the worker has removed an ended task, or removes it while there is no worker: after a
    /// restart without managers, or on a locked node. The next worker removes the namespace and informs managers.
    async fn clean_task(&self) -> Result<(), ContainerError> {
        let shared = &self.containers.0;
        let by_worker = async {
            while self.task().is_some() {
                sleep(Duration::from_millis(10)).await;
            }
        };
        let _unsupervised = tokio::select! {
            () = by_worker => return Ok(()),
            guard = shared.assigned.unsupervised() => guard,
        };
        if let Some(running) = self.task() {
            shared.events.die(self.describe()?);
            running.remove().await?;
        }
        Ok(())
    }

    /// Opens its log at the last `tail` entries.
    pub fn log(&self, tail: Option<u64>) -> Result<Log, ContainerError> {
        let shared = &self.containers.0;
        if let Some(container) = self.standalone.clone() {
            return Ok(Log {
                reader: shared.executor.read_log(self.id, tail)?,
                is_active: Box::new(move || container.phase.borrow().state.is_active()),
            });
        }
        // The status shows no end if the shim was killed.
        let running = self.task().filter(Running::has_shim);
        let status = move || running.as_ref()?.status().ok();
        Ok(Log {
            reader: shared.tasks.read_log(self.id, tail)?,
            is_active: Box::new(move || status().is_some_and(|it| it.end.is_none())),
        })
    }

    /// Connects to its input and output. From this call on, the start of a standalone container waits for the connection.
    pub fn attach(
        &self,
    ) -> Result<impl Future<Output = Option<UnixStream>> + use<>, ContainerError> {
        let queued = self.standalone.as_ref().map(Container::queue);
        let task = queued.is_none().then(|| self.process()).transpose()?;
        Ok(async move {
            match queued {
                Some(queued) => queued.connect().await.ok(),
                None => task?.attach().await.ok()?,
            }
        })
    }

    /// Its files, with what is mounted in it.
    pub async fn files(&self) -> Result<OpenFiles, ContainerError> {
        if let Some(container) = &self.standalone {
            return self.containers.files(container, true).await;
        }
        let files = self.process()?.files()?;
        Ok(OpenFiles { files, _turn: None })
    }

    /// Size of the files that it has changed.
    pub async fn changed_bytes(&self) -> Result<u64, ContainerError> {
        let files = match &self.standalone {
            Some(container) => self.containers.changed_files(container),
            None => self.task().map(|it| it.changed_files()),
        };
        Ok(blocking(move || Ok(files.map_or(0, |it| it.size_bytes()))).await?)
    }

    /// The process of a task until its clean-up; `None` for a standalone container.
    fn task(&self) -> Option<Running> {
        let tasks = self
            .standalone
            .is_none()
            .then_some(&self.containers.0.tasks);
        tasks?.find(self.id)
    }
}
