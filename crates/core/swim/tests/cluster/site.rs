//! Nodes of a test, and waiting for them.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use swim::{Cluster, Discovery, Key, KeyRing, NetworkFaults, Presence, Settings};

/// The network of a test; each has its own.
#[derive(Clone, Debug)]
pub(crate) struct Site {
    network: u8,
    port: u16,
    pub(crate) key: Key,
}

impl Site {
    pub(crate) fn new(network: u8) -> Self {
        Self::of(std::process::id(), network)
    }

    /// The site of a process: two runs of these tests at a time use different ports.
    pub(crate) fn of(process: u32, network: u8) -> Self {
        Self {
            network,
            port: 10_000 + u16::try_from(process % 20_000).unwrap(),
            key: Key::random(),
        }
    }

    pub(crate) fn address(&self, number: u8) -> SocketAddr {
        let ip = Ipv4Addr::new(127, 77, self.network, number);
        SocketAddr::new(IpAddr::V4(ip), self.port)
    }

    /// Node `n<number>`; its seed is node 1.
    pub(crate) fn settings(&self, number: u8) -> Settings {
        let name = format!("n{number}").parse().unwrap();
        let keys = KeyRing::in_memory(self.key.clone());
        Settings {
            seeds: Discovery::Static(vec![self.address(1).into()]),
            ..Settings::new(name, "test".to_owned(), self.address(number), keys)
        }
    }

    pub(crate) async fn start(&self, number: u8) -> Cluster {
        Cluster::start(self.settings(number)).await.unwrap()
    }

    /// Nodes 1 to `count`, which know each other.
    pub(crate) async fn cluster(&self, count: u8) -> Vec<Cluster> {
        let mut nodes = Vec::new();
        for number in 1..=count {
            nodes.push(self.start(number).await);
        }
        all_see(&nodes, usize::from(count)).await;
        nodes
    }

    /// The same, each with its own network faults.
    pub(crate) async fn cluster_outside(&self, count: u8) -> Vec<(Cluster, Arc<NetworkFaults>)> {
        let mut nodes = Vec::new();
        for number in 1..=count {
            let faults = Arc::new(NetworkFaults::default());
            let node = Cluster::start_with_faults(self.settings(number), faults.clone());
            nodes.push((node.await.unwrap(), faults));
        }
        for (node, _) in &nodes {
            let all = usize::from(count);
            until("all see all", || alive(node) == all).await;
        }
        nodes
    }
}

/// Number of live nodes that this one knows, itself included.
pub(crate) fn alive(node: &Cluster) -> usize {
    let snapshot = node.snapshots().borrow().clone();
    let presences = snapshot.liveness.values().map(|liveness| liveness.presence);
    presences
        .filter(|presence| *presence == Presence::Alive)
        .count()
}

pub(crate) fn presence(node: &Cluster, of: &str) -> Option<Presence> {
    let snapshot = node.snapshots().borrow().clone();
    let liveness = snapshot
        .liveness
        .get(&of.parse::<model::NodeName>().unwrap())?;
    Some(liveness.presence)
}

pub(crate) async fn all_see(nodes: &[Cluster], count: usize) {
    for node in nodes {
        until("all see all", || alive(node) == count).await;
    }
}

/// Waits until the condition holds, for 15 seconds at most.
pub(crate) async fn until(what: &str, condition: impl Fn() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < Duration::from_secs(15), "in vain: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// A node's copy of another's record, as text.
pub(crate) fn record(node: &Cluster, owner: &str, key: &str) -> Option<String> {
    let snapshot = node.snapshots().borrow().clone();
    let body = snapshot
        .tables
        .get(&owner.parse::<model::NodeName>().unwrap())?
        .get(key)?
        .clone();
    Some(String::from_utf8(body.to_vec()).unwrap())
}

/// A change that sets a record to a text.
pub(crate) fn set(key: &str, text: &str) -> swim::Change {
    (key.to_owned(), Some(text.as_bytes().into()))
}
