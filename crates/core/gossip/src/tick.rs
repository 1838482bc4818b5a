//! Periodic timers that keep their phase, so that several of them share a wake-up.

use std::time::{Duration, Instant};

/// The first time after `now` that is a whole number of periods after `tick`.
pub(crate) fn next(tick: Instant, period: Duration, now: Instant) -> Instant {
    let periods = now.saturating_duration_since(tick).as_nanos() / period.as_nanos().max(1);
    tick + period * u32::try_from(periods + 1).unwrap_or(u32::MAX)
}
