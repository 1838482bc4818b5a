//! The catalog that follows from the state of a cluster.

mod listing;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use api::{Catalog, CatalogAddresses, CatalogInstance, CatalogNode};
use control::{
    Network, Node, NodeContainers, NodeState, STACK_LABEL, Service, StandaloneContainer, State,
    Task, TaskState, TaskStatus,
};
use model::Id;

use listing::{Dial, Listing, Offer, listings};

/// The cluster has no network of the name in [`CatalogAddresses::Network`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("network {0} not found")]
pub struct UnknownNetwork(pub String);

type Nodes = BTreeMap<Id, CatalogNode>;

/// Lists the nodes, and the ports of running tasks and standalone containers.
///
/// # Errors
/// When the addresses are those of a network that does not exist.
pub fn build(state: &State, addresses: &CatalogAddresses) -> Result<Catalog, UnknownNetwork> {
    let source = match addresses {
        CatalogAddresses::Published => Source::Node,
        CatalogAddresses::Ingress => {
            let ingress = state.all::<Network>().find(|it| it.spec.ingress);
            Source::Network(ingress.map(|it| it.id))
        }
        CatalogAddresses::Network(name) => match state.named::<Network>(name) {
            Some(network) => Source::Network(Some(network.id)),
            None => return Err(UnknownNetwork(name.clone())),
        },
    };
    let nodes = nodes(state);
    let mut services = of_services(state, &nodes, source);
    // Any node can name a container, so a container never gets the clients of a service.
    let names = state.all::<Service>().map(|it| it.spec.name.as_str());
    let names = names.chain(services.keys().map(String::as_str));
    let taken: BTreeSet<_> = names.map(str::to_ascii_lowercase).collect();
    let containers = of_containers(state, &nodes).into_iter();
    let containers = containers.filter(|(key, _)| !taken.contains(key));
    services.extend(containers.map(|(_, named)| named));
    for instances in services.values_mut() {
        instances.sort_unstable_by(|a, b| a.id.cmp(&b.id));
    }
    let mut nodes: Vec<_> = nodes.into_values().collect();
    nodes.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    Ok(Catalog { nodes, services })
}

/// The origin of the addresses of tasks.
#[derive(Clone, Copy)]
enum Source {
    Node,
    /// `None` in a cluster without an ingress network.
    Network(Option<Id>),
}

/// The nodes that have had a session. One that is down yields its name to a successor.
fn nodes(state: &State) -> Nodes {
    let known = state.all::<Node>();
    let mut known: Vec<_> = known
        .filter(|it| !it.description.hostname.is_empty())
        .collect();
    known.sort_by_key(|it| (it.status.state == NodeState::Down, it.meta.created));
    let mut names = BTreeSet::new();
    known.retain(|it| names.insert(it.description.hostname.to_ascii_lowercase()));
    let entry = |node: &Node| {
        let mut labels = node.description.plain_labels();
        labels.extend(node.spec.labels.clone());
        CatalogNode {
            id: node.id.to_string(),
            name: node.description.hostname.clone(),
            address: node.status.address,
            labels,
            is_up: node.status.state != NodeState::Down,
        }
    };
    known.iter().map(|it| (it.id, entry(it))).collect()
}

fn of_services(
    state: &State,
    nodes: &Nodes,
    source: Source,
) -> BTreeMap<String, Vec<CatalogInstance>> {
    let names = state.all::<Service>().map(|it| it.spec.name.as_str());
    let names: BTreeSet<_> = names.map(str::to_ascii_lowercase).collect();
    let dial = match source {
        Source::Node => Dial::Published,
        Source::Network(_) => Dial::Target,
    };
    let mut all = BTreeMap::new();
    for service in state.all::<Service>() {
        let name = service.spec.name.as_str();
        let mut labels = service.spec.task.process.labels.clone();
        labels.extend(service.spec.labels.clone());
        let listings = listings(name, &labels, offers(service), dial);
        if listings.is_empty() {
            continue;
        }
        let places = places(state, service, nodes, source);
        for listing in listings {
            if listing.name == name || !names.contains(&listing.name.to_ascii_lowercase()) {
                let instances = places.iter().map(|it| it.instance(&listing)).collect();
                all.insert(listing.name, instances);
            }
        }
    }
    all
}

/// The published ports, but for those that only admit clients on loopback.
fn offers(service: &Service) -> Vec<Offer> {
    let ports = service.endpoint.ports.iter().filter(|port| {
        let from = &port.spec.from;
        from.is_empty() || from.iter().any(|it| !it.ip().is_loopback())
    });
    let offers = ports.map(|it| Offer {
        address: None,
        published: Some(it.port.get()),
        target: it.spec.target.get(),
        protocol: it.spec.protocol,
    });
    offers.collect()
}

/// The running tasks of a service, or their nodes.
fn places<'a>(
    state: &State,
    service: &Service,
    nodes: &'a Nodes,
    source: Source,
) -> Vec<Place<'a>> {
    let mut meta = BTreeMap::from([("service".to_owned(), service.spec.name.to_string())]);
    let stack = service.spec.labels.get(STACK_LABEL);
    meta.extend(stack.map(|it| ("stack".to_owned(), it.clone())));
    let mut places = BTreeMap::new();
    let running = state.tasks_of(service.id);
    for task in running.filter(|it| it.status.state == TaskState::Running) {
        let Some(node) = task.node.and_then(|id| nodes.get(&id)) else {
            continue;
        };
        let (key, address, slot) = match source {
            Source::Node => (node.name.clone(), node.address, None),
            Source::Network(network) => match address(task, network) {
                Some(address) => (task.id.to_string(), address, Some(task.slot)),
                None => continue,
            },
        };
        let place = places.entry(key).or_insert_with_key(|key| {
            let mut meta = meta.clone();
            meta.extend(slot.map(|it| ("slot".to_owned(), it.to_string())));
            Place {
                key: key.clone(),
                node,
                address,
                meta,
                is_healthy: false,
            }
        });
        place.is_healthy |= serves(task);
    }
    places.into_values().collect()
}

/// A node stops a task when it sees its desired state, which is never before the catalog has that state, too.
fn serves(task: &Task) -> bool {
    let status = &task.status;
    task.desired < TaskState::Shutdown
        && status.error.is_empty()
        && status.message != TaskStatus::STOPPING
}

/// The task's address on a network; IPv4 if it has both.
fn address(task: &Task, network: Option<Id>) -> Option<IpAddr> {
    let mut attachments = task.attachments.iter();
    let attachment = attachments.find(|it| Some(it.network) == network)?;
    attachment.addresses.iter().min().copied()
}

/// Names and instances, by name in lower case: containers of one name on several nodes form one service.
fn of_containers(state: &State, nodes: &Nodes) -> BTreeMap<String, (String, Vec<CatalogInstance>)> {
    let mut all = BTreeMap::new();
    for (id, node) in nodes {
        let reported = state.get::<NodeContainers>(*id);
        for container in reported.into_iter().flat_map(|it| &it.containers) {
            let place = Place {
                key: format!("{}:{}", node.name, container.id),
                node,
                address: node.address,
                meta: BTreeMap::from([("container".to_owned(), container.id.container_id())]),
                is_healthy: container.is_healthy,
            };
            let (name, offers) = (&container.name, container_offers(container));
            for listing in listings(name, &container.labels, offers, Dial::Published) {
                let entry = all.entry(listing.name.to_ascii_lowercase());
                let (_, instances) = entry.or_insert_with(|| (listing.name.clone(), Vec::new()));
                instances.push(place.instance(&listing));
            }
        }
    }
    all
}

fn container_offers(container: &StandaloneContainer) -> Vec<Offer> {
    let ports = container.ports.iter();
    let ports = ports.filter(|it| !it.address.is_some_and(|it| it.is_loopback()));
    let offers = ports.map(|it| Offer {
        address: it.address.filter(|it| !it.is_unspecified()),
        published: Some(it.port),
        target: it.target,
        protocol: it.protocol,
    });
    offers.collect()
}

/// A task, a container, or a node with tasks of a service.
struct Place<'a> {
    /// Tells it from the other places of its service.
    key: String,
    node: &'a CatalogNode,
    address: IpAddr,
    meta: BTreeMap<String, String>,
    is_healthy: bool,
}

impl Place<'_> {
    fn instance(&self, listing: &Listing) -> CatalogInstance {
        CatalogInstance {
            id: format!("{}:{}", listing.name, self.key),
            node: self.node.name.clone(),
            address: listing.address.unwrap_or(self.address),
            port: listing.port,
            protocol: match listing.protocol {
                model::Protocol::Tcp => api::Protocol::Tcp,
                model::Protocol::Udp => api::Protocol::Udp,
            },
            tags: listing.tags.clone(),
            meta: self.meta.clone(),
            is_passing: self.is_healthy && self.node.is_up,
        }
    }
}

#[cfg(test)]
mod tests;
