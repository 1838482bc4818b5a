//! Addresses that the nodes' hosts use besides the cluster's networks.

use std::sync::Arc;

use ipnetwork::IpNetwork;

use crate::object::{Network, Node};
use crate::state::State;

/// All prefixes of a node's host, its underlay address included.
pub(crate) fn prefixes(node: &Node) -> Vec<IpNetwork> {
    let address = Some(node.status.address).filter(|it| !it.is_unspecified());
    let host = node.description.host_networks().unwrap_or_default();
    host.iter().chain(address.map(IpNetwork::from)).collect()
}

/// A node whose host uses addresses of a subnet, with the overlapping prefix.
pub(crate) fn user(state: &State, subnet: IpNetwork) -> Option<(Arc<Node>, IpNetwork)> {
    let mut nodes = state.all::<Node>();
    nodes.find_map(|node| Some((node.clone(), conflict(node, subnet)?)))
}

/// The prefix of a node's host that overlaps a subnet.
pub(crate) fn conflict(node: &Node, subnet: IpNetwork) -> Option<IpNetwork> {
    if subnet.contains(node.status.address) {
        return Some(node.status.address.into());
    }
    node.description.host_networks()?.conflicting(subnet)
}

impl Node {
    /// Advice for the operator about networks that overlap addresses of this node; empty if there are none.
    #[must_use]
    pub fn advice(&self, state: &State) -> String {
        let mut subnets = state
            .all::<Network>()
            .flat_map(|network| network.subnets.iter().map(move |subnet| (network, *subnet)));
        let found = subnets.find_map(|(network, subnet)| {
            let prefix = conflict(self, subnet)?;
            let is_own = subnet.contains(self.status.address);
            (is_own || network.spec.ingress).then_some((network, subnet, prefix, is_own))
        });
        let Some((network, subnet, prefix, is_own)) = found else {
            return String::new();
        };
        let name = &network.spec.name;
        let effect = if is_own {
            "it runs no tasks"
        } else {
            "processes of the host do not reach published ports"
        };
        format!(
            "its host uses {prefix}, and network {name} has {subnet}: {effect} until `netctl network update {name} \
             --subnet SUBNET` gives the network other addresses"
        )
    }
}
