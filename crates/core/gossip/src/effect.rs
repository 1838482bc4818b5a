//! Effects of the engine.

use std::time::Duration;

use model::NodeName;

/// Everything that the engine can request from its driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Send a message to a member, or to a node that is joining. It may get lost.
    Send {
        /// The member.
        to: NodeName,
        /// At most [`limits::DATAGRAM`](crate::limits::DATAGRAM) bytes for a datagram, and
        /// [`limits::MESSAGE`](crate::limits::MESSAGE) else.
        message: Vec<u8>,
        channel: Channel,
    },
    /// Read the tables again: records have changed. Requested once for any number of changes.
    Changed,
    /// A write with acknowledgements is complete, or has timed out. Reported once for each ticket.
    Acknowledged {
        /// The return value of [`Gossip::write`](crate::Gossip::write).
        ticket: Ticket,
        /// Number of other live members whose confirmations were needed.
        members: usize,
        /// Those of them that have not confirmed the change.
        missing: Vec<NodeName>,
        /// The time since the write.
        after: Duration,
    },
}

/// Channel of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Channel {
    /// One datagram: fast, and possibly lost.
    Datagram,
    /// A stream.
    Reliable,
}

/// Identifies a write with acknowledgements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub(crate) u64);

/// A point in the sequence of received changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mark(pub(crate) u64);
