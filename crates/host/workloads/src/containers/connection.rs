//! The connection of a standalone container: its kind, its files in `/etc`, and waits for the data plane.

use std::collections::BTreeSet;
use std::net::IpAddr;

use api::ContainerSpec;
use model::spec::Process;
use runtime::File;

use super::network::{BRIDGE, Identity, SHORT, is_on_bridge};
use super::{Container, Containers, Record, StartError};
use crate::lifecycle::driver::{POLL, await_network};
use crate::worker::etc::{host_files, hostname_file, hosts_file, node_address, resolver};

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
}

impl Containers {
    /// `/etc/hosts`, `/etc/hostname` and `/etc/resolv.conf` of a container that has its addresses. Adds its links to the process.
    pub(super) fn name_files(
        &self,
        container: &Container,
        process: &mut Process,
    ) -> Result<Vec<File>, StartError> {
        let mut own = self.describe(container);
        let links = own.spec.interfaces.get(BRIDGE).map(|it| it.links.clone());
        for (alias, name) in links.unwrap_or_default() {
            let linked = self.lookup(&name).and_then(|it| it.describe()).ok();
            let address = linked
                .as_ref()
                .and_then(|it| it.addresses.get(BRIDGE)?.first());
            let Some((linked, address)) = linked.as_ref().zip(address.copied()) else {
                return Err(StartError::Rejected(format!(
                    "Cannot link to /{name}: it does not run on the default network"
                )));
            };
            let variables = link_variables((&own.name, &alias), linked, address);
            process.environment.splice(..0, variables);
            let names = BTreeSet::from([alias, hostname(linked), linked.name.clone()]);
            if let Some(container) = &mut process.container {
                container
                    .hosts
                    .extend(names.into_iter().map(|it| (it, address)));
            }
        }
        let first = own.spec.task.networks.first();
        if let Some(name) = first.and_then(|it| other(&it.network)) {
            let found = self.lookup(name).and_then(|it| it.describe());
            let found = found.map_err(|_| StartError::NoOther("network", name.to_owned()))?;
            if own.spec.task.hostname.is_none() && process.hostname.is_some() {
                process.hostname = Some(hostname(&found));
            }
            own = found;
        }
        let node = node_address(self.0.agent.get());
        let uses = &own.spec.task.networks;
        if uses.first().is_some_and(|it| it.network == "host") {
            return Ok(host_files(process, node));
        }
        let mut networks: Vec<_> = own.addresses.iter().collect();
        networks.sort_by_key(|(name, _)| uses.iter().position(|it| it.network == **name));
        // Scripts expect one address of `hostname -i` on the default network.
        let addresses = networks.into_iter().flat_map(|(name, addresses)| {
            addresses
                .iter()
                .filter(move |it| it.is_ipv4() || name != BRIDGE)
        });
        Ok(vec![
            hosts_file(process, &addresses.copied().collect::<Vec<_>>(), node),
            hostname_file(process.hostname.as_deref().unwrap_or_default()),
            resolver(process.container.as_deref()),
        ])
    }
}

fn hostname(container: &api::Container) -> String {
    let stated = container.spec.task.hostname.clone();
    stated.unwrap_or_else(|| container.id.chars().take(SHORT).collect())
}

/// The variables by which Docker describes a linked container: its ports and its environment.
fn link_variables(
    (own, alias): (&str, &str),
    linked: &api::Container,
    address: IpAddr,
) -> Vec<String> {
    let prefix = alias.to_uppercase().replace('-', "_");
    let exposed = linked.spec.exposed.iter().filter_map(|text| {
        let (port, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        Some((protocol.to_owned(), port.parse::<u16>().ok()?))
    });
    let published = linked.ports.iter();
    let published = published.map(|it| (it.protocol.to_string(), it.target));
    let ports: BTreeSet<_> = exposed.chain(published).collect();
    let mut all = vec![format!("{prefix}_NAME=/{own}/{alias}")];
    if let Some((protocol, port)) = ports.first() {
        all.push(format!("{prefix}_PORT={protocol}://{address}:{port}"));
    }
    for (protocol, port) in &ports {
        let name = format!("{prefix}_PORT_{port}_{}", protocol.to_uppercase());
        all.extend([
            format!("{name}={protocol}://{address}:{port}"),
            format!("{name}_ADDR={address}"),
            format!("{name}_PORT={port}"),
            format!("{name}_PROTO={protocol}"),
        ]);
    }
    let is_passed = |it: &&String| {
        let name = it.split_once('=').map(|(name, _)| name);
        name.is_some_and(|it| !["HOME", "PATH"].contains(&it))
    };
    let environment = linked.spec.task.environment.iter().filter(is_passed);
    all.extend(environment.map(|it| format!("{prefix}_ENV_{it}")));
    all
}

/// The container whose network is meant by `container:NAME`.
pub(super) fn other(network: &str) -> Option<&str> {
    network.strip_prefix("container:")
}

/// Waits for a container's endpoint on a network of the cluster, if it has any: the node's own part may reach the topology first.
pub(super) async fn on_overlay(
    containers: &Containers,
    container: &Container,
    record: &Record,
) -> Result<(), StartError> {
    let (shared, who) = (&containers.0, record.identity(container.id));
    if who.task.is_none() || shared.network.shared(&record.spec.task.networks).is_empty() {
        return Ok(());
    }
    let agent = shared.agent.get().ok_or(StartError::Stopped)?;
    let has_endpoint = || {
        let local = shared.network.addresses(container.id).len();
        Ok::<_, StartError>(containers.addresses(container).len() > local)
    };
    if await_network(Some(agent.clone()), POLL, has_endpoint).await? {
        return Ok(());
    }
    let reason = agent.borrow().reason_for_delay().to_owned();
    Err(StartError::Unattached(reason))
}

/// Waits until the data plane has connected a container and answers its ports.
pub(super) async fn attached(
    containers: &Containers,
    container: &Container,
    record: &Record,
) -> Result<(), StartError> {
    let (who, addresses) = (
        record.identity(container.id),
        addresses(containers, container),
    );
    has_network(containers, who, &record.spec, &addresses).await
}

/// The same for any user of a place, such as a build.
pub(super) async fn has_network(
    containers: &Containers,
    who: Identity<'_>,
    spec: &ContainerSpec,
    addresses: &[IpAddr],
) -> Result<(), StartError> {
    let shared = &containers.0;
    let (namespace, name) = (shared.network.namespace(who), who.endpoint());
    let agent = shared.agent.get().ok_or(StartError::Stopped)?;
    let is_connected = || {
        let state = agent.borrow().clone();
        if let Some(conflict) = name.as_ref().and_then(|name| state.conflicts.get(name)) {
            return Err(StartError::Conflict(conflict.clone()));
        }
        let mut tasks = state.topology.iter().flat_map(|it| &it.tasks);
        let Some((_, task)) = tasks.find(|(id, _)| id.namespace == namespace.path()) else {
            return Ok(false);
        };
        let bridge = state.topology.as_ref().map(|it| &it.interfaces.bridge);
        let has_bridge = bridge.is_some_and(|it| it.contains_key(namespace.path()));
        Ok(has_bridge == is_on_bridge(spec)
            && namespace.has_addresses(addresses)?
            && (task.gateway.is_empty() || namespace.has_default_route()))
    };
    if await_network(Some(agent.clone()), POLL, is_connected).await? {
        return Ok(());
    }
    let reason = agent.borrow().reason_for_delay().to_owned();
    Err(StartError::Unattached(reason))
}

/// Waits until the networks of the node have a container's present name.
pub(super) async fn named(
    containers: &Containers,
    container: &Container,
    record: &Record,
) -> Result<(), StartError> {
    let agent = containers.0.agent.get().ok_or(StartError::Stopped)?;
    let namespace = containers
        .0
        .network
        .namespace(record.identity(container.id));
    let part = containers.0.network.part().borrow().clone();
    let own = part
        .containers
        .iter()
        .filter(|it| it.namespace == namespace.path());
    let places = Vec::from_iter(own.flat_map(|it| &it.places));
    let is_named = || {
        let topology = agent.borrow().topology.clone();
        Ok::<_, StartError>(places.iter().all(|place| {
            topology
                .iter()
                .flat_map(|it| it.endpoints.values())
                .any(|it| {
                    it.network.as_ref() == Some(&place.network)
                        && it.aliases.iter().eq(&place.aliases)
                })
        }))
    };
    if await_network(Some(agent.clone()), POLL, is_named).await? {
        return Ok(());
    }
    Err(StartError::Unattached(
        "DNS does not have its name".to_owned(),
    ))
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
