//! Simulates the eBPF programs for a packet, from the current contents of the maps, without sending
//! anything.
//!
//! This is a separate implementation; tests compare it with the programs. It covers the first
//! packet of a connection (a SYN, a datagram), and later ones if the maps contain their flow.

mod algorithm;
mod balance;
mod flows;
mod kernel;
mod loads;
mod network;
mod policy;
mod published;

pub use self::algorithm::algorithm_name;
pub use self::kernel::{TraceError, TraceOrigin};

use std::net::{IpAddr, SocketAddr};

use abi::{
    Address, AffinityKey, Backend, DropReason, EncryptedNetwork, Endpoint, Flow, FlowKey, Iface,
    Load, Locality, NetId, Network, PublishedKey, Service, ServiceKey, Settings, Vtep, encrypted,
    vtep,
};

use model::Carrier;

use crate::policy::{Connection, Judgement};

/// Read access to the maps.
pub trait Tables {
    /// This node's settings.
    fn settings(&self) -> Option<Settings>;
    /// The entry of an interface.
    fn iface(&self, ifindex: u32) -> Option<Iface>;
    /// The endpoint with an address.
    fn endpoint(&self, net: NetId, address: Address) -> Option<Endpoint>;
    /// The gateway addresses of a network.
    fn network(&self, net: NetId) -> Option<Network>;
    /// The entry of an encrypted network.
    fn encrypted(&self, net: NetId) -> Option<EncryptedNetwork>;
    /// A node's address inside the encrypted underlay.
    fn tunnel(&self, number: u32) -> Option<Address>;
    /// A node by its number; 0 is this node.
    fn vtep(&self, number: u32) -> Option<Vtep>;
    /// The size of the path to a node, if it is known.
    fn path(&self, _node: u32) -> Option<abi::Path> {
        None
    }
    /// Whether a network's packets of one family go to a node without encapsulation, once they flow.
    fn is_routed(&self, _node: u32, _net: NetId, _destination: IpAddr) -> bool {
        false
    }
    /// The ports with which the programs masquerade.
    fn masquerade(&self) -> Option<abi::PortRange> {
        None
    }
    /// The host's firewall; `None` without one.
    fn host_firewall(&self) -> Option<&crate::HostFirewall> {
        None
    }
    /// A node's number by its underlay address.
    fn node_number(&self, address: Address) -> Option<u32>;
    /// Whether an address belongs to this node.
    fn is_own(&self, address: Address) -> bool;
    /// A VIP frontend.
    fn service(&self, key: ServiceKey) -> Option<Service>;
    /// A published port.
    fn published(&self, key: PublishedKey) -> Option<Service>;
    /// Whether a client is on a list of allowed clients.
    fn is_allowed(&self, list: PublishedKey, client: Address) -> bool;
    /// The decision of the network policy. Maps have no names, so it comes from the applied rules.
    fn judge(&self, _connection: &Connection) -> Judgement {
        Judgement::Unknown
    }
    /// The round robin cursor of a service.
    fn cursor(&self, key: u32) -> Option<u32>;
    /// An entry of the shared backend table array.
    fn pick(&self, index: u32) -> Option<u32>;
    /// A backend by its number.
    fn backend(&self, id: u32) -> Option<Backend>;
    /// The load counters of a backend.
    fn load(&self, backend: u32) -> Option<Load>;
    /// The backends assigned to a destination.
    fn locality(&self, key: AffinityKey) -> Option<Locality>;
    /// A flow entry; established flows take precedence over half-open ones.
    fn flow(&self, key: FlowKey) -> Option<Flow>;
    /// The clock of the flow timestamps, in nanoseconds.
    fn now_ns(&self) -> u64;
}

/// A packet to simulate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Packet {
    /// TCP or UDP, as on the wire.
    pub protocol: u8,
    /// The source.
    pub source: SocketAddr,
    /// The destination.
    pub destination: SocketAddr,
}

/// The first program that processes the packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entry {
    /// From a task; the number is the index of the attachment's host interface.
    Task(u32),
    /// From the uplink with this index.
    Uplink(u32),
    /// From another node.
    Overlay {
        /// The network of the tunnel packet.
        net: NetId,
        /// The sending node's underlay address.
        from: IpAddr,
        /// The backend selected by the sending node, for a packet of the mesh.
        backend: u32,
    },
}

/// One map lookup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The map.
    pub table: &'static str,
    /// The key.
    pub key: String,
    /// The value and its consequence.
    pub found: String,
}

/// Result for the packet on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Delivered to the task behind this interface.
    Task(u32),
    /// Sent to another node.
    Node {
        /// That node's underlay address.
        to: IpAddr,
        /// The network of the tunnel packet.
        net: NetId,
        /// The backend encoded in a packet of the mesh, otherwise 0.
        backend: u32,
        /// Never `Auto`.
        carrier: Carrier,
    },
    /// Sent through this uplink; 0 for that of the node's route.
    Uplink(u32),
    /// Delivered to a process of the node, through the node's own attachment.
    Own,
    /// Passed to the IP stack.
    Stack,
    /// Dropped.
    Dropped {
        /// The reason.
        reason: DropReason,
        /// Whether the sender gets a reset or an ICMP error.
        reported: bool,
    },
    /// The simulation does not support this case.
    Unknown(&'static str),
}

/// Result of a simulation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PacketPath {
    /// The simulated program.
    pub program: &'static str,
    /// The map lookups in order.
    pub steps: Vec<Step>,
    /// The result for the packet.
    pub outcome: Outcome,
    /// The packet on exit.
    pub packet: Packet,
    /// The backend's number, 0 for none.
    pub backend: u32,
    /// Whether the packet opens a flow.
    pub opens: bool,
}

/// Simulates the program at `entry`.
#[must_use]
pub fn simulate(tables: &dyn Tables, entry: Entry, packet: Packet) -> PacketPath {
    let program = match entry {
        Entry::Task(_) => "from_task",
        Entry::Uplink(_) => "from_uplink",
        Entry::Overlay { .. } => "from_overlay",
    };
    let mut walk = Simulation {
        tables,
        unanswered: 0,
        replaced: 0,
        path: PacketPath {
            program,
            steps: Vec::new(),
            outcome: Outcome::Stack,
            packet,
            backend: 0,
            opens: false,
        },
    };
    let end = match entry {
        Entry::Task(ifindex) => walk.handle_from_task(ifindex),
        Entry::Uplink(ifindex) => walk.handle_from_uplink(ifindex),
        Entry::Overlay { net, from, backend } => walk.handle_from_overlay(net, from, backend),
    };
    walk.path.outcome = match end {
        Ok(outcome) => outcome,
        Err(Stop::Dropped { reason, reported }) => Outcome::Dropped { reason, reported },
        Err(Stop::Unknown(what)) => Outcome::Unknown(what),
    };
    walk.path
}

/// Why the simulation of a packet ends early.
enum Stop {
    Dropped { reason: DropReason, reported: bool },
    Unknown(&'static str),
}

impl From<DropReason> for Stop {
    fn from(reason: DropReason) -> Self {
        let reported = false;
        Self::Dropped { reason, reported }
    }
}

impl Stop {
    /// Marks a drop as reported to the sender, if its reason allows.
    fn reported(self) -> Self {
        match self {
            Self::Dropped { reason, .. } => Self::Dropped {
                reason,
                reported: reason.is_reported(),
            },
            unknown @ Self::Unknown(_) => unknown,
        }
    }
}

/// State of a simulation.
struct Simulation<'a> {
    tables: &'a dyn Tables,
    path: PacketPath,
    /// The backend that has not answered an earlier copy of the packet, 0 for none.
    unanswered: u32,
    /// The backend of the flow that the packet replaces, 0 for none.
    replaced: u32,
}

impl Simulation<'_> {
    fn record(&mut self, table: &'static str, key: impl Into<String>, found: impl Into<String>) {
        self.path.steps.push(Step {
            table,
            key: key.into(),
            found: found.into(),
        });
    }

    fn source(&self) -> Address {
        self.path.packet.source.ip().into()
    }

    fn destination(&self) -> Address {
        self.path.packet.destination.ip().into()
    }

    fn settings(&mut self) -> Result<Settings, Stop> {
        let settings = self.tables.settings().unwrap_or_default();
        if settings.vxlan_ifindex == 0 {
            self.record("settings", "", "no tunnel yet");
            return Err(DropReason::NotReady.into());
        }
        Ok(settings)
    }

    /// Encapsulates the packet for node `number`.
    fn encapsulate(&mut self, net: NetId, number: u32, backend: u32) -> Result<Outcome, Stop> {
        self.settings()?;
        let vtep = |number| {
            let found = self.tables.vtep(number);
            found.filter(|it| !it.address.is_unspecified())
        };
        let (Some(there), Some(own)) = (vtep(number), vtep(0)) else {
            self.record("vteps", number.to_string(), "no node has this number");
            return Err(DropReason::NoVtep.into());
        };
        let to = IpAddr::from(there.address);
        let mut carrier = if there.flags & vtep::NATIVE == 0 {
            Carrier::Device
        } else if self
            .tables
            .is_routed(number, net, self.path.packet.destination.ip())
        {
            Carrier::Routed
        } else {
            Carrier::Native
        };
        let sends = |it: &EncryptedNetwork| it.flags & encrypted::SENDS != 0;
        let is_encrypted = self.tables.encrypted(net).is_some_and(|it| sends(&it));
        if is_encrypted {
            let Some(inner) = self.tables.tunnel(number) else {
                self.record("tunnels", number.to_string(), "the node has no key yet");
                return Err(DropReason::NoTunnel.into());
            };
            let inner = format!("encrypted, to {}", IpAddr::from(inner));
            self.record("encrypted", network(net), inner);
            carrier = if own.ifindex == 0 {
                Carrier::Device
            } else {
                Carrier::Native
            };
        }

        self.record(
            "vteps",
            number.to_string(),
            format!("{to}, carrier {carrier}"),
        );
        if let Some(path) = self.tables.path(number).filter(|it| it.mtu != 0) {
            let inner = if is_encrypted {
                path.encrypted
            } else {
                path.plain
            };
            let size = format!("MTU {}, of which this network has {inner}", path.mtu);
            self.record("paths", number.to_string(), size);
        }
        Ok(Outcome::Node {
            to,
            net,
            backend,
            carrier,
        })
    }

    /// A node's underlay address.
    fn node(&self, number: u32) -> Option<Address> {
        Some(self.tables.vtep(number)?.address)
    }
}

/// Formats a network id.
fn network(net: NetId) -> String {
    match net {
        NetId::GATEWAY => "gateway".to_owned(),
        NetId(number) => number.to_string(),
    }
}
