//! This node's part of the traffic map: the connections of its tasks, by the names of both sides.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use dataplane::traffic::{Traffic, TrafficCount, open_connections};
use model::traffic::{OTHER, OUTSIDE};
use model::{NetworkName, NodeName};
use topology::{TaskId, Topology};

use crate::TrafficSums;

/// Maximum number of rows; further ones are summed up in one.
const MAX_ROWS: usize = 4096;
/// Time without a closed connection after which a row is forgotten.
const KEPT: Duration = Duration::from_secs(3600);

type Key = (String, String, u16);

/// The sums of closed connections.
#[derive(Debug, Default)]
pub struct Closed {
    rows: BTreeMap<Key, (TrafficCount, Instant)>,
    /// The topology of the last addition, which names the tasks that have gone since.
    previous: Option<Arc<Topology>>,
}

impl Closed {
    /// Adds the connections that have closed since the last call.
    pub fn add(&mut self, (topology, node): (&Arc<Topology>, &NodeName), closed: &[Traffic]) {
        let now = Instant::now();
        self.rows.retain(|_, (_, changed)| now - *changed < KEPT);
        let previous = self.previous.replace(topology.clone());
        if closed.is_empty() {
            return;
        }
        let both = [Some(&**topology), previous.as_deref()]
            .into_iter()
            .flatten();
        let names: Vec<_> = both.map(|it| Names::new(it, node, closed)).collect();
        for traffic in closed {
            let key = names.iter().find_map(|it| it.key(traffic));
            let key = key.filter(|it| self.rows.len() < MAX_ROWS || self.rows.contains_key(it));
            let row = self.rows.entry(key.unwrap_or_else(other));
            let (sums, changed) = row.or_insert((TrafficCount::default(), now));
            (*sums, *changed) = (sums.zip(&traffic.count, u64::saturating_add), now);
        }
    }

    /// The sums so far.
    #[must_use]
    pub fn sums(&self) -> TrafficSums {
        self.rows
            .iter()
            .map(|(key, it)| (key.clone(), it.0))
            .collect()
    }
}

/// The sums of the open connections of a node's tasks. Blocks for some milliseconds per task.
///
/// # Errors
/// When the kernel does not list the sockets of a task.
pub fn open(topology: &Topology, node: &NodeName) -> io::Result<TrafficSums> {
    let mut all = Vec::new();
    for (id, task) in topology.tasks_on(node) {
        let ingress: Vec<_> = task.ingress.iter().copied().collect();
        all.extend(open_connections(&id.namespace, &ingress)?);
    }
    let (names, mut rows) = (Names::new(topology, node, &all), TrafficSums::new());
    for traffic in &all {
        let key = names.key(traffic);
        let key = key.filter(|it| rows.len() < MAX_ROWS || rows.contains_key(it));
        let sums = rows.entry(key.unwrap_or_else(other)).or_default();
        *sums = sums.zip(&traffic.count, u64::saturating_add);
    }
    Ok(rows)
}

fn other() -> Key {
    (OTHER.to_owned(), OTHER.to_owned(), 0)
}

/// The names of the servers of some connections.
struct Names<'a> {
    topology: &'a Topology,
    node: &'a NodeName,
    /// Without a network for the gateway addresses of this node's tasks.
    servers: BTreeMap<(Option<&'a NetworkName>, IpAddr), String>,
}

impl<'a> Names<'a> {
    fn new(topology: &'a Topology, node: &'a NodeName, traffic: &[Traffic]) -> Self {
        let wanted: BTreeSet<_> = traffic.iter().filter_map(|it| it.server).collect();
        let mut servers = BTreeMap::new();
        for endpoint in topology.endpoints.values() {
            let own = endpoint
                .addresses
                .iter()
                .map(|it| (endpoint.network.as_ref(), *it));
            let task = (endpoint.task.node == *node).then(|| topology.task_of(endpoint));
            let gateway = task.into_iter().flat_map(|it| it.gateway.iter());
            let keys = own.chain(gateway.map(|it| (None, *it)));
            let keys = keys.filter(|it| wanted.contains(&it.1));
            servers.extend(keys.map(|it| (it, endpoint.identity.to_string())));
        }
        for (name, service) in &topology.services {
            let vips = service.vips.iter().filter(|it| wanted.contains(it));
            servers.extend(vips.map(|it| {
                (
                    (service.network.as_ref(), *it),
                    topology::service_identity(name),
                )
            }));
        }
        Self {
            topology,
            node,
            servers,
        }
    }

    /// `None` if the topology lacks the task, or its server on one of its networks.
    fn key(&self, traffic: &Traffic) -> Option<Key> {
        let (topology, node, namespace) =
            (self.topology, self.node.clone(), traffic.namespace.clone()?);
        let endpoints = &topology.tasks.get(&TaskId { node, namespace })?.endpoints;
        let first = endpoints.first()?;
        let own = topology.endpoints.get(first)?.identity.to_string();
        let Some(address) = traffic.server else {
            return Some((OUTSIDE.to_owned(), own, traffic.port));
        };
        let mut networks = endpoints
            .iter()
            .filter_map(|it| topology.endpoints.get(it)?.network.as_ref());
        let network = networks.find(|name| {
            let mut subnets = topology
                .networks
                .get(*name)
                .into_iter()
                .flat_map(|it| it.subnets.iter());
            subnets.any(|it| it.contains(address))
        });
        let server = self.servers.get(&(network, address)).cloned();
        let server = server.or_else(|| network.is_none().then(|| address.to_string()))?;
        Some((own, server, traffic.port))
    }
}
