//! Sums of the TCP connections that tasks have closed.

use crate::Address;

/// Key of `traffic`. All zero for the connections that found no room in the map.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TrafficKey {
    /// Cookie of the task's network namespace.
    pub netns: u64,
    /// The server to which the task has connected; unspecified if it is the server, of a published port.
    pub server: Address,
    /// The server's port.
    pub port: u16,
    /// Zero.
    pub reserved: [u16; 3],
}

const _: () = assert!(size_of::<TrafficKey>() == 32);

/// Value of `traffic`. TCP counts a SYN and a FIN as one byte each.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TrafficCount {
    /// Connections that were established.
    pub connections: u64,
    /// Attempts that were refused, had no answer, or were given up.
    pub failures: u64,
    /// Bytes from the client to the server.
    pub sent: u64,
    /// Bytes from the server to the client.
    pub received: u64,
    /// Segments that the task has sent again.
    pub retransmissions: u64,
    /// Sum of the connections' smoothed round-trip times, in microseconds.
    pub rtt_us: u64,
}

const _: () = assert!(size_of::<TrafficCount>() == 48);

impl TrafficCount {
    /// Combines each counter with that of `other`.
    #[must_use]
    pub fn zip(&self, other: &Self, with: impl Fn(u64, u64) -> u64) -> Self {
        Self {
            connections: with(self.connections, other.connections),
            failures: with(self.failures, other.failures),
            sent: with(self.sent, other.sent),
            received: with(self.received, other.received),
            retransmissions: with(self.retransmissions, other.retransmissions),
            rtt_us: with(self.rtt_us, other.rtt_us),
        }
    }
}
