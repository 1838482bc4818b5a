//! Selects services with direct server return, where backends' nodes reply with this node's source
//! address: pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::Facts;
use crate::desired::{Desired, Location, Service};
use crate::problem::{Problem, ProblemCode};

/// Result of the direct return test for a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DirectReturn {
    /// The reply arrived.
    Works,
    /// The reply was lost, although the node answers from its own address.
    Lost,
    /// The node does not answer at all.
    NoAnswer,
}

/// The other nodes that are to reply to clients directly.
pub(crate) fn nodes(desired: &Desired) -> BTreeSet<IpAddr> {
    let direct = desired.published.values().filter(|it| it.returns_direct);
    direct
        .flat_map(|service| backend_nodes(desired, service))
        .collect()
}

/// Whether all nodes of the service's backends passed the test. If one fails, replies of the whole
/// service go through this node.
pub(super) fn is_supported(desired: &Desired, facts: &Facts, service: &Service) -> bool {
    backend_nodes(desired, service)
        .all(|node| facts.direct.get(&node) == Some(&DirectReturn::Works))
}

/// Reports the published ports without direct server return, one problem for each failing node.
pub(crate) fn problems(desired: &Desired, facts: &Facts) -> Vec<Problem> {
    let mut ports: BTreeMap<IpAddr, BTreeSet<u16>> = BTreeMap::new();
    for (published, service) in &desired.published {
        if !service.returns_direct {
            continue;
        }
        for node in backend_nodes(desired, service) {
            if facts.direct.get(&node) != Some(&DirectReturn::Works) {
                ports.entry(node).or_default().insert(published.port);
            }
        }
    }
    let own = desired.address;
    let problem = |(node, ports): (IpAddr, BTreeSet<u16>)| {
        let ports: Vec<String> = ports.iter().map(u16::to_string).collect();
        let why = match facts.direct.get(&node) {
            Some(DirectReturn::Lost) => format!("what {node} sends from {own} does not arrive"),
            _ => format!("{node} does not answer"),
        };
        Problem::new(
            ProblemCode::DirectReturn,
            format!(
                "dsr is refused for published ports {}, whose replies return by this node: {why}",
                ports.join(", ")
            ),
            "an underlay that lets nodes send from each other's addresses, or `return = \"via\"`",
        )
    };
    ports.into_iter().map(problem).collect()
}

/// The other nodes with backends of the service.
fn backend_nodes<'a>(
    desired: &'a Desired,
    service: &'a Service,
) -> impl Iterator<Item = IpAddr> + 'a {
    service.backends.iter().filter_map(|id| {
        let backend = desired.backends.get(id)?;
        let endpoint = desired.endpoints.get(&(backend.net, backend.address))?;
        match endpoint.location {
            Location::Node(address) => Some(address),
            Location::Attachment(_) | Location::Gateway(_) => None,
        }
    })
}
