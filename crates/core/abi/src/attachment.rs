//! Interfaces, endpoints, networks and tunnel endpoints (VTEPs).

use crate::{Address, Mac, NetId};

/// Value of `ifaces`, keyed by the ifindex (u32) of the host side of a task's veth.
#[repr(C, align(8))]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Iface {
    /// The network; [`NetId::GATEWAY`] for a gateway attachment.
    pub net: NetId,
    /// Bits of [`iface`].
    pub flags: u32,
    /// The task's IPv4 address here (mapped), unspecified when it has none.
    pub v4: Address,
    /// The task's IPv6 address here, unspecified when it has none.
    pub v6: Address,
    /// On a gateway attachment, the task's IPv4 address in the ingress network, or unspecified.
    pub ingress_v4: Address,
    /// On a gateway attachment, the task's IPv6 address in the ingress network, or unspecified.
    pub ingress_v6: Address,
    /// The Ethernet address of the task side.
    pub mac: Mac,
    /// Zero.
    pub reserved: u16,
}

const _: () = assert!(size_of::<Iface>() == 80);

/// Flags of [`Iface`].
pub mod iface {
    /// The attachment is a gateway attachment.
    pub const GATEWAY: u32 = 1 << 0;
    /// The endpoint is a backend of some VIP: replies from here may need translation.
    pub const BACKEND: u32 = 1 << 1;
    /// The node's own attachment: both veth ends are in the node's namespace.
    pub const NODE: u32 = 1 << 2;
    /// Not an attachment but an uplink with its own routing table, such as a port of a VRF.
    pub const VRF: u32 = 1 << 3;
    /// The gateway attachment is on the default network: it reaches the others that are.
    pub const BRIDGE: u32 = 1 << 4;
    /// The task has a policy on this attachment: for its clients, or on a gateway attachment for the outside.
    pub const GUARDED: u32 = 1 << 5;
    /// The policy for the outside only counts.
    pub const AUDIT: u32 = 1 << 6;
    /// Not an attachment but an uplink through which the programs masquerade, with its primary addresses.
    pub const UPLINK: u32 = 1 << 7;
    /// Not an attachment but the near end of the [`fragmenter`](crate::fragmenter).
    pub const FRAGMENTER: u32 = 1 << 8;
}

/// Key of `endpoints`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct EndpointKey {
    /// The network.
    pub net: NetId,
    /// The address inside it.
    pub address: Address,
}

const _: () = assert!(size_of::<EndpointKey>() == 20);

/// Value of `endpoints`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Endpoint {
    /// The host side of the veth if the endpoint is on this node, else 0.
    pub ifindex: u32,
    /// The endpoint's node, a key of `vteps`; 0 for this node and for VIPs and gateways, which
    /// exist on every node.
    pub vtep: u32,
    /// The Ethernet address of the task side if the endpoint is on this node.
    pub mac: Mac,
    /// An [`EndpointKind`] as u8.
    pub kind: u8,
    /// Bits of [`endpoint`].
    pub flags: u8,
}

const _: () = assert!(size_of::<Endpoint>() == 16);

/// Flags of [`Endpoint`].
pub mod endpoint {
    /// The endpoint is a backend of some VIP.
    pub const BACKEND: u8 = 1 << 0;
    /// The VIP has at least one backend: echo requests are answered. Never set on a task.
    pub const HAS_BACKENDS: u8 = 1 << 1;
    /// The address is that of a gateway attachment on the default network.
    pub const BRIDGE: u8 = 1 << 2;
    /// The task is on this node, and has a policy for its clients.
    pub const GUARDED: u8 = 1 << 3;
    /// That policy only counts.
    pub const AUDIT: u8 = 1 << 4;
    /// The VIP has only the frontend for all ports, so that one is looked up first.
    pub const ALL_PORTS: u8 = 1 << 5;
}

/// Kind of an endpoint address.
#[repr(u8)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndpointKind {
    /// A task's attachment.
    Task = 1,
    /// The network's gateway address, the same on every node: answers echo requests, and replaces
    /// the client address when a task connects to itself through a VIP (hairpin).
    Gateway = 2,
    /// A service's virtual address.
    Vip = 3,
    /// A node's own attachment to the ingress network.
    Node = 4,
}

impl EndpointKind {
    /// Reads the field of a map value; `None` for an unknown number.
    #[inline(always)]
    #[must_use]
    pub const fn from_u8(value: u8) -> Option<Self> {
        match value {
            1 => Some(Self::Task),
            2 => Some(Self::Gateway),
            3 => Some(Self::Vip),
            4 => Some(Self::Node),
            _ => None,
        }
    }
}

/// Value of `networks`, keyed by [`NetId`]: one entry per network known to this node.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Network {
    /// The network's gateway address, IPv4 (mapped), or unspecified.
    pub gateway_v4: Address,
    /// The network's gateway address, IPv6, or unspecified.
    pub gateway_v6: Address,
}

const _: () = assert!(size_of::<Network>() == 32);

/// Value of `encrypted`, keyed by [`NetId`]: networks whose packets between nodes go through the
/// encrypted underlay.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EncryptedNetwork {
    /// Largest inner packet in bytes.
    pub mtu: u16,
    /// Bits of [`encrypted`].
    pub flags: u16,
}

const _: () = assert!(size_of::<EncryptedNetwork>() == 4);

/// Flags of [`EncryptedNetwork`]. A network that is being switched has one of them.
pub mod encrypted {
    /// Packets to other nodes are encrypted.
    pub const SENDS: u16 = 1 << 0;
    /// Plain packets from other nodes are dropped.
    pub const STRICT: u16 = 1 << 1;
}

/// Value of `vteps`, an array indexed by the node-local VTEP number. Slot 0 is this node; an unused
/// slot is all zero.
#[repr(C, align(8))]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Vtep {
    /// The node's underlay address; IPv4 mapped, or IPv6.
    pub address: Address,
    /// The next hop towards the node on `ifindex`: a router or the node itself. Unspecified if the
    /// VXLAN device encapsulates. In slot 0 the first address of the [`fragmenter`](crate::fragmenter), if there is one.
    pub next_hop: Address,
    /// The egress uplink towards the node, in slot 0 the device of the encrypted underlay; 0 if
    /// the VXLAN device encapsulates.
    pub ifindex: u32,
    /// Bits of [`vtep`].
    pub flags: u32,
}

const _: () = assert!(size_of::<Vtep>() == 40);

/// Flags of [`Vtep`].
pub mod vtep {
    /// The eBPF programs encapsulate packets to this node; in slot 0, they decapsulate packets to
    /// this node. Otherwise the VXLAN device does.
    pub const NATIVE: u32 = 1 << 0;
    /// In slot 0: the node's IP stack accepts VXLAN packets on the loopback interface.
    pub const LOOPBACK: u32 = 1 << 1;
    /// In slot 0: there are encrypted networks.
    pub const ENCRYPTED: u32 = 1 << 2;
    /// In slot 0: the device of the encrypted underlay has no Ethernet header.
    pub const RAW_TUNNEL: u32 = 1 << 3;
    /// The VXLAN device encapsulates, but IPv6 fragments may bypass the IP stack: neither IPsec nor the route changes them.
    pub const PLAIN_ROUTE: u32 = 1 << 4;
}
