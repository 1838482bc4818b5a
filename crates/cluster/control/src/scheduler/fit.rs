//! Filters of nodes for a task, and their explanations.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use model::spec::Platform;

use super::node_info::{NodeInfo, host_ports};
use crate::constraint::{architecture, meets};
use crate::object::{NodeState, Slot, Task};

/// The first filter that excludes a node, in the order of the checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Misfit {
    Unavailable,
    Resources,
    Constraints,
    Platform,
    HostPort,
    MaxReplicas,
    Encryption,
    Addresses,
}

/// The reason why a node cannot run a task; `None` if it can.
pub(super) fn misfit(task: &Task, host: &NodeInfo) -> Option<Misfit> {
    let (node, placement) = (&host.node, &task.spec.placement);
    let is_ready = node.status.state == NodeState::Ready;
    let max = placement.max_per_node;
    // An attachment belongs to a container that a user has started on that node.
    let is_open = host.is_open || matches!(task.slot, Slot::Attachment | Slot::Container);
    if !is_ready || !is_open {
        Some(Misfit::Unavailable)
    } else if !host.room.has(&task.spec.resources) {
        Some(Misfit::Resources)
    } else if !meets(node, &placement.constraints) {
        Some(Misfit::Constraints)
    } else if !runs(&node.description.platform, &placement.platforms) {
        Some(Misfit::Platform)
    } else if host_ports(task).any(|port| host.ports.contains(&port)) {
        Some(Misfit::HostPort)
    } else if max != 0 && host.of_service >= max {
        Some(Misfit::MaxReplicas)
    } else if !host.reaches_networks(task) {
        Some(Misfit::Encryption)
    } else if host.is_full_for(task) {
        Some(Misfit::Addresses)
    } else {
        None
    }
}

fn runs(has: &Platform, wanted: &[Platform]) -> bool {
    let fits = |wanted: &Platform| {
        let is_any = wanted.architecture.is_empty();
        (is_any || architecture(&wanted.architecture) == architecture(&has.architecture))
            && (wanted.os.is_empty() || wanted.os == has.os)
    };
    wanted.is_empty() || wanted.iter().any(fits)
}

/// Reasons of all nodes in Swarm's words, the most frequent one first.
pub(super) fn explain(task: &Task, hosts: &[NodeInfo]) -> String {
    let mut counts: BTreeMap<Misfit, usize> = BTreeMap::new();
    for misfit in hosts.iter().filter_map(|host| misfit(task, host)) {
        *counts.entry(misfit).or_default() += 1;
    }
    let mut counts: Vec<_> = counts.into_iter().collect();
    counts.sort_by_key(|(_, count)| Reverse(*count));
    let texts = counts.into_iter().map(|(misfit_kind, count)| {
        let nodes = noun(count);
        match misfit_kind {
            Misfit::Unavailable => format!("{count} {nodes} not available for new tasks"),
            Misfit::Resources => {
                let kinds = missing_resources(task, hosts);
                format!("insufficient resources on {count} {nodes}: {kinds}")
            }
            Misfit::Constraints => {
                let is_excluded = |host: &&NodeInfo| misfit(task, host) == Some(misfit_kind);
                unmet_constraints(task, &Vec::from_iter(hosts.iter().filter(is_excluded)))
            }
            Misfit::Platform => format!("unsupported platform on {count} {nodes}"),
            Misfit::HostPort => format!("host-mode port already in use on {count} {nodes}"),
            Misfit::Encryption => {
                format!("encrypted networks not supported on {count} {nodes}")
            }
            Misfit::Addresses => format!("no gateway address left on {count} {nodes}"),
            Misfit::MaxReplicas => "max replicas per node limit exceed".to_owned(),
        }
    });
    texts.collect::<Vec<_>>().join("; ")
}

/// The reason of a task whose constraints no node meets, whether that node is available or not.
pub(super) fn unmatched(task: &Task, hosts: &[NodeInfo]) -> Option<String> {
    let is_excluded = |host: &NodeInfo| !meets(&host.node, &task.spec.placement.constraints);
    (!hosts.is_empty() && hosts.iter().all(is_excluded))
        .then(|| unmet_constraints(task, &Vec::from_iter(hosts)))
}

/// Names the constraints that exclude these nodes.
fn unmet_constraints(task: &Task, hosts: &[&NodeInfo]) -> String {
    let all = task.spec.placement.constraints.iter();
    let unmet = all.filter(|constraint| {
        let constraint = std::slice::from_ref(*constraint);
        hosts.iter().any(|host| !meets(&host.node, constraint))
    });
    format!(
        "scheduling constraints not satisfied on {} {}: {}",
        hosts.len(),
        noun(hosts.len()),
        Vec::from_iter(unmet.map(ToString::to_string)).join(", ")
    )
}

const fn noun(count: usize) -> &'static str {
    if count == 1 { "node" } else { "nodes" }
}

/// The kinds of resources that the available nodes lack.
fn missing_resources(task: &Task, hosts: &[NodeInfo]) -> String {
    let is_short = |host: &&NodeInfo| misfit(task, host) == Some(Misfit::Resources);
    let hosts = hosts.iter().filter(is_short);
    let kinds = hosts.flat_map(|host| host.room.missing(&task.spec.resources));
    Vec::from_iter(kinds.collect::<BTreeSet<_>>()).join(", ")
}
