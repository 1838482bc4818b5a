//! The parts of the daemon that requests reach.

use std::sync::Arc;

use agent::{Live, State};
use cluster_node::Membership;
use raft::Manager;
use tokio::sync::{Notify, watch};
use workloads::containers::Containers;
use workloads::images::Images;

/// Handle to the agent. Clones share it: each request of the local API makes some.
#[derive(Clone, Debug)]
pub struct Handle(Arc<Parts>);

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
pub struct Parts {
    /// The last snapshot.
    pub state: watch::Receiver<Arc<State>>,
    /// Questions that only the kernel can answer.
    pub live: Live,
    /// The other nodes; `None` where one file names them all, and outside a cluster.
    pub cluster: watch::Receiver<Option<swim::Cluster>>,
    /// Has the daemon end.
    pub end: Arc<Notify>,
    /// Whether the node is about to leave its cluster, and gives its floating addresses away.
    pub is_leaving: watch::Sender<bool>,
    /// DNS lookups from a task's view.
    pub names: dns::server::Lookup,
    /// The manager on this node, while it has one.
    pub manager: watch::Receiver<Option<Manager>>,
    /// This node's membership in a cluster with managers; `None` if files configure the nodes.
    pub membership: Option<Membership>,
    /// The images of this node.
    pub images: Images,
    /// The other nodes of the cluster.
    pub others: cluster_node::OtherNodes,
    /// The containers of this node that belong to no service.
    pub containers: Containers,
    /// The settings for containers and images.
    pub host: api::Host,
    /// The ports that this daemon listens on for programs outside, each with its setting.
    pub listeners: Vec<(u16, model::Protocol, &'static str)>,
    /// Whether it has a listener for clients with certificates.
    pub accepts_certificates: bool,
    /// The daemon's runtime, for work that must not block the thread of a socket.
    pub runtime: tokio::runtime::Handle,
}
