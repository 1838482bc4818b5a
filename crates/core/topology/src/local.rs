//! Containers and networks that one node has by itself: it adds them to the topology, and tells no other node.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use ipnetwork::IpNetwork;
use model::firewall::Firewall;
use model::persistent::OrdMap;
use model::steering::ServiceSteering;
use model::{
    Affinity, Algorithm, Alias, BackendId, BackendState, Balancing, Carrier, EndpointMode,
    EndpointName, Family, NetworkName, NodeName, PerFamily, Port, PortMapping, PublishMode,
    ServiceEndpoint, ServiceId, ServiceName, Vni,
};

use crate::topology::naming;
use crate::validate::{Numbers, own_addresses};
use crate::{
    Backend, BackendKind, Endpoint, Frontend, FrontendKind, Ingress, LocalBlocks, LocalInterface,
    Network, Node, Published, Scope, Service, Task, TaskId, Topology,
};

/// Every container is the only backend of its ports.
const WEIGHT: u16 = 1;

/// What a node has by itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalPart {
    /// Where its containers have their addresses.
    pub blocks: LocalBlocks,
    /// Networks of this node alone.
    pub networks: BTreeMap<NetworkName, LocalNetwork>,
    /// Containers that run.
    pub containers: Vec<LocalContainer>,
}

/// A network of one node alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalNetwork {
    /// Its number.
    pub vni: Vni,
    /// Its subnets.
    pub subnets: PerFamily<IpNetwork>,
    /// Its own address in each subnet.
    pub gateways: PerFamily<IpAddr>,
    /// Whether its containers have no outbound access by it.
    pub internal: bool,
    /// Upper bound of the MTU in bytes.
    pub mtu: Option<u16>,
}

/// A container that belongs to no service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalContainer {
    /// Its name among the endpoints and services; unique in the cluster.
    pub name: EndpointName,
    /// Its network namespace.
    pub namespace: PathBuf,
    /// Whether the cluster has it as a task, with the networks of the cluster. What it has here comes on top of that.
    pub is_task: bool,
    /// Its addresses in [`LocalBlocks::gateway`].
    pub gateway: PerFamily<IpAddr>,
    /// Its addresses in [`LocalBlocks::ingress`].
    pub ingress: PerFamily<IpAddr>,
    /// Its places on networks, in the order of its interfaces.
    pub places: Vec<LocalPlace>,
    /// Its place on the default network, which is its gateway attachment.
    pub bridge: Option<LocalBridge>,
    /// Settings of its interfaces on networks of the cluster, in their order.
    pub shared: Vec<LocalInterface>,
    /// Ports that this node answers for it.
    pub published: Vec<LocalPort>,
}

/// A container's place on a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalPlace {
    /// A network of this node alone.
    pub network: NetworkName,
    /// Its addresses there.
    pub addresses: PerFamily<IpAddr>,
    /// Its names there.
    pub aliases: BTreeSet<Alias>,
    /// Settings of its interface.
    pub interface: LocalInterface,
}

/// A container's place on the default network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalBridge {
    /// How many of the container's places come before it.
    pub position: usize,
    /// Settings of its interface.
    pub interface: LocalInterface,
}

/// A port of the node that leads to a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalPort {
    /// The ports.
    pub mapping: PortMapping,
    /// The node's addresses that answer; all if empty.
    pub addresses: BTreeSet<IpAddr>,
    /// Whether the host's firewall decides about its clients.
    pub firewall: Firewall,
}

/// A part of what the node has by itself cannot stand beside the topology.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LocalConflict {
    /// A service or another container has the port.
    #[error("Bind for {port}/{protocol} failed: port is already allocated by {service}", protocol = .mapping.protocol.as_str(), port = .mapping.port)]
    Port {
        /// The ports.
        mapping: PortMapping,
        /// Who has it.
        service: ServiceName,
    },
    /// The cluster has a network with the same name or number.
    #[error("network {0}: the cluster has one with the same name or number")]
    Network(NetworkName),
}

impl LocalPart {
    /// Whether there has been nothing so far. Addresses stay chosen when the last container has ended, and so does what the node
    /// needs for published ports: the next container starts sooner.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl Topology {
    /// One node without a cluster.
    #[must_use]
    pub fn alone(name: NodeName, address: IpAddr, data_path_port: Port) -> Self {
        let node = Node {
            address,
            gateway: PerFamily::default(),
            carrier: Carrier::default(),
            ingress: PerFamily::default(),
        };
        Self {
            nodes: OrdMap::unit(name, node),
            ..Self::empty(data_path_port)
        }
    }

    /// Adds what a node has by itself. Ports and networks that cannot stand beside the rest are left out, and returned by the
    /// container's name.
    pub fn add_local(
        &mut self,
        node: &NodeName,
        part: &LocalPart,
    ) -> BTreeMap<EndpointName, LocalConflict> {
        let mut conflicts = BTreeMap::new();
        if part.is_empty() {
            return conflicts;
        }
        self.local = part.blocks;
        if self.ingress.is_none() {
            self.add_ingress(node, &part.blocks.own);
        }
        let mut refused = BTreeSet::new();
        for (name, network) in &part.networks {
            let mut others = self.networks.iter();
            let ingress = self.ingress.as_ref().map(|it| it.vni);
            if others.any(|(other, it)| other == name || it.vni == network.vni)
                || ingress == Some(network.vni)
            {
                refused.insert(name.clone());
                continue;
            }
            self.networks.insert(
                name.clone(),
                Network {
                    vni: network.vni,
                    gateways: network.gateways,
                    subnets: network.subnets,
                    internal: network.internal,
                    mtu: network.mtu,
                    socket_lb: true,
                },
            );
        }
        for container in &part.containers {
            let mut places = container.places.iter();
            if let Some(place) = places.find(|it| refused.contains(&it.network)) {
                let conflict = LocalConflict::Network(place.network.clone());
                conflicts.insert(container.name.clone(), conflict);
                continue;
            }
            let task = TaskId {
                node: node.clone(),
                namespace: container.namespace.clone(),
            };
            if container.is_task && !self.tasks.contains_key(&task) {
                continue;
            }
            // One that runs already goes on without a port that a service has got.
            let mut container = container.clone();
            container.published.retain(|port| {
                let conflict = self.port_conflict(node, port);
                let is_free = conflict.is_none();
                conflicts.extend(conflict.map(|it| (container.name.clone(), it)));
                is_free
            });
            self.add_container(task, &container);
            if !container.published.is_empty()
                && let Ok(name) = container.name.as_str().parse::<ServiceName>()
            {
                let is_taken = |number| self.services.values().any(|it| it.id.0 == number);
                let id = ServiceId(Numbers::default().assign_beside(&format!("/{name}"), is_taken));
                self.publish(node, &container, id, name);
            }
        }
        conflicts
    }

    /// Gives the node an ingress network of its own, until it has that of a cluster.
    fn add_ingress(&mut self, node: &NodeName, subnets: &PerFamily<IpNetwork>) {
        let own = own_addresses(subnets);
        self.ingress = Some(Ingress {
            vni: Vni::DEFAULT_INGRESS,
            subnets: *subnets,
            gateways: own,
        });
        if let Some(node) = self.nodes.get_mut(node) {
            // The first address is the network's own.
            node.ingress = own.map(after);
        }
    }

    fn port_conflict(&self, node: &NodeName, port: &LocalPort) -> Option<LocalConflict> {
        let scope = scope(node, port);
        let is_here = |service: &Service| {
            let mut endpoints = service
                .endpoints
                .iter()
                .filter_map(|it| self.endpoints.get(&it.endpoint));
            endpoints.any(|it| it.task.node == *node)
        };
        let has = |service: &Service| {
            let mut published = service.published.iter();
            published.any(|it| {
                let same = (it.mapping.port, it.mapping.protocol)
                    == (port.mapping.port, port.mapping.protocol);
                same && it.scope.meets(&scope)
                    && (it.scope.mode == PublishMode::Ingress || is_here(service))
            })
        };
        let mut services = self.services.iter();
        let (service, _) = services.find(|(_, service)| has(service))?;
        Some(LocalConflict::Port {
            mapping: port.mapping,
            service: service.clone(),
        })
    }

    fn add_container(&mut self, task: TaskId, container: &LocalContainer) {
        let known = self.tasks.remove(&task);
        let known = known.unwrap_or_else(|| Task {
            slot: None,
            endpoints: Vec::new(),
            gateway_interface: None,
            gateway: PerFamily::default(),
            ingress: PerFamily::default(),
        });
        let mut names = known.endpoints;
        let settings = names.iter().cloned().zip(container.shared.iter().cloned());
        self.interfaces.endpoints.extend(settings);
        // The gateway attachment has an interface of its own: the last one, unless it is the default network's.
        let taken = names.len() + usize::from(known.gateway_interface.is_some());
        let bridge = container.bridge.as_ref();
        let position = bridge.filter(|_| known.gateway_interface.is_none());
        let position = position.map_or(container.places.len(), |it| it.position);
        let settings = bridge.map(|it| (task.namespace.clone(), it.interface.clone()));
        self.interfaces.bridge.extend(settings);
        let mut is_open = false;
        for (number, place) in container.places.iter().enumerate() {
            let number = number + usize::from(number >= position);
            let name = match names.len() {
                0 => Some(container.name.clone()),
                _ => format!("{}.{}", container.name, place.network).parse().ok(),
            };
            let Some(name) = name else { continue };
            let network = self.networks.get(&place.network);
            is_open |= network.is_some_and(|it| !it.internal);
            let endpoint = Endpoint {
                identity: naming::identity(&name, &task, Some(&place.aliases)),
                task: task.clone(),
                network: Some(place.network.clone()),
                addresses: place.addresses,
                interface: format!("eth{}", taken + number),
                aliases: place.aliases.iter().cloned().collect(),
            };
            self.endpoints.insert(name.clone(), endpoint);
            let settings = place.interface.clone();
            self.interfaces.endpoints.insert(name.clone(), settings);
            names.push(name);
        }
        if names.is_empty() {
            let endpoint = Endpoint {
                identity: naming::identity(&container.name, &task, None),
                task: task.clone(),
                network: None,
                addresses: PerFamily::default(),
                interface: String::new(),
                aliases: Arc::default(),
            };
            self.endpoints.insert(container.name.clone(), endpoint);
            names.push(container.name.clone());
        }
        let publishes = !container.published.is_empty();
        let is_open = bridge.is_some() || (is_open && known.gateway.is_empty());
        let interface = || format!("eth{}", taken + position);
        let needs_interface = is_open || publishes;
        let interface = known
            .gateway_interface
            .or_else(|| needs_interface.then(interface));
        self.tasks.insert(
            task,
            Task {
                slot: known.slot,
                endpoints: names,
                gateway_interface: interface,
                gateway: if is_open {
                    container.gateway
                } else {
                    known.gateway
                },
                ingress: if publishes {
                    container.ingress
                } else {
                    known.ingress
                },
            },
        );
    }

    fn publish(
        &mut self,
        node: &NodeName,
        container: &LocalContainer,
        id: ServiceId,
        name: ServiceName,
    ) {
        let balancing = Balancing {
            algorithm: Algorithm::Rr,
            affinity: Affinity::default(),
        };
        let families = self.ingress.iter().flat_map(|it| it.subnets.families());
        let families: Vec<Family> = families.collect();
        let mut frontends = Vec::new();
        let mut published = Vec::new();
        for port in &container.published {
            let PortMapping {
                port: dialled,
                target,
                protocol,
            } = port.mapping;
            let scope = scope(node, port);
            for family in &families {
                let is_asked = |it: &IpAddr| Family::of(*it) == *family;
                let is_answered = port.addresses.is_empty() || port.addresses.iter().any(is_asked);
                let Some(address) = container.ingress.get(*family).filter(|_| is_answered) else {
                    continue;
                };
                let label = format!("/{name}/{dialled}/{}/{target}/{family}", protocol.as_str());
                let is_taken = |number| self.backends.contains_key(&BackendId(number));
                let backend = BackendId(Numbers::default().assign_beside(&label, is_taken));
                self.backends.insert(
                    backend,
                    Backend {
                        service: name.clone(),
                        endpoint: container.name.clone(),
                        kind: BackendKind::Published,
                        address: *address,
                        port: Some(target),
                        weight: WEIGHT,
                        state: BackendState::Ready,
                    },
                );
                frontends.push(Frontend {
                    kind: FrontendKind::Published(*family),
                    port: Some((dialled, protocol)),
                    balancing,
                    scope: scope.clone(),
                    backends: vec![backend],
                });
            }
            published.push(Published {
                mapping: port.mapping,
                balancing,
                scope,
            });
        }
        let service = Service {
            id,
            network: None,
            aliases: Arc::default(),
            endpoint_mode: EndpointMode::RoundRobin,
            vips: PerFamily::default(),
            balancing,
            ports: Vec::new(),
            published,
            routing: None,
            endpoints: vec![ServiceEndpoint {
                endpoint: container.name.clone(),
                weight: WEIGHT,
                state: BackendState::Ready,
            }],
            frontends,
        };
        let bypassing = container
            .published
            .iter()
            .filter(|port| port.firewall == Firewall::Bypass);
        let bypassed =
            BTreeSet::from_iter(bypassing.map(|port| (port.mapping.port, port.mapping.protocol)));
        if !bypassed.is_empty() {
            let settings = ServiceSteering {
                bypassed,
                ..ServiceSteering::default()
            };
            self.steering.services.insert(name.clone(), settings);
        }
        self.services.insert(name, service.into());
    }
}

fn scope(node: &NodeName, port: &LocalPort) -> Scope {
    Scope {
        mode: PublishMode::Host,
        nodes: BTreeSet::from([node.clone()]),
        addresses: port.addresses.clone(),
        ..Scope::default()
    }
}

/// The next address.
fn after(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(it) => IpAddr::V4(u32::from(it).wrapping_add(1).into()),
        IpAddr::V6(it) => IpAddr::V6(u128::from(it).wrapping_add(1).into()),
    }
}

#[cfg(test)]
mod tests;
