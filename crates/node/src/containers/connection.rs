//! The connection of a standalone container: its kind, its files in `/etc`, and waits for the data plane.

use std::collections::BTreeMap;
use std::net::IpAddr;

use model::spec::Process;
use runtime::File;

use super::{Container, Containers, Record, StartError};
use crate::lifecycle::driver::{POLL, await_network};
use crate::worker::{host_files, hostname_file, hosts_file, resolver};

/// How a container is connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Connection {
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
    pub(super) fn of(record: &Record) -> Self {
        let networks = &record.spec.task.networks;
        match networks.first().map(|it| it.network.as_str()) {
            Some("host") => Self::Host,
            Some("none") => Self::None,
            Some(name) if other(name).is_some() => Self::Other,
            _ => Self::Networks,
        }
    }

    /// Whether the container has a network namespace of its own.
    pub(super) const fn has_namespace(self) -> bool {
        matches!(self, Self::Networks | Self::None)
    }

    /// `/etc/hosts`, `/etc/hostname` and `/etc/resolv.conf`; on the host's network they are the host's.
    pub(super) fn files(
        self,
        process: &Process,
        addresses: BTreeMap<String, Vec<IpAddr>>,
    ) -> Vec<File> {
        let container = process.container.as_deref();
        if self == Self::Host {
            return host_files(container);
        }
        let hostname = process.hostname.as_deref().unwrap_or_default();
        let addresses = addresses.into_values().flatten().map(|it| it.to_string());
        let further = container.map(|it| it.hosts.as_slice());
        vec![
            hosts_file(hostname, addresses.collect(), further.unwrap_or_default()),
            hostname_file(hostname),
            resolver(container),
        ]
    }
}

/// The container whose network is meant by `container:NAME`.
pub(super) fn other(network: &str) -> Option<&str> {
    network.strip_prefix("container:")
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
    let agent = shared.agent.get().ok_or(StartError::Stopped)?;
    let addresses = addresses(containers, container);
    let is_connected = || {
        let state = agent.borrow().clone();
        if let Some(conflict) = name.as_ref().and_then(|name| state.conflicts.get(name)) {
            return Err(StartError::Conflict(conflict.clone()));
        }
        let mut tasks = state.topology.iter().flat_map(|it| &it.tasks);
        let Some((_, task)) = tasks.find(|(id, _)| id.namespace == namespace.path()) else {
            return Ok(false);
        };
        Ok(namespace.has_addresses(&addresses)?
            && (task.gateway.is_empty() || namespace.has_default_route()))
    };
    if await_network(Some(agent.clone()), POLL, is_connected).await? {
        return Ok(());
    }
    let state = agent.borrow();
    let problem = state
        .problems
        .first()
        .map_or(&state.failure, |it| &it.message);
    Err(StartError::Unattached(problem.clone()))
}

/// Waits until a container no longer has those of its former addresses that it is to lose.
pub(super) async fn detached(
    containers: &Containers,
    container: &Container,
    mut former: Vec<IpAddr>,
) -> Result<(), StartError> {
    let record = container.record();
    let namespace = containers
        .0
        .network
        .namespace(record.identity(container.id));
    let kept = addresses(containers, container);
    former.retain(|address| !kept.contains(address));
    for address in former {
        let is_gone = || namespace.has_addresses(&[address]).map(|has| !has);
        if !await_network(None, POLL, is_gone).await? {
            let reason = "it still has its former addresses".to_owned();
            return Err(StartError::Unattached(reason));
        }
    }
    Ok(())
}

fn addresses(containers: &Containers, container: &Container) -> Vec<IpAddr> {
    let by_network = containers.addresses(container);
    by_network.into_values().flatten().collect()
}
