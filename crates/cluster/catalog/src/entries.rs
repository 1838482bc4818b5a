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
    Builder::default().update(state, addresses).cloned()
}

/// The catalog of the last state, from which the next one follows at the cost of the difference.
#[derive(Debug, Default)]
pub struct Builder {
    state: State,
    source: Source,
    nodes: Nodes,
    /// The name of each service, and its ports.
    listings: BTreeMap<Id, (String, Vec<Listing>)>,
    /// The service behind each name in the catalog; `None` for containers.
    holders: BTreeMap<String, Option<Id>>,
    catalog: Catalog,
}

impl Builder {
    /// As [`build`].
    ///
    /// # Errors
    /// As [`build`].
    pub fn update(
        &mut self,
        state: &State,
        addresses: &CatalogAddresses,
    ) -> Result<&Catalog, UnknownNetwork> {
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
        if self.source != source {
            *self = Self {
                source,
                ..Self::default()
            };
        }
        let old = std::mem::replace(&mut self.state, state.clone());
        let mut changed = BTreeSet::from_iter(state.changed_since::<Service>(&old).map(|it| it.id));
        let mut has_other_names = state.changed_since::<NodeContainers>(&old).next().is_some();
        for id in &changed {
            has_other_names |= self.update_listings(*id);
        }
        has_other_names |= !old.has_nodes_of(state) && self.update_nodes(&mut changed);
        if has_other_names {
            self.assign_names(&mut changed);
        }
        changed.extend(state.changed_since::<Task>(&old).map(|it| it.service));
        for service in changed
            .into_iter()
            .filter_map(|it| state.get::<Service>(it))
        {
            let listings = self.listings[&service.id].1.iter();
            for listing in
                listings.filter(|it| self.holders.get(&it.name) == Some(&Some(service.id)))
            {
                self.catalog.services.insert(
                    listing.name.clone(),
                    places(state, (service, listing), &self.nodes, source)
                        .iter()
                        .map(|it| it.instance(listing))
                        .collect(),
                );
            }
        }
        Ok(&self.catalog)
    }

    /// Returns whether the service has other names than before.
    fn update_listings(&mut self, id: Id) -> bool {
        let old = self.listings.remove(&id);
        let Some(service) = self.state.get::<Service>(id) else {
            return true;
        };
        let dial = match self.source {
            Source::Node if !is_on_host(service) => Dial::Published,
            Source::Node | Source::Network(_) => Dial::Target,
        };
        let (name, mut labels) = (
            service.spec.name.to_string(),
            service.spec.task.process.labels.clone(),
        );
        labels.extend(service.spec.labels.clone());
        let new = listings(&name, &labels, offers(service), dial);
        let is_same = old.is_some_and(|old| {
            old.0 == name
                && old
                    .1
                    .iter()
                    .map(|it| &it.name)
                    .eq(new.iter().map(|it| &it.name))
        });
        self.listings.insert(id, (name, new));
        !is_same
    }

    /// Adds the services on the nodes that have changed; returns whether there are such nodes.
    fn update_nodes(&mut self, services: &mut BTreeSet<Id>) -> bool {
        let old = std::mem::replace(&mut self.nodes, nodes(&self.state));
        let changed = old
            .keys()
            .chain(self.nodes.keys())
            .filter(|it| old.get(it) != self.nodes.get(it));
        services.extend(
            changed
                .flat_map(|it| self.state.tasks_on(*it))
                .map(|it| it.service),
        );
        self.catalog.nodes = self.nodes.values().cloned().collect();
        self.catalog
            .nodes
            .sort_unstable_by(|a, b| a.name.cmp(&b.name));
        old != self.nodes
    }

    /// Decides which service or containers have each name, and adds the services that get one.
    fn assign_names(&mut self, services: &mut BTreeSet<Id>) {
        let old = std::mem::take(&mut self.holders);
        let mut taken = BTreeSet::from_iter(
            self.listings
                .values()
                .map(|(name, _)| name.to_ascii_lowercase()),
        );
        for (id, (own, listings)) in &self.listings {
            let free = listings
                .iter()
                .filter(|it| it.name == *own || !taken.contains(&it.name.to_ascii_lowercase()));
            self.holders
                .extend(free.map(|it| (it.name.clone(), Some(*id))));
        }
        let new = self
            .holders
            .iter()
            .filter(|(name, it)| old.get(*name) != Some(it));
        services.extend(new.filter_map(|(_, it)| *it));
        // Any node can name a container, so a container never gets the clients of a service.
        taken.extend(self.holders.keys().map(|it| it.to_ascii_lowercase()));
        for (key, (name, mut instances)) in of_containers(&self.state, &self.nodes) {
            if !taken.contains(&key) {
                instances.sort_unstable_by(|a, b| a.id.cmp(&b.id));
                self.holders.insert(name.clone(), None);
                self.catalog.services.insert(name, instances);
            }
        }
        for name in old.keys().filter(|it| !self.holders.contains_key(*it)) {
            self.catalog.services.remove(name);
        }
    }
}

/// The origin of the addresses of tasks.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Source {
    #[default]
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
            version: node.meta.version,
        }
    };
    known.iter().map(|it| (it.id, entry(it))).collect()
}

fn is_on_host(service: &Service) -> bool {
    service
        .spec
        .task
        .process
        .container
        .as_ref()
        .is_some_and(|it| it.host_access.has_host_network)
}

/// The published ports, but for those that only admit clients on loopback.
fn offers(service: &Service) -> Vec<Offer> {
    let ports = service.endpoint.ports.iter().filter(|port| {
        let from = service.spec.clients(&port.spec);
        let addresses = &port.spec.addresses;
        (from.is_empty() || from.iter().any(|it| !it.ip().is_loopback()))
            && (addresses.is_empty() || addresses.iter().any(|address| !address.is_loopback()))
    });
    let offers = ports.map(|it| Offer {
        address: it
            .spec
            .addresses
            .iter()
            .copied()
            .find(|address| !address.is_loopback()),
        published: Some(it.port.get()),
        target: it.spec.target.get(),
        protocol: it.spec.protocol,
    });
    offers.collect()
}

/// The running tasks of a service, or their nodes.
fn places<'a>(
    state: &State,
    (service, listing): (&Service, &Listing),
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
        let mut own = service
            .own_ports(&task.endpoint)
            .filter(|_| source == Source::Node);
        let port = own
            .find(|(it, _)| (it.port.get(), it.spec.protocol) == (listing.port, listing.protocol))
            .map(|it| it.1.get());
        let (key, address, slot) = match source {
            Source::Node if port.is_some() => (task.id.to_string(), node.address, Some(task.slot)),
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
                port,
                node,
                address,
                meta,
                is_healthy: false,
                version: service.meta.version,
            }
        });
        place.is_healthy |= serves(task);
        place.version = place.version.max(task.meta.version);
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
                port: None,
                is_healthy: container.is_healthy,
                version: reported.map_or(0, |it| it.meta.version),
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
    /// The number that a task has in place of its service's.
    port: Option<u16>,
    meta: BTreeMap<String, String>,
    is_healthy: bool,
    version: u64,
}

impl Place<'_> {
    fn instance(&self, listing: &Listing) -> CatalogInstance {
        CatalogInstance {
            id: format!("{}:{}", listing.name, self.key),
            node: self.node.name.clone(),
            address: listing.address.unwrap_or(self.address),
            port: self.port.unwrap_or(listing.port),
            protocol: match listing.protocol {
                model::Protocol::Tcp => api::Protocol::Tcp,
                model::Protocol::Udp => api::Protocol::Udp,
            },
            tags: self
                .port
                .map_or_else(|| listing.tags.clone(), |it| listing.tags_for(it)),
            meta: self.meta.clone(),
            is_passing: self.is_healthy && self.node.is_up,
            version: self.version.max(self.node.version),
        }
    }
}

#[cfg(test)]
mod tests;
