//! Timeouts of flows.

use std::time::Duration;

use abi::Flow;

use super::super::read::{Reading, TCP};
use super::clock::{Clock, Moment};
use super::{CLIENT_DONE, PLACE, REPLIED, RESET, SERVER_DONE};

/// Minimum time after which a repeated SYN or datagram counts as a retransmission, not as a
/// duplicate.
const RETRANSMISSION_TIME: Duration = Duration::from_millis(500);

/// A flow with its simulated age in seconds, in addition to the real time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AgedFlow {
    pub(crate) flow: Flow,
    pub(crate) idle: u64,
    since: Moment,
}

pub(super) fn over(seen: u32) -> bool {
    seen & RESET != 0 || (seen & CLIENT_DONE != 0 && seen & SERVER_DONE != 0)
}

pub(super) fn half_over(seen: u32) -> bool {
    seen & (CLIENT_DONE | SERVER_DONE | RESET) != 0
}

/// Timeout of a flow in seconds.
pub(crate) fn timeout_seconds(seen: u32, protocol: u8) -> u64 {
    if over(seen) {
        10
    } else if protocol == TCP && half_over(seen) && seen & REPLIED == 0 {
        120
    } else if seen & REPLIED == 0 {
        30
    } else if protocol == TCP {
        2 * 3600 + 240
    } else {
        60
    }
}

/// SYN without ACK, RST or FIN.
pub(crate) fn begins(packet: &Reading) -> bool {
    packet.protocol == TCP && packet.kind & 0x17 == 0x02
}

impl AgedFlow {
    pub(super) const fn new(flow: Flow, clock: &Clock) -> Self {
        Self {
            flow,
            idle: 0,
            since: clock.now(),
        }
    }

    /// Resets the age.
    pub(super) const fn touch(&mut self, clock: &Clock) {
        self.idle = 0;
        self.since = clock.now();
    }

    /// Starts the time since the last packet anew; what [`Self::idle`] says is added to it.
    pub(crate) const fn restart(&mut self, clock: &Clock) {
        self.since = clock.now();
    }

    /// Whether the packet repeats an unanswered one.
    pub(super) fn is_unanswered(&self, packet: &Reading, clock: &Clock) -> bool {
        let waits = self.flow.seen & (REPLIED | CLIENT_DONE | SERVER_DONE | RESET) == 0;
        waits && begins(packet) && self.has_rested(RETRANSMISSION_TIME, clock)
    }

    pub(crate) fn is_dead(&self, protocol: u8, clock: &Clock) -> bool {
        let patience = Duration::from_secs(timeout_seconds(self.flow.seen, protocol));
        self.flow.seen & PLACE != 0 || self.has_rested(patience, clock)
    }

    fn has_rested(&self, limit: Duration, clock: &Clock) -> bool {
        clock.has_passed(limit, self.since, Duration::from_secs(self.idle))
    }

    /// Whether the client's packet is for the frontend of this flow.
    pub(crate) fn is_for(&self, packet: &Reading) -> bool {
        (self.flow.peer, self.flow.peer_port) == (packet.destination, packet.dport)
            && self.flow.client_port == packet.sport
    }

    pub(crate) fn takes(&self, packet: &Reading, clock: &Clock) -> bool {
        let replaced = begins(packet) && half_over(self.flow.seen);
        !replaced && !self.is_dead(packet.protocol, clock)
    }
}
