//! A node's place in a cluster, and what holds for the cluster as a whole.

use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};

use super::{Availability, Contents, Labels, Role};
use crate::Timestamp;

/// How a node stands in its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Membership {
    /// The node's identifier; empty outside a cluster.
    #[serde(rename = "NodeID")]
    pub node_id: String,
    /// The cluster's identifier; likewise.
    #[serde(rename = "ClusterID")]
    pub cluster_id: String,
    /// `inactive` outside a cluster, `locked` while its manager waits for a key, `pending` until managers have said
    /// what the node runs, then `active`; `error` if it was removed, or the files of its membership cannot be used.
    pub state: String,
    /// What the node is.
    pub role: Role,
    /// What keeps it from its work; empty if nothing does.
    pub error: String,
    /// Oversized and malformed messages of other nodes since netd was started.
    #[serde(default)]
    pub refused_messages: u64,
    /// Where managers are: `host:port`.
    pub managers: Vec<String>,
    /// What managers know; `null` on other nodes.
    pub cluster: Option<Cluster>,
}

/// What holds for a whole cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Cluster {
    /// Its identifier.
    #[serde(rename = "ID")]
    pub id: String,
    /// Grows with every change of this object.
    pub version: u64,
    /// When it was founded.
    pub created: Timestamp,
    /// When it changed last.
    pub updated: Timestamp,
    /// As somebody wants it.
    pub spec: ClusterSpec,
    /// How many nodes it has.
    pub nodes: u64,
    /// How many of them are managers.
    pub managers: u64,
    /// Number of the format of everything that its nodes store and send.
    #[serde(default)]
    pub format: u16,
    /// Nodes that do not know the next format yet: it is used as soon as they are upgraded.
    #[serde(default)]
    pub held_back_by: Vec<OldNode>,
    /// The present [`ClusterSpec::auto_encryption`]; left out for a cluster from before 0.11.0 until a request states it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_encryption: Option<bool>,
}

/// A node that runs an earlier release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct OldNode {
    /// Its identifier.
    #[serde(rename = "ID")]
    pub id: String,
    /// Its host's name; empty before it has said anything.
    pub hostname: String,
    /// Its release of netd; likewise.
    pub version: String,
}

/// A cluster that is to be. What is left out is as in Swarm when it is founded; later it stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct ClusterSpec {
    /// Notes about it.
    pub labels: Option<Labels>,
    /// How many ended tasks of each slot are kept to be looked at; below 0 all. 5 by default.
    pub task_history: Option<i64>,
    /// How many seconds certificates of nodes are valid; at least 3,600, 90 days by default.
    pub certificate_validity: Option<u64>,
    /// Where subnets come from; by default 10.0.0.0/8, then the other private ranges. It cannot change.
    pub address_pools: Option<Vec<IpNetwork>>,
    /// Length of the prefixes of IPv4 subnets from there; 24 by default. It cannot change.
    pub subnet_length: Option<u8>,
    /// UDP port of VXLAN; 4789 by default. It cannot change.
    pub data_path_port: Option<u16>,
    /// Whether managers need a key after a restart; `false` by default.
    pub autolock: Option<bool>,
    /// Whether all networks are encrypted between nodes. `false` also turns automatic encryption off, if the cluster is
    /// new or encrypted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encrypted: Option<bool>,
    /// Whether all networks are encrypted as soon as a node has a public address; `true` by default. Answers have it in
    /// [`Cluster`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub auto_encryption: Option<bool>,
    /// Whether nodes on one Ethernet segment send packets of tasks without encapsulation; `false` is left out of answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub routed: Option<bool>,
    /// Whether services are rebalanced when a node has become ready; `false` is left out of answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rebalance: Option<bool>,
    /// Whether a client certificate without a role has no rights; `true` by default, and `false` is left out of answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requires_certificate_roles: Option<bool>,
    /// Milliseconds between two heartbeats of a node. The default of 5,000 is left out of answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub heartbeat_ms: Option<u64>,
    /// URL of the store in which managers register their addresses; empty for none, which is left out of answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub discovery: Option<String>,
    /// Settings that only Docker's clients have, in their JSON: for such clients only. Left out if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub docker: Option<String>,
}

/// Has a node found a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Founding {
    /// Where the node is.
    #[serde(flatten)]
    pub place: NodePlace,
    /// What holds for all.
    pub spec: ClusterSpec,
    /// Whether the node takes tasks.
    pub availability: Availability,
    /// Has a manager go on with its cluster alone, after most others are lost for good. Nothing else counts then.
    pub force_new_cluster: bool,
}

/// Has a node join a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Joining {
    /// Addresses of managers, each with a port if that is not 2377, or lists of them: `file:PATH`, `dns:NAME`, or the
    /// URL of a store. One is enough.
    pub managers: Vec<String>,
    /// What lets it in, and says as what.
    pub token: String,
    /// Whether the node takes tasks.
    pub availability: Availability,
    /// Where the node is.
    #[serde(flatten)]
    pub place: NodePlace,
}

/// The answer of a node that has created or joined a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Entered {
    /// The node's identifier.
    #[serde(rename = "ID")]
    pub id: String,
    /// Sentences about the cluster's encryption.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// Risks of the node's place in this cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// All that managers keep. Whoever has it has all secrets of the cluster, and can let nodes in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Backup {
    /// What is to be kept.
    pub data: Contents,
}

/// Has a node found a cluster with all that another had.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Restoring {
    /// Where the node is.
    #[serde(flatten)]
    pub place: NodePlace,
    /// [`Backup::data`] of the other.
    pub data: Contents,
    /// The unlock key that it had at the time, if it had autolock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unlock_key: Option<String>,
}

/// What a manager needs after a restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UnlockKey {
    /// `SWMKEY-1-` and 43 letters; empty if managers are not locked.
    pub key: String,
}

/// Where a node is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodePlace {
    /// Its underlay address, with a port if its manager is reached at another than it listens at; by default the
    /// address by which it reaches others.
    pub advertise_address: Option<String>,
    /// Where its manager listens, if it has one: an address or interface, with a port unless that is 2377; all addresses
    /// by default.
    pub listen_address: Option<String>,
}

/// Who signs the certificates of a cluster's nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Authority {
    /// Its own certificate, as PEM: what nodes trust.
    pub certificate: String,
    /// Its name, in DER.
    #[serde(default)]
    pub subject: Contents,
    /// Its public key, likewise.
    #[serde(default)]
    pub public_key: Contents,
    /// How far another one is that takes its place; `null` if none does.
    pub rotation: Option<Rotation>,
}

/// Who is to sign the certificates of nodes from now on. Without a server the managers do it, by a new key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct Succession {
    /// URL of a server that speaks cfssl's protocol.
    pub server: String,
    /// Certificate of the authority for which that server signs, as PEM.
    pub certificate: String,
}

/// How far an authority is that takes another's place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Rotation {
    /// So many nodes have a certificate from it.
    pub done: u64,
    /// So many nodes there are. Those that are gone for good have to be removed before it can take over.
    pub nodes: u64,
}

/// What lets newcomers in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct JoinTokens {
    /// As workers.
    pub worker: String,
    /// As managers.
    pub manager: String,
}
