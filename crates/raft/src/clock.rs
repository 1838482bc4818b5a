//! The clock of the replicated state. Hosts' clocks jump and differ; this one is monotonic.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use control::Time;
use tokio::time::Instant;

use crate::host::Host;

/// Time of the host at an instant; the rest is measured. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Clock(Arc<Mutex<(Time, Instant)>>);

impl Clock {
    pub(crate) fn new(host: &dyn Host) -> Self {
        Self(Arc::new(Mutex::new((host.now(), Instant::now()))))
    }

    /// Synchronises with the host's clock, but not back before `latest`: timers that have passed would have to pass
    /// again.
    pub(crate) fn set(&self, host: &dyn Host, latest: Time) {
        let now = (host.now().max(latest), Instant::now());
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = now;
    }

    /// Follows a host's clock that has been corrected forwards, or has run during a suspend; returns the step.
    pub(crate) fn catch_up(&self, host: &dyn Host) -> Option<Duration> {
        const TOLERANCE: Duration = Duration::from_secs(10);
        let now = self.now();
        let step = Some(host.now().since(now)).filter(|it| *it > TOLERANCE)?;
        self.set(host, now);
        Some(step)
    }

    pub(crate) fn now(&self) -> Time {
        let (time, moment) = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        time.after(moment.elapsed())
    }
}
