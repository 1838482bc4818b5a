//! The driver: one loop that reconciles this node with the topology and publishes the result.
//!
//! The file is edited, a signal comes, an interface of the node changes, time passes: each leads to
//! one pass of [`node::NodeAgent`], which ends by publishing a new [`State`]. Questions about
//! flows, drops and loads are answered between passes, since one task owns the data plane.

mod answer;
mod docker;
mod drains;
mod driver;
mod live;
mod node;
mod peers;
mod state;
mod supervisor;
#[cfg(test)]
mod tests;

pub(crate) use answer::chain;
pub(crate) use driver::run;
pub(crate) use live::{
    Attached, Direction, Drop, Flow, FlowState, Live, Load as BackendLoad, Sample, TraceOrigin,
    Unanswered,
};
#[cfg(test)]
pub(crate) use live::{Interface, Question, Transfer};
#[cfg(test)]
pub(crate) use peers::gateway;
pub(crate) use peers::{DrainError, own_address};
#[cfg(test)]
pub(crate) use state::Obstacle;
pub(crate) use state::{Applied, Audit, Load, Repair, State};

use std::sync::Arc;

use model::{HostNetworks, raw};
use raft::Manager;
use tokio::sync::{Notify, watch};

use crate::cluster::Membership;
use crate::config::Gossip;
use crate::containers::Containers;
use crate::images::Images;

/// Handle to the agent. Clones share it: each request of the local API makes some.
#[derive(Clone, Debug)]
pub(crate) struct Handle(Arc<Parts>);

impl From<Parts> for Handle {
    fn from(parts: Parts) -> Self {
        Self(Arc::new(parts))
    }
}

impl std::ops::Deref for Handle {
    type Target = Parts;

    fn deref(&self) -> &Parts {
        &self.0
    }
}

/// The parts of a [`Handle`].
#[derive(Debug)]
pub(crate) struct Parts {
    /// The last snapshot.
    pub(crate) state: watch::Receiver<Arc<State>>,
    /// Questions that only the kernel can answer.
    pub(crate) live: Live,
    /// The other nodes; `None` where one file names them all, and outside a cluster.
    pub(crate) cluster: watch::Receiver<Option<members::Cluster>>,
    /// Has the daemon end.
    pub(crate) end: Arc<Notify>,
    /// DNS lookups from a task's view.
    pub(crate) names: crate::dns::Lookup,
    /// The manager on this node, while it has one.
    pub(crate) manager: watch::Receiver<Option<Manager>>,
    /// This node's membership in a cluster with managers; `None` if files configure the nodes.
    pub(crate) membership: Option<Membership>,
    /// The images of this node.
    pub(crate) images: Images,
    /// The containers of this node that belong to no service.
    pub(crate) containers: Containers,
    /// The daemon's runtime, for work that must not block the thread of a socket.
    pub(crate) runtime: tokio::runtime::Handle,
}

/// Desired state of this node, set by the managers.
#[derive(Clone, Debug, Default)]
pub(crate) struct DesiredState {
    /// How it finds the others; `None` outside a cluster. Another value, be it equal, has it begin anew.
    pub(crate) gossip: Option<Arc<Gossip>>,
    /// This node's part of the topology; `None` until known.
    pub(crate) part: Option<Arc<raw::Topology>>,
    /// Whether that is about to be known.
    pub(crate) is_part_coming: bool,
    /// Addresses that its host uses besides networks of the cluster.
    pub(crate) host: Arc<HostNetworks>,
    /// Which packets between nodes are encrypted.
    pub(crate) encryption: Arc<dataplane::Encryption>,
    /// Whether it is in no cluster. Right after the start that is not known.
    pub(crate) is_alone: bool,
}

impl DesiredState {
    /// That of a node in no cluster.
    pub(crate) fn alone() -> Self {
        Self {
            is_alone: true,
            ..Self::default()
        }
    }
}
