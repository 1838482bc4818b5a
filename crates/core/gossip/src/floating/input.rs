//! Inputs of the election.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::net::IpAddr;
use std::sync::Arc;

use model::edge::{
    Floating, HostAddresses, HostPort, Interface, InterfaceChoice, InterfaceError, OwnPort,
};
use model::persistent::OrdMap;
use model::{NodeName, Sources};

use super::effect::RequestId;
use crate::{Liveness, Tables};

/// Everything that the election can learn. Most variants answer an [`Effect`](super::Effect).
#[derive(Clone, Debug)]
pub enum Input {
    /// The time of [`Election::poll_timeout`](super::Election::poll_timeout) has come.
    Timeout,
    /// The addresses or the node's settings have changed.
    Wanted(Wanted),
    /// Gossip has changed. It is `None` while the node takes no part in it.
    Gossip(Option<Members>),
    /// The answer to `Observe`.
    Observed(Observation),
    /// The answer to `Lease`.
    Leased(IpAddr, Result<(), String>),
    /// The answer to `Announce`.
    Announced(IpAddr, Result<(), String>),
    /// The answer to `Probe`.
    Probed(RequestId, Answer),
    /// The answer to `PingNode`.
    NodePinged(IpAddr, Echoes),
    /// The answer to `ListNeighbours`, in ascending order.
    Neighbours(Interface, Vec<IpAddr>),
    /// A neighbour has replied to `AskNeighbour` on the interface with this index. Silence is not reported.
    NeighbourReplied(u32, IpAddr),
    /// The program of `RunHook` has ended.
    HookEnded(RequestId, Result<(), String>),
}

/// The addresses that managers have assigned, and the state of the node's agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    /// This node's name in gossip.
    pub node: NodeName,
    pub addresses: BTreeMap<IpAddr, Floating>,
    /// The addresses on which the data plane answers.
    pub answered: BTreeSet<IpAddr>,
    /// The address by which other nodes reach this one.
    pub underlay: Option<IpAddr>,
    /// The setting `ingress_from`.
    pub clients: Sources,
    /// The setting `routing_mesh`.
    pub serves_mesh: bool,
    /// Whether the node is about to leave the cluster. It then counts as drained.
    pub is_leaving: bool,
}

/// Gossip at one moment.
#[derive(Clone, Debug)]
pub struct Members {
    /// The records of all nodes, this one included.
    pub tables: Tables,
    /// The nodes that this one has ever seen alive.
    pub liveness: Arc<OrdMap<NodeName, Liveness>>,
}

/// The node at one moment.
#[derive(Clone, Debug)]
pub struct Observation {
    pub addresses: HostAddresses,
    /// The result of each requested choice.
    pub interfaces: BTreeMap<InterfaceChoice, Result<Interface, InterfaceError>>,
    /// The topology, once the node has one.
    pub placement: Option<Arc<dyn Placement>>,
    /// The ports, if they were requested and could be read.
    pub ports: Option<BoundPorts>,
}

/// The ports that compete on a floating address.
#[derive(Clone, Debug, Default)]
pub struct BoundPorts {
    /// The ports of the node's processes and standalone containers.
    pub own: BTreeSet<OwnPort>,
    /// The ports that services publish in host mode.
    pub of_services: BTreeSet<HostPort>,
}

/// The places of nodes and tasks. The election asks on demand, because a copy would grow with the cluster.
pub trait Placement: Debug + Send + Sync {
    /// The names of all nodes.
    fn nodes(&self) -> Vec<&NodeName>;
    /// The address by which other nodes reach a node.
    fn underlay(&self, node: &NodeName) -> Option<IpAddr>;
    /// A node's own addresses on the ingress network.
    fn ingress_addresses(&self, node: &NodeName) -> Vec<IpAddr>;
    /// Whether a node has a task behind a published port.
    fn has_tasks(&self, node: &NodeName) -> bool;
    /// All services with published ports.
    fn published(&self) -> Vec<PublishedService<'_>>;
}

/// A service with published ports.
#[derive(Clone, Debug)]
pub struct PublishedService<'a> {
    pub name: &'a str,
    /// Whether one of its ports is in ingress mode.
    pub has_ingress_port: bool,
    /// The node of each backend.
    pub backends: Vec<&'a NodeName>,
}

/// The answer to a [`Question`](super::Question).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Silence,
    Reply,
    /// A reply that shows its machine, in words.
    ReplyFrom(String),
    /// The question could not be sent, for this reason.
    Failed(String),
}

/// The outcome of the pings to one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Echoes {
    /// Whether it has answered at its underlay address.
    pub is_direct: bool,
    /// Whether it has answered through the tunnel.
    pub is_tunnelled: bool,
    /// Whether this node's own firewall has stopped the ping through the tunnel.
    pub is_forbidden: bool,
}
