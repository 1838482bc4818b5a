//! Selects the subnets and nodes for routing without encapsulation: pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use abi::NetId;
use ipnetwork::IpNetwork;

use super::encapsulation::{check_decapsulation, native_next_hop};
use super::encryption::OverlayMtu;
use super::{Facts, underlay};
use crate::desired::{Desired, Encapsulation};
use crate::names::LinkName;

/// The candidates for routing; probes decide among them. Empty without the setting.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Routing {
    /// Each with its network and its gateway address.
    pub(crate) subnets: BTreeMap<IpNetwork, (NetId, IpAddr)>,
    /// The subnets that do not tell their network from another, or from the underlay; each with its network's name.
    pub(crate) ambiguous: Vec<(IpNetwork, String)>,
    /// All other nodes, with their uplinks if they are on its segment.
    pub(crate) nodes: BTreeMap<IpAddr, Option<LinkName>>,
    /// Length of a probe in bytes.
    pub(crate) mtu: u32,
}

pub(crate) fn lower(desired: &Desired, facts: &Facts) -> Routing {
    if desired.encapsulation != Encapsulation::Routed {
        return Routing::default();
    }
    let own = facts
        .uplinks
        .values()
        .flat_map(|it| &it.addresses)
        .chain(&facts.loopback.addresses);
    let hosts = own
        .chain(&desired.vteps)
        .chain(&desired.floating)
        .copied()
        .collect();
    let receives = check_decapsulation(desired, facts).is_ok();
    let node = |it: &IpAddr| {
        (
            *it,
            segment(desired, facts, *it).filter(|_| receives).cloned(),
        )
    };
    Routing {
        nodes: desired.vteps.iter().map(node).collect(),
        mtu: underlay(desired, facts).map_or(0, |it| OverlayMtu::of(desired, &it).plain),
        ..subnets(desired, &hosts)
    }
}

/// The uplink on which the programs reach a node without a router.
pub(crate) fn segment<'a>(
    desired: &Desired,
    facts: &'a Facts,
    node: IpAddr,
) -> Option<&'a LinkName> {
    let hop = native_next_hop(desired, facts, node).ok()?;
    // Connection tracking there would see one direction only, and take replies for invalid.
    (hop.address == node && !facts.uplinks.get(&hop.link)?.has_netfilter).then_some(&hop.link)
}

fn subnets(desired: &Desired, hosts: &BTreeSet<IpAddr>) -> Routing {
    let networks = desired.networks.iter();
    let mut all = Vec::from_iter(networks.flat_map(|(net, it)| {
        it.subnets
            .iter()
            .map(|(subnet, gateway)| (*subnet, *net, *gateway))
    }));
    // Prefixes are nested or disjoint, so in this order each is followed by those inside it.
    all.sort_by_key(|(it, ..)| (it.network(), it.prefix()));
    let (mut routing, mut rest) = (Routing::default(), &all[..]);
    while let Some((outer, ..)) = rest.first() {
        let nested;
        (nested, rest) =
            rest.split_at(rest.partition_point(|(it, ..)| outer.contains(it.network())));
        let has_host = hosts
            .range(outer.network()..)
            .next()
            .is_some_and(|it| outer.contains(*it));
        for &(subnet, net, gateway) in nested {
            if desired.ingress == Some(net) || desired.encryption.networks.contains_key(&net) {
                continue;
            }
            if has_host || nested.len() > 1 {
                routing
                    .ambiguous
                    .push((subnet, desired.networks[&net].name.clone()));
            } else {
                routing.subnets.insert(subnet, (net, gateway));
            }
        }
    }
    routing
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::desired::{EncryptedTraffic, Network};

    #[test]
    fn only_subnets_that_name_one_plain_network_are_routed() {
        let mut desired = Desired::empty([10, 3, 0, 9].into());
        let all = "10.0.0.0/24 10.1.0.0/24 10.2.9.0/24 10.2.0.0/16 10.2.1.0/24 10.3.0.0/24 10.4.0.0/24 fd00::/64";
        for (text, number) in all.split(' ').zip(0..) {
            let subnet: IpNetwork = text.parse().unwrap();
            let network = Network {
                name: number.to_string(),
                subnets: vec![(subnet, subnet.ip())],
                mtu: None,
                socket_lb: true,
            };
            desired.networks.insert(NetId(number), network);
        }
        desired.ingress = Some(NetId(0));
        desired
            .encryption
            .networks
            .insert(NetId(1), EncryptedTraffic::Accepted);
        let routing = subnets(&desired, &[desired.address].into());
        assert_eq!(
            Vec::from_iter(routing.subnets.values().map(|it| it.0)),
            [NetId(6), NetId(7)]
        );
        assert_eq!(
            Vec::from_iter(routing.ambiguous.iter().map(|it| &it.1)),
            ["3", "4", "2", "5"]
        );
    }
}
