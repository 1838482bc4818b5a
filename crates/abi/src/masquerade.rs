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
    /// Zero.
    pub reserved: u32,
}

const _: () = assert!(size_of::<NatEntry>() == 48);

impl NatEntry {
    /// The server has sent a packet.
    pub const REPLY: u32 = 1 << 0;
    /// The task has sent FIN or RST.
    pub const TASK_END: u32 = 1 << 1;
    /// The server has.
    pub const SERVER_END: u32 = 1 << 2;
    /// A CPU is giving the port to a new connection.
    pub const CLAIMED: u32 = 1 << 3;
    /// Both have ended.
    pub const CLOSED: u32 = Self::TASK_END | Self::SERVER_END;
    /// Largest distance of a reset's sequence number from the expected one. Otherwise anyone who tries all ports could
    /// end a connection (RFC 5961 §3).
    const WINDOW: u32 = 1 << 16;

    /// The bits for a TCP segment of the task.
    #[inline(always)]
    #[must_use]
    pub const fn sent(flags: u8) -> u32 {
        if flags & tcp::RST != 0 {
            Self::CLOSED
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
            Self::CLOSED
        } else if flags & tcp::FIN != 0 {
            Self::REPLY | Self::SERVER_END
        } else {
            Self::REPLY
        }
    }

    /// Whether it has been idle for too long (RFC 4787 §4.3, RFC 5382 §5).
    #[must_use]
    pub const fn is_expired(&self, protocol: u8, now_ns: u64) -> bool {
        let seconds: u64 = match protocol {
            protocol::TCP if self.seen & Self::CLOSED == Self::CLOSED => 10,
            protocol::TCP if self.seen & Self::REPLY == 0 => 120,
            protocol::TCP if self.seen & Self::TASK_END != 0 => 3600,
            protocol::TCP => 5 * 24 * 3600,
            protocol::UDP if self.seen & Self::REPLY != 0 => 120,
            _ => 30,
        };
        self.last_ns + seconds * 1_000_000_000 < now_ns
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_reset_near_the_expected_number_closes() {
        let entry = NatEntry {
            seen: NatEntry::REPLY,
            acknowledged: u32::MAX,
            ..NatEntry::default()
        };
        assert_eq!(entry.received(tcp::RST, 1000), NatEntry::CLOSED);
        assert_eq!(entry.received(tcp::RST, 1 << 30), NatEntry::REPLY);
        assert_eq!(
            NatEntry::default().received(tcp::RST, 1 << 30),
            NatEntry::CLOSED
        );
    }
}
