//! Time of a packet in the kernel, as an interval.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// Maximum delay of the programs' coarse clock, which is updated at least 100 times a second.
const TICK: Duration = Duration::from_millis(10);

/// An interval that contains the time of a packet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    earliest: Instant,
    latest: Instant,
}

/// The time of the current packet, and whether a decision depended on more precision.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    now: Moment,
    vague: Cell<bool>,
}

impl Default for Clock {
    fn default() -> Self {
        let now = Instant::now();
        Self {
            now: Moment::between(now, now),
            vague: Cell::new(false),
        }
    }
}

impl Moment {
    fn between(before: Instant, after: Instant) -> Self {
        Self {
            earliest: before.checked_sub(TICK).unwrap_or(before),
            latest: after,
        }
    }

    pub(crate) const fn latest(self) -> Instant {
        self.latest
    }
}

impl Clock {
    /// Sets the interval in which the packet was processed.
    pub(crate) fn set(&mut self, before: Instant, after: Instant) {
        self.now = Moment::between(before, after);
    }

    pub(crate) const fn now(&self) -> Moment {
        self.now
    }

    /// Whether at least `limit` has passed since `since`, including `head`.
    pub(super) fn has_passed(&self, limit: Duration, since: Moment, head: Duration) -> bool {
        let least = head + self.now.earliest.saturating_duration_since(since.latest);
        let most = head + self.now.latest.saturating_duration_since(since.earliest);
        if (least < limit) != (most < limit) {
            self.vague.set(true);
        }
        least >= limit
    }

    /// Whether a decision was ambiguous since the last call.
    pub(crate) fn was_inconclusive(&self) -> bool {
        self.vague.take()
    }
}
