//! Masquerading by the programs: connections of tasks to the outside get an address and a port of the node.
//!
//! A connection has two entries that name each other. The one by the node's port has the state, so a port changes hands
//! with one write; an entry by the task's port counts only while the other names it.

use crate::{Address, protocol, tcp};

/// The single entry of `masquerade`: the ports to use, all zero if nftables masquerades.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PortRange {
    /// The lowest.
    pub first: u16,
    /// The highest.
    pub last: u16,
}

const _: () = assert!(size_of::<PortRange>() == 4);

impl PortRange {
    /// Whether it has this port.
    #[inline(always)]
    #[must_use]
    pub const fn contains(self, port: u16) -> bool {
        self.first <= port && port <= self.last
    }
}

/// Key of `masqueraded`. The identifier of an ICMP echo is its local port.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct NatKey {
    /// The task's or the node's address.
    pub local: Address,
    /// The server's address.
    pub remote: Address,
    /// The task's or the node's port.
    pub local_port: u16,
    /// The server's port.
    pub remote_port: u16,
    /// IP protocol number.
    pub protocol: u8,
    /// [`Self::TASK`], [`Self::NODE`] or [`Self::HOST`].
    pub side: u8,
    /// Zero.
    pub reserved: u16,
}

const _: () = assert!(size_of::<NatKey>() == 40);

impl NatKey {
    /// By the task's address and port.
    pub const TASK: u8 = 0;
    /// By the node's.
    pub const NODE: u8 = 1;
    /// The only entry of a connection to the node itself. It lets replies in that the host's own NAT forwards.
    pub const HOST: u8 = 2;

    /// The key of the connection's other entry.
    #[inline(always)]
    #[must_use]
    pub const fn twin(&self, entry: &NatEntry) -> Self {
        Self {
            local: entry.address,
            local_port: entry.port,
            side: self.side ^ 1,
            ..*self
        }
    }
}

/// Value of `masqueraded`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NatEntry {
    /// Time of the last packet, nanoseconds of the coarse monotonic clock.
    pub last_ns: u64,
    /// Time of the route lookup in jiffies.
    pub routed_ticks: u64,
    /// Its next hop.
    pub next_hop: Address,
    /// The local address on the other side.
    pub address: Address,
    /// The local port there.
    pub port: u16,
    /// The route's MTU if it is below the task's, else 0.
    pub mtu: u16,
    /// The host side of the task's veth: its address may be another task's later.
    pub task: u32,
    /// The interface for which the node's address was selected.
    pub uplink: u32,
    /// The bits below.
    pub seen: u32,
    /// The task's last acknowledgement number.
    pub acknowledged: u32,
    /// Time of the first packet: see [`Self::second`].
    pub opened: u16,
    /// Not zero if the last packet is the task's, and no bare acknowledgement.
    pub is_waiting: u16,
}

const _: () = assert!(size_of::<NatEntry>() == 72);

impl NatEntry {
    /// The server has sent a packet.
    pub const REPLY: u32 = 1 << 0;
    /// The task has sent FIN.
    pub const TASK_END: u32 = 1 << 1;
    /// The server has.
    pub const SERVER_END: u32 = 1 << 2;
    /// A CPU is giving the port to a new connection.
    pub const CLAIMED: u32 = 1 << 3;
    /// Either has sent RST, and the task nothing since: it ignores a wrong one.
    pub const RESET: u32 = 1 << 4;
    /// Either has sent a datagram after a reply, and not in the first seconds: resolvers ask for A and AAAA in turn.
    pub const STREAM: u32 = 1 << 5;
    /// Largest distance of a reset's sequence number from the expected one. Otherwise anyone who tries all ports could
    /// end a connection (RFC 5961 §3).
    const WINDOW: u32 = 1 << 16;

    /// A time in units of 1.07 s, which wraps after 19 hours.
    #[inline(always)]
    #[must_use]
    pub const fn second(now_ns: u64) -> u16 {
        let [low, high, ..] = (now_ns >> 30).to_le_bytes();
        u16::from_le_bytes([low, high])
    }

    /// The bits for a datagram in either direction.
    #[inline(always)]
    #[must_use]
    pub const fn datagram(&self, now_ns: u64) -> u32 {
        if self.seen & Self::REPLY != 0 && Self::second(now_ns).wrapping_sub(self.opened) >= 2 {
            Self::STREAM
        } else {
            0
        }
    }

    /// The bits for a TCP segment of the task.
    #[inline(always)]
    #[must_use]
    pub const fn sent(flags: u8) -> u32 {
        if flags & tcp::RST != 0 {
            Self::RESET
        } else if flags & tcp::FIN != 0 {
            Self::TASK_END
        } else {
            0
        }
    }

    /// The bits for a TCP segment of the server.
    #[inline(always)]
    #[must_use]
    pub const fn received(&self, flags: u8, sequence: u32) -> u32 {
        let distance = sequence
            .wrapping_sub(self.acknowledged)
            .wrapping_add(Self::WINDOW);
        if flags & tcp::RST != 0 && (self.seen & Self::REPLY == 0 || distance < 2 * Self::WINDOW) {
            Self::RESET
        } else if flags & tcp::FIN != 0 {
            Self::REPLY | Self::SERVER_END
        } else {
            Self::REPLY
        }
    }

    #[inline(always)]
    const fn is_closed(&self) -> bool {
        self.seen & Self::RESET != 0
            || self.seen & Self::TASK_END != 0 && self.seen & Self::SERVER_END != 0
    }

    /// Whether a new connection may have its port when ports are scarce. A repeated SYN takes another, and resolvers
    /// take one for each query. Other UDP keeps it: a late datagram would reach the wrong socket.
    #[inline(always)]
    #[must_use]
    pub const fn may_yield(&self, protocol: u8, remote_port: u16, now_ns: u64) -> bool {
        const DNS: u16 = 53;
        let is_answered = protocol != protocol::TCP
            && self.seen == Self::REPLY
            && self.is_waiting == 0
            && self.last_ns + 1_000_000_000 < now_ns;
        let is_spare = (protocol != protocol::UDP || remote_port == DNS)
            && (is_answered || self.is_unanswered(now_ns));
        // The task's kernel forgets a closed socket after a minute, without a packet. netfilter does after two.
        let is_abandoned =
            self.seen & Self::TASK_END != 0 && self.last_ns + 120_000_000_000 < now_ns;
        self.seen & Self::CLAIMED == 0
            && (self.is_closed() || is_spare || is_abandoned || self.is_expired(protocol, now_ns))
    }

    /// Whether a new connection may have its entries when the map is crowded: the server has not answered for seconds.
    #[inline(always)]
    #[must_use]
    pub const fn is_unanswered(&self, now_ns: u64) -> bool {
        self.seen & Self::REPLY == 0 && self.last_ns + 3_000_000_000 < now_ns
    }

    /// Whether it has been idle for too long. The times are about those of netfilter.
    #[inline(always)]
    #[must_use]
    pub const fn is_expired(&self, protocol: u8, now_ns: u64) -> bool {
        let seconds: u64 = match protocol {
            protocol::TCP if self.is_closed() => 10,
            protocol::TCP if self.seen & Self::REPLY == 0 => 120,
            // Retransmissions are at most 120 s apart, and a sender that gives up sends no reset.
            protocol::TCP if self.is_waiting != 0 => 300,
            protocol::TCP if self.seen & Self::TASK_END != 0 => 3600,
            protocol::TCP => 5 * 24 * 3600,
            protocol::UDP if self.seen & Self::STREAM != 0 => 120,
            _ => 30,
        };
        self.last_ns + seconds * 1_000_000_000 < now_ns
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answered_query_yields_its_port_but_no_open_connection() {
        let yields = |seen, protocol, seconds: u64| {
            NatEntry {
                seen,
                ..NatEntry::default()
            }
            .may_yield(protocol, 53, seconds * 1_000_000_000)
        };
        assert!(yields(NatEntry::REPLY, protocol::UDP, 2));
        assert!(!yields(0, protocol::UDP, 2) && yields(0, protocol::UDP, 4));
        assert!(!yields(0, protocol::TCP, 2) && yields(0, protocol::TCP, 4));
        let ended = NatEntry::REPLY | NatEntry::TASK_END;
        assert!(!yields(ended, protocol::TCP, 119) && yields(ended, protocol::TCP, 121));
        assert!(!yields(
            NatEntry::REPLY | NatEntry::STREAM,
            protocol::UDP,
            100
        ));
        assert!(!yields(
            NatEntry::REPLY | NatEntry::SERVER_END,
            protocol::TCP,
            100_000
        ));
    }

    #[test]
    fn udp_other_than_dns_keeps_its_port_until_it_expires() {
        for seen in [0, NatEntry::REPLY] {
            let entry = NatEntry {
                seen,
                ..NatEntry::default()
            };
            let yields =
                |seconds: u64| entry.may_yield(protocol::UDP, 5683, seconds * 1_000_000_000);
            assert!(!yields(29) && yields(31));
        }
    }

    #[test]
    fn a_second_query_at_once_makes_no_stream() {
        const SECOND: u64 = 1_000_000_000;
        // The counter wraps in between.
        let start = 65_535 << 30;
        let entry = NatEntry {
            seen: NatEntry::REPLY,
            opened: NatEntry::second(start),
            last_ns: start,
            is_waiting: 1,
            ..NatEntry::default()
        };
        assert_eq!(entry.datagram(start + SECOND), 0);
        assert_eq!(entry.datagram(start + 3 * SECOND), NatEntry::STREAM);
        assert!(!entry.may_yield(protocol::UDP, 53, start + 2 * SECOND));
    }

    #[test]
    fn a_connection_with_unacknowledged_data_expires_within_minutes() {
        let is_expired = |is_waiting| {
            let entry = NatEntry {
                seen: NatEntry::REPLY,
                is_waiting,
                ..NatEntry::default()
            };
            entry.is_expired(protocol::TCP, 301_000_000_000)
        };
        assert!(is_expired(1) && !is_expired(0));
    }

    #[test]
    fn only_a_reset_near_the_expected_number_closes() {
        let entry = NatEntry {
            seen: NatEntry::REPLY,
            acknowledged: u32::MAX,
            ..NatEntry::default()
        };
        assert_eq!(entry.received(tcp::RST, 1000), NatEntry::RESET);
        assert_eq!(entry.received(tcp::RST, 1 << 30), NatEntry::REPLY);
        assert_eq!(
            NatEntry::default().received(tcp::RST, 1 << 30),
            NatEntry::RESET
        );
    }
}
