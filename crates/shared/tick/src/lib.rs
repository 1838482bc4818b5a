//! The tick that all periodic work of a node shares.
//!
//! Waking an idle process costs more than most periodic work. So each period ends at a multiple of its length since 1970,
//! and the work of all threads falls into the same moments. On the wall clock these are also the moments of other nodes,
//! whose heartbeats then wake the leader together. A step of that clock loses this saving, and lengthens no period.
#![forbid(unsafe_code)]

use std::time::{Duration, UNIX_EPOCH};

use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

/// The time from `now`, counted since 1970, until the next tick of a period: more than zero, and at most the period.
#[must_use]
pub fn delay_at(period: Duration, now: Duration) -> Duration {
    let past = now.as_nanos().checked_rem(period.as_nanos());
    period.saturating_sub(Duration::from_nanos_u128(past.unwrap_or_default()))
}

/// The time until the next tick of a period.
#[must_use]
pub fn delay(period: Duration) -> Duration {
    delay_at(period, UNIX_EPOCH.elapsed().unwrap_or_default())
}

/// The next tick of a period.
#[must_use]
pub fn next(period: Duration) -> Instant {
    // In this order, the result is never before the tick.
    let delay = delay(period);
    Instant::now() + delay
}

/// All ticks of a period. The first one is at once, and missed ones are left out.
#[must_use]
pub fn interval(period: Duration) -> Interval {
    interval_on(period, period)
}

/// The same for a period that begins at the last tick of a shorter one, `grid`: work of many nodes is spread over the period.
#[must_use]
pub fn interval_on(grid: Duration, period: Duration) -> Interval {
    let next = next(grid);
    let mut ticks = interval_at(next.checked_sub(grid).unwrap_or(next), period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn periods_that_begin_at_different_times_end_together() {
        let end = |period, now| {
            let now = Duration::from_millis(now);
            (now + delay_at(Duration::from_millis(period), now)).as_millis()
        };
        assert_eq!(
            [end(500, 19_700), end(1000, 19_001), end(10_000, 12_345)],
            [20_000; 3]
        );
        assert_eq!(end(1000, 20_000), 21_000);
    }
}
