//! The steps of a standalone container's life cycle, and the record of its progress.

use std::future::pending;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime};

use anyhow::Result;
use api::ContainerState;
use dataplane::Namespace;
use model::{Id, chain, spec};
use runtime::{Condition, Executor, Exit, Keeping, Root, Running, TaskFiles};
use tokio::sync::{OwnedMutexGuard, oneshot};
use tokio::time::timeout;
use tracing::warn;

use super::connection::{self, Connection};
use super::{Container, Containers, Record, StartError, record};
use crate::description::merged;
use crate::host::{lock, random};
use crate::lifecycle::driver::{self, ATTACH_TIMEOUT, Image, Steps};
use crate::lifecycle::{End, Lifecycle, Owner, Request, Restart, Status, Stop, Workload, defaults};
use crate::spec::local_task;
use agent::State;

/// Timeout for the data plane to release a container's ports.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

/// Receives the result of a start.
type Reply = oneshot::Sender<Result<(), StartError>>;

#[derive(Debug)]
struct ContainerSteps {
    containers: Containers,
    container: Arc<Container>,
    reply: Mutex<Option<Reply>>,
    /// Held from admission to launch: the files are not mounted for a copy meanwhile.
    files: Mutex<Option<OwnedMutexGuard<()>>>,
}

impl Containers {
    /// Runs the life cycle of a container. It adopts the process if there is one.
    pub(super) fn spawn(&self, container: &Arc<Container>, reply: Option<Reply>) {
        let running = container.process().ok();
        // A user may have stopped it just before the previous netd ended.
        let is_ending = running.is_some() && !container.record().is_wanted;
        let request = Request {
            stop: is_ending.then(Stop::default),
            ..Request::default()
        };
        container.request.send_replace(request.clone());
        let requests = container.request.subscribe();
        let is_paused = running.as_ref().is_some_and(Running::is_frozen);
        container.set_state(if is_paused {
            ContainerState::Paused
        } else {
            ContainerState::Running
        });
        let workload = Workload {
            owner: Owner::Local {
                is_awaited: reply.is_some(),
            },
            has_process: true,
        };
        let steps = ContainerSteps {
            containers: self.clone(),
            container: container.clone(),
            reply: Mutex::new(reply),
            files: Mutex::default(),
        };
        let life = match running.map(|it| driver::observe(&it, &steps.spec())) {
            Some(process) => Lifecycle::adopt(workload, request, process, Instant::now()),
            None => Lifecycle::start(workload, request, Instant::now()),
        };
        tokio::spawn(driver::drive(life, steps, requests));
    }
}

impl Steps for ContainerSteps {
    fn note_oom_kill(&self) {
        let it = self.container.stored();
        self.containers
            .0
            .events
            .oom_kill(("container", &it.id), &it.name, it.spec.task.labels);
    }

    fn id(&self) -> Id {
        self.container.id
    }

    fn executor(&self) -> &Executor {
        &self.containers.0.executor
    }

    fn spec(&self) -> spec::Process {
        let spec = merged(&self.container.record().spec.task, &self.container.image);
        spec.map(|(process, _)| process).unwrap_or_default()
    }

    async fn admit(&self) -> Result<()> {
        let (shared, container) = (&self.containers.0, &self.container);
        let process = local_task(&container.record().spec.task)?.0;
        if lock(&self.reply).is_none() {
            self.containers.await_owners(&process).await;
        }
        let files = container.files.clone().lock_owned().await;
        *lock(&self.files) = Some(files);
        let record = container.record();
        self.containers.check_volumes(&process)?;
        for name in process
            .container
            .iter()
            .flat_map(|it| &it.mounts)
            .filter_map(spec::Mount::volume_name)
        {
            self.containers.check_owned_volume(name).await?;
        }
        let uses = &record.spec.task.networks;
        if Connection::of(&record) != Connection::Networks || shared.network.shared(uses).is_empty()
        {
            return Ok(());
        }
        container.change(|record| record.task = Some(Id::new(random()).to_string()));
        let Some(wanted) = self
            .containers
            .attachment(container.id, &container.record())
        else {
            return Ok(());
        };
        // They are read when the namespace is first known.
        self.set_name_servers()?;
        let attaching = timeout(ATTACH_TIMEOUT, shared.attachments.attach(wanted));
        Ok(attaching.await.map_err(|_| StartError::Silent)??)
    }

    async fn create_namespace(&self) -> Result<()> {
        let (shared, record) = (&self.containers.0, self.container.record());
        let connection = Connection::of(&record);
        if connection.has_namespace() {
            self.namespace().create().await?;
            self.set_name_servers()?;
        }
        if connection == Connection::Networks {
            let agent = shared.agent.get().ok_or(StartError::Stopped)?;
            let topology = agent.borrow().topology.clone();
            shared.network.prepare(topology.as_deref()).await;
            // It may have been renamed meanwhile.
            let record = self.container.record();
            let (place, ports) = shared
                .network
                .place(record.identity(self.id()), &record.spec)?;
            self.container.change(|record| {
                record.place = Some(place);
                record.ports = ports;
            });
        }
        Ok(())
    }

    async fn await_addresses(&self) -> Result<()> {
        let record = self.container.record();
        if Connection::of(&record) == Connection::Networks {
            connection::on_overlay(&self.containers, &self.container, &record).await?;
            connection::attached(&self.containers, &self.container, &record).await?;
        }
        Ok(())
    }

    async fn prepare_image(&self) -> Result<Option<Image>> {
        let digest = self.container.record().image;
        // The record protects the image.
        Ok(Some((self.containers.0.images.root(&digest).await?, None)))
    }

    async fn launch(&self, root: Option<Root>) -> Result<Running> {
        let (containers, container) = (&self.containers, &self.container);
        let record = container.record();
        let (mut process, resources) = merged(&record.spec.task, &container.image)?;
        let first_process = |kind, other: &Option<String>| {
            let pid = other
                .as_deref()
                .map(|it| containers.first_process(kind, it));
            pid.transpose()
        };
        let pid_namespace_of = first_process("PID", &record.spec.pid_container)?;
        let ipc_namespace_of = first_process("IPC", &record.spec.ipc_container)?;
        let mut settings = process.container.iter();
        if record.task.is_some() || settings.any(|it| !it.gateway_hosts.is_empty()) {
            // `/etc/hosts` needs addresses from the topology.
            self.await_addresses().await?;
        }
        let connection = Connection::of(&record);
        if connection != Connection::Host {
            process
                .hostname
                .get_or_insert_with(|| record.identity(container.id).short_id());
        }
        let files = TaskFiles {
            id: container.id,
            network: match connection {
                Connection::Host => None,
                Connection::Other => Some(containers.other_namespace(&record)?),
                Connection::Networks | Connection::None => Some(self.namespace().path().to_owned()),
            },
            name: record.name,
            files: containers.name_files(container, &mut process)?,
            process,
            resources,
            root,
            keeping: Keeping {
                resolver_of: None,
                is_proxy: false,
                changes: Some(record::changes(&container.directory)),
                has_input: record.spec.open_stdin,
                awaits_client: true,
                pid_namespace_of,
                ipc_namespace_of,
            },
        };
        let running = self.executor().start(files).await?;
        if let Some(Exit::Failed(reason)) = running.status()?.end.map(|end| end.exit) {
            return Err(StartError::Command(reason).into());
        }
        Ok(running)
    }

    async fn await_clients(&self, running: &Running) {
        *lock(&self.container.running) = Some(running.clone());
        let mut waiting = self.container.waiting.subscribe();
        // The sender lives as long as the container.
        let _ = waiting.wait_for(|count| *count == 0).await;
    }

    async fn await_revocation(&self) {
        let task = self.container.record().identity(self.id()).task;
        match task {
            Some(task) => self.containers.0.attachments.revoked(task).await,
            None => pending().await,
        }
    }

    async fn remove_network(&self) -> Result<()> {
        let (shared, record) = (&self.containers.0, self.container.record());
        let namespace = self.namespace();
        shared.network.release(self.id());
        if let Some(task) = record.identity(self.id()).task {
            // The worker removes the namespace.
            shared.attachments.release(task);
            released(&self.containers, &namespace).await;
        } else if self.is_removed_at_end() && record.ports.is_empty() {
            // No port has to be free, and no restart follows: the user need not wait.
            let containers = self.containers.clone();
            tokio::spawn(async move {
                released(&containers, &namespace).await;
                if let Err(error) = namespace.remove() {
                    warn!(error = chain(&error), "a namespace is left");
                }
            });
        } else {
            released(&self.containers, &namespace).await;
            namespace.remove()?;
        }
        *lock(&self.container.running) = None;
        self.container.change(Record::detach);
        Ok(())
    }

    fn restart(&self) -> Restart {
        self.container.record().restart()
    }

    async fn report(&self, status: Status) {
        let (containers, container) = (&self.containers, &self.container);
        match status {
            Status::Accepted => container.set_state(ContainerState::Running),
            Status::Preparing | Status::Ready | Status::Starting | Status::Running { .. } => {}
            Status::Adopted => self.record_start(),
            Status::Launched => {
                self.record_start();
                // Clients inspect it as soon as the start has returned.
                if defaults::health(&self.spec()).is_some() {
                    let health = Condition::Starting.as_str();
                    container.phase.send_modify(|phase| phase.health = health);
                }
                containers.emit("start", container);
                self.reply(Ok(()));
            }
            Status::Health(condition) => {
                let health = condition.as_str();
                container.phase.send_modify(|phase| phase.health = health);
                containers.0.events.health(container.stored(), condition);
            }
            Status::Signalled(signal) => containers.0.events.kill(container.stored(), signal),
            Status::Cleaning(end) => self.record_end(end),
            Status::Restarting(end) => {
                self.mark_end(&end, ContainerState::Restarting);
                container.change(|record| record.restarts += 1);
            }
            Status::Ended(end) => {
                self.finish(&end).await;
                self.reply(Err(match end {
                    End::Rejected(reason) => StartError::Rejected(reason),
                    End::Cancelled | End::Lost | End::Exited { .. } => StartError::Stopped,
                }));
            }
        }
        containers.note_change();
    }
}

impl ContainerSteps {
    fn namespace(&self) -> Namespace {
        let record = self.container.record();
        self.containers
            .0
            .network
            .namespace(record.identity(self.id()))
    }

    fn set_name_servers(&self) -> Result<()> {
        let servers = self.spec().container.map(|it| it.dns_servers);
        Ok(self
            .namespace()
            .set_name_servers(&servers.unwrap_or_default())?)
    }

    fn is_removed_at_end(&self) -> bool {
        self.container.record().spec.auto_remove && !self.container.is_kept.load(Ordering::Relaxed)
    }

    /// Answers the user who awaits the start, if there still is one.
    fn reply(&self, result: Result<(), StartError>) {
        if let Some(reply) = lock(&self.reply).take() {
            // The client may have disconnected.
            let _ = reply.send(result);
        }
    }

    fn record_start(&self) {
        let running = self.executor().running(self.id());
        let status = running.status().unwrap_or_default();
        *lock(&self.container.running) = Some(running);
        *lock(&self.files) = None;
        self.container.change(|record| {
            record.started = status.started.map(Into::into);
            record.finished = None;
            record.exit = None;
            record.error.clear();
            record.out_of_memory = false;
        });
    }

    fn record_end(&self, end: End) {
        *lock(&self.files) = None;
        let status = self.executor().running(self.id()).status();
        let time = status.ok().and_then(|it| it.end).map(|it| it.time);
        self.container.change(|record| {
            record.finished = Some(time.unwrap_or_else(SystemTime::now).into());
            record.exit = Some(end.code());
            record.out_of_memory = matches!(end, End::Exited { is_oom: true, .. });
            record.error = match end {
                End::Rejected(reason)
                | End::Exited {
                    exit: Exit::Failed(reason),
                    ..
                } => reason,
                End::Cancelled | End::Lost => StartError::Stopped.to_string(),
                End::Exited { .. } => String::new(),
            };
        });
    }

    fn emit_die(&self, end: &End) {
        if matches!(end, End::Exited { .. }) {
            self.containers.0.events.die(self.container.stored());
        }
    }

    /// Marks the container as exited, or removes it: an auto-removed one is never seen as exited.
    async fn finish(&self, end: &End) {
        if self.is_removed_at_end() {
            self.emit_die(end);
            self.containers.forget(&self.container).await;
        } else {
            self.mark_end(end, ContainerState::Exited);
        }
    }

    fn mark_end(&self, end: &End, state: ContainerState) {
        let exit = self.container.record().exit;
        // In one step: clients inspect it at `die`, which comes before the events of those that wait for the end.
        self.container.phase.send_modify(|phase| {
            phase.state = state;
            phase.health = "";
            phase.ends += 1;
            phase.exit = exit;
            self.emit_die(end);
        });
    }
}

/// Waits until the data plane has released a container: its ports are free then.
pub(super) async fn released(containers: &Containers, namespace: &Namespace) {
    let has = |state: &Arc<State>| {
        let topology = state.topology.as_ref();
        topology.is_some_and(|it| it.tasks.keys().any(|it| it.namespace == namespace.path()))
    };
    if let Some(agent) = containers.0.agent.get() {
        // A data plane that fails keeps no container from ending.
        let _ = timeout(RELEASE_TIMEOUT, agent.clone().wait_for(|state| !has(state))).await;
    }
}
