//! State of the agent, published as immutable snapshots.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use dataplane::NodeRoute;
use model::{EndpointName, LocalConflict, NodeName, Topology};

use crate::topology::LoadError;

/// The agent as of its last pass. Published through a `tokio::sync::watch`, never changed in place.
#[derive(Clone, Debug)]
pub(crate) struct State {
    /// This node.
    pub(crate) node: NodeName,
    /// When the daemon started.
    pub(crate) since: SystemTime,
    /// The topology file, and what became of its last reading.
    pub(crate) load: Load,
    /// Rejected records; empty where one file describes all nodes.
    pub(crate) refusals: Vec<gossip::cluster::Refusal>,
    /// Whether the node waits for a cluster: there is nothing to be in place.
    pub(crate) is_idle: bool,
    /// Why the node has not the networks that managers want it to have; empty if it has.
    pub(crate) failure: String,
    /// The last topology that was free of errors: what the kernel has, or is being brought to.
    /// `None` until there was one.
    pub(crate) topology: Option<Arc<Topology>>,
    /// Which containers of this node have no place beside the topology, and why.
    pub(crate) conflicts: Arc<BTreeMap<EndpointName, LocalConflict>>,
    /// The data plane's report from its last apply; `None` until one succeeded.
    pub(crate) applied: Option<Applied>,
    /// Problems on this host.
    pub(crate) problems: Vec<Obstacle>,
    /// How often the kernel was found to be other than it was left.
    pub(crate) audit: Audit,
}

impl State {
    /// Whether everything that the file asks for is in place.
    pub(crate) const fn is_ready(&self) -> bool {
        let is_in_place = self.applied.is_some() || self.is_idle;
        is_in_place && self.problems.is_empty() && self.load.errors.is_empty()
    }
}

/// Audit results.
#[derive(Clone, Debug, Default)]
pub(crate) struct Audit {
    /// When the last one was; `None` until there was one.
    pub(crate) last: Option<SystemTime>,
    /// How many objects and tables were repaired since the start.
    pub(crate) repaired: u64,
    /// The last ones, at most [`Audit::RECENT`], newest first.
    pub(crate) recent: VecDeque<Repair>,
}

/// Something that another program had changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Repair {
    /// When it was put right.
    pub(crate) time: SystemTime,
    /// Human-readable description.
    pub(crate) what: String,
}

impl Audit {
    /// How many repairs are remembered.
    const RECENT: usize = 20;

    pub(super) fn note(&mut self, time: SystemTime, repaired: Vec<String>) {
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
pub(crate) struct Load {
    /// Where it is.
    pub(crate) file: PathBuf,
    /// When [`State::topology`] was read; `None` until there was one.
    pub(crate) loaded_at: Option<SystemTime>,
    /// How many topologies have been taken, this one included.
    pub(crate) generation: u64,
    /// Errors of the last load; empty if it was accepted.
    pub(crate) errors: Vec<LoadError>,
}

/// Something about this host that keeps netd from its work, or parts of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Obstacle {
    /// A short name that never changes, for scripts: `forward-policy`.
    pub(crate) code: String,
    /// Description of the problem.
    pub(crate) message: String,
    /// The unmet requirement.
    pub(crate) needed: String,
}

/// Host resources that the data plane uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Applied {
    /// The interface that has this node's underlay address.
    pub(crate) underlay: String,
    /// This node's underlay address.
    pub(crate) address: IpAddr,
    /// The MTU of the underlay interface, in bytes.
    pub(crate) underlay_mtu: u32,
    /// The largest IP packet of an overlay network, in bytes.
    pub(crate) overlay_mtu: u32,
    /// The same in encrypted networks.
    pub(crate) encrypted_mtu: u32,
    /// Which networks are encrypted.
    pub(crate) encryption: dataplane::Encryption,
    /// Why the device takes packets to and from this node; `None` where the programs do themselves.
    pub(crate) device: Option<String>,
    /// How packets get to each other node.
    pub(crate) ways: BTreeMap<IpAddr, NodeRoute>,
}
