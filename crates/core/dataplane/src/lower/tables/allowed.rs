//! The `allowed` map: clients that may connect to published ports, and blocked ones.

use std::borrow::Borrow;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use abi::{AllowedKey, PublishedKey, Rate, service_flag};
use ipnetwork::IpNetwork;
use model::steering::Handover;

use super::published_key;
use crate::desired::{Desired, Published, Service};

/// The client lists of all ports, and that of the node.
pub(super) fn lower(desired: &Desired) -> BTreeSet<AllowedKey> {
    let ports = desired.published.iter();
    let keys = ports.flat_map(|(it, service)| list(published_key(it), &service.from));
    keys.chain(of_node(desired)).collect()
}

/// The client list of the node, and the blocked clients.
pub(crate) fn of_node(desired: &Desired) -> impl Iterator<Item = AllowedKey> {
    let any: [IpAddr; 2] = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()];
    any.into_iter().flat_map(|any| {
        let port = |protocol| PublishedKey::on_any(&any.into(), 0, protocol);
        let blocked = list(port(PublishedKey::BLOCKED), &desired.blocked);
        list(port(0), &desired.ingress_from).chain(blocked)
    })
}

fn list(
    port: PublishedKey,
    prefixes: impl IntoIterator<Item = impl Borrow<IpNetwork>>,
) -> impl Iterator<Item = AllowedKey> {
    let own = prefixes
        .into_iter()
        .filter(move |it| it.borrow().is_ipv4() == port.address.is_v4());
    own.map(move |prefix| key(port, prefix.borrow()))
}

pub(crate) fn key(port: PublishedKey, prefix: &IpNetwork) -> AllowedKey {
    // An IPv4 address is stored as an IPv4-mapped IPv6 address.
    let family_bits = if prefix.is_ipv4() { 32 } else { 128 };
    AllowedKey {
        bits: AllowedKey::BITS - family_bits + u32::from(prefix.prefix()),
        port,
        client: prefix.network().into(),
    }
}

/// Flags for the client lists, the rate, the handover and the firewall that the programs must check.
pub(super) fn flags(desired: &Desired, published: &Published, service: &Service) -> u32 {
    let mut flags = service.rate.map_or(0, Rate::flags);
    flags |= match service.handover {
        None => 0,
        Some(Handover::Active) => service_flag::SHARED,
        Some(Handover::Standby) => service_flag::SHARED | service_flag::STANDBY,
    };
    if service.obeys_firewall {
        flags |= service_flag::FIREWALLED;
    }
    if !desired.blocked.is_empty() {
        flags |= service_flag::BLOCKS;
    }
    if !desired.ingress_from.is_empty() {
        flags |= service_flag::NODE_FILTERED;
    }
    if !service.from.is_empty() {
        flags |= service_flag::FILTERED;
        if !published.address.is_unspecified() {
            flags |= service_flag::ADDRESSED;
        }
        if service.is_forwarded && !service.from.iter().any(|it| it.contains(desired.address)) {
            flags |= service_flag::NOT_FOR_NODE;
        }
    }
    flags
}
