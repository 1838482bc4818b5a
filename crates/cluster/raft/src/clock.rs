//! The clock of the replicated state. Hosts' clocks jump and differ; this one follows large steps only.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use control::Time;
use tokio::time::Instant;

use crate::host::Host;

/// Steps of the host's clock that are ignored.
const FORWARDS: Duration = Duration::from_secs(10);
const BACKWARDS: Duration = Duration::from_secs(60);

/// Time of the host at an instant; the rest is measured. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Clock(Arc<Mutex<(Time, Instant)>>);

impl Clock {
    pub(crate) fn new(host: &dyn Host) -> Self {
        Self(Arc::new(Mutex::new((host.now(), Instant::now()))))
    }

    /// Synchronises with the host's clock, but not back before `latest`: timers that have passed would have to pass
    /// again. If `latest` is far ahead, it is from a clock that was wrong.
    pub(crate) fn set(&self, host: &dyn Host, latest: Time) {
        let time = host.now();
        let latest = Some(latest).filter(|it| it.since(time) <= BACKWARDS);
        let now = (time.max(latest.unwrap_or(time)), Instant::now());
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = now;
    }

    /// Follows a host's clock that has been corrected, or has run during a suspend; returns whether it has.
    pub(crate) fn follow(&self, host: &dyn Host) -> bool {
        let (own, time) = (self.now(), host.now());
        let has_jumped = time.since(own) > FORWARDS || own.since(time) > BACKWARDS;
        if has_jumped {
            self.set(host, time);
        }
        has_jumped
    }

    pub(crate) fn now(&self) -> Time {
        let (time, moment) = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        time.after(moment.elapsed())
    }
}
