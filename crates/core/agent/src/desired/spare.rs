//! Resources reserved for the host.

use dataplane::Desired;
use model::HostNetworks;
use model::persistent::Persistent as _;

/// Leaves a node without an address in the ingress network where its host uses the subnet for something else: the route
/// to the subnet would take packets from there. Only the host's own processes need that address.
pub(crate) fn spare(desired: &mut Desired, host: &HostNetworks) {
    let ingress = desired.ingress.and_then(|net| desired.networks.get(&net));
    let subnets = ingress.into_iter().flat_map(|it| &it.subnets);
    let subnets = subnets.map(|(subnet, _)| *subnet);
    let used: Vec<_> = subnets
        .filter(|it| host.conflicting(*it).is_some())
        .collect();
    if used.is_empty() {
        return;
    }
    let own = desired.address;
    desired.node_addresses.retain(|address, node| {
        *node != own || !used.iter().any(|subnet| subnet.contains(*address))
    });
}

#[cfg(test)]
mod tests {
    use dataplane::{NetId, Network};

    use super::*;

    #[test]
    fn the_host_keeps_what_it_uses() {
        let own = [192, 0, 2, 1].into();
        let network = Network {
            name: "ingress".to_owned(),
            subnets: vec![("10.0.0.0/24".parse().unwrap(), [10, 0, 0, 1].into())],
            mtu: None,
            socket_lb: true,
        };
        let addresses: [(std::net::IpAddr, std::net::IpAddr); 2] = [
            ([10, 0, 0, 2].into(), own),
            ([10, 0, 0, 3].into(), [192, 0, 2, 2].into()),
        ];
        let left = |prefix: &str| {
            let mut desired = Desired {
                ingress: Some(NetId(4096)),
                networks: [(NetId(4096), network.clone())].into_iter().collect(),
                node_addresses: addresses.into_iter().collect(),
                ..Desired::empty(own)
            };
            spare(&mut desired, &HostNetworks::new([prefix.parse().unwrap()]));
            desired.node_addresses.len()
        };
        assert_eq!(
            (left("10.0.0.7/32"), left("10.0.1.0/24"), left("10.0.0.0/8")),
            (1, 2, 2)
        );
    }
}
