//! The edge of the cluster: floating addresses, and clients that published ports ignore.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// A floating address that is to be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct AddressSpec {
    /// The address.
    pub address: IpAddr,
    /// The number of its holders.
    #[serde(default)]
    pub mode: AddressMode,
    /// The interface for it; `null` for the one with its subnet, or `lo` if it is on all nodes.
    #[serde(default)]
    pub interface: Option<String>,
    /// Placement constraints for the nodes that may hold it.
    #[serde(default)]
    pub constraints: Vec<String>,
    /// As in [`AddressUpdate`]; `null` for none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ports: Option<Vec<String>>,
}

/// A change of a floating address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct AddressUpdate {
    /// The services whose ports in host mode answer on it: `web`, `mail:25`, or a port such as `53/udp` for the service
    /// that publishes it now. `null` is refused.
    pub ports: Option<Vec<String>>,
}

/// The number of nodes that hold a floating address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AddressMode {
    /// One, which announces it to its neighbours.
    #[default]
    One,
    /// All that are eligible, for a routing daemon to announce.
    All,
}

/// A floating address, and the nodes' claims as the answering node has them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FloatingAddress {
    /// As in [`AddressSpec`].
    pub address: IpAddr,
    /// As in [`AddressSpec`].
    pub mode: AddressMode,
    /// As in [`AddressSpec`].
    pub interface: Option<String>,
    /// As in [`AddressSpec`].
    pub constraints: Vec<String>,
    /// The services whose ports in host mode answer on it, as `web` or `mail:25/tcp`.
    #[serde(default)]
    pub services: Vec<String>,
    /// The ports that those publish now.
    #[serde(default)]
    pub ports: Vec<String>,
    /// Whether it forwards further services without a command. Only an address of format 9 does.
    #[serde(default)]
    pub has_all_ports: bool,
    /// The live nodes that have it.
    pub holders: Vec<String>,
    /// The live nodes that can take it.
    pub standbys: Vec<String>,
    /// A sentence for each live node that cannot, and for each holder with a fault.
    pub notes: Vec<String>,
    /// Those about faults of holders, with which clients may not reach them.
    #[serde(default)]
    pub faults: Vec<String>,
    /// Whether the first call of a holder's hook still runs.
    #[serde(default)]
    pub is_settling: bool,
    /// Warnings of its creation or move.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Clients to block.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct BlockSpec {
    /// Addresses or prefixes.
    pub prefixes: Vec<String>,
    /// The duration in milliseconds; `null` for ever.
    #[serde(default)]
    pub duration_ms: Option<u64>,
}

/// Clients that all published ports ignore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Block {
    /// Their prefix.
    pub prefix: String,
    /// The end of the block; `null` for never.
    pub expires: Option<Timestamp>,
    /// With the first one that is added: the nodes that may lack them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
