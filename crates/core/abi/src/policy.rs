//! Network policy: identities, rules, expected replies and denials.

use crate::hash::murmur3_32;
use crate::{Address, Family, Header, NetId, icmp, protocol, tcp};

/// Value of `identities` and `prefixes`: a service, a container or an outside prefix.
///
/// It is the hash of a name, so it needs no allocator and is the same on all nodes.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Identity(pub [u32; 2]);

impl Identity {
    /// In a rule every client; elsewhere an address without an identity.
    pub const ANY: Self = Self([0; 2]);

    /// The identity with this name; never [`Self::ANY`].
    #[must_use]
    pub fn of(name: &str) -> Self {
        let first = murmur3_32(name.as_bytes(), 0);
        let second = murmur3_32(name.as_bytes(), first);
        if name.starts_with("container:") {
            Self([first, second & !1 | 2])
        } else {
            Self([first, second | 1])
        }
    }

    /// Whether those that have it reach each other. Containers may share a name by chance.
    #[inline(always)]
    #[must_use]
    pub const fn is_service(&self) -> bool {
        self.0[1] & 1 != 0
    }

    /// Equality without a call of `memcmp`.
    #[inline(always)]
    #[must_use]
    pub const fn is(&self, other: &Self) -> bool {
        self.0[0] == other.0[0] && self.0[1] == other.0[1]
    }
}

/// Key of `rules`, an LPM trie. A prefix ends after `reserved` (all protocols), or in the port.
/// The value of a rule for the outside is the time of its last use, in nanoseconds shifted by [`Self::TIME_SHIFT`].
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RuleKey {
    /// Prefix length in bits.
    pub bits: u32,
    /// The network; [`NetId::GATEWAY`] for the outside.
    pub net: NetId,
    /// The side that opens the connection.
    pub client: Identity,
    /// The other side.
    pub server: Identity,
    /// Zero.
    pub reserved: u8,
    /// IP protocol number; that of ICMP also for ICMPv6.
    pub protocol: u8,
    /// The server's port, in network byte order.
    pub port: [u8; 2],
}

const _: () = assert!(size_of::<RuleKey>() == 28);

impl RuleKey {
    /// Prefix length of a single port.
    pub const BITS: u32 = 192;
    /// Prefix length of all ports of a protocol.
    pub const PROTOCOL_BITS: u32 = Self::BITS - 16;
    /// Prefix length of all protocols.
    pub const PAIR_BITS: u32 = Self::PROTOCOL_BITS - 8;
    /// The value of a rule that has not been used.
    pub const UNUSED: u32 = 1;
    /// Makes about seconds of nanoseconds.
    pub const TIME_SHIFT: u32 = 30;
}

/// Key of `prefixes`, an LPM trie of the outside prefixes that a task's rules name.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PrefixKey {
    /// Prefix length in bits.
    pub bits: u32,
    /// The task.
    pub client: Identity,
    /// 1 for IPv4, so that `::/0` does not contain the mapped addresses.
    pub is_v4: u32,
    /// The prefix.
    pub address: Address,
}

const _: () = assert!(size_of::<PrefixKey>() == 32);

impl PrefixKey {
    /// Prefix length of a single address.
    pub const BITS: u32 = 224;
}

/// Key of `replies`: a guarded task or a node has sent a datagram. The value is the time in nanoseconds of the
/// coarse monotonic clock, with [`Self::SERVED`] if the peer has sent first.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplyKey {
    /// The network.
    pub net: NetId,
    /// The task's address.
    pub address: Address,
    /// The task's port. Below [`Self::FIRST_EPHEMERAL`], the upper half has the peer's.
    pub port: u32,
    /// The receiver. A VIP has the identity of its backends.
    pub peer: Identity,
}

const _: () = assert!(size_of::<ReplyKey>() == 32);

impl ReplyKey {
    /// Linux's default for the lowest port of a client.
    pub const FIRST_EPHEMERAL: u16 = 32_768;
    /// Marks the task as the server: its answers must not keep its port open to a client that has lost its rule.
    /// All these bits are set, which is next to never so in the plain times of 0.9.0.
    pub const SERVED: u64 = 0xff_ffff;
    /// Time for replies after the last datagram, in nanoseconds.
    pub const TIMEOUT_NS: u64 = 120_000_000_000;
}

/// Key of `denials`: traffic that no rule allows.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DenialKey {
    /// The network; [`NetId::GATEWAY`] for the outside.
    pub net: NetId,
    /// The sender.
    pub client: Identity,
    /// The receiver; [`Identity::ANY`] for the outside and for a node.
    pub server: Identity,
    /// The receiver's address if it is outside, else unspecified.
    pub address: Address,
    /// The receiver's port.
    pub port: u16,
    /// As [`RuleKey::protocol`].
    pub protocol: u8,
    /// 1 if the packets were passed on.
    pub is_audit: u8,
}

const _: () = assert!(size_of::<DenialKey>() == 40);

impl DenialKey {
    /// The network of the entries that count the new keys of their `client`'s policy.
    pub const QUOTA_NET: NetId = NetId(0);
    /// New keys of one policy until netd empties the map: a busy service must not displace those of others.
    pub const QUOTA: u64 = 512;
}

/// Value of `denials`. Times are nanoseconds of the coarse monotonic clock.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DenialCount {
    /// SYNs of TCP, or packets of another protocol.
    pub count: u64,
    /// Time of the first.
    pub first_ns: u64,
    /// Time of the last.
    pub last_ns: u64,
}

const _: () = assert!(size_of::<DenialCount>() == 24);

impl Header {
    /// False for later fragments, and for TCP segments that a listening socket does not accept.
    #[inline(always)]
    #[must_use]
    pub const fn may_open(&self) -> bool {
        self.has_transport()
            && (self.protocol != protocol::TCP || self.flags & (tcp::SYN | tcp::ACK) == tcp::SYN)
    }

    /// Whether the packet is an ICMP error or an echo reply.
    #[inline(always)]
    #[must_use]
    pub const fn is_icmp_answer(&self) -> bool {
        self.is_error() || self.is_echo_reply()
    }

    /// Whether the packet is an echo reply.
    #[inline(always)]
    #[must_use]
    pub const fn is_echo_reply(&self) -> bool {
        let (number, reply) = match self.family {
            Family::V4 => (protocol::ICMP, icmp::ECHO_REPLY),
            Family::V6 => (protocol::ICMPV6, icmp::V6_ECHO_REPLY),
        };
        self.protocol == number && self.flags == reply
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_first_segment_with_syn_and_without_ack_opens_a_connection() {
        let mut frame = [0; 54];
        frame[12..18].copy_from_slice(&[8, 0, 0x45, 0, 0, 40]);
        (frame[23], frame[46]) = (protocol::TCP, 5 << 4);
        for (flags, opens) in [
            (tcp::SYN, true),
            (tcp::SYN | tcp::FIN, true),
            (tcp::SYN | tcp::ACK, false),
            (tcp::ACK, false),
        ] {
            frame[47] = flags;
            assert_eq!(Header::read(&frame[..]).unwrap().may_open(), opens);
        }
        // A first fragment cannot hide its flags in the next one.
        (frame[17], frame[20]) = (28, 0x20);
        assert!(Header::read(&frame[..]).is_err());
    }
}
