//! The floating addresses of format 9. Their exposure followed from the nodes; now they store the services that they forward.

use std::collections::BTreeSet;
use std::net::IpAddr;

use model::edge::{ForwardedPorts, Forwards, HostService};

use crate::draft::Draft;
use crate::object::{Edge, FloatingAddress, Node, Service};
use crate::state::State;

/// Stores what each address exposes, when the format has been raised.
pub(crate) fn migrate(draft: &mut Draft) {
    let Some(edge) = draft.get::<Edge>(Edge::ID) else {
        return;
    };
    let mut addresses = edge.addresses.clone();
    for (address, floating) in &mut addresses {
        if floating.forwards.is_none() {
            floating.forwards = Some(forwards(draft, *address, floating));
            floating.ports = ForwardedPorts::Unset;
            floating.places.clear();
            floating.connected.clear();
        }
    }
    if addresses != edge.addresses {
        draft.change(Edge::ID, |edge: &mut Edge| edge.addresses = addresses);
    }
}

/// The services that an address without that record exposes.
pub(crate) fn forwards(state: &State, address: IpAddr, floating: &FloatingAddress) -> Forwards {
    let has_subnet = |node: &Node| {
        let networks = node.description.host_networks();
        networks.is_some_and(|networks| networks.overlapping(address.into()).is_some())
    };
    let is_routed = floating.is_on_all || !state.all::<Node>().any(|node| has_subnet(node));
    let has_interface = |node: &Node| {
        floating.connected.contains(&node.id)
            || floating.interface.is_none() && (is_routed || has_subnet(node))
    };
    let eligible = state
        .all::<Node>()
        .filter(|node| floating.admits(node) && has_interface(node));
    let eligible = BTreeSet::from_iter(eligible.map(|node| node.description.hostname.as_str()));
    let services = state.all::<Service>().filter_map(|service| {
        let ports = Vec::from_iter(service.host_ports());
        let tasks = state.tasks_of(service.id).filter(|task| task.is_wanted());
        let nodes = tasks.filter_map(|task| state.get::<Node>(task.node?));
        (!ports.is_empty()).then(|| HostService {
            name: service.spec.name.as_str(),
            ports,
            nodes: nodes
                .map(|node| node.description.hostname.as_str())
                .collect(),
        })
    });
    Forwards::of_format_9(&floating.ports, &floating.places, &eligible, services)
}
