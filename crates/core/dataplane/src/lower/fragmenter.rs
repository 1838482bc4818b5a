//! The veth pair at which the kernel fragments VXLAN for IPv6: see [`abi::fragmenter`].

use std::net::{IpAddr, Ipv4Addr};

use abi::fragmenter::{MTU, NEXT_HOP, PREFIX, SOURCE};
use abi::{Iface, NetId, ROUTER_MAC, iface};
use ipnetwork::IpNetwork;

use super::{Facts, node};
use crate::desired::Desired;
use crate::kernel_state::{End, Pair, Route};
use crate::names::{LinkName, mac_of};
use crate::tables::LinkRef;

/// The routing table that comes before all rules of the host. A VPN's default route must not get the unencrypted packets.
const LOCAL_TABLE: u32 = 255;

/// The first address of the block; `None` if this node sends no VXLAN over IPv6. The encrypted underlay is IPv6.
pub(super) fn block(desired: &Desired, facts: &Facts) -> Option<Ipv4Addr> {
    (desired.address.is_ipv6() || !desired.encryption.networks.is_empty())
        .then(|| facts.names.fragmenter_block())
}

pub(super) fn pair(desired: &Desired, facts: &Facts) -> Option<(LinkName, Pair)> {
    let block = block(desired, facts)?;
    let address = |offset| IpAddr::from(Ipv4Addr::from_bits(block.to_bits() | offset));
    let route = Route {
        table: LOCAL_TABLE,
        destination: IpNetwork::new(block.into(), PREFIX).ok()?,
        gateway: Some(address(NEXT_HOP)),
        source: None,
    };
    // With this MTU the kernel turns IPv6 off, and has none of its settings.
    let near = End {
        mac: ROUTER_MAC,
        mtu: MTU,
        up: true,
        ..End::default()
    };
    let far = End {
        mac: mac_of(NetId::GATEWAY, "fragmenter"),
        addresses: [address(SOURCE).into()].into(),
        routes: [route].into(),
        neighbours: [(address(NEXT_HOP), ROUTER_MAC)].into(),
        ..near.clone()
    };
    let pair = Pair {
        namespace: node::NAMESPACE.into(),
        interface: facts.names.fragmenter_far(),
        node: near,
        task: far,
    };
    Some((facts.names.fragmenter(), pair))
}

/// The `ifaces` entry of the near end. It has no address, so it drops all that is not for the block.
pub(super) fn iface(desired: &Desired, facts: &Facts) -> Option<(LinkRef, Iface)> {
    let iface = Iface {
        flags: iface::FRAGMENTER,
        ..Iface::default()
    };
    block(desired, facts).map(|_| (LinkRef::Named(facts.names.fragmenter()), iface))
}
