//! Desired kernel state of this node: the input of the planner.
//!
//! A [`Desired`] must be valid: references resolve, addresses are unique in their network, ids are
//! unique. It is independent of service specifications and of where its values come from.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};

use abi::{Algorithm, Mac, NetId, PortRange, Rate};
use ipnetwork::IpNetwork;
use model::persistent::{OrdMap, Persistent as _};

use crate::policy::{Identities, Policy};

/// The desired state of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Desired {
    /// This node's underlay address; the interface that has it is the underlay.
    pub address: IpAddr,
    /// Encapsulation of packets to other nodes.
    pub encapsulation: Encapsulation,
    /// Destination UDP port of VXLAN.
    pub data_path_port: u16,
    /// The ingress network; `None` if no port is ever published.
    pub ingress: Option<NetId>,
    /// The ports with which the programs masquerade; `None` if nftables does.
    pub masquerade: Option<PortRange>,
    /// The gateway addresses that are masqueraded as a certain address of the node, each with that address.
    pub outbound: BTreeMap<IpAddr, IpAddr>,
    /// This node's blocks of gateway addresses.
    pub gateway_blocks: Vec<IpNetwork>,
    /// Blocks of ingress addresses besides the subnets of the ingress network: only tasks of this node have them.
    pub ingress_blocks: Vec<IpNetwork>,
    /// The underlay addresses of the other nodes.
    pub vteps: BTreeSet<IpAddr>,
    /// Every network, the ingress network included.
    pub networks: OrdMap<NetId, Network>,
    /// Encryption of packets between nodes.
    pub encryption: Encryption,
    /// Node addresses in the ingress network, including this node's, mapped to underlay addresses.
    pub node_addresses: OrdMap<IpAddr, IpAddr>,
    /// Task addresses in all networks, on all nodes. VIPs and gateway addresses are derived from
    /// services and networks.
    pub endpoints: OrdMap<(NetId, IpAddr), Endpoint>,
    /// The attachments of tasks on this node, by the endpoint's name.
    pub attachments: OrdMap<String, Attachment>,
    /// The gateway attachments of tasks on this node, by the task's namespace.
    pub gateways: OrdMap<PathBuf, Gateway>,
    /// Listening ports of tasks' name servers, by the task's namespace.
    pub resolvers: OrdMap<PathBuf, Resolver>,
    /// VIP frontends.
    pub services: OrdMap<Frontend, Service>,
    /// Published ports.
    pub published: OrdMap<Published, Service>,
    /// Clients allowed to connect to any published port of this node; empty for all.
    pub ingress_from: Vec<IpNetwork>,
    /// Clients that all published ports ignore.
    pub blocked: BTreeSet<IpNetwork>,
    /// Addresses on which published ports answer whether or not an interface has them: one may move here at any time.
    pub floating: BTreeSet<IpAddr>,
    /// Backends by their cluster-wide number.
    pub backends: OrdMap<u32, Backend>,
    /// The network policy of this node's tasks.
    pub policy: Policy,
    /// Identities of addresses, for the policy.
    pub identities: Identities,
}

impl Desired {
    /// A node without networks, on the standard VXLAN port (RFC 7348).
    #[must_use]
    pub fn empty(address: IpAddr) -> Self {
        Self {
            address,
            encapsulation: Encapsulation::default(),
            data_path_port: 4789,
            ingress: None,
            masquerade: None,
            outbound: BTreeMap::new(),
            gateway_blocks: Vec::new(),
            ingress_blocks: Vec::new(),
            vteps: BTreeSet::new(),
            networks: OrdMap::new(),
            encryption: Encryption::default(),
            node_addresses: OrdMap::new(),
            endpoints: OrdMap::new(),
            attachments: OrdMap::new(),
            gateways: OrdMap::new(),
            resolvers: OrdMap::new(),
            services: OrdMap::new(),
            published: OrdMap::new(),
            ingress_from: Vec::new(),
            blocked: BTreeSet::new(),
            floating: BTreeSet::new(),
            backends: OrdMap::new(),
            policy: Policy::default(),
            identities: Identities::new(),
        }
    }

    /// Replaces some of the objects by their new versions. The settings of the node and the list of nodes stay.
    pub fn splice(&mut self, old: &Self, new: &Self) {
        self.networks.splice(&old.networks, &new.networks);
        self.node_addresses
            .splice(&old.node_addresses, &new.node_addresses);
        self.endpoints.splice(&old.endpoints, &new.endpoints);
        self.attachments.splice(&old.attachments, &new.attachments);
        self.gateways.splice(&old.gateways, &new.gateways);
        self.resolvers.splice(&old.resolvers, &new.resolvers);
        self.services.splice(&old.services, &new.services);
        self.published.splice(&old.published, &new.published);
        self.backends.splice(&old.backends, &new.backends);
        self.identities.splice(&old.identities, &new.identities);
        self.policy
            .rules
            .splice(&old.policy.rules, &new.policy.rules);
    }

    /// The namespaces of the tasks on this node.
    pub(crate) fn namespaces(&self) -> BTreeSet<&Path> {
        let attached = self.attachments.values();
        attached
            .map(|attachment| attachment.namespace.as_path())
            .chain(self.gateways.keys().map(PathBuf::as_path))
            .collect()
    }
}

/// Encapsulates and decapsulates packets between nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Encapsulation {
    /// In the eBPF programs if the host and the uplink pass the checks, otherwise by the VXLAN
    /// device.
    #[default]
    Auto,
    /// In the eBPF programs wherever they can.
    Native,
    /// As `Auto`, but without encapsulation to the nodes of the same segment, while probes pass.
    Routed,
    /// By the kernel's VXLAN device.
    Device,
}

/// Networks whose packets to other nodes are encrypted, and the way there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Encryption {
    /// The addresses inside the encrypted underlay of all nodes that have one, by underlay address;
    /// this node included.
    pub nodes: BTreeMap<IpAddr, Ipv6Addr>,
    /// The encrypted networks.
    pub networks: BTreeMap<NetId, EncryptedTraffic>,
    /// UDP port of all nodes' tunnels, which firewalls have to let through; 0 if there are none.
    pub port: u16,
}

/// Encryption of one network. While it is switched, not all nodes know of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EncryptedTraffic {
    /// Sent in plain text, received either way.
    Accepted,
    /// Encrypted when sent, received either way.
    Sent,
    /// Encrypted in both directions.
    Required,
}

/// A network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Network {
    /// The name, for messages.
    pub name: String,
    /// The subnets, each with its gateway address.
    pub subnets: Vec<(IpNetwork, IpAddr)>,
    /// Maximum MTU in bytes; the underlay may require a smaller one.
    pub mtu: Option<u16>,
    /// Whether VIPs are translated at connect(2) and sendmsg(2), otherwise only per packet.
    pub socket_lb: bool,
}

/// A task's address in a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// Location of the task.
    pub location: Location,
}

/// Location of an endpoint.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Location {
    /// On this node, behind the attachment of this name.
    Attachment(String),
    /// On this node, behind the gateway attachment of this namespace (ingress addresses).
    Gateway(PathBuf),
    /// On the node with this underlay address.
    Node(IpAddr),
}

/// A task's attachment to a network: a veth pair with one end in the task's namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attachment {
    /// The task's network namespace.
    pub namespace: PathBuf,
    /// Name of the task's end.
    pub interface: String,
    /// The network.
    pub net: NetId,
    /// The task's addresses, each with its subnet's prefix length; at most one for each family.
    pub addresses: Vec<IpNetwork>,
    /// Ethernet address of the task's end; a generated one unless given.
    pub mac: Option<Mac>,
}

/// A task's gateway attachment: a veth pair with the task's default route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gateway {
    /// Name of the task's end.
    pub interface: String,
    /// The task's gateway addresses, at most one for each family.
    pub addresses: Vec<IpAddr>,
    /// The task's addresses in the ingress network, at most one for each family; empty if it serves
    /// no published port.
    pub ingress: Vec<IpAddr>,
    /// Ethernet address of the task's end; a generated one unless given.
    pub mac: Option<Mac>,
    /// The gateway of the default network, if the task is on it: the node's end has this address,
    /// and all tasks on that network reach each other.
    pub bridge: Option<Ipv4Addr>,
}

/// Listening ports of a task's name server at [`crate::RESOLVER_ADDRESS`] in the task's namespace.
/// The socket hooks redirect port 53 to them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resolver {
    /// Its UDP port.
    pub udp: u16,
    /// Its TCP port.
    pub tcp: u16,
}

/// A VIP frontend inside a network.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Frontend {
    /// The network.
    pub net: NetId,
    /// The VIP.
    pub address: IpAddr,
    /// Port and IP protocol number; `None` for every port of every protocol.
    pub port: Option<(u16, u8)>,
}

/// A published port, on one address of this node or on all of a family.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Published {
    /// One address, or `0.0.0.0` or `::`: every address of the node in that family without an entry
    /// of its own.
    pub address: IpAddr,
    /// The port.
    pub port: u16,
    /// IP protocol number.
    pub protocol: u8,
}

/// Load balancing of a frontend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    /// Cluster-wide number, never 0; several frontends may share it.
    pub id: u32,
    /// The scheduling algorithm.
    pub algorithm: Algorithm,
    /// Session affinity in seconds after a client's last new flow; 0 for none.
    pub affinity_seconds: u32,
    /// Whether replies bypass the ingress node (direct server return), if the backends' nodes
    /// support it.
    pub returns_direct: bool,
    /// Clients allowed to connect to a published port; empty for all. Prefixes of the other address
    /// family are ignored.
    pub from: Vec<IpNetwork>,
    /// Whether it stands for a port of other nodes, so that `from` holds for this one's processes, too.
    pub is_forwarded: bool,
    /// The limit of each client's new connections to a published port.
    pub rate: Option<Rate>,
    /// For a published port that another program serves, too.
    pub handover: Option<model::steering::Handover>,
    /// Whether the host's firewall decides about the new connections to a published port.
    pub obeys_firewall: bool,
    /// The backends, keys of [`Desired::backends`]. IPv4 and IPv6 frontends have separate backends.
    pub backends: Vec<u32>,
}

/// Address and port of a backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backend {
    /// The network: that of the service for VIPs, the ingress network for published ports.
    pub net: NetId,
    /// The address; an endpoint of `net`.
    pub address: IpAddr,
    /// The port; 0 for the frontend's port.
    pub port: u16,
    /// The weight, 0 to 65,535; 0 accepts no new flows.
    pub weight: u16,
    /// Whether the backend is draining: it keeps its flows, and gets new ones only if no other
    /// backend is available.
    pub is_draining: bool,
}
