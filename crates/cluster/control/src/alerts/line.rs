//! The order and the pace of one manager's requests to one receiver.

use std::time::Duration;

use crate::object::Alert;
use crate::problems::Problem;
use crate::time::Time;

/// The pause after a failure doubles from the first to the longest. A receiver may ask for a longer one.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_mins(1);
const LONGEST_ASKED_PAUSE: Duration = Duration::from_mins(10);

/// The requests to one receiver, of which one runs at a time.
#[derive(Debug, Default)]
pub struct Line {
    running: Option<Step>,
    failures: u32,
    /// The end of the pause after a failure, or the time of the next heartbeat.
    not_before: Time,
    /// A loss of the quorum that this receiver is owed, or whose end it is owed. No log could store that.
    outage: Option<Outage>,
}

/// The subject of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    QuorumLost,
    /// The problem of the lost quorum, and the time of its end.
    QuorumBack(Box<Problem>, Time),
    /// The problems with records that the receiver is [owed](super::owed), or a heartbeat.
    Recorded,
}

#[derive(Debug)]
struct Outage {
    problem: Problem,
    is_announced: bool,
    ended: Option<Time>,
}

impl Line {
    /// The time from which the receiver is owed a message about a quorum that has been lacking since `lost`.
    #[must_use]
    pub fn outage_due(&self, alert: &Alert, lost: Option<Time>) -> Option<Time> {
        let is_announced = (self.outage.as_ref()).is_some_and(|outage| outage.is_announced);
        Some(lost?.after(alert.messages()?.after)).filter(|_| !is_announced)
    }

    /// Keeps the problem of a loss that is due, so that the receiver hears of its end even if it has missed the beginning.
    pub fn note_outage(&mut self, problem: Problem) {
        self.outage = Some(Outage {
            problem,
            is_announced: false,
            ended: None,
        });
    }

    /// The subject of the next request; `None` during a request or a pause.
    pub fn next(&mut self, has_quorum: bool, now: Time) -> Option<Step> {
        if let Some(outage) = &mut self.outage {
            outage.ended = has_quorum.then(|| outage.ended.unwrap_or(now));
        }
        if self.running.is_some() || now < self.not_before {
            return None;
        }
        let of_outage = self.outage.as_ref().and_then(|outage| match outage.ended {
            Some(ended) => Some(Step::QuorumBack(Box::new(outage.problem.clone()), ended)),
            None => (!outage.is_announced).then_some(Step::QuorumLost),
        });
        Some(of_outage.unwrap_or(Step::Recorded))
    }

    /// Notes a request. The next one begins at `not_before`, or later.
    pub fn start(&mut self, step: Step, not_before: Time) {
        (self.running, self.not_before) = (Some(step), not_before);
    }

    /// Notes that the receiver has accepted the request.
    pub fn succeed(&mut self) {
        self.failures = 0;
        match (self.running.take(), &mut self.outage) {
            (Some(Step::QuorumLost), Some(outage)) => outage.is_announced = true,
            (Some(Step::QuorumBack(..)), outage) => *outage = None,
            (Some(Step::QuorumLost | Step::Recorded) | None, _) => {}
        }
    }

    /// Notes a failed request, and the pause for which the receiver has asked. Returns the number of failures in a row.
    pub fn fail(&mut self, asked: Duration, now: Time) -> u32 {
        let pause = (FIRST_PAUSE * 2_u32.pow(self.failures.min(8))).min(LONGEST_PAUSE);
        self.not_before = now.after(pause.max(asked.min(LONGEST_ASKED_PAUSE)));
        (self.running, self.failures) = (None, self.failures.saturating_add(1));
        self.failures
    }
}
