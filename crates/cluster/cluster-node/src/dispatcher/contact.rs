//! Tells the leader when a node's heartbeats begin and end, instead of each one.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;

use control::{HeartbeatPeriod, Silence};
use model::Id;
use raft::NodeReport;
use tokio::time::{Instant, sleep_until};

/// Time after which a contact is confirmed, which bounds the harm of a report that is lost at a change of the term.
const CONFIRMATION: Duration = Duration::from_secs(10);

/// Numbers are not used twice, so the order in which the reports of two contacts arrive does not matter.
static NUMBERS: AtomicU64 = AtomicU64::new(0);

/// The heartbeats of one session.
#[derive(Debug)]
pub(super) struct Contact {
    node: Id,
    /// Shared by two futures of one task.
    present: Mutex<Option<Present>>,
}

#[derive(Clone, Copy, Debug)]
struct Present {
    number: u64,
    period: HeartbeatPeriod,
    heard: Instant,
    reported: Instant,
}

impl Contact {
    pub(super) const fn new(node: Id) -> Self {
        Self {
            node,
            present: Mutex::new(None),
        }
    }

    /// Notes a heartbeat, and the period of the next one. Returns a report if the leader needs one.
    pub(super) fn hear(&self, period: HeartbeatPeriod) -> Option<NodeReport> {
        let (mut present, now) = (self.present(), Instant::now());
        let Some(known) = &mut *present else {
            let number = NUMBERS.fetch_add(1, Ordering::Relaxed);
            *present = Some(Present {
                number,
                period,
                heard: now,
                reported: now,
            });
            return Some(NodeReport::Contact(self.node, number));
        };
        (known.period, known.heard) = (period, now);
        (now >= known.reported + CONFIRMATION).then(|| {
            known.reported = now;
            NodeReport::Heartbeat(self.node)
        })
    }

    /// Starts the wait for a heartbeat again, after a time in which this manager could not read one.
    pub(super) fn extend(&self) {
        if let Some(present) = &mut *self.present() {
            present.heard = Instant::now();
        }
    }

    /// Runs a session that calls [`Self::hear`], and reports the end of each contact, also while the session is blocked.
    pub(super) async fn during<T, R: Future<Output = ()>>(
        &self,
        session: impl Future<Output = T>,
        report: impl Fn(NodeReport) -> R,
    ) -> T {
        let mut session = pin!(session);
        loop {
            let mut ended = tokio::select! {
                // The session goes first: however late this task runs, it reads a heartbeat before it misses one.
                biased;
                ended = &mut session => Some(ended),
                () = self.overdue() => None,
            };
            if let Some(silence) = self.end() {
                // The session may hold a place before this report in the leader's queue, so it has to go on meanwhile.
                let mut reporting = pin!(report(NodeReport::Silence(self.node, silence)));
                tokio::select! {
                    biased;
                    () = &mut reporting => {}
                    result = &mut session, if ended.is_none() => {
                        ended = Some(result);
                        reporting.await;
                        if let Some(silence) = self.end() {
                            report(NodeReport::Silence(self.node, silence)).await;
                        }
                    }
                }
            }
            if let Some(ended) = ended {
                return ended;
            }
        }
    }

    fn end(&self) -> Option<Silence> {
        self.present().take().map(|present| Silence {
            contact: present.number,
            period: present.period,
            length: present.heard.elapsed(),
        })
    }

    /// Needs no waker for a heartbeat: the same task has just polled the session.
    async fn overdue(&self) {
        let mut timer = pin!(sleep_until(Instant::now()));
        poll_fn(|context| {
            let Some(present) = *self.present() else {
                return Poll::Pending;
            };
            let deadline = present.heard + present.period.overdue();
            if timer.deadline() != deadline {
                // A timer that is only reset would still wake the runtime at its former time.
                timer.set(sleep_until(deadline));
            }
            timer.as_mut().poll(context)
        })
        .await;
    }

    fn present(&self) -> MutexGuard<'_, Option<Present>> {
        self.present.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_start_and_the_end_of_heartbeats_are_reported() {
        let (contact, begin, reports) = (
            Contact::new(Id::new(1)),
            Instant::now(),
            Mutex::new(Vec::new()),
        );
        let note = |report: NodeReport| {
            let is_silence = matches!(report, NodeReport::Silence(..));
            reports
                .lock()
                .unwrap()
                .push((begin.elapsed().as_millis(), is_silence));
        };
        let session = async {
            for pause in [500, 500, 500, 2000, 100] {
                contact
                    .hear(HeartbeatPeriod::SHORTEST)
                    .into_iter()
                    .for_each(note);
                sleep(Duration::from_millis(pause)).await;
            }
        };
        contact.during(session, async |report| note(report)).await;
        let expected = [(0, false), (2300, true), (3500, false), (3600, true)];
        assert_eq!(*reports.lock().unwrap(), expected);
    }
}
