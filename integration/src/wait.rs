//! Waits for conditions instead of fixed times.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// The first polling interval, and the longest. It grows with the wait, since most conditions start a process or ask a
/// daemon: at the first interval each waiting test would use a processor.
const INTERVALS: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(100));

static IS_TIMED: AtomicBool = AtomicBool::new(false);

/// Keeps the first polling interval in this process, which reports how long things take.
pub fn poll_closely() {
    IS_TIMED.store(true, Ordering::Relaxed);
}

/// Factor by which all time limits are multiplied, for emulated or busy machines.
const SLOWNESS_VARIABLE: &str = "NETD_TEST_SLOWNESS";

/// The factor for time limits, at least 1.
#[must_use]
pub fn slowness() -> u32 {
    let slowness = std::env::var(SLOWNESS_VARIABLE).ok();
    let slowness = slowness.and_then(|text| text.parse().ok());
    slowness.unwrap_or(1).max(1)
}

/// Adjusts a time limit to the speed of this machine.
#[must_use]
pub fn scaled(limit: Duration) -> Duration {
    limit * slowness()
}

/// Waits until `condition` is true.
///
/// # Errors
/// When `limit` is exceeded; the message contains `what`.
pub fn until(limit: Duration, what: &str, mut condition: impl FnMut() -> bool) -> Result<()> {
    some(limit, what, || condition().then_some(()))
}

/// Waits until `attempt` returns a value.
///
/// # Errors
/// As [`until`].
pub fn some<T>(limit: Duration, what: &str, mut attempt: impl FnMut() -> Option<T>) -> Result<T> {
    let limit = scaled(limit);
    let start = Instant::now();
    loop {
        if let Some(value) = attempt() {
            return Ok(value);
        }
        let waited = start.elapsed();
        if waited >= limit {
            bail!("{what}: not within {limit:?}");
        }
        let (first, longest) = INTERVALS;
        let longest = if IS_TIMED.load(Ordering::Relaxed) {
            first
        } else {
            longest
        };
        // The last attempt comes at the limit, and not after it.
        std::thread::sleep((waited / 4).clamp(first, longest).min(limit - waited));
    }
}
