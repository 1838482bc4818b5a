//! IP prefixes that a host uses for something else than netd's networks.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use ipnetwork::{IpNetwork, IpNetworkError};

use crate::Family;
use crate::subnet::{is_reserved_range, overlap};

/// The largest TCP segment between the daemons of two nodes: it fits a packet of 1,280 bytes in IPv6.
pub const CONTROL_SEGMENT: u32 = 1220;

/// Maximum number of prefixes. Of more only private ones are kept, widened until they fit: a router knows all others.
const MAX_PREFIXES: usize = 128;
/// By how many bits prefixes are widened at a time.
const WIDENING: u8 = 4;
/// Whole ranges of private addresses: RFC 1918, RFC 6598 and RFC 4193.
const PRIVATE: [(IpAddr, u8); 6] = [
    (IpAddr::V4(Ipv4Addr::new(10, 0, 0, 0)), 8),
    (IpAddr::V4(Ipv4Addr::new(172, 16, 0, 0)), 12),
    (IpAddr::V4(Ipv4Addr::new(192, 168, 0, 0)), 16),
    (IpAddr::V4(Ipv4Addr::new(100, 64, 0, 0)), 10),
    (IpAddr::V6(Ipv6Addr::new(0xfc00, 0, 0, 0, 0, 0, 0, 0)), 7),
    (IpAddr::V6(Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, 0)), 8),
];

/// The prefixes of a host's addresses, routes and resolvers, merged where that loses nothing.
///
/// Default routes are left out, and so are routes that are as wide. A route to a whole range of private addresses, as
/// companies announce them, tells that part of the range is in use, but not which: [`Self::overlapping`] counts it,
/// [`Self::conflicting`] does not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostNetworks(Vec<IpNetwork>);

impl HostNetworks {
    /// Merges prefixes, of which there may be any number.
    pub fn new(prefixes: impl IntoIterator<Item = IpNetwork>) -> Self {
        let prefixes = prefixes.into_iter().filter(|it| is_specific(*it));
        let mut prefixes = merge(prefixes.map(|it| widen(it, it.prefix())).collect());
        if prefixes.len() > MAX_PREFIXES {
            prefixes.retain(|it| ranges().any(|range| overlap(*it, range)));
        }
        while prefixes.len() > MAX_PREFIXES {
            let longest = |family| {
                let of_family = prefixes
                    .iter()
                    .filter(|it| Family::of_subnet(**it) == family);
                of_family.map(IpNetwork::prefix).max().unwrap_or_default()
            };
            let limits = Family::ALL.map(|it| longest(it).saturating_sub(WIDENING).max(8));
            let limit = |it: IpNetwork| limits[usize::from(it.is_ipv6())].min(it.prefix());
            prefixes = merge(prefixes.iter().map(|it| widen(*it, limit(*it))).collect());
        }
        Self(prefixes)
    }

    /// The prefixes in ascending order, IPv4 first.
    pub fn iter(&self) -> impl Iterator<Item = IpNetwork> {
        self.0.iter().copied()
    }

    /// The longest prefix that has an address in common with a subnet.
    #[must_use]
    pub fn overlapping(&self, subnet: IpNetwork) -> Option<IpNetwork> {
        let overlapping = self.iter().filter(|it| overlap(*it, subnet));
        overlapping.max_by_key(IpNetwork::prefix)
    }

    /// The longest prefix that shows that a subnet is in use. A route to a whole private range around it does not.
    #[must_use]
    pub fn conflicting(&self, subnet: IpNetwork) -> Option<IpNetwork> {
        let prefix = self.overlapping(subnet)?;
        let is_vague = is_private_range(prefix) && prefix.prefix() < subnet.prefix();
        (!is_vague).then_some(prefix)
    }
}

impl fmt::Display for HostNetworks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, prefix) in self.0.iter().enumerate() {
            let comma = if index == 0 { "" } else { "," };
            write!(f, "{comma}{prefix}")?;
        }
        Ok(())
    }
}

impl FromStr for HostNetworks {
    type Err = IpNetworkError;

    /// Reads what [`Display`](fmt::Display) writes.
    fn from_str(text: &str) -> Result<Self, IpNetworkError> {
        let prefixes = text.split(',').filter(|it| !it.is_empty());
        prefixes.map(str::parse).collect::<Result<_, _>>().map(Self)
    }
}

/// Whether a prefix covers a whole range of private addresses.
#[must_use]
pub fn is_private_range(prefix: IpNetwork) -> bool {
    let is_covered =
        |range: IpNetwork| prefix.prefix() <= range.prefix() && prefix.contains(range.network());
    ranges().any(is_covered)
}

/// Whether packets to an address may cross the Internet. All addresses are public except those of RFC 1918, 100.64.0.0/10
/// and 198.18.0.0/15, and unique local, link-local, loopback and unspecified ones.
#[must_use]
pub fn is_public(address: IpAddr) -> bool {
    let address = address.to_canonical();
    let is_local = match address {
        IpAddr::V4(v4) => v4.is_link_local() || matches!(v4.octets(), [198, 18 | 19, ..]),
        IpAddr::V6(v6) => v6.is_unicast_link_local(),
    };
    let is_private = ranges().any(|range| range.contains(address));
    !(is_local || is_private || address.is_loopback() || address.is_unspecified())
}

fn ranges() -> impl Iterator<Item = IpNetwork> {
    let ranges = PRIVATE.into_iter();
    ranges.filter_map(|(address, length)| IpNetwork::new(address, length).ok())
}

/// Whether a prefix says anything about the host's site: default routes do not, nor do two halves of one, and no
/// network has loopback, link-local or multicast addresses.
fn is_specific(prefix: IpNetwork) -> bool {
    let least = match Family::of_subnet(prefix) {
        Family::V4 => 8,
        Family::V6 => 7,
    };
    prefix.prefix() >= least && !is_reserved_range(prefix)
}

fn widen(prefix: IpNetwork, length: u8) -> IpNetwork {
    let wider = IpNetwork::new(prefix.ip(), length);
    let network = wider.and_then(|it| IpNetwork::new(it.network(), length));
    network.unwrap_or(prefix)
}

/// Drops prefixes that are part of others, and joins halves. Whole private ranges tell too little to replace others.
fn merge(mut prefixes: Vec<IpNetwork>) -> Vec<IpNetwork> {
    // A prefix comes before those within it.
    prefixes.sort_by_key(|it| (it.is_ipv6(), it.network(), it.prefix()));
    let mut merged: Vec<IpNetwork> = Vec::new();
    let mut ranges: Vec<IpNetwork> = Vec::new();
    for prefix in prefixes {
        if is_private_range(prefix) {
            ranges.push(prefix);
        } else if !merged.last().is_some_and(|last| overlap(*last, prefix)) {
            merged.push(prefix);
            while let [.., first, second] = merged[..]
                && let Some(whole) = joined(first, second)
            {
                merged.truncate(merged.len() - 2);
                merged.push(whole);
            }
        }
    }
    merged.extend(ranges);
    merged.sort_by_key(|it| (it.is_ipv6(), it.network(), it.prefix()));
    merged.dedup();
    merged
}

/// The prefix of which these two are the halves. It never is a whole private range, which would tell less.
fn joined(first: IpNetwork, second: IpNetwork) -> Option<IpNetwork> {
    let length = first.prefix().checked_sub(1)?;
    let whole = widen(first, length);
    let is_whole = first.prefix() == second.prefix() && whole == widen(second, length);
    (is_whole && is_specific(whole) && !is_private_range(whole)).then_some(whole)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn addresses_are_public_outside_the_private_and_local_ranges() {
        let private = "10.0.0.0 10.255.255.255 172.16.0.0 172.31.255.255 192.168.0.0 192.168.255.255 100.64.0.0 \
            100.127.255.255 198.18.0.0 198.19.255.255 169.254.0.1 127.0.0.1 0.0.0.0 fc00::1 fdff::1 fe80::1 febf::1 ::1 :: \
            ::ffff:10.0.0.1";
        let public = "9.255.255.255 11.0.0.0 172.15.255.255 172.32.0.0 192.167.255.255 192.169.0.0 100.63.255.255 \
            100.128.0.0 198.17.255.255 198.20.0.0 169.255.0.1 192.0.2.1 203.0.113.1 2001:db8::1 fbff::1 fe00::1 \
            ::ffff:203.0.113.1";
        for (addresses, expected) in [(private, false), (public, true)] {
            for address in addresses.split_whitespace() {
                assert_eq!(is_public(address.parse().unwrap()), expected, "{address}");
            }
        }
    }

    fn host(prefixes: &str) -> HostNetworks {
        HostNetworks::new(prefixes.split(' ').map(|it| it.parse().unwrap()))
    }

    fn at(subnet: &str) -> IpNetwork {
        subnet.parse().unwrap()
    }

    #[test]
    fn what_is_part_of_another_prefix_or_half_of_one_is_merged() {
        let merged = host("192.0.2.9/24 192.0.2.9/32 198.51.100.0/25 198.51.100.128/25 fd00::1/64");
        assert_eq!(merged.to_string(), "192.0.2.0/24,198.51.100.0/24,fd00::/64");
        assert_eq!(merged.to_string().parse(), Ok(merged));
        assert_eq!("".parse(), Ok(HostNetworks::default()));
    }

    #[test]
    fn default_routes_and_addresses_that_no_network_has_say_nothing() {
        let merged = host(
            "0.0.0.0/0 0.0.0.0/1 128.0.0.0/1 127.0.0.1/8 169.254.0.0/16 ::/0 2000::/3 fe80::/64",
        );
        assert_eq!(merged, HostNetworks::default());
    }

    #[test]
    fn a_route_to_a_whole_private_range_says_less_than_one_to_a_part() {
        let merged = host("10.0.0.0/8 10.9.0.2/32 172.16.0.0/13");
        assert_eq!(merged.to_string(), "10.0.0.0/8,10.9.0.2/32,172.16.0.0/13");
        assert_eq!(
            merged.overlapping(at("10.1.0.0/24")),
            Some(at("10.0.0.0/8"))
        );
        assert_eq!(merged.conflicting(at("10.1.0.0/24")), None);
        assert_eq!(
            merged.conflicting(at("10.9.0.0/24")),
            Some(at("10.9.0.2/32"))
        );
        assert_eq!(
            merged.conflicting(at("172.17.0.0/24")),
            Some(at("172.16.0.0/13"))
        );
        assert_eq!(merged.conflicting(at("192.168.0.0/24")), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(tier::quick_or_full(12, 256)))]

        #[test]
        fn few_prefixes_cover_any_number(addresses in proptest::collection::vec(any::<[u8; 4]>(), 0..2000)) {
            let prefixes = addresses.iter().map(|it| IpNetwork::from(IpAddr::from(*it)));
            let prefixes: Vec<_> = prefixes.filter(|it| is_specific(*it)).collect();
            let private = addresses.iter().map(|[_, b, c, d]| [10, *b, *c, *d]);
            let private = private.map(|it| IpNetwork::from(IpAddr::from(it)));
            let private: Vec<_> = private.collect();
            let merged = HostNetworks::new(prefixes.into_iter().chain(private.clone()));
            prop_assert!(merged.0.len() <= MAX_PREFIXES);
            for prefix in private {
                prop_assert!(merged.overlapping(prefix).is_some(), "{prefix}");
            }
        }
    }
}
