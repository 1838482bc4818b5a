//! Limits of one service, and of all services together. A service that an earlier release has stored beyond a limit
//! can be changed as long as it does not exceed it further.

use std::collections::BTreeSet;

use model::Id;
use model::spec::ServiceSpec;

use crate::command::CommandError;
use crate::encoded::size;
use crate::object::Service;
use crate::quotas::{AUTOMATIC_RANGE, Limit, OF_CLUSTER, ports};
use crate::state::{State, Sum};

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

pub(super) fn check(state: &State, id: Id, spec: &ServiceSpec) -> Result<(), CommandError> {
    let nodes = state.tables.nodes.len() as u64;
    let before = state.get::<Service>(id);
    let of_service = OF_SERVICE.iter().map(|limit| (limit, None));
    let of_cluster = OF_CLUSTER.iter().zip((0..).map(Some));
    for (&(what, limit, measure), quota) in of_service.chain(of_cluster) {
        let mut wanted = measure(spec, nodes);
        let had = before.map_or(0, |before| measure(&before.spec, nodes));
        if wanted <= had {
            continue;
        }
        let mut owner = "a service";
        if let Some(quota) = quota {
            (owner, wanted) = (
                "a cluster",
                state.quota_use(quota).saturating_add(wanted - had),
            );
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
        // The sum counts a number once for each service that states it, so it is an upper bound.
        if state
            .sum(Sum::AutomaticRange(protocol))
            .saturating_add(ports(spec))
            <= AUTOMATIC_PORTS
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
        let wanted = (chosen + stated.range(AUTOMATIC_RANGE).count()) as u64;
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

/// Approximate memory of a task on a manager: each task has a copy of its spec and of the service's ports.
fn task_bytes(spec: &ServiceSpec) -> u64 {
    /// Memory of an entry of a list besides its encoded size.
    const ENTRY: u64 = 64;
    let process = &spec.task.process;
    let texts = process.command.len() + process.environment.len() + process.labels.len();
    let encoded = size(&spec.task) + size(&spec.endpoint);
    encoded as u64 + ENTRY * (texts as u64 + aliases(spec) + ports(spec))
}
