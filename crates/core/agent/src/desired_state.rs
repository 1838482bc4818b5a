//! The input of the agent on a node with managers.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use model::{HostNetworks, NodeName, Port};
use swim::Discovery;
use topology::NodePart;

/// Desired state of this node, set by the managers.
#[derive(Clone, Debug, Default)]
pub struct DesiredState {
    /// How it finds the others; `None` outside a cluster. Another value, be it equal, has it begin anew.
    pub gossip: Option<Arc<Gossip>>,
    /// This node's part of the topology; `None` until known.
    pub part: Option<Arc<NodePart>>,
    /// Whether that is about to be known.
    pub is_part_coming: bool,
    /// Addresses that its host uses besides networks of the cluster.
    pub host: Arc<HostNetworks>,
    /// Which packets between nodes are encrypted.
    pub encryption: Arc<dataplane::Encryption>,
    /// Whether it is in no cluster. Right after the start that is not known.
    pub is_alone: bool,
}

impl DesiredState {
    /// That of a node in no cluster.
    pub fn alone() -> Self {
        Self {
            is_alone: true,
            ..Self::default()
        }
    }
}

/// Settings of gossip.
#[derive(Clone, Debug)]
pub struct Gossip {
    /// This node's name in gossip, if managers assign one other than the configured one.
    pub node: Option<NodeName>,
    /// `join`, `discovery`: where other nodes are. Default: nowhere, this is the first one.
    pub seeds: Discovery,
    /// `advertise_addr`: this node's underlay address. Default: the one by which the others are reached.
    pub address: Option<IpAddr>,
    /// `gossip_port`: TCP and UDP, the same on every node. Default: 7946.
    pub port: Port,
    /// `data_path_port`: UDP port of VXLAN, 1,024 to 49,151, the same on every node. Default: 4789.
    pub data_path_port: Port,
    /// `gossip_key_file`: the keys, one a line, the first for sending. Default: `/etc/netd/gossip.key`.
    pub key_file: PathBuf,
    /// `cluster`: nodes of others are refused. Default: `netd`.
    pub cluster: NodeName,
}
