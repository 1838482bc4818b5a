//! Veth pairs for attachments and gateway attachments.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::Path;

use abi::{Mac, NetId, ROUTER_MAC};
use ipnetwork::IpNetwork;

use super::encryption::OverlayMtu;
use super::{Facts, fragmenter, node};
use crate::desired::{Attachment, Desired, Gateway};
use crate::kernel_state::{End, KernelState, Namespace, Pair, Route, Rule};
use crate::names::{LinkName, mac_of};
use crate::problem::{Problem, ProblemCode};

/// Next hops of tasks' default routes. Permanent neighbour entries resolve them.
pub(super) const NEXT_HOP_V4: IpAddr = IpAddr::V4(Ipv4Addr::new(169, 254, 1, 1));
const NEXT_HOP_V6: IpAddr = IpAddr::V6(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1));

/// The interface of a task's first network.
const FIRST_INTERFACE: &str = "eth0";

/// Routing table for packets from an ingress address, in the task's namespace.
const INGRESS: u32 = 0x6e64;
/// Before the main table, whose overlay subnets may contain the client's address.
const INGRESS_PRIORITY: u32 = 100;

pub(super) fn lower(
    desired: &Desired,
    facts: &Facts,
    mtu: OverlayMtu,
    kernel_state: &mut KernelState,
    problems: &mut Vec<Problem>,
) {
    for (name, attachment) in &desired.attachments {
        if let Ok(interface) = interface(&attachment.interface).map_err(|it| problems.push(it)) {
            let mtu = attachment_mtu(desired, attachment, mtu);
            let pair = attachment_pair(name, attachment, interface, mtu);
            kernel_state
                .pairs
                .insert(facts.names.attachment(name), pair);
        }
    }
    for (namespace, gateway) in &desired.gateways {
        if let Ok(interface) = interface(&gateway.interface).map_err(|it| problems.push(it)) {
            let pair = gateway_pair(namespace, gateway, interface, mtu.plain);
            kernel_state
                .pairs
                .insert(facts.names.gateway(namespace), pair);
        }
        if !gateway.ingress.is_empty() {
            kernel_state
                .namespaces
                .insert(namespace.clone(), ingress_namespace(gateway));
        }
    }
    let own = node::pair(desired, facts, mtu.plain).into_iter();
    let own = Vec::from_iter(own.chain(fragmenter::pair(desired, facts)));
    let pairs = desired.attachments.len() + desired.gateways.len() + own.len();
    kernel_state.pairs.extend(own);
    if problems.is_empty() && kernel_state.pairs.len() != pairs {
        problems.push(Problem::new(
            ProblemCode::Desired,
            "two attachments have the same interface name on the node".to_owned(),
            "another name for one of the endpoints",
        ));
    }
}

pub(super) fn interface(name: &str) -> Result<LinkName, Problem> {
    LinkName::new(name).ok_or_else(|| {
        Problem::new(
            ProblemCode::Desired,
            format!("{name:?} cannot be the name of an interface"),
            "1 to 15 bytes without spaces, slashes or colons",
        )
    })
}

impl Attachment {
    /// The Ethernet address of the task's end, given the endpoint's name.
    pub(super) fn task_mac(&self, name: &str) -> Mac {
        self.mac.unwrap_or_else(|| mac_of(self.net, name))
    }
}

impl Gateway {
    /// The Ethernet address of the task's end, given its namespace.
    pub(super) fn task_mac(&self, namespace: &Path) -> Mac {
        let generated = || mac_of(NetId::GATEWAY, &namespace.to_string_lossy());
        self.mac.unwrap_or_else(generated)
    }
}

fn attachment_mtu(desired: &Desired, attachment: &Attachment, mtu: OverlayMtu) -> u32 {
    let mtu = mtu.in_network(desired, attachment.net);
    let network = desired.networks.get(&attachment.net);
    network
        .and_then(|network| network.mtu)
        .map_or(mtu, |bound| mtu.min(bound.into()))
}

fn attachment_pair(name: &str, attachment: &Attachment, interface: LinkName, mtu: u32) -> Pair {
    let addresses: BTreeSet<IpNetwork> = attachment.addresses.iter().copied().collect();
    let has_groups =
        interface.as_str() == FIRST_INTERFACE && addresses.iter().any(IpNetwork::is_ipv4);
    Pair {
        namespace: attachment.namespace.clone(),
        interface,
        node: node_end(mtu),
        task: End {
            mac: attachment.task_mac(name),
            mtu,
            up: true,
            sysctls: task_sysctls(&addresses),
            addresses,
            routes: group_routes().filter(|_| has_groups).collect(),
            ..End::default()
        },
    }
}

/// Routes for the multicast and broadcast of programs that name no interface. The default route leads out of all networks.
fn group_routes() -> impl Iterator<Item = Route> {
    let groups = [(Ipv4Addr::new(224, 0, 0, 0), 4), (Ipv4Addr::BROADCAST, 32)];
    groups.into_iter().filter_map(|(address, prefix)| {
        Some(Route {
            destination: IpNetwork::new(address.into(), prefix).ok()?,
            ..host_route(address.into())
        })
    })
}

fn gateway_pair(namespace: &Path, gateway: &Gateway, interface: LinkName, mtu: u32) -> Pair {
    let mac = gateway.task_mac(namespace);
    let bridge = gateway.bridge.map(IpAddr::V4);
    let addresses: BTreeSet<IpNetwork> = gateway
        .addresses
        .iter()
        .chain(&gateway.ingress)
        .copied()
        .map(IpNetwork::from)
        .collect();
    let mut task = End {
        mac,
        mtu,
        up: true,
        sysctls: task_sysctls(&addresses),
        neighbours: BTreeMap::from([(NEXT_HOP_V4, ROUTER_MAC), (NEXT_HOP_V6, ROUTER_MAC)]),
        addresses,
        ..End::default()
    };
    task.sysctls.insert("ipv4/rp_filter", "0".to_owned());
    task.neighbours.extend(bridge.map(|it| (it, ROUTER_MAC)));
    task.routes.extend(gateway.addresses.iter().map(|address| {
        let route = default_route(Route::MAIN, *address);
        Route {
            source: Some(*address),
            // Programs look for the host there.
            gateway: bridge.filter(|_| address.is_ipv4()).or(route.gateway),
            ..route
        }
    }));
    task.routes.extend(
        gateway
            .ingress
            .iter()
            .map(|address| default_route(INGRESS, *address)),
    );
    let node = End {
        addresses: bridge.map(IpNetwork::from).into_iter().collect(),
        routes: gateway.addresses.iter().copied().map(host_route).collect(),
        neighbours: gateway
            .addresses
            .iter()
            .map(|address| (*address, mac))
            .collect(),
        ..node_end(mtu)
    };
    Pair {
        namespace: namespace.to_owned(),
        interface,
        node,
        task,
    }
}

fn ingress_namespace(gateway: &Gateway) -> Namespace {
    let rule = |from: &IpAddr| Rule {
        from: *from,
        table: INGRESS,
        priority: INGRESS_PRIORITY,
    };
    Namespace {
        rules: gateway.ingress.iter().map(rule).collect(),
        // The kernel uses the stricter of this and the interface's own setting.
        sysctls: BTreeMap::from([("net/ipv4/conf/all/rp_filter".to_owned(), "0".to_owned())]),
    }
}

pub(super) fn node_end(mtu: u32) -> End {
    End {
        mac: ROUTER_MAC,
        mtu,
        up: true,
        sysctls: static_sysctls(),
        ..End::default()
    }
}

/// Disables router advertisements and automatic addresses.
fn static_sysctls() -> BTreeMap<&'static str, String> {
    BTreeMap::from([
        ("ipv6/accept_ra", "0".to_owned()),
        ("ipv6/addr_gen_mode", "1".to_owned()),
    ])
}

pub(super) fn task_sysctls(addresses: &BTreeSet<IpNetwork>) -> BTreeMap<&'static str, String> {
    let mut sysctls = static_sysctls();
    // A new address in the same subnet is a secondary one, which the kernel would delete with the old one.
    sysctls.insert("ipv4/promote_secondaries", "1".to_owned());
    if addresses.iter().any(IpNetwork::is_ipv6) {
        sysctls.insert("ipv6/disable_ipv6", "0".to_owned());
    }
    sysctls
}

/// The default route for the address family of `like`.
fn default_route(table: u32, like: IpAddr) -> Route {
    let (any, gateway): (IpAddr, IpAddr) = match like {
        IpAddr::V4(_) => (Ipv4Addr::UNSPECIFIED.into(), NEXT_HOP_V4),
        IpAddr::V6(_) => (Ipv6Addr::UNSPECIFIED.into(), NEXT_HOP_V6),
    };
    let destination = IpNetwork::new(any, 0).expect("zero is a prefix length of both families");
    Route {
        table,
        destination,
        gateway: Some(gateway),
        source: None,
    }
}

fn host_route(address: IpAddr) -> Route {
    Route {
        table: Route::MAIN,
        destination: address.into(),
        gateway: None,
        source: None,
    }
}
