//! Limits of one service, and of all services together. A service that an earlier release has stored beyond a limit
//! can be changed as long as it does not exceed it further.

use std::collections::BTreeSet;

use model::Id;
use model::spec::ServiceSpec;

use crate::command::CommandError;
use crate::encoded::size;
use crate::object::Service;
use crate::state::State;

/// The name of a quantity, its maximum, and its value for a spec in a cluster of so many nodes.
type Limit = (&'static str, u64, fn(&ServiceSpec, u64) -> u64);

const AUTOMATIC_PORTS: u64 = 2768;

const OF_SERVICE: [Limit; 6] = [
    ("networks", 64, |it, _| it.task.networks.len() as u64),
    ("aliases", 256, |it, _| aliases(it)),
    ("published ports", 32_768, |it, _| ports(it)),
    (
        "ports that are chosen automatically",
        AUTOMATIC_PORTS,
        |it, _| {
            let ports = it.endpoint.ports.iter();
            ports.filter(|it| it.published.is_none()).count() as u64
        },
    ),
    ("KiB in the specification of a task", 4096, |it, _| {
        task_bytes(it).div_ceil(1 << 10)
    }),
    (
        "MiB in the specifications of all its tasks, with their ports",
        128,
        |it, nodes| {
            let tasks = it.mode.tasks_at_a_time(nodes);
            tasks.saturating_mul(task_bytes(it)).div_ceil(1 << 20)
        },
    ),
];

/// Sums that the eBPF maps of every node hold with both address families, and with room for updates.
const OF_CLUSTER: [Limit; 4] = [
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

pub(super) fn check(state: &State, id: Id, spec: &ServiceSpec) -> Result<(), CommandError> {
    let nodes = state.tables.nodes.len() as u64;
    let before = state.get::<Service>(id);
    let of_service = OF_SERVICE.iter().map(|it| (it, false));
    for (&(what, limit, measure), is_sum) in
        of_service.chain(OF_CLUSTER.iter().map(|it| (it, true)))
    {
        let mut wanted = measure(spec, nodes);
        if wanted <= before.map_or(0, |it| measure(&it.spec, nodes)) {
            continue;
        }
        let mut owner = "a service";
        if is_sum {
            let others = state.all::<Service>().filter(|it| it.id != id);
            let others = others.map(|it| measure(&it.spec, nodes));
            (owner, wanted) = ("a cluster", others.fold(wanted, u64::saturating_add));
        }
        if wanted > limit {
            return Err(CommandError::Limit {
                owner,
                limit,
                what,
                wanted,
            });
        }
    }
    check_automatic_ports(state, id, spec)
}

/// The services of a cluster share the range of automatic ports. Stated ports in it count, too, and once each.
fn check_automatic_ports(state: &State, id: Id, spec: &ServiceSpec) -> Result<(), CommandError> {
    let automatic = |spec: &ServiceSpec, protocol| {
        let ports = spec.endpoint.ports.iter();
        ports
            .filter(|port| port.published.is_none() && port.protocol == protocol)
            .count()
    };
    let before = state.get::<Service>(id);
    let protocols = spec.endpoint.ports.iter().map(|port| port.protocol);
    for protocol in protocols.collect::<BTreeSet<_>>() {
        if automatic(spec, protocol) <= before.map_or(0, |before| automatic(&before.spec, protocol))
        {
            continue;
        }
        let (mut chosen, mut stated) = (0, BTreeSet::new());
        let others = state.all::<Service>().filter(|other| other.id != id);
        for spec in others.map(|other| &other.spec).chain([spec]) {
            chosen += automatic(spec, protocol);
            let ports = spec.endpoint.ports.iter();
            let ports = ports.filter(|port| port.protocol == protocol);
            stated.extend(ports.filter_map(|port| Some(port.published?.get())));
        }
        let wanted = (chosen + stated.range(30_000..=32_767).count()) as u64;
        if wanted > AUTOMATIC_PORTS {
            return Err(CommandError::Limit {
                owner: "a cluster",
                limit: AUTOMATIC_PORTS,
                what: "ports of one protocol from 30000 to 32767, the range of automatic ones",
                wanted,
            });
        }
    }
    Ok(())
}

fn aliases(spec: &ServiceSpec) -> u64 {
    let networks = spec.task.networks.iter();
    networks.map(|it| it.aliases.len() as u64).sum()
}

fn ports(spec: &ServiceSpec) -> u64 {
    spec.endpoint.ports.len() as u64
}

/// Number of different target ports.
fn targets(spec: &ServiceSpec) -> u64 {
    if ports(spec) < 2 {
        return ports(spec);
    }
    let ports = spec.endpoint.ports.iter();
    let targets: BTreeSet<_> = ports.map(|it| (it.target, it.protocol)).collect();
    targets.len() as u64
}

/// Approximate memory of a task on a manager: each task has a copy of its spec and of the service's ports.
fn task_bytes(spec: &ServiceSpec) -> u64 {
    /// Memory of an entry of a list besides its encoded size.
    const ENTRY: u64 = 64;
    let process = &spec.task.process;
    let texts = process.command.len() + process.environment.len() + process.labels.len();
    let encoded = size(&spec.task) + size(&spec.endpoint);
    encoded as u64 + ENTRY * (texts as u64 + aliases(spec) + ports(spec))
}
