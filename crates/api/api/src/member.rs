//! Members: the nodes that have found each other by gossip, as the node that answers sees them.
//!
//! Every node has a view of its own: what one takes for dead, another may still hear. What is known
//! of a member's records, and by whom, is [`Convergence`](crate::Convergence).

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Member {
    /// Twelve hexadecimal digits, derived from the name.
    #[serde(rename = "ID")]
    pub id: String,
    /// The node's name, unique in the cluster.
    pub name: String,
    /// Where it takes gossip.
    pub address: SocketAddr,
    /// Whether it lives, for all that the node that answers knows.
    pub state: MemberState,
    /// Grows whenever it has had to contradict that it is dead.
    pub incarnation: u32,
    /// How long it last took to answer, in microseconds; `null` while it has not been asked, and for
    /// the node that answers.
    pub round_trip_us: Option<u64>,
    /// Age of the keys for encrypted networks in seconds; `null` without a session.
    #[serde(default)]
    pub handshake_seconds: Option<u64>,
    /// Its implementation of WireGuard; empty without encrypted networks.
    #[serde(default)]
    pub encryption: String,
    /// Since when it is in this state.
    pub since: Timestamp,
    /// Whether it is the node that answers.
    pub local: bool,
    /// What it says of itself and is not believed, with the reason, a sentence each; it contradicts
    /// what others say, or itself.
    pub refusals: Vec<String>,
}

/// Whether a member lives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MemberState {
    /// It answers.
    Alive,
    /// It has not answered; nothing is done about it before it is confirmed.
    Suspect,
    /// It does not answer, and others say so, too: its endpoints get nothing new.
    Dead,
    /// It has said goodbye.
    Left,
}

impl MemberState {
    /// The name on the wire: `alive`, `suspect`, `dead` or `left`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::Suspect => "suspect",
            Self::Dead => "dead",
            Self::Left => "left",
        }
    }
}

/// That a node leaves the cluster: its endpoints are drained, the others know, and its netd ends.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Departure {
    /// The node's name.
    pub node: String,
    /// How many endpoints it has drained.
    pub endpoints: u64,
    /// How many live members were asked to send them nothing new.
    pub members: u64,
    /// Names of those that have not confirmed it in time.
    pub missing: Vec<String>,
    /// Milliseconds until the last one had, or until the wait was over.
    pub after_ms: f64,
}
