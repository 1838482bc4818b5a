//! The quantities of which all services together have a limit.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use model::spec::ServiceSpec;

/// The name of a quantity, its maximum, and its value for a spec in a cluster of so many nodes.
pub(crate) type Limit = (&'static str, u64, fn(&ServiceSpec, u64) -> u64);

/// The numbers of ports that are chosen automatically.
pub(crate) const AUTOMATIC_RANGE: RangeInclusive<u16> = 30_000..=32_767;

/// Sums that the eBPF maps of every node hold with both address families, and with room for updates.
/// Each value has to be linear in the number of nodes, since the state keeps running sums of both coefficients.
pub(crate) const OF_CLUSTER: [Limit; 4] = [
    ("published ports", 100_000, |it, _| ports(it)),
    ("prefixes in `from` of published ports", 200_000, |it, _| {
        let ports = it.endpoint.ports.iter();
        ports
            .map(|port| it.clients(port).iter().count() as u64)
            .sum()
    }),
    (
        "addresses of tasks and services on networks",
        100_000,
        |it, nodes| {
            let networks = it.task.networks.len() as u64;
            let each = networks + u64::from(!it.endpoint.ports.is_empty());
            let tasks = it.mode.tasks_at_a_time(nodes);
            tasks.saturating_mul(each).saturating_add(networks)
        },
    ),
    (
        "backends (tasks times their networks and target ports)",
        200_000,
        |it, nodes| {
            let each = it.task.networks.len() as u64 + targets(it);
            it.mode.tasks_at_a_time(nodes).saturating_mul(each)
        },
    ),
];

pub(crate) fn ports(spec: &ServiceSpec) -> u64 {
    spec.endpoint.ports.len() as u64
}

/// Number of different target ports.
fn targets(spec: &ServiceSpec) -> u64 {
    if ports(spec) < 2 {
        return ports(spec);
    }
    let ports = spec.endpoint.ports.iter();
    let targets: BTreeSet<_> = ports.map(|port| (port.target, port.protocol)).collect();
    targets.len() as u64
}
