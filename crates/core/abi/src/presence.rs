//! Values of `presence`, an array that says for which networks this node has translated flows.
//!
//! Connections that are translated at connect(2) have no flow, so most nodes need not search the flow maps for the packets
//! between tasks.

use crate::NetId;

/// The number of entries. Networks share an entry if the low bits of their numbers are equal.
pub const SLOTS: u32 = 2048;

/// The flow maps have not been read yet. An earlier netd may have left flows there.
pub const UNKNOWN: u32 = 0;
/// There is no flow. Only netd writes this value, and only in the place of [`UNKNOWN`].
pub const ABSENT: u32 = 1;
/// A program has opened a flow since netd has started.
pub const PRESENT: u32 = 2;

/// The entry for the flows of a network. TCP and UDP have different ones.
#[inline(always)]
#[must_use]
pub const fn slot(net: NetId, protocol: u8) -> u32 {
    (net.0 << 1 | protocol as u32 & 1) % SLOTS
}
