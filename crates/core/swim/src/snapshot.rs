//! State of gossip for the rest of the program.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gossip::{Body, Gossip, Liveness, Mark, Tables};
use model::NodeName;
use model::persistent::OrdMap;

/// A change of the own table: the new record of a key, or `None` to remove it.
pub type Change = (String, Option<Body>);

/// Everything that is known at one moment.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// Records of all owners, this node included.
    pub tables: Tables,
    /// Liveness of owners. An owner that is not listed was never seen alive by this node. Snapshots share the
    /// unchanged entries.
    pub liveness: Arc<OrdMap<NodeName, Liveness>>,
    /// Passed to [`Cluster::applied`](crate::Cluster::applied) once the snapshot is applied.
    pub mark: Mark,
}

impl Snapshot {
    /// The state of an engine without members.
    pub(crate) fn of(gossip: &Gossip) -> Self {
        Self {
            tables: gossip.snapshot(),
            liveness: Arc::default(),
            mark: gossip.mark(),
        }
    }
}

/// Result of a write with acknowledgements.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    /// Number of other live members whose confirmations were needed.
    pub members: usize,
    /// Members that have not applied the change in time.
    pub missing: Vec<NodeName>,
    /// Time until the last acknowledgement.
    pub after: Duration,
}

/// A member as this node sees it.
#[derive(Clone, Debug)]
pub struct Member {
    pub name: NodeName,
    pub address: SocketAddr,
    pub state: State,
    /// Time of the last change; a suspicion does not count.
    pub since: Instant,
    /// Number of suspicions that it has refuted.
    pub incarnation: u32,
    /// Moving average of its round trip time; `None` for the node itself, and before the first probe.
    pub round_trip: Option<Duration>,
    /// Number of its refused messages.
    pub refusals: u64,
    /// Its note.
    pub note: Vec<u8>,
}

/// State of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Alive,
    /// It has not answered a recent probe. There are no consequences yet.
    Suspect,
    /// The death is confirmed.
    Dead,
    /// It has left.
    Left,
}

/// Traffic of a node's sockets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Bytes sent, without the headers of IP, UDP and TCP.
    pub sent: u64,
    /// Bytes received from members, counted in the same way.
    pub received: u64,
    /// Messages that were dropped because a queue was full. Gossip repeats itself.
    pub passed_over: u64,
}
