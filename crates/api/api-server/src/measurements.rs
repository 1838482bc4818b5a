//! Measurements of this node and its tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::time::SystemTime;

use api::{MapUsage, NodeMetrics, OTHER, OUTSIDE, RaftMetrics, TaskUsage, TrafficRow};
use cluster_node::Membership;
use control::{Service, TaskState, stack_of};
use model::{BackendId, ServiceName};
use topology::Topology;
use workloads::images::blocking;
use workloads::spec::timestamp;

use crate::refusal::Refusal;
use crate::{Handle, local, traffic};

/// Without a data plane, its values are missing.
pub(crate) async fn node(agent: &Handle) -> Result<NodeMetrics, Refusal> {
    let (attached, loads, rows) = tokio::join!(
        agent.live.attached(),
        agent.live.loads(),
        traffic::list(agent)
    );
    let (topology, loads) = (
        agent.state.borrow().topology.clone(),
        loads.unwrap_or_default(),
    );
    let mut connections = BTreeMap::<String, u64>::new();
    for (number, load) in loads.iter().filter(|(_, load)| load.total > 0) {
        let backend = topology
            .as_ref()
            .and_then(|topology| topology.backends.get(&BackendId(NonZeroU32::new(*number)?)));
        if let Some(backend) = backend {
            let open = connections.entry(backend.service.to_string()).or_default();
            *open = open.saturating_add(load.active);
        }
    }
    let map = |it: dataplane::MapUsage| MapUsage {
        name: it.name.to_owned(),
        entries: it.used,
        capacity: it.capacity,
    };
    let status = agent.membership.as_ref().and_then(Membership::status);
    let raft = agent.manager.borrow().as_ref().map(|manager| {
        let (writes, time) = manager.writes();
        RaftMetrics {
            index: manager.index(),
            voters: manager.voters().len() as u64,
            writes,
            write_seconds: time.as_secs_f64(),
        }
    });
    let both = topology.as_deref().zip(rows.ok());
    Ok(NodeMetrics {
        maps: attached
            .unwrap_or_default()
            .maps
            .into_iter()
            .map(map)
            .collect(),
        connections: connections.into_iter().collect(),
        traffic: both
            .map(|(topology, rows)| present(topology, rows))
            .unwrap_or_default(),
        certificate_expiry: status.and_then(|it| it.certificate_expiry).map(timestamp),
        raft,
        disk: crate::status::disk(agent).map(crate::managed::node::disk),
    })
}

pub(crate) async fn tasks(
    agent: &Handle,
    service: Option<String>,
) -> Result<Vec<TaskUsage>, Refusal> {
    let containers = agent.containers.clone();
    let reading = move || {
        let assignment = containers.assigned().get();
        let tasks = assignment
            .tasks()
            .filter(|it| it.desired <= TaskState::Complete);
        let tasks = tasks.filter(|it| {
            service
                .as_ref()
                .is_none_or(|id| *id == it.service.to_string())
        });
        let usages = tasks.filter_map(|task| {
            let spec = &assignment.get::<Service>(task.service)?.spec;
            // It may have yet to start, or have just ended.
            let usage = containers
                .task_process(task.id)?
                .usage()
                .ok()
                .filter(|it| it.pids + it.cpu_ns > 0)?;
            Some(TaskUsage {
                id: task.id.to_string(),
                service: spec.name.to_string(),
                stack: stack_of(&spec.labels).unwrap_or_default().to_owned(),
                slot: task.slot.to_string(),
                time: SystemTime::now().into(),
                usage: local::wire_usage(format!("{}.{}", spec.name, task.slot), usage),
            })
        });
        Ok(usages.collect())
    };
    Ok(blocking(reading).await?)
}

/// Leaves out the rows of clients that have gone, and adds up those of all addresses outside.
fn present(topology: &Topology, mut rows: Vec<TrafficRow>) -> Vec<TrafficRow> {
    for row in rows
        .iter_mut()
        .filter(|it| it.server.parse::<std::net::IpAddr>().is_ok())
    {
        OUTSIDE.clone_into(&mut row.server);
    }
    // A server may only have lost its tasks. Rows expire by themselves.
    let peer = |row: &TrafficRow| {
        if row.client == OUTSIDE {
            row.server.clone()
        } else {
            row.client.clone()
        }
    };
    let gone = absent(topology, rows.iter().map(peer).collect());
    rows.retain(|row| !gone.contains(&peer(row)));
    traffic::sum(rows)
}

/// Those of these identities that no service or endpoint has.
fn absent(topology: &Topology, mut identities: BTreeSet<String>) -> BTreeSet<String> {
    let is_of_service = |identity: &String| {
        let name = identity.parse::<ServiceName>();
        name.is_ok_and(|name| {
            topology.services.contains_key(&name) && topology::service_identity(&name) == *identity
        })
    };
    identities.retain(|identity| {
        ![OUTSIDE, OTHER].contains(&identity.as_str()) && !is_of_service(identity)
    });
    // Only containers, names with capitals and peers that have gone need a search.
    let endpoints = topology
        .endpoints
        .values()
        .map(|endpoint| endpoint.identity.to_string());
    let mut all = topology
        .services
        .keys()
        .map(topology::service_identity)
        .chain(endpoints);
    while !identities.is_empty()
        && let Some(identity) = all.next()
    {
        identities.remove(&identity);
    }
    identities
}
