//! The floating addresses of format 9. Their exposure followed from the nodes; now they store the services that they forward.

use std::collections::BTreeSet;
use std::net::IpAddr;

use model::edge::{ForwardedPorts, Forwards};

use crate::draft::Draft;
use crate::object::{Edge, FloatingAddress, Node, Service};
use crate::state::State;

/// Stores what each address exposes.
pub(super) fn migrate(draft: &mut Draft) {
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
///
/// Such an address forwards its `ports` to each service that has a task on an eligible node, or that may have one by its `places`.
/// Its holder answers on all ports of its own tasks, which goes beyond that unless the address forwards all ports.
fn forwards(state: &State, address: IpAddr, floating: &FloatingAddress) -> Forwards {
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
    let has_all_ports = floating.ports == ForwardedPorts::All;
    let mut forwards = Forwards {
        has_holder_ports: !has_all_ports,
        ..Forwards::default()
    };
    for service in state.all::<Service>() {
        let name = service.spec.name.as_str();
        let may_run_on = |node: &&str| match floating.places.get(name) {
            Some(Some(names)) => names.contains(*node),
            Some(None) => true,
            None => false,
        };
        let is_public = || {
            let tasks = state.tasks_of(service.id).filter(|task| task.is_wanted());
            let mut nodes = tasks.filter_map(|task| state.get::<Node>(task.node?));
            eligible.iter().any(may_run_on)
                || nodes.any(|node| eligible.contains(node.description.hostname.as_str()))
        };
        let mut ports = BTreeSet::from_iter(service.host_ports());
        let has_ports = !ports.is_empty();
        ports.retain(|port| floating.ports.listed().contains(port));
        if (has_all_ports && has_ports || !ports.is_empty()) && is_public() {
            forwards.services.insert(name.to_owned(), ports);
        }
    }
    forwards
}
