//! The cluster's edge, as one node needs it: floating addresses and blocked clients.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};

use crate::{Port, Protocol};

/// A node's part of the edge. Nodes store it as JSON, so later releases only add fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edge {
    /// All floating addresses.
    pub addresses: BTreeMap<IpAddr, Floating>,
    /// The clients that published ports ignore, each until a time in milliseconds since 1970, or for ever.
    pub blocks: BTreeMap<IpNetwork, Option<u64>>,
    /// Whether the uplinks carry packets of tasks without encapsulation.
    #[serde(default)]
    pub routed: bool,
}

/// A node's part in a floating address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Floating {
    /// Whether all eligible nodes have the address, instead of one.
    pub is_on_all: bool,
    /// The interface for it; `None` for the one with its subnet.
    pub interface: Option<String>,
    /// The reason why managers do not want it on this node.
    pub exclusion: Option<String>,
    /// The term with which this node takes the address from its holder, unless a term has reached that; 0 for none.
    pub move_term: u64,
    #[serde(default)]
    pub ports: FollowedPorts,
    /// Those of the ports whose tasks cannot be replaced on another eligible node.
    #[serde(default)]
    pub tied_ports: Vec<HostPort>,
}

impl Floating {
    /// The exclusion with which a holder waits for a successor.
    pub const DRAINED: &str = "it is drained";
}

/// A port that is published in host mode.
pub type HostPort = (Port, Protocol);

/// The ports in host mode whose tasks an address follows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowedPorts {
    /// Each is worth more than all later ones.
    pub order: Vec<HostPort>,
    /// Whether the operator has left the list to the default.
    pub is_automatic: bool,
}

impl FollowedPorts {
    pub const MAX: usize = 64;
    /// Ports of one service that stand for it: a range must leave room for other services.
    pub const PER_SERVICE: usize = 4;
}

/// Ports as `80/tcp`.
pub fn port_names<'a, I: IntoIterator<Item = &'a HostPort>>(ports: I) -> Vec<String> {
    ports
        .into_iter()
        .map(|(port, protocol)| format!("{port}/{protocol}"))
        .collect()
}
