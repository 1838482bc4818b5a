//! Selects, for each node, whether the programs or the VXLAN device encapsulate packets: pure.

use std::collections::BTreeMap;
use std::net::IpAddr;

use abi::{Address, Vtep, vtep};

use super::ipsec::Ipsec;
use super::{Facts, fragmenter, underlay};
use crate::desired::{Desired, Encapsulation};
use crate::names::LinkName;
use crate::tables::{LinkRef, Linked};

/// The next hop to another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NextHop {
    /// The interface.
    pub(crate) link: LinkName,
    /// The neighbour: a router, or the other node.
    pub(crate) address: IpAddr,
    /// Whether the route encapsulates packets.
    pub(crate) is_encapsulating: bool,
    pub(crate) ipsec: Ipsec,
}

/// Link-layer type of an interface.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Medium {
    /// A physical or virtual Ethernet device, a veth, a bond, a VLAN or a bridge.
    Ethernet,
    /// Other Ethernet devices in software: macvlan, tap, tunnels.
    Layered,
    /// IP packets without a link-layer header: most tunnels.
    RawIp,
    /// Anything else.
    #[default]
    Other,
}

/// Reason for using the VXLAN device.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DeviceReason {
    #[error("the topology asks for it")]
    Configured,
    /// The host does not support encapsulation by programs.
    #[error("{0}")]
    Unsupported(String),
    #[error("no interface has the node's address")]
    NoUnderlay,
    #[error("there is no route")]
    NoRoute,
    #[error("{0} is not an uplink")]
    NoUplink(LinkName),
    #[error("{0} is on top of other devices, where the native carrier is not proven")]
    Layered(LinkName),
    #[error("{0} is not Ethernet")]
    NotEthernet(LinkName),
    #[error("an IPsec policy applies to the packets between this node and {0}")]
    Ipsec(IpAddr),
    #[error("the route to {0} encapsulates packets")]
    Encapsulating(IpAddr),
}

/// Whether the programs of this node decapsulate packets themselves.
pub(crate) fn check_decapsulation(desired: &Desired, facts: &Facts) -> Result<(), DeviceReason> {
    check_native(desired, facts)?;
    // Decapsulation before the IP stack would accept unencrypted packets that the IPsec policy
    // requires to be encrypted.
    let mut hops = facts.next_hops.iter();
    match hops.find(|(_, hop)| hop.ipsec.receiving) {
        Some((node, _)) => Err(DeviceReason::Ipsec(*node)),
        None => Ok(()),
    }
}

fn check_native(desired: &Desired, facts: &Facts) -> Result<(), DeviceReason> {
    if desired.encapsulation == Encapsulation::Device {
        return Err(DeviceReason::Configured);
    }
    facts.native.clone().map_err(DeviceReason::Unsupported)?;
    let underlay = underlay(desired, facts).map_err(|_| DeviceReason::NoUnderlay)?;
    let link = LinkName::new(&underlay.interface).ok_or(DeviceReason::NoUnderlay)?;
    if facts.loopback.name.as_ref() == Some(&link) {
        // With the address on loopback, packets arrive on the uplinks; `native_next_hop` checks
        // those.
        return Ok(());
    }
    check_medium(desired, facts, &link)
}

/// The next hop for packets that the programs encapsulate for `node`; otherwise the reason for
/// using the VXLAN device.
pub(crate) fn native_next_hop<'a>(
    desired: &Desired,
    facts: &'a Facts,
    node: IpAddr,
) -> Result<&'a NextHop, DeviceReason> {
    check_native(desired, facts)?;
    let hop = facts.next_hops.get(&node).ok_or(DeviceReason::NoRoute)?;
    if hop.ipsec.sending {
        return Err(DeviceReason::Ipsec(node));
    }
    if hop.is_encapsulating {
        return Err(DeviceReason::Encapsulating(node));
    }
    check_medium(desired, facts, &hop.link)?;
    Ok(hop)
}

fn check_medium(desired: &Desired, facts: &Facts, link: &LinkName) -> Result<(), DeviceReason> {
    let uplink = facts.uplinks.get(link);
    let uplink = uplink.ok_or_else(|| DeviceReason::NoUplink(link.clone()))?;
    match uplink.medium {
        Medium::Ethernet => Ok(()),
        Medium::Layered if desired.encapsulation == Encapsulation::Native => Ok(()),
        Medium::Layered => Err(DeviceReason::Layered(link.clone())),
        Medium::RawIp | Medium::Other => Err(DeviceReason::NotEthernet(link.clone())),
    }
}

/// Slot 0 of `vteps`.
fn own(desired: &Desired, facts: &Facts) -> Linked<Vtep> {
    let is_native = check_decapsulation(desired, facts).is_ok();
    let has_networks = !desired.encryption.networks.is_empty();
    let tunnel = facts.encrypted.filter(|_| is_native && has_networks);
    let flags = [
        (is_native, vtep::NATIVE),
        (is_native && facts.loopback.is_open, vtep::LOOPBACK),
        (has_networks, vtep::ENCRYPTED),
        (tunnel == Some(Medium::RawIp), vtep::RAW_TUNNEL),
    ];
    Linked {
        link: tunnel.map(|_| LinkRef::Named(facts.names.encrypted())),
        value: Vtep {
            address: desired.address.into(),
            next_hop: fragmenter::block(desired, facts)
                .map_or(Address::UNSPECIFIED, |it| IpAddr::V4(it).into()),
            flags: flags
                .iter()
                .filter_map(|(is_set, flag)| is_set.then_some(flag))
                .sum(),
            ..Vtep::default()
        },
    }
}

/// Computes the `vteps` map from the node numbers.
pub(super) fn lower(
    desired: &Desired,
    facts: &Facts,
    numbers: &BTreeMap<u32, Address>,
) -> BTreeMap<u32, Linked<Vtep>> {
    let value = |(number, address): (&u32, &Address)| {
        let hop = facts.next_hops.get(&IpAddr::from(*address));
        let is_plain = hop.is_some_and(|it| !it.ipsec.sending && !it.is_encapsulating);
        let device = Vtep {
            address: *address,
            flags: if is_plain && !address.is_v4() {
                vtep::PLAIN_ROUTE
            } else {
                0
            },
            ..Vtep::default()
        };
        let native = Vtep {
            flags: vtep::NATIVE,
            ..device
        };
        let by_device = Linked {
            link: None,
            value: device,
        };
        let vtep = if *number == 0 {
            Ok(own(desired, facts))
        } else {
            native_next_hop(desired, facts, (*address).into()).map(|hop| Linked {
                link: Some(LinkRef::Named(hop.link.clone())),
                value: Vtep {
                    next_hop: hop.address.into(),
                    ..native
                },
            })
        };
        (*number, vtep.unwrap_or(by_device))
    };
    numbers.iter().map(value).collect()
}

#[cfg(test)]
mod tests;
