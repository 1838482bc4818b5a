//! State of the agent, published as immutable snapshots.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use dataplane::{NodeRoute, Problem, ProblemCode};
use model::{EndpointName, Failure, Id, NodeName};
use topology::{LocalConflict, ObjectName, Topology};

/// The agent as of its last pass. Published through a `tokio::sync::watch`, never changed in place.
#[derive(Clone, Debug)]
pub struct State {
    /// This node.
    pub node: NodeName,
    /// When the daemon started.
    pub since: SystemTime,
    /// The topology file, and what became of its last reading.
    pub load: Load,
    /// Rejected records; empty where one file describes all nodes.
    pub refusals: Vec<Failure<topology::cluster::RecordName>>,
    /// Whether the node waits for a cluster: there is nothing to be in place.
    pub is_idle: bool,
    /// Why the node has not the networks that managers want it to have; empty if it has.
    pub failure: String,
    /// The last topology that was free of errors: what the kernel has, or is being brought to.
    /// `None` until there was one.
    pub topology: Option<Arc<Topology>>,
    /// The records of all nodes, which have the objects that the topology leaves out; `None` without gossip.
    pub records: Option<Arc<topology::cluster::Store>>,
    /// Which containers of this node have no place beside the topology, and why.
    pub conflicts: Arc<BTreeMap<EndpointName, LocalConflict>>,
    /// The data plane's report from its last apply; `None` until one succeeded.
    pub applied: Option<Applied>,
    /// Problems on this host.
    pub problems: Vec<Problem>,
    /// Objects that this node has left out. All others are in place.
    pub rejections: Arc<Vec<Failure<AssignedObject>>>,
    /// How often the kernel was found to be other than it was left.
    pub audit: Audit,
}

impl State {
    /// Whether the first apply, which loads the programs, has neither succeeded nor failed.
    pub fn is_starting(&self) -> bool {
        self.applied.is_none() && self.problems.is_empty() && self.failure.is_empty()
    }

    /// Whether a pass has ended with the task of this namespace.
    pub fn has_task(&self, namespace: impl Into<PathBuf>) -> bool {
        let (node, namespace) = (self.node.clone(), namespace.into());
        self.topology
            .as_ref()
            .is_some_and(|it| it.tasks.contains_key(&topology::TaskId { node, namespace }))
    }

    /// Why a workload may still lack its network.
    pub fn reason_for_delay(&self) -> &str {
        match self.problems.first() {
            Some(problem) => &problem.message,
            None if self.is_starting() => "the data plane is still starting: see `netctl status`",
            None if self.failure.is_empty() => "timed out: see the node's load and `netctl doctor`",
            None => &self.failure,
        }
    }

    /// Whether everything that the file asks for is in place.
    pub fn is_ready(&self) -> bool {
        let is_in_place = self.applied.is_some() || self.is_idle;
        // A map that is filling up is a warning.
        let is_warning = |it: &Problem| it.code == ProblemCode::Capacity;
        is_in_place && self.problems.iter().all(is_warning) && self.load.errors.is_empty()
    }
}

/// An object of the assignment, with the tasks of this node that depend on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AssignedObject {
    pub name: ObjectName,
    pub tasks: Vec<Id>,
}

impl fmt::Display for AssignedObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name.fmt(f)
    }
}

/// Audit results.
#[derive(Clone, Debug, Default)]
pub struct Audit {
    /// The number of times that changes had to wait while the whole kernel state was read, by cause.
    pub full_passes: BTreeMap<&'static str, u64>,
    /// When the last one was; `None` until there was one.
    pub last: Option<SystemTime>,
    /// How many objects and tables were repaired since the start.
    pub repaired: u64,
    /// The last ones, at most [`Audit::RECENT`], newest first.
    pub recent: VecDeque<Repair>,
}

/// Something that another program had changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repair {
    /// When it was put right.
    pub time: SystemTime,
    /// Human-readable description.
    pub what: String,
}

impl Audit {
    /// How many repairs are remembered.
    const RECENT: usize = 20;

    /// Records an audit and its repairs.
    pub fn note(&mut self, time: SystemTime, repaired: Vec<String>) {
        self.last = Some(time);
        self.repaired += repaired.len() as u64;
        for what in repaired {
            self.recent.push_front(Repair { time, what });
        }
        self.recent.truncate(Self::RECENT);
    }
}

/// The topology file.
#[derive(Clone, Debug)]
pub struct Load {
    /// Where it is.
    pub file: PathBuf,
    /// When [`State::topology`] was read; `None` until there was one.
    pub loaded_at: Option<SystemTime>,
    /// How many topologies have been taken, this one included.
    pub generation: u64,
    /// Errors of the last load; empty if it was accepted.
    pub errors: Vec<Failure<FileLine>>,
}

/// A place in the topology file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileLine {
    pub file: PathBuf,
    pub line: model::Line,
}

impl fmt::Display for FileLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let file = self.file.display();
        match self.line {
            0 => write!(f, "{file}"),
            line => write!(f, "{file}:{line}"),
        }
    }
}

/// Host resources that the data plane uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The interface that has this node's underlay address.
    pub underlay: String,
    /// This node's underlay address.
    pub address: IpAddr,
    /// The MTU of the underlay interface, in bytes.
    pub underlay_mtu: u32,
    /// The largest IP packet of an overlay network, in bytes.
    pub overlay_mtu: u32,
    /// The same in encrypted networks.
    pub encrypted_mtu: u32,
    /// Which networks are encrypted.
    pub encryption: dataplane::Encryption,
    /// Why the device takes packets to and from this node; `None` where the programs do themselves.
    pub device: Option<String>,
    /// How packets get to each other node.
    pub ways: BTreeMap<IpAddr, NodeRoute>,
    /// The name of the host's firewall; `None` without one.
    pub firewall: Option<String>,
}
