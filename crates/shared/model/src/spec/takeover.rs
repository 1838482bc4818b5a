//! The managers' record of a takeover. `netctl migrate` writes it; no spec of a service shows it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

/// With the value `no`, a service may take a [`SwarmClaim`]. An unnamed volume that has come from a swarm has the value `true`.
pub const MOVED_LABEL: &str = "moved-from-swarm";

/// The state of a takeover, as far as managers act on it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeoverRecord {
    /// Counts the writes, from 1.
    pub number: u64,
    /// The progress in JSON, which only the crate `migrate` reads.
    pub journal: String,
    /// The claims at the time of writing.
    pub claims: BTreeSet<SwarmClaim>,
    /// The volumes that a return needs, or that were on devices. Prunes spare them.
    pub borrowed: BTreeSet<String>,
    /// The services that a return is about to remove. They take no update.
    pub leaving: BTreeSet<String>,
    /// The volumes of those services. They take no new user, which would keep them from leaving.
    pub returning: BTreeSet<String>,
    /// The services that have come from the swarm, or are on their way, by name.
    pub services: BTreeMap<String, MovedService>,
}

/// The differences between a service from a swarm and one that was created in netd.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MovedService {
    /// Whether its move has yet to end. Until then only the takeover changes the service.
    pub is_moving: bool,
    /// The host names of the nodes to which it is pinned, since they have its files or its ports; empty for any node.
    pub nodes: BTreeSet<String>,
    /// Whether its image has had no digest in the swarm. As there, an update that replaces its tasks follows the tag.
    pub follows_tag: bool,
}

/// The parts of a backup that have returned to the swarm since it was made.
#[derive(Clone, Debug)]
pub struct Returned {
    /// Their names.
    pub services: Vec<String>,
    /// Their names.
    pub volumes: Vec<String>,
    /// The journal without them.
    pub journal: String,
}

/// A name or number that belongs to the swarm, and that netd's services must not take.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SwarmClaim {
    /// The name of a service.
    Service(String),
    /// A published port, and its protocol.
    Port(u64, String),
    /// The name of a volume.
    Volume(String),
    /// The name of a network with members in the swarm.
    Network(String),
    /// The ID of a node.
    Node(String),
}

impl fmt::Display for SwarmClaim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Service(name) => write!(f, "service {name}"),
            Self::Port(number, protocol) => write!(f, "port {number}/{protocol}"),
            Self::Volume(name) => write!(f, "volume {name}"),
            Self::Network(name) => write!(f, "network {name}"),
            Self::Node(id) => write!(f, "node {id}"),
        }
    }
}
