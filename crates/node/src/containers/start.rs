//! The start of a container: image, files, network, process.

use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use dataplane::{NamespaceError, ShortGrace};
use model::spec::Process;
use model::{Id, LocalConflict};
use runtime::{Exit, File, Keeping, Running, Signal, TaskFiles};
use tokio::time::{sleep, timeout};

use super::attachments::AttachError;
use super::life::stopped;
use super::network::{PlaceError, SHORT};
use super::record::{self, Record};
use super::{Container, Containers, lock};
use crate::host::random;
use crate::spec::BadSpec;
use crate::worker::{host_files, hostname_file, hosts_file, resolver};
use model::chain;

/// Time between two looks at what is awaited.
pub(super) const LOOK: Duration = Duration::from_millis(5);
/// How long a container waits for its network.
const ATTACHING: Duration = Duration::from_secs(30);

/// Why a container cannot be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Its image cannot be used.
    #[error("{}", chain(.0))]
    Image(#[from] images::Error),
    /// A setting is none.
    #[error(transparent)]
    Spec(#[from] BadSpec),
    /// It has no network namespace.
    #[error("{}", chain(.0))]
    Namespace(#[from] NamespaceError),
    /// It has no addresses or ports.
    #[error(transparent)]
    Place(#[from] PlaceError),
    /// It is on no network of the cluster.
    #[error(transparent)]
    Attach(#[from] AttachError),
    /// No manager has answered.
    #[error("no manager has attached the container to its networks within 30 s")]
    Silent,
    /// Another container or service has its port or network.
    #[error(transparent)]
    Conflict(LocalConflict),
    /// The data plane has not given it a network.
    #[error("the network of the container is not ready: {0}")]
    Unattached(String),
    /// It cannot run.
    #[error("{}", chain(.0))]
    Runtime(#[from] runtime::Error),
    /// Its command cannot be run.
    #[error("failed to create task for container: {0}")]
    Command(String),
    /// It was stopped before.
    #[error("the container was stopped before it had started")]
    Stopped,
    /// The container whose network it has does not run.
    #[error("cannot join network of a non running container: {0}")]
    NoOther(String),
    /// It runs already, but is paused.
    #[error("cannot start a paused container, try unpause instead")]
    Paused,
}

/// How a container is connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Connection {
    /// By the node, with ports that lead to it, and to networks of the node.
    Networks,
    /// It is in the host's network namespace.
    Host,
    /// It has loopback only.
    None,
    /// It has the network of another container, or of a task.
    Other,
}

impl Connection {
    fn of(record: &Record) -> Self {
        let networks = &record.spec.task.networks;
        match networks.first().map(|it| it.network.as_str()) {
            Some("host") => Self::Host,
            Some("none") => Self::None,
            Some(name) if other(name).is_some() => Self::Other,
            _ => Self::Networks,
        }
    }
}

/// The container whose network is meant by `container:NAME`.
pub(super) fn other(network: &str) -> Option<&str> {
    network.strip_prefix("container:")
}

/// Waits for something unless the container is to end meanwhile.
async fn unless_stopped<T, E>(
    container: &Container,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, StartError>
where
    StartError: From<E>,
{
    tokio::select! {
        done = work => Ok(done?),
        () = stopped(container) => Err(StartError::Stopped),
    }
}

/// Starts a container: image, network, process. What writes files is not interrupted: it would go on while they are removed.
pub(super) async fn begin(
    containers: &Containers,
    container: &Arc<Container>,
) -> Result<Running, StartError> {
    let shared = &containers.0;
    let _files = container.files.lock().await;
    let record = container.record();
    let (mut process, resources) = crate::spec::local_task(&record.spec.task)?;
    let connection = Connection::of(&record);
    if connection != Connection::Host {
        process.hostname.get_or_insert_with(|| short_id(container));
    }
    let servers = process.container.as_ref().map(|it| it.dns_servers.clone());
    let servers = servers.unwrap_or_default();
    let root = unless_stopped(container, shared.images.root(&record.image)).await?;
    let _grace = ShortGrace::begin();
    if connection == Connection::Networks {
        unless_stopped(container, join(containers, container, &servers)).await?;
    }
    let record = container.record();
    let who = record.identity(container.id);
    let namespace = shared.network.namespace(who);
    let path = match connection {
        Connection::Host => None,
        Connection::Other => Some(containers.other_namespace(&record)?),
        Connection::Networks | Connection::None => {
            namespace.create().await?;
            namespace.set_name_servers(&servers)?;
            Some(namespace.path().to_owned())
        }
    };
    if connection == Connection::Networks {
        let agent = shared.agent.get().ok_or(StartError::Stopped)?;
        let topology = agent.borrow().topology.clone();
        shared.network.prepare(topology.as_deref()).await;
        let (place, ports) = shared.network.place(who, &record.spec)?;
        container.change(|record| {
            record.place = Some(place);
            record.ports = ports;
        });
    }
    let files = TaskFiles {
        id: container.id,
        name: record.name.clone(),
        files: files(containers, container, (&process, connection)),
        process,
        resources,
        network: path,
        root: Some(root),
        keeping: Keeping {
            changes: Some(record::changes(&container.directory)),
            has_input: record.spec.open_stdin,
            // It is made while the data plane connects it.
            awaits_client: true,
        },
    };
    let mut start = pin!(shared.executor.start(files));
    let connect = async {
        if connection == Connection::Networks {
            attached(containers, container, &record).await?;
        }
        let_go(containers, container).await
    };
    let running = tokio::select! {
        started = &mut start => started?,
        connected = unless_stopped(container, connect) => {
            if let Err(error) = connected {
                // It still has to be started before it can be ended.
                tokio::select! {
                    _ = &mut start => {}
                    () = end_early(containers, container) => drop(start.await),
                }
                return Err(error);
            }
            start.await?
        }
    };
    match running.status()?.end.map(|end| end.exit) {
        Some(Exit::Failed(reason)) => Err(StartError::Command(reason)),
        _ => Ok(running),
    }
}

/// Attaches a container to those of its networks that are the cluster's.
async fn join(
    containers: &Containers,
    container: &Container,
    servers: &[IpAddr],
) -> Result<(), StartError> {
    let shared = &containers.0;
    let uses = &container.record().spec.task.networks;
    if shared.network.shared(uses).is_empty() {
        return Ok(());
    }
    container.change(|record| record.task = Some(Id::new(random()).to_string()));
    let record = container.record();
    let Some(wanted) = containers.attachment(container.id, &record) else {
        return Ok(());
    };
    // They are read when the namespace is first known.
    let namespace = shared.network.namespace(record.identity(container.id));
    namespace.set_name_servers(servers)?;
    let attaching = timeout(ATTACHING, shared.attachments.attach(wanted));
    Ok(attaching.await.map_err(|_| StartError::Silent)??)
}

/// Has a container start that waits for its first client. Those that are to be attached come first.
async fn let_go(containers: &Containers, container: &Container) -> Result<(), StartError> {
    let running = listening(containers, container).await;
    *lock(&container.running) = Some(running.clone());
    let mut waiting = container.waiting.subscribe();
    // It lives as long as this container.
    let _ = waiting.wait_for(|count| *count == 0).await;
    running.let_go().await?;
    Ok(())
}

/// Ends a container that waits for its first client.
async fn end_early(containers: &Containers, container: &Container) {
    let running = listening(containers, container).await;
    // The start reports any error.
    let _ = running.signal(Signal::KILL).await;
}

/// Waits until the shim of a container listens.
async fn listening(containers: &Containers, container: &Container) -> Running {
    loop {
        if let Some(running) = containers.0.executor.find(container.id)
            && running.is_listening().await
        {
            return running;
        }
        sleep(LOOK).await;
    }
}

/// Waits until the data plane has connected a container and answers its ports.
pub(super) async fn attached(
    containers: &Containers,
    container: &Container,
    record: &Record,
) -> Result<(), StartError> {
    let shared = &containers.0;
    let who = record.identity(container.id);
    let (namespace, name) = (shared.network.namespace(who), who.endpoint());
    let agent = shared.agent.get().ok_or(StartError::Stopped)?.clone();
    let addresses: Vec<_> = containers
        .addresses(container)
        .into_values()
        .flatten()
        .collect();
    let look = async {
        loop {
            let state = agent.borrow().clone();
            if let Some(conflict) = name.as_ref().and_then(|name| state.conflicts.get(name)) {
                return Err(StartError::Conflict(conflict.clone()));
            }
            let topology = state.topology.as_ref();
            let task = topology.and_then(|topology| {
                let mut tasks = topology.tasks.iter();
                tasks.find(|(id, _)| id.namespace == namespace.path())
            });
            if let Some((_, task)) = task
                && namespace.has_addresses(&addresses)?
                && (task.gateway.is_empty() || namespace.has_default_route())
            {
                return Ok(());
            }
            sleep(LOOK).await;
        }
    };
    let problem = || {
        let state = agent.borrow();
        let problem = state.problems.first().map(|it| it.message.clone());
        StartError::Unattached(problem.unwrap_or_else(|| state.failure.clone()))
    };
    timeout(ATTACHING, look).await.map_err(|_| problem())?
}

/// Waits until a container no longer has those of its former addresses that it is to lose.
pub(super) async fn detached(
    containers: &Containers,
    container: &Container,
    mut former: Vec<IpAddr>,
) -> Result<(), StartError> {
    let record = container.record();
    let namespace = record.identity(container.id);
    let namespace = containers.0.network.namespace(namespace);
    let kept = containers.addresses(container);
    let kept: Vec<_> = kept.into_values().flatten().collect();
    former.retain(|address| !kept.contains(address));
    let look = async {
        for address in former {
            while namespace.has_addresses(&[address])? {
                sleep(LOOK).await;
            }
        }
        Ok(())
    };
    let late = || StartError::Unattached("it still has its former addresses".to_owned());
    timeout(ATTACHING, look).await.map_err(|_| late())?
}

/// A container's default host name.
fn short_id(container: &Container) -> String {
    container.id.container_id()[..SHORT].to_owned()
}

/// `/etc/hosts` and `/etc/resolv.conf`; on the host's network they are the host's.
fn files(
    containers: &Containers,
    container: &Container,
    (process, connection): (&Process, Connection),
) -> Vec<File> {
    if connection == Connection::Host {
        return host_files(process.container.as_deref());
    }
    let hostname = process.hostname.clone();
    let hostname = hostname.unwrap_or_else(|| short_id(container));
    let addresses = containers.addresses(container).into_values().flatten();
    let addresses = addresses.map(|it| it.to_string()).collect();
    let further = process.container.as_ref().map(|it| it.hosts.as_slice());
    vec![
        hosts_file(&hostname, addresses, further.unwrap_or_default()),
        hostname_file(&hostname),
        resolver(process.container.as_deref()),
    ]
}
