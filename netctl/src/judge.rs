//! Says from a service and its tasks whether it has converged, is still converging, or has failed.
//!
//! The judge sends no request and reads no clock: its caller passes each look with its time.
//! `netctl service` goes by the [`counters`] and the update status that managers report, as Swarm's
//! client does. `netctl stack` goes by the tasks in their [`slots`], as Compose's dependencies need.

mod canary;
mod counters;
mod slots;
mod state;

pub(crate) use canary::judge_canary;
pub(crate) use slots::is_stuck;
pub(crate) use state::{describe, has_ended, is_current, is_job};

use std::time::{Duration, SystemTime};

use api::cluster::{Service, Task};
use compose::Condition;

use counters::Counters;
use slots::Slots;

/// Follows one service during one command.
#[derive(Debug)]
pub(crate) struct Judge {
    /// Whether the command has submitted a specification, whose rollback by managers is a failure.
    is_submitted: bool,
    rules: Rules,
}

#[derive(Debug)]
enum Rules {
    Counters(Counters),
    Slots(Slots),
}

/// The outcome that a command requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Goal {
    /// The service runs the submitted spec; a rollback is a failure.
    NewSpec,
    /// The service has its replicas, also beside an update that is paused.
    Scale,
    /// The service runs its previous spec.
    Rollback,
}

/// The state of a service at one moment.
#[derive(Debug)]
pub(crate) struct Status {
    pub(crate) convergence: Convergence,
    /// One line of progress.
    pub(crate) text: String,
    pub(crate) warning: Option<String>,
    /// The task that explains a failure or a delay.
    pub(crate) culprit: Option<Task>,
    is_started: bool,
    /// Whether all tasks are up to date and healthy, or have succeeded, for however short a time.
    is_ready: bool,
}

/// The verdict on a service.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Convergence {
    Reached,
    Pending,
    /// Waiting is of no use, for this reason.
    Failed(String),
}

impl Judge {
    /// The judge of a `netctl service` command that begins to wait `now`.
    pub(crate) fn of_service(goal: Goal, now: SystemTime) -> Self {
        Self {
            is_submitted: goal != Goal::Rollback,
            rules: Rules::Counters(Counters::new(goal, now)),
        }
    }

    /// The judge of a stack's service. `before` is that service at the `start` of the command, if it existed.
    pub(crate) fn of_stack(before: Option<(&Service, &[Task])>, start: SystemTime) -> Self {
        let slots = before.map(|(service, tasks)| Slots::new(service, tasks, start));
        Self {
            is_submitted: false,
            rules: Rules::Slots(slots.unwrap_or_default()),
        }
    }

    /// Notes that the command has changed the service, and whether a stack waits for the update's monitor period.
    pub(crate) const fn submit(&mut self, is_monitored: bool) {
        self.is_submitted = true;
        if let Rules::Slots(slots) = &mut self.rules {
            slots.begin_update(is_monitored);
        }
    }

    /// The time until a task has run for long enough, which may change the verdict although the service stays as it is.
    pub(crate) fn next_due(&self, now: SystemTime) -> Option<Duration> {
        match &self.rules {
            Rules::Counters(_) => None,
            Rules::Slots(slots) => slots.next_due(now),
        }
    }

    /// Judges one look at the service. A scheduled job is not waited for.
    pub(crate) fn observe(&mut self, service: &Service, tasks: &[Task], now: SystemTime) -> Status {
        if let Some(schedule) = service.schedule.as_ref().filter(|_| is_job(service)) {
            let text = match schedule.next {
                _ if matches!(
                    service.spec.mode,
                    api::cluster::Mode::ReplicatedJob { total: 0, .. }
                ) =>
                {
                    "suspended: the job has 0 replicas".to_owned()
                }
                Some(time) => format!("scheduled for {time}"),
                None => "runs on request".to_owned(),
            };
            return Status {
                convergence: Convergence::Reached,
                text,
                warning: None,
                culprit: None,
                is_started: true,
                is_ready: true,
            };
        }
        match &mut self.rules {
            Rules::Counters(it) => it.observe(service, tasks, self.is_submitted, now),
            Rules::Slots(it) => it.observe(service, tasks, self.is_submitted, now),
        }
    }
}

impl Status {
    /// Whether a service that depends on this one may start.
    pub(crate) const fn meets(&self, condition: Condition) -> bool {
        match condition {
            Condition::Started => self.is_started,
            Condition::Healthy | Condition::Completed => self.is_ready,
        }
    }

    pub(crate) fn failure(&self) -> Option<&str> {
        match &self.convergence {
            Convergence::Failed(reason) => Some(reason),
            Convergence::Reached | Convergence::Pending => None,
        }
    }
}

impl Convergence {
    fn new(failure: Option<String>, is_reached: bool) -> Self {
        match failure {
            Some(reason) => Self::Failed(reason),
            None if is_reached => Self::Reached,
            None => Self::Pending,
        }
    }
}
