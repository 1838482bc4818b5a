//! The entries of the desired state that come from one task, one service, or the nodes and networks.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use dataplane::{
    Algorithm, Attachment, Backend, Desired, Encapsulation, Endpoint, Frontend, Gateway, Location,
    NetId, Network, Published, Rate, Service,
};
use ipnetwork::IpNetwork;
use model::firewall::Firewall;
use model::persistent::OrdMap;
use model::{
    EndpointName, Family, NetworkName, NodeName, PerFamily, PublishMode, Returns, ServiceName, Vni,
};
use topology::{
    BackendKind, Changes, FrontendKind, LocalInterface, Node, Task, TaskId, Topology,
    service_identity,
};

/// The network of link-local addresses on the default network. No packet from the wire has its number.
const BRIDGE: NetId = NetId(NetId::GATEWAY.0 + 1);
/// Length of the prefix of link-local addresses (RFC 3927).
const LINK_LOCAL: u8 = 16;

/// The view of one node on a topology.
pub(super) struct Part<'a> {
    pub(super) topology: &'a Topology,
    pub(super) node: &'a NodeName,
}

impl Part<'_> {
    /// Sets all that follows from nodes and networks alone.
    pub(super) fn set_node(&self, this: &Node, desired: &mut Desired) {
        let Topology {
            local,
            ingress,
            data_path_port,
            ..
        } = self.topology;
        desired.address = this.address;
        desired.encapsulation = match this.carrier {
            model::Carrier::Auto => Encapsulation::Auto,
            model::Carrier::Native => Encapsulation::Native,
            model::Carrier::Routed => Encapsulation::Routed,
            model::Carrier::Device => Encapsulation::Device,
        };
        desired.data_path_port = data_path_port.get();
        desired.ingress = ingress.as_ref().map(|it| net(it.vni));
        desired.gateway_blocks = this
            .gateway
            .iter()
            .chain(local.gateway.iter())
            .copied()
            .collect();
        desired.ingress_blocks = local.ingress.iter().copied().collect();
        desired.vteps = self.others().collect();
        desired.networks = self.networks();
        desired.node_addresses = self.node_addresses();
    }

    /// The entries of some tasks and services, with the identities of all their addresses.
    pub(super) fn entries(&self, objects: &Changes) -> Desired {
        let mut entries = Desired::empty(any(Family::V4));
        for (id, task) in objects
            .tasks
            .iter()
            .filter_map(|it| self.topology.tasks.get_key_value(it))
        {
            self.add_task(id, task, &mut entries);
        }
        for name in &objects.thin_endpoints {
            self.add_thin_endpoint(name, &mut entries);
        }
        for (name, service) in objects
            .services
            .iter()
            .filter_map(|it| self.topology.services.get_key_value(it))
        {
            self.add_frontends(name, service, &mut entries);
            self.add_backends(service, &mut entries);
            if let Some(network) = &service.network {
                let (net, identity) = (
                    self.net_of(network),
                    Arc::<str>::from(service_identity(name)),
                );
                entries
                    .identities
                    .extend(service.vips.iter().map(|it| ((net, *it), identity.clone())));
            }
        }
        entries
    }

    fn others(&self) -> impl Iterator<Item = IpAddr> {
        let others = self
            .topology
            .nodes
            .iter()
            .filter(|(name, _)| *name != self.node);
        others.map(|(_, node)| node.address)
    }

    fn networks(&self) -> OrdMap<NetId, Network> {
        let mut networks = OrdMap::new();
        for (name, network) in &self.topology.networks {
            let described = Network {
                name: name.to_string(),
                subnets: pairs(&network.subnets, &network.gateways),
                mtu: network.mtu,
                socket_lb: network.socket_lb,
            };
            networks.insert(net(network.vni), described);
        }
        if let Some(ingress) = &self.topology.ingress {
            let subnets = pairs(&ingress.subnets, &ingress.gateways);
            let described = Network {
                name: NetworkName::INGRESS.to_owned(),
                subnets,
                mtu: None,
                socket_lb: true,
            };
            networks.insert(net(ingress.vni), described);
        }
        if self
            .topology
            .interfaces
            .bridge
            .values()
            .any(|it| it.link_local.is_some())
        {
            let bridge = Network {
                name: "bridge".to_owned(),
                subnets: Vec::new(),
                mtu: None,
                socket_lb: false,
            };
            networks.insert(BRIDGE, bridge);
        }
        networks
    }

    fn node_addresses(&self) -> OrdMap<IpAddr, IpAddr> {
        let nodes = self.topology.nodes.values();
        nodes
            .flat_map(|node| node.ingress.iter().map(|address| (*address, node.address)))
            .collect()
    }

    fn add_task(&self, id: &TaskId, task: &Task, desired: &mut Desired) {
        for name in &task.endpoints {
            self.add_endpoint(name, desired);
        }
        if let Some(ingress) = &self.topology.ingress {
            let location = self.location(&id.node, || Location::Gateway(id.namespace.clone()));
            let endpoint = Endpoint { location };
            desired.endpoints.extend(
                task.ingress
                    .iter()
                    .map(|it| ((net(ingress.vni), *it), endpoint.clone())),
            );
        }
        let Some(interface) = task
            .gateway_interface
            .as_ref()
            .filter(|_| id.node == *self.node)
        else {
            return;
        };
        let bridge = self.topology.interfaces.bridge.get(&id.namespace);
        let gateway = Gateway {
            interface: interface.clone(),
            addresses: task.gateway.iter().copied().collect(),
            ingress: task.ingress.iter().copied().collect(),
            mac: bridge.and_then(|it| it.mac),
            bridge: match bridge.and(self.topology.local.gateway.v4) {
                Some(IpNetwork::V4(subnet)) => subnet.nth(1),
                Some(IpNetwork::V6(_)) | None => None,
            },
        };
        desired.gateways.insert(id.namespace.clone(), gateway);
        if let Some(settings) = bridge {
            add_link_local(id, interface, BRIDGE, settings, desired);
        }
    }

    fn add_thin_endpoint(&self, name: &EndpointName, desired: &mut Desired) {
        let (Some(thin), Some(ingress)) = (
            self.topology.thin_endpoints.get(name),
            &self.topology.ingress,
        ) else {
            return;
        };
        for address in thin.ingress.iter() {
            let location = Location::Node(self.topology.nodes[&thin.node].address);
            let key = (net(ingress.vni), *address);
            desired.endpoints.insert(key, Endpoint { location });
        }
    }

    fn add_endpoint(&self, name: &EndpointName, desired: &mut Desired) {
        let endpoint = &self.topology.endpoints[name];
        let Some(network) = self.topology.network_of(endpoint.network.as_ref()) else {
            return;
        };
        let (net, settings) = (
            net(network.vni),
            self.topology.interfaces.endpoints.get(name),
        );
        for address in endpoint.addresses.iter() {
            desired
                .identities
                .insert((net, *address), endpoint.identity.clone());
            if !settings.is_some_and(|it| it.is_isolated) {
                let location = self.location(&endpoint.task.node, || {
                    Location::Attachment(name.to_string())
                });
                desired
                    .endpoints
                    .insert((net, *address), Endpoint { location });
            }
        }
        if endpoint.task.node != *self.node {
            return;
        }
        let with_prefix = |address: &IpAddr| {
            let subnet = network.subnets.get(Family::of(*address))?;
            IpNetwork::new(*address, subnet.prefix()).ok()
        };
        let attachment = Attachment {
            namespace: endpoint.task.namespace.clone(),
            interface: endpoint.interface.clone(),
            net,
            addresses: endpoint.addresses.iter().filter_map(with_prefix).collect(),
            mac: settings.and_then(|it| it.mac),
        };
        desired.attachments.insert(name.to_string(), attachment);
        if let Some(settings) = settings {
            add_link_local(&endpoint.task, &endpoint.interface, net, settings, desired);
        }
    }

    fn location(&self, node: &NodeName, here: impl FnOnce() -> Location) -> Location {
        if node == self.node {
            here()
        } else {
            Location::Node(self.topology.nodes[node].address)
        }
    }

    fn add_frontends(
        &self,
        name: &ServiceName,
        service: &topology::Service,
        desired: &mut Desired,
    ) {
        let Desired {
            services,
            published,
            ..
        } = desired;
        for frontend in &service.frontends {
            let backends = self.topology.nearest(name, frontend, self.node);
            let balanced = self.balanced(name, service, frontend, &backends);
            let port = frontend
                .port
                .map(|(port, protocol)| (port.get(), protocol.number()));
            match (frontend.kind, port) {
                (FrontendKind::Vip(address), port) => {
                    let net = service.network.as_ref().map(|it| self.net_of(it));
                    let frontend = net.map(|net| Frontend { net, address, port });
                    services.extend(frontend.map(|it| (it, balanced)));
                }
                (FrontendKind::Published(family), Some((port, protocol))) => {
                    for address in self.answered(frontend, family, &backends) {
                        let dialled = Published {
                            address,
                            port,
                            protocol,
                        };
                        published.insert(dialled, balanced.clone());
                    }
                }
                (FrontendKind::Published(_), None) => {}
            }
        }
    }

    pub(super) fn balanced(
        &self,
        name: &ServiceName,
        service: &topology::Service,
        frontend: &topology::Frontend,
        backends: &[model::BackendId],
    ) -> Service {
        let port = frontend
            .port
            .filter(|_| matches!(frontend.kind, FrontendKind::Published(_)));
        let rate = port.and_then(|it| self.topology.steering.rate(name, it));
        Service {
            id: service.id.get(),
            algorithm: algorithm(frontend.balancing.algorithm),
            affinity_seconds: frontend.balancing.affinity.seconds(),
            returns_direct: frontend.scope.returns == Returns::Direct,
            is_forwarded: false,
            from: frontend.scope.from.iter().collect(),
            handover: port.and_then(|_| self.topology.steering.handover(name)),
            obeys_firewall: port.is_some_and(|number| {
                self.topology.firewall(name, number, &frontend.scope) == Firewall::Obey
            }),
            rate: rate.map(|it| Rate {
                count: it.count,
                is_per_minute: it.is_per_minute,
            }),
            backends: backends.iter().map(|id| id.get()).collect(),
        }
    }

    /// The addresses on which this node answers a published port; none when it does not.
    fn answered(
        &self,
        frontend: &topology::Frontend,
        family: Family,
        backends: &[model::BackendId],
    ) -> Vec<IpAddr> {
        let scope = &frontend.scope;
        let is_idle = scope.mode == PublishMode::Host && backends.is_empty();
        if is_idle || !self.topology.answers(self.node, scope) {
            return Vec::new();
        }
        if scope.addresses.is_empty() {
            return vec![any(family)];
        }
        let of_family = scope.addresses.iter().copied();
        of_family
            .filter(|address| Family::of(*address) == family)
            .collect()
    }

    fn add_backends(&self, service: &topology::Service, desired: &mut Desired) {
        for id in service.backends() {
            let backend = &self.topology.backends[&id];
            let ingress = self.topology.ingress.as_ref();
            let net = match backend.kind {
                BackendKind::Vip => service.network.as_ref().map(|it| self.net_of(it)),
                BackendKind::Published => ingress.map(|ingress| net(ingress.vni)),
            };
            let Some(net) = net else { continue };
            let port = backend.port.map_or(0, model::Port::get);
            let weight = backend.weight;
            desired.backends.insert(
                id.get(),
                Backend {
                    net,
                    address: backend.address,
                    port,
                    weight,
                    is_draining: backend.state != model::BackendState::Ready,
                },
            );
        }
    }

    fn net_of(&self, network: &NetworkName) -> NetId {
        net(self.topology.networks[network].vni)
    }
}

/// Gives a link-local address an attachment of its own: the programs allow one source address per interface and family.
fn add_link_local(
    task: &TaskId,
    interface: &str,
    net: NetId,
    settings: &LocalInterface,
    desired: &mut Desired,
) {
    let Some(address) = settings
        .link_local
        .and_then(|it| IpNetwork::new(it.into(), LINK_LOCAL).ok())
    else {
        return;
    };
    let name = format!("{} in {}", address.ip(), net.0);
    if !settings.is_isolated {
        let location = Location::Attachment(name.clone());
        desired
            .endpoints
            .insert((net, address.ip()), Endpoint { location });
    }
    let attachment = Attachment {
        namespace: task.namespace.clone(),
        interface: format!("{interface}-ll"),
        net,
        addresses: vec![address],
        mac: None,
    };
    desired.attachments.insert(name, attachment);
}

fn pairs(subnets: &PerFamily<IpNetwork>, own: &PerFamily<IpAddr>) -> Vec<(IpNetwork, IpAddr)> {
    subnets.iter().copied().zip(own.iter().copied()).collect()
}

const fn net(vni: Vni) -> NetId {
    NetId(vni.get())
}

const fn any(family: Family) -> IpAddr {
    match family {
        Family::V4 => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        Family::V6 => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
    }
}

pub(super) const fn algorithm(algorithm: model::Algorithm) -> Algorithm {
    match algorithm {
        model::Algorithm::Rr => Algorithm::RoundRobin,
        model::Algorithm::Wrr => Algorithm::WeightedRoundRobin,
        model::Algorithm::Lc => Algorithm::LeastConnection,
        model::Algorithm::Wlc => Algorithm::WeightedLeastConnection,
        model::Algorithm::Lblc => Algorithm::Locality,
        model::Algorithm::Lblcr => Algorithm::ReplicatedLocality,
        model::Algorithm::Dh => Algorithm::DestinationHash,
        model::Algorithm::Sh => Algorithm::SourceHash,
        model::Algorithm::Sed => Algorithm::ShortestDelay,
        model::Algorithm::Nq => Algorithm::NeverQueue,
        model::Algorithm::Mh => Algorithm::Maglev,
        model::Algorithm::P2c => Algorithm::TwoChoices,
    }
}
