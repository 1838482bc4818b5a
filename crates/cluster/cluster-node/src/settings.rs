//! The settings of the daemon that a membership needs.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use control::GenericResources;
use model::spec::Labels;
use model::{NodeName, Port};

/// Settings that every mode of netd has.
#[derive(Clone, Debug)]
pub struct Config {
    /// The node's name, unless managers assign another.
    pub node: NodeName,
    /// Goes into the name of every kernel object.
    pub instance: String,
    /// The socket of the local API.
    pub socket: PathBuf,
    /// State that outlives netd.
    pub state_dir: PathBuf,
    /// Directories to hide from tasks.
    pub hidden: Vec<PathBuf>,
    /// Configured resolvers for names outside the cluster.
    pub dns: Vec<SocketAddr>,
}

/// Local settings of a node that managers otherwise configure.
#[derive(Clone, Debug)]
pub struct Managed {
    /// `advertise_addr`: this node's underlay address, unless given when the node joins a cluster.
    pub address: Option<IpAddr>,
    /// `gossip_port`: TCP and UDP, the same on every node. Default: 7946.
    pub port: Port,
    /// `tunnel_port`: UDP port of the encrypted underlay. Default: 51820.
    pub tunnel_port: Port,
    /// `label`: notes about the node, which constraints can refer to as `engine.labels.NAME`.
    pub labels: Labels,
    /// `generic_resources`: resources that tasks can reserve by kind.
    pub generic_resources: GenericResources,
}
