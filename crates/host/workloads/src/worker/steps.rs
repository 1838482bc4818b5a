//! The steps of a task's life cycle, and its status for managers.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use control::{Service, Slot, Task, TaskState, TaskStatus};
use model::{Id, spec};
use runtime::{Condition, Executor, MountedVolume, Root, Running, TaskFiles};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::files::etc::node_address;
use super::files::{Unfit, add_hosts, open_volumes};
use super::statuses::{ended, status, stopping};
use super::{Host, Interruption, dependencies, directories, requests, unnamed, writers};
use crate::description;

use crate::host::lock;
use crate::lifecycle::driver::{Image, Steps, await_network};
use crate::lifecycle::{Cause, End, Status};

/// Polling interval for addresses, besides the agent's changes. Each poll takes a thread.
const POLL: Duration = Duration::from_millis(200);
/// Round trips that a short request takes after a node has sent it to the task: connection, request, and some more for its data.
const ROUND_TRIPS: u32 = 4;
/// Longest time for that.
const MAX_REST: Duration = Duration::from_millis(500);
/// How long a drain waits for live nodes, which may be busy with a large change.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Most bytes of the check's output in that message, which goes into the Raft log.
const MAX_CHECK_OUTPUT: usize = 512;

/// A task, and all that its steps depend on.
#[derive(Debug)]
pub(super) struct TaskSteps {
    pub(super) host: Arc<Host>,
    pub(super) id: Id,
    /// `None` for remains that are not in the assignment.
    pub(super) task: Option<Arc<Task>>,
    /// Taken by the launch: they may be large, and hold secrets.
    pub(super) files: Mutex<Option<Result<TaskFiles, Unfit>>>,
    /// Addresses without which it does not start. Its networks may get other subnets meanwhile.
    pub(super) addresses: watch::Receiver<Vec<IpAddr>>,
    /// Names of its endpoints.
    pub(super) endpoints: Vec<String>,
    /// The result of the health check that has ended it, from before the clean-up.
    pub(super) last_check: Mutex<Option<String>>,
    /// The paths of its unnamed volumes, from its launch or adoption.
    pub(super) unnamed_volumes: Mutex<Vec<String>>,
    /// The targets of the node's own directories that it writes, from its launch. An adopted task reports none.
    pub(super) directories: Mutex<Vec<String>>,
    /// Whether it has had any volume, from before the clean-up.
    pub(super) had_volumes: AtomicBool,
    /// Limits the tasks that wait for their addresses. It holds a permit until it has them.
    pub(super) attaching: Arc<Semaphore>,
    pub(super) permit: Mutex<Option<OwnedSemaphorePermit>>,
    pub(super) statuses: mpsc::Sender<(Id, TaskStatus)>,
}

impl Steps for TaskSteps {
    fn note_oom_kill(&self) {
        let assignment = self.host.assigned.get();
        if let Some(task) = assignment.get::<Task>(self.id) {
            let (kind, id) = match task.spec.process.container {
                Some(_) => ("container", task.id.container_id()),
                None => ("task", task.id.to_string()),
            };
            self.host.events.oom_kill(
                (kind, &id),
                &super::part::full_name(&assignment, task),
                super::assigned::labels(&assignment, task),
            );
        }
    }

    fn id(&self) -> Id {
        self.id
    }

    fn executor(&self) -> &Executor {
        &self.host.executor
    }

    fn spec(&self) -> spec::Process {
        let spec = self.task.as_ref().map(|it| it.spec.process.clone());
        spec.unwrap_or_default()
    }

    async fn admit(&self) -> Result<()> {
        lock(&self.files).take_if(|it| it.is_err()).transpose()?;
        let permit = self.attaching.clone().acquire_owned().await?;
        *lock(&self.permit) = Some(permit);
        Ok(())
    }

    async fn create_namespace(&self) -> Result<()> {
        let namespace = self.host.namespace(self.id);
        namespace.create().await?;
        // A standalone container sets its own.
        if !self.is_for_container() {
            let servers = self.container().map(|it| it.dns_servers);
            namespace.set_name_servers(&servers.unwrap_or_default())?;
        }
        Ok(())
    }

    async fn await_addresses(&self) -> Result<()> {
        let _permit = lock(&self.permit).take();
        // A guest's own namespace stays empty. It only shows that the task exists.
        if self
            .task
            .as_ref()
            .is_some_and(|task| task.network_of.is_some())
        {
            return Ok(());
        }
        let namespace = self.host.namespace(self.id);
        let addresses = || self.addresses.borrow().clone();
        let is_connected = || {
            let addresses = addresses();
            let has_network = !addresses.is_empty() || self.host.live.is_none();
            // A pass gives it its addresses before its name server and its VIPs.
            let agent = self.host.agent.as_ref().filter(|_| !addresses.is_empty());
            anyhow::Ok(
                agent.is_none_or(|it| it.borrow().has_task(namespace.path()))
                    && namespace.has_addresses(&addresses)?
                    && (has_network || namespace.has_default_route()),
            )
        };
        let is_connected = await_network(self.host.agent.clone(), POLL, is_connected).await?;
        ensure!(
            is_connected,
            "the task has not got its addresses {:?}: {}",
            addresses(),
            self.host.agent.as_ref().map_or_else(
                || "timed out".to_owned(),
                |it| it.borrow().reason_for_delay().to_owned()
            )
        );
        Ok(())
    }

    async fn prepare_image(&self) -> Result<Option<Image>> {
        let Some(container) = self.container() else {
            return Ok(None);
        };
        let (root, reservation) = self.host.images.prepare(&container).await?;
        Ok(Some((root, Some(reservation))))
    }

    async fn launch(&self, mut root: Option<Root>) -> Result<Running> {
        let mut files = lock(&self.files)
            .take()
            .context("a task starts only once")??;
        let mut written = Vec::new();
        if let Some((task, service)) = self.task.as_ref().zip(self.service()) {
            dependencies::wait(self.host.agent.clone(), &service.spec).await;
            let tied = directories::require(&mut files.process, &task.spec.process, &service);
            self.await_directories(tied).await?;
            written = directories::written(&files.process, &task.spec.process);
            *lock(&self.unnamed_volumes) = unnamed::name(
                &mut files.process,
                root.as_mut(),
                (&service, task),
                &writers::sole(&self.host, task),
                &self.host.volumes,
            );
        }
        self.await_volumes(&files.process).await;
        if let Some(root) = &root {
            writers::check(&self.host, self.id, (&files.process, &root.defaults))?;
        }
        let (volumes, assignment) = (self.host.volumes.clone(), self.host.assigned.get());
        let is_alive = |task| self.host.namespace(task).path().exists();
        crate::generic::grant(&mut files, (&self.host.executor, &assignment), is_alive)?;
        let assigned = &self.host.assigned;
        assigned.add_api_socket(self.id, &mut files.process)?;
        add_hosts(
            &mut files,
            &assignment,
            node_address(self.host.agent.as_ref()),
        );
        let (id, container) = (self.id, files.process.container.clone());
        spawn_blocking(move || open_volumes(&volumes, &assignment, (id, container.as_deref())))
            .await??;
        let _starting = match self.service() {
            Some(service) if !service.ties.is_empty() => Some(directories::REPLACING.read().await),
            Some(_) | None => None,
        };
        let running = self
            .host
            .executor
            .start(TaskFiles { root, ..files })
            .await?;
        self.host.assigned.proxies().adopt(&running);
        if !written.is_empty() {
            let own = written
                .into_iter()
                .filter(|(source, _)| directories::is_own(source));
            let targets = spawn_blocking(|| own.map(|(_, target)| target).collect()).await?;
            *lock(&self.directories) = targets;
        }
        Ok(running)
    }

    async fn await_revocation(&self) {
        if !self.is_for_container() {
            std::future::pending::<()>().await;
        }
        self.host.attachments.released(self.id).await;
    }

    /// Returns when no node gives it new connections any more, as far as they have confirmed that, and short requests that were under
    /// way have been answered. Requests through a proxy have the task's grace period.
    async fn drain(&self) {
        let Some(live) = &self.host.live else {
            return;
        };
        let begin = Instant::now();
        for endpoint in &self.endpoints {
            let missing = live
                .drain_within(endpoint, DRAIN_TIMEOUT.saturating_sub(begin.elapsed()))
                .await;
            if !missing.is_empty() {
                let missing: Vec<_> = missing.iter().map(ToString::to_string).collect();
                let missing = missing.join(", ");
                warn!(endpoint, missing, "some nodes may still pick it");
            }
        }
        // The farthest node has needed so long for one question and its answer.
        sleep(MAX_REST.min(begin.elapsed() * ROUND_TRIPS)).await;
        if let Some(task) = &self.task
            && self
                .service()
                .is_some_and(|service| service.spec.has_routes())
        {
            requests::await_end(&self.host, task).await;
        }
    }

    async fn keep_files(&self) -> Result<()> {
        let (volumes, mounted) = (self.host.volumes.clone(), self.mounted());
        if mounted.is_empty() {
            return Ok(());
        }
        self.had_volumes.store(true, Ordering::Relaxed);
        // The files of a canary never become those of its service.
        let is_canary = self.task.as_ref().is_some_and(|task| task.slot.is_canary());
        let service = self.service().filter(|_| !is_canary);
        let (id, claimed) = (self.id, self.claimed());
        let rescuing = spawn_blocking(move || {
            unnamed::rescue(&volumes, &mounted, (service.as_deref(), id), &claimed)
        });
        Ok(rescuing.await??)
    }

    async fn remove_network(&self) -> Result<()> {
        Ok(self.host.namespace(self.id).remove()?)
    }

    async fn report(&self, progress: Status) {
        self.emit(&progress);
        let status = match progress {
            Status::Accepted => status(TaskState::Accepted, "accepted"),
            Status::Preparing => status(TaskState::Preparing, "preparing"),
            Status::Ready => status(TaskState::Ready, "prepared"),
            Status::Starting => status(TaskState::Starting, "starting"),
            Status::Launched => {
                self.note_volumes();
                return self.store_description();
            }
            Status::Adopted => {
                self.note_volumes();
                let passed = self
                    .service()
                    .map(|it| unnamed::of_adopted(&self.mounted(), &it, self.id));
                *lock(&self.unnamed_volumes) = passed.unwrap_or_default();
                return self.store_description();
            }
            Status::Running { problem } => TaskStatus {
                error: problem.unwrap_or_default(),
                ..self.serve()
            },
            Status::Cleaning(end) => {
                if self.host.executor.running(self.id).was_stopped() {
                    self.host
                        .assigned
                        .note_interruption(self.id, Interruption::Client);
                }
                *lock(&self.last_check) = self.failed_check(&end);
                return self.before_cleanup(ended(end).error).await;
            }
            // Only after the clean-up: its addresses are free then.
            Status::Ended(end) => {
                let status = self.unless_interrupted(ended(end));
                self.tidy_volumes(status.state == TaskState::Failed).await;
                let message = lock(&self.last_check).take().unwrap_or(status.message);
                TaskStatus { message, ..status }
            }
            Status::Health(Condition::Unhealthy) => stopping(),
            Status::Health(_) | Status::Signalled(_) | Status::Restarting(_) => return,
        };
        let unnamed_volumes = lock(&self.unnamed_volumes).clone();
        let status = TaskStatus {
            unnamed_volumes,
            directories: lock(&self.directories).clone(),
            ..status
        };
        if self.task.is_some() {
            // The receiver is gone during shutdown.
            let _ = self.statuses.send((self.id, status)).await;
        }
    }
}

impl TaskSteps {
    fn service(&self) -> Option<Arc<Service>> {
        self.host
            .assigned
            .get()
            .get(self.task.as_ref()?.service)
            .cloned()
    }

    fn claimed(&self) -> Vec<String> {
        unnamed::claimed(&self.host.assigned.get(), self.id)
    }

    fn mounted(&self) -> Vec<MountedVolume> {
        let running = self.host.executor.running(self.id);
        self.host.volumes.mounted_in(running.directory())
    }

    /// Waits for the end of exports, imports and moves: a rejection would use up the task's restarts.
    async fn await_volumes(&self, process: &spec::Process) {
        let volumes = &self.host.volumes;
        let mounts = process.container.iter().flat_map(|it| &it.mounts);
        let names: Vec<_> = mounts.filter_map(spec::Mount::volume_name).collect();
        while names.iter().any(|it| volumes.is_held(it)) && self.is_wanted() {
            sleep(POLL / 4).await;
        }
    }

    /// Waits for tied directories that are missing, as on a disk that is not mounted yet.
    async fn await_directories(&self, tied: Vec<PathBuf>) -> Result<()> {
        for path in tied {
            let error = format!(
                "directory {} is missing, and has had the service's files: restore the directory, or create it to start without the files",
                path.display()
            );
            let mut waiting = Some(TaskStatus {
                error: error.clone(),
                ..status(TaskState::Starting, "waiting for its directory")
            });
            while !tokio::fs::try_exists(&path).await? {
                ensure!(self.is_wanted(), error);
                if let Some(waiting) = waiting.take() {
                    // The receiver is gone during shutdown.
                    let _ = self.statuses.send((self.id, waiting)).await;
                }
                sleep(POLL).await;
            }
        }
        Ok(())
    }

    fn is_wanted(&self) -> bool {
        let assigned = &self.host.assigned;
        assigned
            .get()
            .get::<Task>(self.id)
            .is_some_and(|task| task.is_wanted())
            && !*assigned.shutdown().borrow()
    }

    /// Keeps a prune from taking its volumes after the node has left the cluster.
    fn note_volumes(&self) {
        for volume in self.mounted().into_iter().filter_map(|it| it.name) {
            if let Err(error) = self.host.volumes.note_task(&volume) {
                warn!(volume, %error, "cannot note that a task has the volume");
            }
        }
    }

    /// A task that netd has stopped has not completed its work.
    fn unless_interrupted(&self, end: TaskStatus) -> TaskStatus {
        let condition = self.task.as_ref().map(|it| it.spec.restart.condition);
        let is_job = self.service().is_some_and(|it| it.spec.mode.is_job());
        // For a task that is replaced anyway, the state is that of Swarm.
        let would_stay = end.state == TaskState::Complete
            && (is_job || condition != Some(spec::RestartCondition::Any));
        match self.host.assigned.take_interruption(self.id) {
            Some(Interruption::Import) => status(TaskState::Shutdown, TaskStatus::IMPORTING),
            Some(Interruption::Client) if would_stay => {
                status(TaskState::Shutdown, "stopped on its node")
            }
            Some(Interruption::Client) | None => end,
        }
    }

    async fn tidy_volumes(&self, has_failed: bool) {
        if lock(&self.unnamed_volumes).is_empty() && !self.had_volumes.load(Ordering::Relaxed) {
            return;
        }
        let (host, id) = (self.host.clone(), self.id);
        let tidying =
            spawn_blocking(move || unnamed::tidy(&host.volumes, &host.executor, id, has_failed));
        if let Ok(Err(error)) = tidying.await {
            warn!(task = %id, error = model::chain(&error), "an unnamed volume is left");
        }
    }

    /// Emits the events that a standalone container has at this point.
    fn emit(&self, progress: &Status) {
        let (events, running) = (&self.host.events, self.host.executor.running(self.id));
        let container = || self.host.assigned.describe(self.id, &running);
        match progress {
            Status::Launched => {
                if let Some(container) = container() {
                    events.container("create", container.clone());
                    if container.started.is_some() {
                        events.container("start", container);
                    }
                }
            }
            Status::Health(condition) => container()
                .into_iter()
                .for_each(|it| events.health(it, *condition)),
            Status::Signalled(signal) => container()
                .into_iter()
                .for_each(|it| events.kill(it, *signal)),
            // Before the clean-up, after which a user can remove it.
            Status::Cleaning(End::Exited { cause, .. }) => {
                if let Some(container) = container().filter(|it| it.started.is_some()) {
                    let container = description::ended(container, String::new());
                    events.die(container.clone());
                    if *cause != Cause::Itself {
                        events.container("stop", container);
                    }
                }
            }
            Status::Accepted
            | Status::Preparing
            | Status::Ready
            | Status::Starting
            | Status::Adopted
            | Status::Running { .. }
            | Status::Cleaning(_)
            | Status::Restarting(_)
            | Status::Ended(_) => {}
        }
    }

    /// Describes the last health check of a task that has ended because of it.
    fn failed_check(&self, end: &End) -> Option<String> {
        let End::Exited {
            cause: Cause::Unhealthy,
            ..
        } = end
        else {
            return None;
        };
        let last = self
            .host
            .executor
            .running(self.id)
            .health()?
            .tests
            .into_iter()
            .next_back()?;
        let output = last.output[..last.output.floor_char_boundary(MAX_CHECK_OUTPUT)].trim();
        let colon = if output.is_empty() { "" } else { ": " };
        Some(format!(
            "{} exited with {}{colon}{output}",
            TaskStatus::HEALTH_CHECK,
            last.exit
        ))
    }

    /// Whether the task is the attachment of a standalone container.
    fn is_for_container(&self) -> bool {
        self.task
            .as_ref()
            .is_some_and(|it| it.slot == Slot::Container)
    }

    /// The settings of its container, until the launch.
    fn container(&self) -> Option<Box<spec::Container>> {
        let files = lock(&self.files);
        files.as_ref()?.as_ref().ok()?.process.container.clone()
    }

    /// The next netd may have no manager.
    fn store_description(&self) {
        let running = self.host.executor.running(self.id);
        if let Some(Err(error)) = self
            .host
            .assigned
            .planned(self.id)
            .map(|it| running.set_description(&it))
        {
            warn!(task = %self.id, %error, "the next netd needs a manager to list the container of a task");
        }
    }

    /// Returns the status of a task that can serve.
    fn serve(&self) -> TaskStatus {
        let Some(running) = self.host.executor.find(self.id) else {
            // A standalone container that waits for this attachment can start.
            self.host.attachments.set_ready(self.id);
            return status(TaskState::Running, "attached");
        };
        let now = running.status().unwrap_or_default();
        let limits = now
            .unlimited
            .iter()
            .map(|it| format!("its limit of {it}, for which this host has no control group"));
        let paths = lock(&self.unnamed_volumes).clone();
        let missed = self
            .service()
            .map(|it| unnamed::missed(&self.host.volumes, &it, &self.claimed(), &paths));
        let volumes = missed.iter().flatten().map(|it| {
            format!(
                "volume {it}, whose path has the files of the image or of another mount: mount it by that name"
            )
        });
        let lacking = limits.chain(volumes).map(|it| format!("without {it}"));
        let message = match Vec::from_iter(lacking.chain(writers::remarks(&self.host, self.id)))
            .join("; ")
            .as_str()
        {
            "" => "started".to_owned(),
            remarks => format!("{}{remarks}", api::cluster::Task::STARTED_WITH_REMARK),
        };
        TaskStatus {
            pid: now.pid.and_then(|pid| pid.try_into().ok()),
            ..status(TaskState::Running, &message)
        }
    }

    /// Waits for a standalone container in the namespace to end, or keeps the description of the task's own.
    async fn before_cleanup(&self, error: String) {
        let Host {
            attachments,
            assigned,
            executor,
            ..
        } = &*self.host;
        let revoked = "a manager has taken the container off its networks";
        let reason = if error.is_empty() { revoked } else { &error };
        attachments.refuse(self.id, reason.to_owned());
        attachments.released(self.id).await;
        if let Some((running, container)) = executor.find(self.id).zip(assigned.planned(self.id)) {
            let summary = description::ended(description::with_process(container, &running), error);
            if let Err(error) = running.set_summary(&summary) {
                warn!(task = %self.id, %error, "the container of an ended task is not listed");
            }
        }
    }
}
