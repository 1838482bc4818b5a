use api::{
    Audit, Counts, NodeState, Problem, Program, Repair, Status, Topology, TopologyError, Underlay,
    Vtep,
};

use super::encryption;
use crate::readings::Kernel;
use crate::refusal::Refusal;
use crate::{Handle, ThisNode};
use agent::{self, Attached, Unanswered};

/// Always returns a status: values that the kernel does not provide are omitted, and listed.
pub(crate) async fn show(agent: &ThisNode) -> Result<Status, Refusal> {
    let kernel = agent.readings.latest().await;
    let state = agent.state.borrow().clone();
    let (kernel, silence) = match kernel {
        Ok(kernel) => (kernel, None),
        Err(error) => (Kernel::default(), Some(error)),
    };
    let device = match &state.applied {
        Some(applied) => applied.device.clone(),
        None => Some("nothing is in force yet".to_owned()),
    };
    let ready = state.is_ready() && silence.is_none();
    Ok(Status {
        node: state.node.to_string(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        mode: mode(agent).to_owned(),
        state: if ready {
            NodeState::Ready
        } else {
            NodeState::Degraded
        },
        since: state.since.into(),
        underlay: state.applied.as_ref().map(|applied| Underlay {
            interface: applied.underlay.clone(),
            address: applied.address,
            mtu: applied.underlay_mtu,
        }),
        overlay_mtu: state.applied.as_ref().map(|applied| applied.overlay_mtu),
        carrier: kind(device.as_ref()),
        carrier_reason: device,
        vteps: vteps(&state, &kernel.attached),
        encryption: encryption::encryption(agent),
        firewall: kernel
            .attached
            .firewall
            .as_ref()
            .map(crate::firewall::status),
        programs: programs(&kernel.attached),
        topology: topology(&state.load),
        problems: problems(&state, silence)
            .into_iter()
            .chain(rejections(&state))
            .chain(membership(agent))
            .chain(store(agent))
            .chain(full_disk(agent))
            .collect(),
        audit: audit(&state.audit),
        counts: counts(&state, &kernel),
    })
}

fn mode(agent: &Handle) -> &'static str {
    match (&agent.membership, &*agent.cluster.borrow()) {
        (Some(_), _) => "managed",
        (None, Some(_)) => "gossip",
        (None, None) => "static",
    }
}

/// The encapsulation of a node, or towards one: `device` is the reason for using a device.
fn kind(device: Option<&String>) -> String {
    let kind = if device.is_some() { "device" } else { "native" };
    kind.to_owned()
}

fn vteps(state: &agent::State, attached: &Attached) -> Vec<Vtep> {
    let (Some(topology), Some(applied)) = (&state.topology, &state.applied) else {
        return Vec::new();
    };
    let vtep = |(name, node): (&model::NodeName, &topology::Node)| {
        let way = applied.ways.get(&node.address)?;
        let path = attached.paths.get(&node.address);
        Some(Vtep {
            node: name.to_string(),
            address: node.address,
            carrier: kind(way.device.as_ref()),
            carrier_reason: way.device.clone(),
            interface: way.interface.clone(),
            next_hop: way.next_hop,
            mtu: attached.path_mtus.get(&node.address).copied(),
            routed: path.map(Result::is_ok),
            routed_reason: path.and_then(|it| it.err()).map(|it| it.to_string()),
        })
    };
    topology.nodes.iter().filter_map(vtep).collect()
}

fn programs(attached: &Attached) -> Vec<Program> {
    let programs = attached.programs.iter();
    programs
        .map(|(name, attached)| Program {
            name: name.clone(),
            attached: attached.clone(),
        })
        .collect()
}

fn topology(load: &agent::Load) -> Topology {
    let errors = load.errors.iter().map(|error| TopologyError {
        file: error.object.file.display().to_string(),
        line: u32::try_from(error.object.line)
            .ok()
            .filter(|line| *line > 0),
        message: error.cause.clone(),
    });
    Topology {
        file: load.file.display().to_string(),
        loaded_at: load.loaded_at.map(Into::into),
        generation: load.generation,
        errors: errors.collect(),
    }
}

fn audit(audit: &agent::Audit) -> Audit {
    let repair = |repair: &agent::Repair| Repair {
        time: repair.time.into(),
        what: repair.what.clone(),
    };
    Audit {
        last: audit.last.map(Into::into),
        repaired: audit.repaired,
        full_passes: audit
            .full_passes
            .iter()
            .map(|(cause, count)| ((*cause).to_owned(), *count))
            .collect(),
        recent: audit.recent.iter().map(repair).collect(),
    }
}

fn problems(state: &agent::State, silence: Option<Unanswered>) -> Vec<Problem> {
    let mut problems: Vec<_> = state
        .problems
        .iter()
        .map(|problem| Problem {
            code: problem.code.as_str().to_owned(),
            message: problem.message.clone(),
            needed: problem.needed.clone(),
        })
        .collect();
    if let (Some(silence), true) = (silence, problems.is_empty()) {
        problems.push(Problem {
            code: "no-dataplane".to_owned(),
            message: silence.to_string(),
            needed: "see netd's log".to_owned(),
        });
    }
    problems
}

/// Objects that have failed alone: the node is ready for all others.
pub(super) fn rejections(state: &agent::State) -> impl Iterator<Item = Problem> {
    state.rejections.iter().map(|rejection| Problem {
        code: "rejected".to_owned(),
        message: rejection.to_string(),
        needed: format!("change or remove {}", rejection.object),
    })
}

/// Anything that keeps this node from its work in a cluster. The data plane may be ready nevertheless.
pub(super) fn membership(agent: &Handle) -> Option<Problem> {
    Some(Problem {
        code: "membership".to_owned(),
        message: agent.membership.as_ref()?.problem()?,
        needed: "see `netctl cluster inspect`".to_owned(),
    })
}

/// A store that fails. It keeps only new nodes from finding the cluster.
pub(super) fn store(agent: &Handle) -> Option<Problem> {
    let message = match &agent.membership {
        Some(membership) => membership.store_problem(),
        None => agent.cluster.borrow().as_ref()?.store_problem(),
    };
    Some(Problem {
        code: "store".to_owned(),
        message: message?,
        needed: "repair the store, or join new nodes by address; running nodes do not need it"
            .to_owned(),
    })
}

pub(super) fn disk(agent: &Handle) -> Option<control::Disk> {
    agent.membership.as_ref()?.disk()
}

/// The problem that managers list for this node's disk.
pub(super) fn full_disk(agent: &Handle) -> Option<Problem> {
    let disk = disk(agent).filter(|disk| disk.state() != control::DiskState::Good)?;
    Some(Problem {
        code: control::problems::Code::DiskFull.name().to_owned(),
        message: disk.describe(),
        needed: "free some space: `netctl image prune --all` removes the unused images".to_owned(),
    })
}

fn counts(state: &agent::State, kernel: &Kernel) -> Counts {
    let mut counts = Counts {
        flows: kernel.flows,
        flow_capacity: kernel.attached.flow_capacity,
        drops: kernel.drops,
        ..Counts::default()
    };
    let Some(topology) = &state.topology else {
        return counts;
    };
    let local = |endpoint: &&topology::Endpoint| endpoint.task.node == state.node;
    let services = || topology.services.values();
    counts.networks = (topology.networks.len() + usize::from(topology.ingress.is_some())) as u64;
    counts.endpoints = (topology.endpoints.len() + topology.thin_endpoints.len()) as u64;
    counts.local_endpoints = topology.endpoints.values().filter(local).count() as u64;
    counts.services = topology.services.len() as u64;
    counts.backends = services().map(|it| it.endpoints.len() as u64).sum();
    counts.published_ports = services().map(|it| it.published.len() as u64).sum();
    counts
}
