//! The settings of the agent. `docs/reference/settings.md` describes the fields that are named after a setting.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use crate::Gossip;
use dataplane::{AttachMethod, PortRange};
use model::{NodeName, Sources};
use topology::cluster::Mesh;

/// Validated settings, which hold until netd ends.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The file of `static`, or that of `local`, which need not exist. Managers need no file.
    pub topology: PathBuf,
    pub source: Source,
    pub node: NodeName,
    pub instance: String,
    pub state_dir: PathBuf,
    pub bpffs: PathBuf,
    /// `None` leaves the choice to the data plane.
    pub flow_capacity: Option<u32>,
    pub replace_layout: bool,
    /// `None` leaves the choice to the data plane.
    pub attach: Option<AttachMethod>,
    /// Whether `forwarding` is `all`.
    pub forwards_for_others: bool,
    /// The ports with which eBPF masquerades; `None` for nftables.
    pub masquerade: Option<PortRange>,
    pub audit_interval: Option<Duration>,
    /// Empty to follow /etc/resolv.conf.
    pub dns: Vec<SocketAddr>,
    /// Empty to allow all clients.
    pub ingress_from: Sources,
    /// `routing_mesh`.
    pub mesh: Mesh,
    /// `private_addr`: the address to which a NAT translates the advertised one; gossip listens there.
    pub private_address: Option<IpAddr>,
    pub address_hook: Option<PathBuf>,
}

/// The source of a node's own topology, and of that of the other nodes.
#[derive(Clone, Debug)]
pub enum Source {
    /// A file that names all nodes.
    File,
    /// Gossip for the other nodes, and a file for this one.
    Others(Gossip),
    /// The managers of the node's cluster, if it is in one.
    Managers {
        /// `advertise_addr`.
        address: Option<IpAddr>,
    },
}

impl Source {
    /// How this node finds other nodes by itself, if it does.
    pub(crate) const fn gossip(&self) -> Option<&Gossip> {
        match self {
            Self::Others(gossip) => Some(gossip),
            Self::File | Self::Managers { .. } => None,
        }
    }

    /// Whether managers configure this node.
    pub(crate) const fn is_managed(&self) -> bool {
        matches!(self, Self::Managers { .. })
    }
}

#[cfg(test)]
impl Settings {
    /// The node n1, with its files in `directory`. Its BPF file system cannot exist, so the data plane fails to open before it
    /// touches the kernel.
    pub(crate) fn without_kernel(directory: &std::path::Path, source: Source) -> Self {
        Self {
            topology: directory.join("topology.toml"),
            source,
            node: "n1".parse().unwrap(),
            instance: "n1".to_owned(),
            state_dir: directory.join("state"),
            bpffs: "/dev/null/bpf".into(),
            flow_capacity: None,
            replace_layout: false,
            attach: None,
            forwards_for_others: false,
            masquerade: None,
            audit_interval: None,
            dns: Vec::new(),
            ingress_from: Sources::default(),
            mesh: Mesh::Served,
            private_address: None,
            address_hook: None,
        }
    }
}
