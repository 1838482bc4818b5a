//! Containers that belong to this node, not to a service. They survive netd, and start again by their restart policy.
//!
//! | in the state directory | content |
//! |---|---|
//! | `containers/ID/container.json` | what the container is to be (`record`) |
//! | `containers/ID/state.json` | the same, and what has become of it; lost in a crash of the host |
//! | `containers/ID/changes/` | changes of its files |
//! | `containers/bypasses.json` | the ports that bypass the host's firewall (`bypasses`) |
//! | `containers/networks.json` | networks that only this node has (`networks`) |
//! | `standalone/` | its process while it runs, and its log, as those of tasks are in `tasks/` |
//!
//! A container that runs has a life cycle like a task (`steps`); `registry` finds both kinds.
//! The data plane gets its addresses and ports as a
//! [`LocalPart`](topology::LocalPart) (`network`).

mod admission;
mod archive;
mod backup;
mod build_network;
mod bypasses;
mod change;
mod connection;
mod container;
mod directories;
mod error;
mod files;
mod lenient;
mod network;
mod networks;
mod published;
mod record;
mod registry;
mod restore;
mod shutdown;
mod steps;
mod survey;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::{Duration, SystemTime};

use anyhow::Result;
use api::cluster::NetworkSpec;
use api::{ContainerSpec, ContainerState};
use control::command::ContainerAttachment;
use images::{Image, Name};
use model::Id;
use runtime::{Executor, NodeSettings, Running, Volumes};
use tokio::sync::{Notify, oneshot, watch};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use topology::LocalPart;
use tracing::{error, warn};

pub use self::backup::Repositories;
use crate::events::Events;
use crate::host::{CONTAINERS, TASKS, lock, random, shim};
use crate::images::Images;
pub use crate::lifecycle::Stop;
use crate::worker::{Assigned, Attachments};
use agent::State;
pub use archive::{Export, Import};
pub(crate) use build_network::BuildNetwork;
pub use container::{Container, OpenFiles};
pub use error::{ContainerError, StartError};
use network::Network;
pub use network::is_local;
use networks::Networks;
pub use networks::{NetworkError, StoredNetwork};
pub use record::Record;
pub use registry::{Entry, Log, Scope};
pub use restore::Restore;
pub use shutdown::stop_unsupervised;

/// Networks of this node, in the directory of containers.
const NETWORKS: &str = "networks.json";
/// Where the files of a container are mounted that does not run, in its directory.
const VIEW: &str = "view";
/// How long the removal of a container waits for copies of its files.
const COPYING: Duration = Duration::from_secs(3);
/// How long a client waits for the end of a container that is removed by force.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(60);
/// Where their processes are.
const RUNNING: &str = runtime::STANDALONE;

/// All containers of this node that belong to no service.
#[derive(Clone, Debug)]
pub struct Containers(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    directory: PathBuf,
    executor: Executor,
    /// Processes of tasks, in which further ones can be started, too.
    tasks: Executor,
    images: Images,
    volumes: Volumes,
    assigned: Assigned,
    network: Network,
    attachments: Attachments,
    events: Events,
    changes: watch::Sender<()>,
    all: Mutex<BTreeMap<Id, Arc<Container>>>,
    agent: OnceLock<watch::Receiver<Arc<State>>>,
    /// Containers and tasks that exports have paused.
    paused: Mutex<Vec<Weak<archive::Paused>>>,
    /// Held while the checkpoints of volumes are written, read or removed.
    checkpoints: Arc<tokio::sync::Mutex<()>>,
    restores: Mutex<Vec<Weak<Restore>>>,
    /// The end of the wait for the first assignment.
    managers_due: OnceLock<std::time::Instant>,
    volume_removed: Notify,
}

impl Containers {
    /// Finds the containers of the node. They go on, or start again, with [`Self::start`].
    ///
    /// # Errors
    /// When the state directory cannot be read.
    pub fn open(
        state: &Path,
        instance: &str,
        images: Images,
        settings: NodeSettings,
    ) -> Result<Self> {
        let directory = state.join(CONTAINERS);
        let executor = Executor::new(shim(), state.join(RUNNING)).with_settings(settings.clone());
        let mut running: BTreeMap<Id, Running> = executor.adopt()?.into_iter().collect();
        let mut all = BTreeMap::new();
        let mut records = record::load(&directory)?;
        let bypasses = bypasses::StoredBypasses::load(&directory, &mut records);
        for (id, record) in records {
            let directory = directory.join(id.to_string());
            if let Err(error) = Executor::remove_stopped_files(&directory.join(VIEW)) {
                warn!(%id, error = model::chain(&error), "files of a container are still mounted");
            }
            let digest = record.image.parse().ok();
            let image = digest.and_then(|it| images.store().ok()?.image(&it).ok()?);
            // Without its image it cannot start, and is described as it was stated.
            let image = image.map(|it| it.defaults).unwrap_or_default();
            let container = Container::new(id, directory, record, image);
            *lock(&container.running) = running.remove(&id);
            all.insert(id, Arc::new(container));
        }
        let networks = Networks::load(directory.join(NETWORKS));
        for id in running.keys() {
            warn!(%id, "cannot read the spec of a running container");
        }
        let network = Network::new(instance.to_owned(), networks, bypasses);
        let containers = Self(Arc::new(Shared {
            directory,
            executor,
            tasks: Executor::new(shim(), state.join(TASKS)).with_settings(settings),
            images,
            volumes: Volumes::new(state),
            assigned: Assigned::new(state),
            network,
            attachments: Attachments::default(),
            events: Events::open(state),
            changes: watch::Sender::default(),
            all: Mutex::new(all),
            agent: OnceLock::new(),
            paused: Mutex::default(),
            checkpoints: Arc::default(),
            restores: Mutex::default(),
            managers_due: OnceLock::new(),
            volume_removed: Notify::new(),
        }));
        for container in containers.list() {
            let record = container.record();
            if lock(&container.running).is_some() {
                containers.restore(container.id, &record);
            } else if record.place.is_some() || record.task.is_some() {
                container.change(Record::detach);
            }
        }
        Ok(containers)
    }

    /// The program that starts containers.
    pub fn runtime(&self) -> Result<runtime::OciRuntime, runtime::NoRuntime> {
        self.0.executor.runtime()
    }

    /// The node's settings for all containers.
    pub fn settings(&self) -> &NodeSettings {
        self.0.executor.settings()
    }

    /// Gives a container that runs the networks that it had before.
    fn restore(&self, id: Id, record: &Record) {
        if let Some(place) = &record.place {
            self.0.network.restore(record.identity(id), record, place);
        }
        if let Some(wanted) = self.attachment(id, record) {
            self.0.attachments.restore(wanted);
        }
    }

    /// Events of this node's containers.
    pub fn events(&self) -> Events {
        self.0.events.clone()
    }

    fn emit(&self, action: &str, container: &Container) {
        self.0.events.container(action, container.stored());
        self.note_change();
    }

    /// Places of containers on networks of the cluster.
    pub fn attachments(&self) -> Attachments {
        self.0.attachments.clone()
    }

    /// The attachment to request from the leader; `None` for a container on no cluster network.
    fn attachment(&self, id: Id, record: &Record) -> Option<ContainerAttachment> {
        let who = record.identity(id);
        let networks = self.0.network.shared(&record.spec.task.networks);
        let networks = networks.into_iter();
        Some(ContainerAttachment {
            task: who.task?,
            name: who.host_name(),
            networks: networks
                .map(|it| {
                    (
                        it.network.clone(),
                        Vec::from_iter(who.aliases(&record.spec, it)),
                    )
                })
                .collect(),
        })
    }

    /// The containers' part of the topology.
    pub fn part(&self) -> watch::Receiver<Arc<LocalPart>> {
        self.0.network.part()
    }

    /// Resumes all containers that should run. `agent` reports when their networks are ready.
    pub fn start(&self, agent: watch::Receiver<Arc<State>>) {
        if self.0.agent.set(agent).is_err() {
            error!("containers are started twice");
            return;
        }
        self.end_archives();
        self.0.assigned.proxies().adopt_all(&self.0.tasks);
        let all: Vec<_> = lock(&self.0.all).values().cloned().collect();
        let has_process = |it: &&Arc<Container>| lock(&it.running).is_some();
        let mut used: BTreeSet<Id> = all.iter().filter(has_process).map(|it| it.id).collect();
        // Some may run whose record cannot be read.
        let running = self.0.executor.adopt().unwrap_or_default();
        used.extend(running.into_iter().map(|(id, _)| id));
        self.0.network.remove_unused(&used);
        for container in all {
            let record = container.record();
            if container.process().is_ok() {
                self.spawn(&container, None);
            } else if record.restart().resumes(record.is_wanted, record.exit) {
                container.change(|record| record.is_wanted = true);
                self.spawn(&container, None);
            } else if record.spec.auto_remove {
                let containers = self.clone();
                tokio::spawn(async move { containers.forget(&container).await });
            }
        }
        tokio::spawn(self.clone().end_imports());
    }

    /// All containers, the newest first.
    pub fn list(&self) -> Vec<Arc<Container>> {
        let mut all: Vec<_> = lock(&self.0.all).values().cloned().collect();
        all.sort_by_key(|it| std::cmp::Reverse(it.record().created));
        all
    }

    /// Finds one by its name, its ID or the beginning of that.
    fn find(&self, name: &str) -> Result<Arc<Container>, ContainerError> {
        let all = lock(&self.0.all);
        let wanted = name.trim_start_matches('/');
        if let Some(named) = all.values().find(|it| lock(&it.record).name == wanted) {
            return Ok(named.clone());
        }
        let mut found = all
            .values()
            .filter(|it| it.id.container_id().starts_with(wanted));
        match (found.next(), found.next()) {
            (Some(container), None) if !wanted.is_empty() => Ok(container.clone()),
            (Some(_), Some(_)) if !wanted.is_empty() => {
                Err(ContainerError::Ambiguous(name.to_owned()))
            }
            _ => Err(ContainerError::NotFound(name.to_owned())),
        }
    }

    /// Makes a container, which does not run yet. Returns it with warnings.
    pub async fn create(
        &self,
        mut spec: ContainerSpec,
    ) -> Result<(Arc<Container>, Vec<String>), ContainerError> {
        record::check(&spec).map_err(ContainerError::Spec)?;
        self.check_networks(&spec).map_err(ContainerError::Spec)?;
        self.complete(&mut spec)?;
        let name = spec.task.container.as_ref().map(|it| it.image.clone());
        let name = name.unwrap_or_default();
        let found = self.image(&name).await?;
        let image = found.ok_or(ContainerError::NoImage(name))?;
        volumes::name_anonymous(&mut spec, &image.defaults, &self.0.volumes);
        let warnings = self.check_host(&spec, &image.defaults).await?;
        let id = Id::draw(random);
        let container = {
            let mut all = lock(&self.0.all);
            let name = match &spec.name {
                Some(name) => {
                    change::check_name(&all, name)?;
                    name.clone()
                }
                None => api::free_name(random, |name| change::check_name(&all, name).is_ok()),
            };
            let record = Record::new(name, &image.digest, SystemTime::now().into(), spec);
            let directory = self.0.directory.join(id.to_string());
            let container = Arc::new(Container::new(id, directory, record, image.defaults));
            // The name is its own from here on.
            all.insert(id, container.clone());
            container
        };
        if let Err(error) = container.save().await {
            lock(&self.0.all).remove(&id);
            return Err(ContainerError::Write(error));
        }
        self.emit("create", &container);
        Ok((container, warnings))
    }

    /// An image that this node has or copies from another one.
    async fn image(&self, name: &str) -> Result<Option<Image>, ContainerError> {
        let store = self.0.images.store()?;
        let wanted = name.to_owned();
        let by_id = crate::images::blocking(move || match store.find(&wanted) {
            Ok(image) => Ok(Some(image)),
            Err(images::Error::NotFound(_)) => Ok(None),
            Err(error) => Err(error),
        });
        if let Some(image) = by_id.await? {
            return Ok(Some(image));
        }
        let name: Name = name.parse().map_err(images::Error::from)?;
        Ok(self.0.images.find(&name, None).await?)
    }

    /// Starts a container; nothing happens if it runs.
    pub async fn run(&self, container: &Arc<Container>) -> Result<(), ContainerError> {
        let _turn = container.turn.lock().await;
        let phase = container.phase.borrow().clone();
        if phase.is_gone {
            return Err(ContainerError::NotFound(container.name()));
        }
        if *self.0.assigned.shutdown().borrow() {
            return Err(ContainerError::Start(StartError::ShuttingDown));
        }
        if phase.state == ContainerState::Running {
            return Ok(());
        }
        if phase.state == ContainerState::Paused {
            return Err(ContainerError::Start(StartError::Paused));
        }
        if phase.state == ContainerState::Restarting {
            container.end(Stop::default()).await;
        }
        container.want(true).await;
        container.change(|record| record.restarts = 0);
        let (told, heard) = oneshot::channel();
        self.spawn(container, Some(told));
        // The lifecycle task always replies.
        heard.await.unwrap_or(Ok(()))?;
        Ok(())
    }

    /// Removes a container that does not run, or ends it before.
    async fn remove(&self, container: &Arc<Container>, force: bool) -> Result<(), ContainerError> {
        let _turn = container.turn.lock().await;
        if container.phase.borrow().state.is_active() {
            if !force {
                return Err(ContainerError::Running(container.name()));
            }
            let ended = timeout(REMOVE_TIMEOUT, container.end(Stop::KILL)).await;
            ended.map_err(|_| ContainerError::Stuck(container.name()))?;
        }
        self.forget(container).await;
        Ok(())
    }

    /// Removes all that there is of a container that does not run.
    async fn forget(&self, container: &Arc<Container>) {
        let ended = self.0.executor.clone();
        let (id, directory) = (container.id, container.directory.clone());
        // Give running file copies time to finish.
        let _files = timeout(COPYING, container.files.lock()).await;
        let removing = container.clone();
        let removed = spawn_blocking(move || {
            *lock(&removing.writing) = true;
            ended.remove_ended_log(id)?;
            record::remove(&directory)
        });
        let removed = removed.await.unwrap_or_else(|error| Err(error.into()));
        if let Err(error) = removed {
            let error = format!("{error:#}");
            warn!(
                container = container.name(),
                error, "cannot remove all resources of a container"
            );
        }
        lock(&self.0.all).remove(&container.id);
        self.emit("destroy", container);
        self.remove_anonymous_volumes(container.record().spec).await;
        container.phase.send_modify(|phase| {
            phase.state = ContainerState::Exited;
            phase.is_gone = true;
        });
    }

    /// The network namespace of the other container, or task, whose network a container has.
    fn other_namespace(&self, record: &Record) -> Result<PathBuf, StartError> {
        let mut networks = record.spec.task.networks.iter();
        let name = networks.find_map(|it| connection::other(&it.network));
        let pid = self.first_process("network", name.unwrap_or_default())?;
        Ok(format!("/proc/{pid}/ns/net").into())
    }

    /// The first process of a container, or task, whose namespace of this kind is to be joined.
    fn first_process(&self, kind: &'static str, name: &str) -> Result<i32, StartError> {
        let running = self.lookup(name).and_then(|it| it.process()).ok();
        let status = running
            .filter(Running::has_shim)
            .and_then(|it| it.status().ok());
        let pid = status.filter(|it| it.end.is_none()).and_then(|it| it.pid);
        pid.ok_or_else(|| StartError::NoOther(kind, name.to_owned()))
    }

    /// Networks that only this node has.
    pub fn networks(&self) -> BTreeMap<String, StoredNetwork> {
        self.0.network.networks()
    }

    /// Makes such a network.
    pub async fn create_network(&self, spec: NetworkSpec) -> Result<(), NetworkError> {
        let agent = self.0.agent.get();
        let topology = agent.and_then(|agent| agent.borrow().topology.clone());
        self.0.network.create(spec, topology.as_deref()).await
    }

    /// Removes such a network; false if there is none of this name.
    pub fn remove_network(&self, name: &str) -> Result<bool, NetworkError> {
        self.0.network.remove(name)
    }

    /// Addresses of a container that runs.
    pub fn addresses(&self, container: &Container) -> BTreeMap<String, Vec<std::net::IpAddr>> {
        let mut all = self.0.network.addresses(container.id);
        let record = container.record();
        let who = record.identity(container.id);
        let agent = self.0.agent.get().filter(|_| who.task.is_some());
        let topology = agent.and_then(|agent| agent.borrow().topology.clone());
        let endpoints = topology.iter().flat_map(|it| it.endpoints.values());
        let namespace = self.0.network.namespace(who);
        for endpoint in endpoints.filter(|it| it.task.namespace == namespace.path()) {
            if let Some(network) = endpoint.network.as_ref().filter(|it| !is_local(it)) {
                let addresses = endpoint.addresses.iter().copied().collect();
                all.insert(network.to_string(), addresses);
            }
        }
        all
    }
}

/// Stops and removes all containers in a state directory whose netd is not running. Returns a list
/// of them.
///
/// # Errors
/// When something is left.
pub(crate) async fn clean(instance: &str, state: &Path, dry_run: bool) -> Result<Vec<String>> {
    let executor = Executor::new(shim(), state.join(RUNNING));
    let records = record::load(&state.join(CONTAINERS))?;
    let told = records
        .iter()
        .map(|(_, it)| format!("container {} of {instance}", it.name));
    let told = told.collect();
    if !dry_run {
        for (_, running) in executor.adopt()? {
            running.remove().await?;
        }
        for id in network::namespace_owners(instance) {
            network::namespace(instance, id).remove()?;
        }
        executor.remove_ended_logs(&BTreeSet::new())?;
        for (id, _) in records {
            record::remove(&state.join(CONTAINERS).join(id.to_string()))?;
        }
    }
    Ok(told)
}
