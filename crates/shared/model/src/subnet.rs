//! Limits of subnets and other settings of networks, for specifications and topologies alike.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnetwork::{IpNetwork, Ipv4Network, Ipv6Network};

use crate::{Family, NetworkName};

/// Prefix lengths of a node's IPv4 gateway block. A narrow block is the node's alone, as all releases demand.
pub const NARROW_GATEWAY_PREFIX: u8 = 24;
/// A wide one may overlap the blocks of other nodes, since gateway addresses never leave their node. So a node can widen
/// its block around the addresses that its tasks have.
pub const WIDE_GATEWAY_PREFIX: u8 = 22;

/// The number of tasks that an IPv4 gateway block has addresses for.
#[must_use]
pub const fn gateway_capacity(prefix: u8) -> usize {
    (1 << (32 - prefix)) - 3
}

/// See [`WIDE_GATEWAY_PREFIX`].
#[must_use]
pub fn is_wide_gateway(block: IpNetwork) -> bool {
    block.is_ipv4() && block.prefix() == WIDE_GATEWAY_PREFIX
}

/// A value that no network can have.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NetworkError {
    /// A network with the name by which listings know the ingress network.
    #[error("`{name}` is reserved for the ingress network: take another name")]
    ReservedName { name: NetworkName },
    /// An MTU that a network cannot have.
    #[error("an MTU of {number} is outside of {least} to 65485 bytes")]
    BadMtu { number: i64, least: u16 },
    /// A subnet with bits set that belong to its hosts.
    #[error("`{given}` is not a subnet: its first address is {network}")]
    HostBits {
        given: IpNetwork,
        network: IpNetwork,
    },
    /// A subnet without room for a gateway and a task.
    #[error("{subnet} is too small: a subnet has at most {longest} bits of prefix here")]
    TooSmall { subnet: IpNetwork, longest: u8 },
    /// A subnet of addresses that no task can have.
    #[error("{subnet} overlaps {reserved}, whose addresses are not for tasks")]
    Reserved {
        subnet: IpNetwork,
        reserved: IpNetwork,
    },
    /// Two subnets, blocks, pools or addresses of one family where one is possible.
    #[error("a second {family} {thing}: one of each family is possible")]
    SecondOfFamily { family: Family, thing: &'static str },
    /// A data path port outside of what Docker's `--data-path-port` takes.
    #[error("{number}: the data path port is a number from 1024 to 49151")]
    BadDataPathPort { number: i64 },
}

/// Where gateway addresses come from unless the topology says otherwise.
const DEFAULT_POOLS: [(IpAddr, u8); 2] = [
    (IpAddr::V4(Ipv4Addr::new(172, 30, 0, 0)), 16),
    (
        IpAddr::V6(Ipv6Addr::new(0xfd00, 0x6e65, 0x7464, 0, 0, 0, 0, 0)),
        48,
    ),
];

/// Largest MTU: 65,535 less the 50 bytes of VXLAN over IPv4.
const LARGEST_MTU: u16 = 65_485;

/// The default pools of gateway addresses.
pub fn default_pools() -> impl Iterator<Item = IpNetwork> {
    let pools = DEFAULT_POOLS.into_iter();
    pools.filter_map(|(address, prefix)| IpNetwork::new(address, prefix).ok())
}

/// Ranges that no network can have: those with a meaning of their own, and those that tasks' ways out come
/// from unless a topology says otherwise.
pub fn kept_ranges() -> impl Iterator<Item = IpNetwork> {
    reserved().into_iter().chain(default_pools())
}

/// Addresses that no machine or task can have.
pub fn reserved() -> [IpNetwork; 8] {
    const fn v4(a: u8, b: u8, prefix: u8) -> IpNetwork {
        match Ipv4Network::new_checked(Ipv4Addr::new(a, b, 0, 0), prefix) {
            Some(range) => IpNetwork::V4(range),
            None => panic!("the prefix is at most 32"),
        }
    }
    const fn v6(first: u16, sixth: u16, prefix: u8) -> IpNetwork {
        match Ipv6Network::new_checked(Ipv6Addr::new(first, 0, 0, 0, 0, sixth, 0, 0), prefix) {
            Some(range) => IpNetwork::V6(range),
            None => panic!("the prefix is at most 128"),
        }
    }
    const RANGES: [IpNetwork; 8] = [
        v4(0, 0, 8),
        v4(127, 0, 8),
        v4(169, 254, 16),
        v4(224, 0, 3),
        v6(0, 0, 96),
        v6(0, 0xffff, 96),
        v6(0xfe80, 0, 10),
        v6(0xff00, 0, 8),
    ];
    RANGES
}

/// Whether no machine or task can have an address of the range.
pub fn is_reserved_range(range: IpNetwork) -> bool {
    let mut reserved = reserved().into_iter();
    reserved.any(|it| it.contains(range.network()) && it.prefix() <= range.prefix())
}

/// Why a range can be no subnet, if it cannot.
pub fn fault(given: IpNetwork) -> Option<NetworkError> {
    let longest = longest_prefix(Family::of_subnet(given));
    if given.prefix() > longest {
        return Some(NetworkError::TooSmall {
            subnet: given,
            longest,
        });
    }
    if given.ip() != given.network() {
        let network = IpNetwork::new(given.network(), given.prefix()).ok()?;
        return Some(NetworkError::HostBits { given, network });
    }
    let reserved = reserved()
        .into_iter()
        .find(|range| overlap(*range, given))?;
    Some(NetworkError::Reserved {
        subnet: given,
        reserved,
    })
}

/// Longest prefix of a subnet: room for its own address, the network's and one task's.
const fn longest_prefix(family: Family) -> u8 {
    family.bits() - 2
}

/// Whether two ranges have an address in common.
pub fn overlap(a: IpNetwork, b: IpNetwork) -> bool {
    a.contains(b.network()) || b.contains(a.network())
}

/// Whether a network can have an MTU.
pub fn check_mtu(number: i64, has_v6: bool) -> Result<u16, NetworkError> {
    let least = if has_v6 { 1280 } else { 576 };
    u16::try_from(number)
        .ok()
        .filter(|mtu| (least..=LARGEST_MTU).contains(mtu))
        .ok_or(NetworkError::BadMtu { number, least })
}
