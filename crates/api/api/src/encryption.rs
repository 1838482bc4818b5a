//! The encrypted underlay as one node sees it.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

/// State of the tunnel that carries encrypted networks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Encryption {
    /// The implementation of WireGuard: `kernel`, or `netd`, a process of its own.
    pub implementation: String,
    /// The release of that process, which outlives netd's upgrades; empty for the kernel.
    pub version: String,
    /// Reason why packets of encrypted networks are dropped; empty if they are not.
    pub problem: String,
    /// All other nodes that encrypt.
    pub peers: Vec<EncryptedPeer>,
    /// Nodes that cannot encrypt: packets to them are dropped.
    pub without_key: Vec<String>,
    /// Packets dropped by the tunnel, by reason.
    pub drops: BTreeMap<String, u64>,
}

/// The session with another node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct EncryptedPeer {
    /// The node's name; empty if it is not known.
    pub node: String,
    /// Its address inside the tunnel.
    pub address: IpAddr,
    /// The UDP address that it was heard from.
    pub endpoint: SocketAddr,
    /// Age of the session's keys: seconds since the last handshake; `null` without a session. Then packets to the node are
    /// dropped.
    pub handshake_seconds: Option<u64>,
    /// Its implementation of WireGuard; empty if it is not known.
    #[serde(default)]
    pub implementation: String,
    /// Age of its static key in seconds; `null` if it is not known.
    #[serde(default)]
    pub key_seconds: Option<u64>,
    /// Received bytes.
    pub received: u64,
    /// Sent bytes.
    pub sent: u64,
    /// Packets that had to wait for a session, or were dropped.
    pub unsent: u64,
}
