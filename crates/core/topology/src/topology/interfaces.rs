//! Addresses and interfaces of the containers that only this node has.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use ipnetwork::IpNetwork;
use model::persistent::OrdMap;
use model::{Alias, EndpointName, PerFamily};

/// Blocks of addresses for containers of this node alone. Other nodes may use the same ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LocalBlocks {
    /// For their gateway attachments: the subnets of the default network.
    pub gateway: PerFamily<IpNetwork>,
    /// For published ports.
    pub ingress: PerFamily<IpNetwork>,
    /// The ingress network of a node that has none of a cluster.
    pub own: PerFamily<IpNetwork>,
}

/// Settings of a container's interface, which concern its node only.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalInterface {
    /// Its Ethernet address; a generated one unless given.
    pub mac: Option<[u8; 6]>,
    /// A link-local address, for the neighbours that have one, too.
    pub link_local: Option<Ipv4Addr>,
    /// Names that only this container resolves, each with the name that it stands for.
    pub links: BTreeMap<Alias, Alias>,
    /// Whether its neighbours cannot reach it.
    pub is_isolated: bool,
}

/// The interfaces of this node's own containers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalInterfaces {
    /// Those on networks, by endpoint.
    pub endpoints: OrdMap<EndpointName, LocalInterface>,
    /// Those on the default network, by namespace.
    pub bridge: OrdMap<PathBuf, LocalInterface>,
}
