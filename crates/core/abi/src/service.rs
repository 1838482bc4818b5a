//! Frontends and backends of services.

use crate::{Address, NetId};

/// Key of `services`. Port and protocol 0 are the whole-VIP wildcard.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ServiceKey {
    /// The network of the VIP.
    pub net: NetId,
    /// The VIP.
    pub address: Address,
    /// Destination port.
    pub port: u16,
    /// IP protocol number.
    pub protocol: u8,
    /// Zero.
    pub reserved: u8,
}

const _: () = assert!(size_of::<ServiceKey>() == 24);

/// Key of `published`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PublishedKey {
    /// An address of the node, or the wildcard of its family: `::ffff:0.0.0.0` or `::`.
    pub address: Address,
    /// Destination port.
    pub port: u16,
    /// IP protocol number.
    pub protocol: u8,
    /// Zero.
    pub reserved: u8,
}

const _: () = assert!(size_of::<PublishedKey>() == 20);

impl PublishedKey {
    /// The protocol in the key of the list of blocked clients; reserved by IANA.
    pub const BLOCKED: u8 = 255;

    /// The wildcard key of a port for the family of `address`.
    #[inline(always)]
    #[must_use]
    pub const fn on_any(address: &Address, port: u16, protocol: u8) -> Self {
        Self {
            address: if address.is_v4() {
                Address::ANY_V4
            } else {
                Address::UNSPECIFIED
            },
            port,
            protocol,
            reserved: 0,
        }
    }
}

/// Key of `allowed`, an LPM trie of clients that may connect to published ports.
///
/// The prefix starts with the port's key in `published`. The node's list, for all ports, uses the
/// family's wildcard address with port 0 and protocol 0. So does the list of blocked clients, with
/// [`PublishedKey::BLOCKED`].
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct AllowedKey {
    /// Prefix length in bits.
    pub bits: u32,
    /// The list that the entry belongs to.
    pub port: PublishedKey,
    /// Client address or prefix.
    pub client: Address,
}

const _: () = assert!(size_of::<AllowedKey>() == 40);

impl AllowedKey {
    /// Prefix length of a single client.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "the size of two small structures"
    )]
    pub const BITS: u32 = 8 * (size_of::<PublishedKey>() + size_of::<Address>()) as u32;
}

/// Value of `services` and `published`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Service {
    /// Cluster-wide service number, never 0. Also part of the key of `cursors`
    /// ([`cursor_key`](crate::cursor_key)).
    pub id: u32,
    /// Offset of the service's backend table in `picks`, if it is longer than [`Service::INLINE`].
    /// Entries are backend numbers, or pairs of backend number and weight
    /// ([`crate::Algorithm::uses_load`]).
    pub table_offset: u32,
    /// Length of the backend table; 0 if the service has no backend.
    pub table_length: u32,
    /// Increases with every change of the backend table.
    pub generation: u32,
    /// An [`crate::Algorithm`] as u32.
    pub algorithm: u32,
    /// Bits of [`service_flag`].
    pub flags: u32,
    /// Affinity timeout since the client's last new flow; 0 for no affinity.
    pub affinity_seconds: u32,
    /// Offset of the previous backend table in `picks`.
    pub previous_offset: u32,
    /// Length of the previous backend table; 0 if there is none. Only Maglev tables are kept, for
    /// half a minute, for flows that are unknown to this node.
    pub previous_length: u32,
    /// The backend table itself, if it is no longer than [`Service::INLINE`].
    pub inline: [u32; 8],
}

const _: () = assert!(size_of::<Service>() == 68);

impl Service {
    /// Maximum length of an inline backend table.
    pub const INLINE: u32 = 8;
}

/// Flags of [`Service`].
pub mod service_flag {
    /// Direct server return: the backend's node replies to the client.
    pub const DSR: u32 = 1 << 0;
    /// The host's firewall decides about new connections from outside.
    pub const FIREWALLED: u32 = 1 << 1;
    /// The frontend covers every port of its address.
    pub const EVERY_PORT: u32 = 1 << 2;
    /// The frontend is a published port.
    pub const PUBLISHED: u32 = 1 << 3;
    /// The port has its own list in `allowed`.
    pub const FILTERED: u32 = 1 << 4;
    /// The port's list uses the dialled address, not the wildcard address.
    pub const ADDRESSED: u32 = 1 << 5;
    /// The node's list in `allowed` applies.
    pub const NODE_FILTERED: u32 = 1 << 6;
    /// The list of blocked clients in `allowed` applies.
    pub const BLOCKS: u32 = 1 << 7;
    /// The period of the [`Rate`](crate::Rate) is a minute.
    pub const PER_MINUTE: u32 = 1 << 8;
    /// The count of that rate.
    pub const RATE: u32 = 0xf_ffff << 9;
    /// TCP segments of unknown connections go to the node's stack, where another program has served the port.
    pub const SHARED: u32 = 1 << 29;
    /// So does every packet without a flow, and the node's sockets are left alone.
    pub const STANDBY: u32 = 1 << 30;
    /// The node's sockets are left alone, since the list is that of another node.
    pub const NOT_FOR_NODE: u32 = 1 << 31;
}

/// Value of `backends`, keyed by the cluster-wide backend number (u32, never 0).
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backend {
    /// The backend's address.
    pub address: Address,
    /// The network of that address.
    pub net: NetId,
    /// The backend's node, a key of `vteps`; 0 for this node.
    pub vtep: u32,
    /// The backend's port; 0 for the frontend's port.
    pub port: u16,
    /// Weight, 0 to 65,535.
    pub weight: u16,
    /// One of [`backend_state`].
    pub state: u8,
    /// Zero.
    pub reserved: [u8; 3],
}

const _: () = assert!(size_of::<Backend>() == 32);

/// States of [`Backend`].
pub mod backend_state {
    /// Takes new flows.
    pub const READY: u8 = 1;
    /// Takes no new flows; existing flows continue.
    pub const DRAINING: u8 = 2;
}
