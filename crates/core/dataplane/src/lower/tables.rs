//! Computes the desired contents of the eBPF maps.

pub(super) mod allowed;
pub(super) mod policy;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use abi::{
    Address, Backend, Endpoint, EndpointKey, EndpointKind, Iface, NetId, Network, PublishedKey,
    ServiceKey, Settings, backend_state, cursor_key, endpoint, iface, protocol, service_flag,
};

use super::encryption::{self, OverlayMtu};
use super::{Facts, Uplink, direct_return, fragmenter, node};
use crate::backend_table::{self, BackendTable, Candidate};
use crate::desired::{Desired, Frontend, Location, Published, Service};
use crate::problem::{Problem, ProblemCode};
use crate::tables::{Balancer, FrontendKey, LinkRef, Linked, Tables};

/// Maximum ICMP errors per second and CPU, the default of Linux (`icmp_msgs_per_sec`).
const ERRORS_PER_SECOND: u32 = 1000;

pub(super) fn lower(
    desired: &Desired,
    facts: &Facts,
    mtu: OverlayMtu,
    problems: &mut Vec<Problem>,
) -> Tables {
    let vteps = number_vteps(desired, facts);
    let lowering = Lowering {
        desired,
        facts,
        numbers: vteps
            .iter()
            .map(|(number, address)| (*address, *number))
            .collect(),
        backend_addresses: desired
            .backends
            .values()
            .map(|b| (b.net, b.address))
            .collect(),
    };
    let settings = Settings {
        ingress_net: desired.ingress.unwrap_or_default(),
        vxlan_ifindex: 0,
        data_path_port: desired.data_path_port,
        overlay_mtu: u16::try_from(mtu.plain).unwrap_or(u16::MAX),
        // See `Host`.
        addressed_ports: 0,
        errors_per_second: ERRORS_PER_SECOND,
    };
    let tunnel = Some(LinkRef::Named(facts.names.tunnel()));
    let frontends = lowering.frontends();
    let allowed = allowed::lower(desired);
    Tables {
        settings: Some(Linked {
            link: tunnel,
            value: settings,
        }),
        networks: desired
            .networks
            .iter()
            .map(|(net, n)| (*net, network(n)))
            .collect(),
        masquerade: facts.masquerade.unwrap_or_default(),
        encrypted: encryption::networks(desired, mtu),
        tunnels: encryption::tunnels(desired, &vteps),
        netns: super::sockets::lower(desired, facts),
        ifaces: lowering.ifaces(),
        addresses: own_addresses(desired, facts),
        endpoints: lowering.endpoints(problems),
        backends: lowering.backends(problems),
        cursors: frontends
            .values()
            .flat_map(|balance| {
                [protocol::TCP, protocol::UDP].map(|it| cursor_key(balance.service, it))
            })
            .collect(),
        loads: desired.backends.keys().copied().collect(),
        frontends,
        allowed,
        identities: policy::identities(desired),
        rules: policy::rules(desired),
        prefixes: policy::prefixes(desired),
        vteps: super::encapsulation::lower(desired, facts, &vteps),
    }
}

/// Assigns numbers to nodes: keeps existing ones, and otherwise takes the lowest one that is
/// unused. Numbers of removed nodes are not reused in the same pass, since flows may still refer to
/// them.
fn number_vteps(desired: &Desired, facts: &Facts) -> BTreeMap<u32, Address> {
    let own = Address::from(desired.address);
    let wanted: BTreeSet<Address> = desired.vteps.iter().map(|a| Address::from(*a)).collect();
    let mut vteps: BTreeMap<u32, Address> = facts
        .vteps
        .iter()
        .filter(|(number, address)| **number != 0 && wanted.contains(address))
        .map(|(number, address)| (*number, *address))
        .collect();
    vteps.insert(0, own);
    let numbered: BTreeSet<Address> = vteps
        .iter()
        .filter(|(number, _)| **number != 0)
        .map(|(_, address)| *address)
        .collect();
    let mut number = 1;
    for address in wanted.difference(&numbered) {
        while vteps.contains_key(&number) || facts.vteps.contains_key(&number) {
            number += 1;
        }
        vteps.insert(number, *address);
    }
    vteps
}

fn network(network: &crate::desired::Network) -> Network {
    let gateways: Vec<IpAddr> = network
        .subnets
        .iter()
        .map(|(_, gateway)| *gateway)
        .collect();
    let (gateway_v4, gateway_v6) = by_family(&gateways);
    Network {
        gateway_v4,
        gateway_v6,
    }
}

/// The first address of each family, or unspecified.
pub(super) fn by_family(addresses: &[IpAddr]) -> (Address, Address) {
    let first = |wanted: fn(&IpAddr) -> bool| {
        addresses
            .iter()
            .copied()
            .find(wanted)
            .map_or(Address::UNSPECIFIED, Address::from)
    };
    (first(IpAddr::is_ipv4), first(IpAddr::is_ipv6))
}

fn own_addresses(desired: &Desired, facts: &Facts) -> BTreeMap<Address, LinkRef> {
    let mut addresses = BTreeMap::new();
    // Many interfaces have the gateway of the default network, and they come and go.
    let bridges = desired.gateways.values().filter_map(|it| it.bridge);
    let has_pair = !node::addresses(desired).is_empty();
    let next_hop = has_pair.then_some(super::pairs::NEXT_HOP_V4);
    for address in bridges.map(IpAddr::V4).chain(next_hop) {
        let link = LinkRef::Named(facts.names.tunnel());
        addresses.insert(Address::from(address), link);
    }
    for (name, uplink) in &facts.uplinks {
        for address in &uplink.addresses {
            addresses.insert(Address::from(*address), LinkRef::Named(name.clone()));
        }
    }
    if let Some(name) = &facts.loopback.name {
        for address in &facts.loopback.addresses {
            addresses.insert(Address::from(*address), LinkRef::Named(name.clone()));
        }
    }
    // On their holder too: the programs know them by this interface.
    for address in &desired.floating {
        addresses.insert(
            Address::from(*address),
            LinkRef::Named(facts.names.tunnel()),
        );
    }
    addresses
}

struct Lowering<'a> {
    desired: &'a Desired,
    facts: &'a Facts,
    /// Node numbers by underlay address.
    numbers: BTreeMap<Address, u32>,
    /// Addresses of backends.
    backend_addresses: BTreeSet<(NetId, IpAddr)>,
}

impl Lowering<'_> {
    fn ifaces(&self) -> BTreeMap<LinkRef, Iface> {
        let mut ifaces = BTreeMap::new();
        for (name, attachment) in &self.desired.attachments {
            let addresses: Vec<IpAddr> = attachment.addresses.iter().map(|a| a.ip()).collect();
            let (v4, v6) = by_family(&addresses);
            let guard = policy::iface_flags(self.desired.policy.attachments.get(name));
            let iface = Iface {
                net: attachment.net,
                flags: guard | self.backs(attachment.net, &addresses, iface::BACKEND),
                v4,
                v6,
                mac: attachment.task_mac(name),
                ..Iface::default()
            };
            ifaces.insert(LinkRef::Named(self.facts.names.attachment(name)), iface);
        }
        for (namespace, gateway) in &self.desired.gateways {
            let (v4, v6) = by_family(&gateway.addresses);
            let (ingress_v4, ingress_v6) = by_family(&gateway.ingress);
            let ingress = self.desired.ingress.unwrap_or_default();
            let kind = iface::GATEWAY | gateway.bridge.map_or(0, |_| iface::BRIDGE);
            let guard = policy::iface_flags(self.desired.policy.gateways.get(namespace));
            let iface = Iface {
                net: NetId::GATEWAY,
                flags: kind | guard | self.backs(ingress, &gateway.ingress, iface::BACKEND),
                v4,
                v6,
                ingress_v4,
                ingress_v6,
                mac: gateway.task_mac(namespace),
                ..Iface::default()
            };
            ifaces.insert(LinkRef::Named(self.facts.names.gateway(namespace)), iface);
        }
        ifaces.extend(node::iface(self.desired, self.facts));
        ifaces.extend(fragmenter::iface(self.desired, self.facts));
        let uplinks = self.facts.uplinks.iter();
        let uplinks = uplinks.map(|(name, it)| (LinkRef::Named(name.clone()), self.uplink(it)));
        ifaces.extend(uplinks.filter(|(_, it)| it.flags != 0));
        ifaces
    }

    fn uplink(&self, uplink: &Uplink) -> Iface {
        let mut iface = Iface::default();
        if uplink.is_in_vrf {
            iface.flags |= iface::VRF;
        }
        if self.facts.masquerade.is_some() && uplink.program().is_some() {
            iface.flags |= iface::UPLINK;
            // For kernels that do not tell programs the source address of a route.
            let mut sources = uplink.sources.clone();
            sources.retain(|it| !self.desired.floating.contains(it));
            sources.sort_by_key(|it| matches!(it, IpAddr::V6(it) if it.is_unique_local()));
            sources.push(self.desired.address);
            (iface.v4, iface.v6) = by_family(&sources);
        }
        iface
    }

    /// `flag` if one of the addresses belongs to a backend.
    fn backs(&self, net: NetId, addresses: &[IpAddr], flag: u32) -> u32 {
        let backs = addresses
            .iter()
            .any(|address| self.backend_addresses.contains(&(net, *address)));
        if backs { flag } else { 0 }
    }

    fn endpoints(&self, problems: &mut Vec<Problem>) -> BTreeMap<EndpointKey, Linked<Endpoint>> {
        let key = |net, address: IpAddr| EndpointKey {
            net,
            address: address.into(),
        };
        let mut endpoints = BTreeMap::new();
        for (frontend, service) in &self.desired.services {
            let vip = endpoints
                .entry(key(frontend.net, frontend.address))
                .or_insert_with(|| virtual_endpoint(EndpointKind::Vip));
            if service.backends.iter().any(|id| self.weight(*id) > 0) {
                vip.value.flags |= endpoint::HAS_BACKENDS;
            }
            // The frontend for all ports is the first one of its address.
            if frontend.port.is_none() {
                vip.value.flags |= endpoint::ALL_PORTS;
            } else {
                vip.value.flags &= !endpoint::ALL_PORTS;
            }
        }
        for (net, network) in &self.desired.networks {
            for (_, gateway) in &network.subnets {
                endpoints.insert(key(*net, *gateway), virtual_endpoint(EndpointKind::Gateway));
            }
        }
        for ((net, address), endpoint) in &self.desired.endpoints {
            match self.locate(*net, *address, &endpoint.location) {
                Some(found) => drop(endpoints.insert(key(*net, *address), found)),
                None => problems.push(unresolved(&format!("endpoint {address}"))),
            }
        }
        for (address, place) in self.desired.ingress.iter().flat_map(|net| {
            let nodes = self.desired.node_addresses.iter();
            nodes.map(|(address, place)| (key(*net, *address), place))
        }) {
            match self.node(*place) {
                Some(found) => drop(endpoints.insert(address, found)),
                None => problems.push(unresolved(&format!("node {place}"))),
            }
        }
        for (namespace, gateway) in &self.desired.gateways {
            for address in &gateway.addresses {
                let location = Location::Gateway(namespace.clone());
                if let Some(mut found) = self.locate(NetId::GATEWAY, *address, &location) {
                    found.value.flags |= gateway.bridge.map_or(0, |_| endpoint::BRIDGE);
                    endpoints.insert(key(NetId::GATEWAY, *address), found);
                }
            }
        }
        endpoints
    }

    /// The endpoint for a node's address in the ingress network; `node` is its underlay address.
    fn node(&self, node: IpAddr) -> Option<Linked<Endpoint>> {
        let is_own = node == self.desired.address;
        let value = Endpoint {
            vtep: if is_own {
                0
            } else {
                *self.numbers.get(&Address::from(node))?
            },
            mac: if is_own {
                node::mac()
            } else {
                abi::Mac::default()
            },
            kind: EndpointKind::Node as u8,
            ..Endpoint::default()
        };
        let link = is_own.then(|| LinkRef::Named(self.facts.names.node()));
        Some(Linked { link, value })
    }

    fn locate(&self, net: NetId, address: IpAddr, at: &Location) -> Option<Linked<Endpoint>> {
        let names = &self.facts.names;
        let (link, mac, vtep) = match at {
            Location::Attachment(name) => {
                let attachment = self.desired.attachments.get(name)?;
                (Some(names.attachment(name)), attachment.task_mac(name), 0)
            }
            Location::Gateway(namespace) => {
                let mac = self.desired.gateways.get(namespace)?.task_mac(namespace);
                (Some(names.gateway(namespace)), mac, 0)
            }
            Location::Node(node) => (
                None,
                abi::Mac::default(),
                *self.numbers.get(&Address::from(*node))?,
            ),
        };
        let backs = self.backend_addresses.contains(&(net, address));
        let guard = match at {
            Location::Attachment(name) => self.desired.policy.attachments.get(name),
            Location::Gateway(namespace) if net != NetId::GATEWAY => {
                self.desired.policy.ingress.get(namespace)
            }
            Location::Gateway(_) | Location::Node(_) => None,
        };
        let value = Endpoint {
            ifindex: 0,
            vtep,
            mac,
            kind: EndpointKind::Task as u8,
            flags: policy::endpoint_flags(guard) | if backs { endpoint::BACKEND } else { 0 },
        };
        Some(Linked {
            link: link.map(LinkRef::Named),
            value,
        })
    }

    fn backends(&self, problems: &mut Vec<Problem>) -> BTreeMap<u32, Backend> {
        let mut backends = BTreeMap::new();
        for (id, backend) in &self.desired.backends {
            let endpoint = self.desired.endpoints.get(&(backend.net, backend.address));
            let found = endpoint
                .and_then(|endpoint| self.locate(backend.net, backend.address, &endpoint.location));
            let Some(found) = found else {
                problems.push(unresolved(&format!("backend {id} ({})", backend.address)));
                continue;
            };
            let value = Backend {
                address: backend.address.into(),
                net: backend.net,
                vtep: found.value.vtep,
                port: backend.port,
                weight: backend.weight,
                state: if backend.is_draining {
                    backend_state::DRAINING
                } else {
                    backend_state::READY
                },
                reserved: [0; 3],
            };
            backends.insert(*id, value);
        }
        backends
    }

    fn frontends(&self) -> BTreeMap<FrontendKey, Balancer> {
        let inside = self.desired.services.iter();
        let inside = inside.map(|(it, service)| (service_key(it), service, every_port(it)));
        let outside = self.desired.published.iter().map(|(published, service)| {
            let filters = allowed::flags(self.desired, published, service);
            let flags = service_flag::PUBLISHED | self.direct(service) | filters;
            let key = FrontendKey::Published(published_key(published));
            (key, service, flags)
        });
        let mut tables = BTreeMap::new();
        let mut frontends = BTreeMap::new();
        for (key, service, flags) in inside.chain(outside) {
            let table = tables.entry((service.id, service.algorithm, &service.backends));
            let balancer = Balancer {
                service: service.id,
                algorithm: service.algorithm,
                flags,
                affinity_seconds: service.affinity_seconds,
                backend_table: table.or_insert_with(|| self.table(service)).clone(),
            };
            frontends.insert(key, balancer);
        }
        frontends
    }

    fn direct(&self, service: &Service) -> u32 {
        if service.returns_direct && direct_return::is_supported(self.desired, self.facts, service)
        {
            service_flag::DSR
        } else {
            0
        }
    }

    fn weight(&self, id: u32) -> u16 {
        self.desired
            .backends
            .get(&id)
            .map_or(0, |backend| backend.weight)
    }

    /// The backends for new flows: ready ones, or draining ones if no ready backend has a weight.
    /// The last backend of a service stays in use until it is removed.
    fn candidates(&self, service: &Service) -> Vec<Candidate> {
        let backends = service.backends.iter();
        let known = backends.filter_map(|id| Some((*id, self.desired.backends.get(id)?)));
        let (draining, ready): (Vec<_>, Vec<_>) =
            known.partition(|(_, backend)| backend.is_draining);
        let candidates = |backends: Vec<(u32, &crate::desired::Backend)>| {
            let candidates = backends.into_iter().map(|(id, backend)| Candidate {
                id,
                weight: backend.weight,
            });
            candidates
                .filter(|candidate| candidate.weight > 0)
                .collect::<Vec<_>>()
        };
        let ready = candidates(ready);
        if ready.is_empty() {
            return candidates(draining);
        }
        ready
    }

    fn table(&self, service: &Service) -> BackendTable {
        let limit = self.facts.table_limits.get(&service.id).copied();
        let candidates = self.candidates(service);
        backend_table::build(service.algorithm, &candidates, limit.unwrap_or(usize::MAX)).into()
    }
}

fn every_port(frontend: &Frontend) -> u32 {
    if frontend.port.is_none() {
        service_flag::EVERY_PORT
    } else {
        0
    }
}

/// An address without a location: every node answers for it.
fn virtual_endpoint(kind: EndpointKind) -> Linked<Endpoint> {
    Linked {
        link: None,
        value: Endpoint {
            kind: kind as u8,
            ..Endpoint::default()
        },
    }
}

pub(super) fn unresolved(what: &str) -> Problem {
    Problem::new(
        ProblemCode::Desired,
        format!("{what} is at a place that does not exist"),
        "",
    )
}

pub(super) fn service_key(frontend: &Frontend) -> FrontendKey {
    let (port, protocol) = frontend.port.unwrap_or((0, 0));
    let address = frontend.address.into();
    FrontendKey::Service(ServiceKey {
        net: frontend.net,
        address,
        port,
        protocol,
        reserved: 0,
    })
}

pub(super) fn published_key(published: &Published) -> PublishedKey {
    let Published {
        address,
        port,
        protocol,
    } = *published;
    PublishedKey {
        address: address.into(),
        port,
        protocol,
        reserved: 0,
    }
}
