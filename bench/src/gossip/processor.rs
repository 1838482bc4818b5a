//! A slow processor that all members share.
//!
//! A member that has worked queues behind the others, and sleeps until the processor would have done that work. So its
//! timers fire late and its answers are late, as on a machine that is short of CPU time.

use std::cell::Cell;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

thread_local! {
    /// The thread's CPU time up to which it has queued.
    static CHARGED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Unlimited at first. The members' threads share it, and lock it briefly.
#[derive(Debug, Default)]
pub(super) struct Processor(Mutex<Option<Queue>>);

#[derive(Debug)]
struct Queue {
    /// CPU time per second.
    speed: f64,
    /// The time at which all queued work is done.
    end: Instant,
}

impl Processor {
    /// Limits all members together to a share of one CPU, or lifts the limit.
    pub(super) fn limit(&self, speed: Option<f64>) {
        let end = Instant::now();
        let mut queue = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *queue = speed.map(|speed| Queue { speed, end });
    }

    /// Blocks the calling thread for the work that it has done since its last call.
    pub(super) fn charge(&self) {
        let used = clock_gettime(ClockId::ThreadCPUTime);
        let used = Duration::try_from(used).unwrap_or_default();
        let work = used.saturating_sub(CHARGED.replace(used));
        let now = Instant::now();
        let end = {
            let mut queue = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            queue.as_mut().map(|queue| {
                queue.end = queue.end.max(now) + work.div_f64(queue.speed);
                queue.end
            })
        };
        if let Some(end) = end {
            thread::sleep(end - now);
        }
    }
}
