//! Types of the socket hooks: network namespaces, and the translation of sockets at connect.

use crate::{Address, NetId};

/// Value of `netns`, keyed by the cookie (u64) of a network namespace: a task's or the node's. The
/// hooks ignore sockets in other namespaces.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Netns {
    /// Bits of [`netns`].
    pub flags: u32,
    /// UDP port of the task's DNS resolver at [`Netns::RESOLVER`]; 0 for none.
    pub resolver_udp: u16,
    /// The same for TCP.
    pub resolver_tcp: u16,
    /// The task's networks in lookup order, by interface name; the node has the ingress network
    /// only. Number 0 ends the list. VIPs of further networks are translated per packet.
    pub networks: [NetnsNetwork; Self::NETWORKS],
}

const _: () = assert!(size_of::<Netns>() == 328);

impl Netns {
    /// Maximum number of networks per namespace.
    pub const NETWORKS: usize = 8;
    /// Address of the DNS resolver in every task: 127.0.0.11, as with Docker.
    pub const RESOLVER: Address = Address::from_v4_word(u32::from_ne_bytes([127, 0, 0, 11]));
    /// Port of the DNS resolver, UDP and TCP.
    pub const RESOLVER_PORT: u16 = 53;
}

/// Flags of [`Netns`].
pub mod netns {
    /// The node's own namespace, whose processes may connect to published ports.
    pub const NODE: u32 = 1 << 0;
}

/// A network in one namespace.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NetnsNetwork {
    /// The network.
    pub net: NetId,
    /// Bits of [`netns_network`].
    pub flags: u32,
    /// The task's IPv4 address (mapped), or unspecified.
    pub v4: Address,
    /// The task's IPv6 address, or unspecified.
    pub v6: Address,
}

const _: () = assert!(size_of::<NetnsNetwork>() == 40);

/// Flags of [`NetnsNetwork`].
pub mod netns_network {
    /// VIPs of this network are translated per packet, not at connect.
    pub const PER_PACKET: u32 = 1 << 0;
}

/// Translation of a socket from a frontend to a backend. Value of `connected`, and entry of
/// `unconnected`; both are socket storage, freed with the socket.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SocketTranslation {
    /// The dialled address.
    pub frontend: Address,
    /// The backend's address; for a connected datagram socket of the node, the gateway of the ingress network.
    pub address: Address,
    /// The backend's number; 0 for an unused entry, and with that gateway.
    pub backend: u32,
    /// The network of the VIP, or the ingress network.
    pub net: NetId,
    /// The dialled port.
    pub frontend_port: u16,
    /// The port of `address`; 0 for an unused entry.
    pub port: u16,
    /// The service's number.
    pub service: u32,
}

const _: () = assert!(size_of::<SocketTranslation>() == 48);

/// Value of `roles`: the facts about a task's datagram socket that tell its requests from its answers.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SocketRole {
    /// The last backend on an ephemeral port to which it has sent by a VIP.
    pub backend: Address,
    /// That port.
    pub port: u16,
    /// 1 if it was bound to an ephemeral port by its number before its task had a policy.
    pub is_server: u16,
}

const _: () = assert!(size_of::<SocketRole>() == 20);

/// Value of `unconnected`: translations of a datagram socket that sends without connecting.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SocketTranslations {
    /// One entry per frontend.
    pub entries: [SocketTranslation; Self::MAX],
}

const _: () = assert!(size_of::<SocketTranslations>() == 384);

impl SocketTranslations {
    /// Maximum number of frontends per unconnected socket. Datagrams to others are translated per
    /// packet.
    pub const MAX: usize = 8;
}
