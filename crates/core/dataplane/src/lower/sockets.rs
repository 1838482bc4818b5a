//! The `netns` map, which the socket hooks use.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;

use abi::{Netns, NetnsNetwork, netns_network};

use super::tables::by_family;
use super::{Facts, node};
use crate::desired::{Attachment, Desired};

/// An entry for every namespace with a known cookie.
pub(super) fn lower(desired: &Desired, facts: &Facts) -> BTreeMap<u64, Netns> {
    let gateways = desired.gateways.keys();
    let mut by_namespace: BTreeMap<&Path, Vec<&Attachment>> = gateways
        .map(|namespace| (namespace.as_path(), Vec::new()))
        .collect();
    for attachment in desired.attachments.values() {
        by_namespace
            .entry(&attachment.namespace)
            .or_default()
            .push(attachment);
    }
    let task = |(path, attachments): (&Path, Vec<&Attachment>)| {
        let mut namespace = task(desired, attachments);
        if let Some(resolver) = desired.resolvers.get(path) {
            namespace.resolver_udp = resolver.udp;
            namespace.resolver_tcp = resolver.tcp;
        }
        Some((*facts.cookies.get(path)?, namespace))
    };
    let mut namespaces: BTreeMap<u64, Netns> = by_namespace.into_iter().filter_map(task).collect();
    namespaces.extend(facts.cookie.zip(node::netns(desired)));
    namespaces
}

fn task(desired: &Desired, mut attachments: Vec<&Attachment>) -> Netns {
    // Sort eth2 before eth10.
    attachments.sort_by_key(|it| (it.interface.len(), &it.interface));
    let mut namespace = Netns::default();
    for (slot, attachment) in namespace.networks.iter_mut().zip(attachments) {
        let by_socket = desired
            .networks
            .get(&attachment.net)
            .is_none_or(|network| network.socket_lb);
        let addresses: Vec<IpAddr> = attachment.addresses.iter().map(|it| it.ip()).collect();
        let (v4, v6) = by_family(&addresses);
        *slot = NetnsNetwork {
            net: attachment.net,
            flags: if by_socket {
                0
            } else {
                netns_network::PER_PACKET
            },
            v4,
            v6,
        };
    }
    namespace
}

#[cfg(test)]
mod tests {

    use abi::NetId;

    use super::*;

    fn attachment(net: u32, interface: &str) -> Attachment {
        Attachment {
            namespace: "/run/netns/a".into(),
            interface: interface.to_owned(),
            net: NetId(net),
            addresses: Vec::new(),
            mac: None,
        }
    }

    #[test]
    fn networks_are_sorted_by_interface_and_limited() {
        let all: Vec<Attachment> = (0..12)
            .map(|number| attachment(100 + number, &format!("eth{number}")))
            .collect();
        let desired = Desired::empty(IpAddr::from([192, 0, 2, 1]));
        let namespace = task(&desired, all.iter().rev().collect());
        let nets: Vec<u32> = namespace.networks.iter().map(|it| it.net.0).collect();
        assert_eq!(nets, [100, 101, 102, 103, 104, 105, 106, 107]);
    }
}
