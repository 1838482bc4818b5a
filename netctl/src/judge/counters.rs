//! The rules of `netctl service`: a service is judged by the counters and the update status of managers.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use api::Timestamp;
use api::cluster::{Mode, RestartCondition, Service, Task};

use super::state::{
    behind, has_failed, has_timed_out, held_back, is_job, is_paused, left_out, shortfall,
    update_state,
};
use super::{Convergence, Goal, Status};

/// Failed tasks after which netctl stops waiting. The first ones may fail because a service they need is not ready.
const MOST_FAILURES: usize = 5;
/// The same for each task of a service that has several.
const FAILURES_EACH: usize = 3;
/// Time in which managers would have replaced a task that has ended for good.
const REPLACEMENT_TIME: Duration = Duration::from_secs(2);
const DEFAULT_GRACE: Duration = Duration::from_secs(10);

/// The history of a service during one command.
#[derive(Debug)]
pub(super) struct Counters {
    /// Tasks that have failed since the service was changed.
    failed: BTreeSet<String>,
    /// The last error of a task, which may be gone when a rollback completes.
    last_error: Option<String>,
    /// The first status message of a rollback: managers overwrite it on completion.
    rollback: Option<String>,
    /// The last time at which the newest task had not ended for good.
    last_alive: Timestamp,
    was_held: bool,
    goal: Goal,
    begin: Timestamp,
}

impl Counters {
    pub(super) fn new(goal: Goal, now: SystemTime) -> Self {
        Self {
            failed: BTreeSet::new(),
            last_error: None,
            rollback: None,
            last_alive: Timestamp(now),
            was_held: false,
            goal,
            begin: Timestamp(now),
        }
    }

    pub(super) fn observe(
        &mut self,
        service: &Service,
        tasks: &[Task],
        is_submitted: bool,
        now: SystemTime,
    ) -> Status {
        let name = &service.name;
        let (done, wanted) = match service.spec.mode {
            Mode::Replicated { .. } | Mode::Global => (service.running, service.desired),
            Mode::ReplicatedJob { total, .. } => (service.completed, total),
            Mode::GlobalJob => (service.completed, service.completed + service.desired),
        };
        let is_replacing = matches!(update_state(service), "updating" | "rollback_started");
        let own = || tasks.iter().filter(|it| it.service == *name);
        // Its volume moves first.
        let is_leaving =
            matches!(service.spec.mode, Mode::Replicated { .. }) && behind(own()).is_some();
        let is_scale = self.goal == Goal::Scale;
        let is_replacing = is_replacing || is_leaving && !(is_scale && is_paused(service));
        let is_ready = done >= wanted && !is_replacing && !self.is_stopping(service, tasks, now);
        let timed_out = own().find(|task| has_timed_out(service, task));
        let timed_out = timed_out.map(|task| {
            format!(
                "{}: {}; see `netctl service logs {name}`",
                task.name, task.error
            )
        });
        let held = held_back(service, tasks);
        let was_held = std::mem::replace(&mut self.was_held, held.is_some());

        let warning = shortfall(service, tasks)
            .or_else(|| paused(service))
            .or_else(|| left_out(service, tasks).filter(|_| is_ready));
        let tasks = tasks.iter().filter(|it| it.service == *name);
        let newest = tasks.clone().max_by_key(|it| it.since);
        let hindered = tasks.filter(|it| !it.error.is_empty() && it.since >= service.updated);
        let failed = hindered.clone().filter(|it| has_failed(it));
        self.failed.extend(failed.map(|it| it.id.clone()));
        let culprit = hindered.max_by_key(|it| it.since);
        let error = culprit.map(|it| format!("{}: {}", it.name, it.error));
        self.last_error = error.clone().or(self.last_error.take());

        let failure = self.rolled_back(service).filter(|_| is_submitted);
        let failure = failure
            .or_else(|| paused(service).filter(|_| !is_scale))
            .or(held.filter(|_| was_held))
            .or(timed_out)
            .or_else(|| self.has_lost_slot(service))
            .or_else(|| self.keeps_failing(name, wanted, error.as_deref()))
            .or_else(|| self.ended_for_good(service, newest, now));
        let mut text = format!("{name}: {done} of {wanted} tasks");
        if is_replacing {
            text.push_str(", older tasks are being replaced");
        }
        text.extend(error.filter(|_| !is_ready).map(|it| format!("; {it}")));
        Status {
            convergence: Convergence::new(failure, is_ready),
            text,
            warning,
            culprit: culprit.cloned(),
            is_started: is_ready,
            is_ready,
        }
    }

    /// Whether the last task may still write: the files of a service that is scaled to 0 are usually needed next.
    fn is_stopping(&self, service: &Service, tasks: &[Task], now: SystemTime) -> bool {
        let task = &service.spec.task;
        // A task on a node that is down stays as it was.
        let limit = task
            .stop_grace_ms
            .map_or(DEFAULT_GRACE, Duration::from_millis)
            .saturating_add(REPLACEMENT_TIME);
        service.spec.mode == (Mode::Replicated { replicas: 0 })
            && task.container.iter().any(|it| !it.mounts.is_empty())
            && self.begin.age(now) < limit
            && tasks
                .iter()
                .any(|it| it.service == service.name && it.state == "running")
    }

    /// A failed task of a global service that is not restarted leaves the counters.
    fn has_lost_slot(&self, service: &Service) -> Option<String> {
        let is_final = matches!(service.spec.mode, Mode::Global | Mode::GlobalJob)
            && service.spec.task.restart.condition == RestartCondition::None;
        let error = self
            .last_error
            .as_ref()
            .filter(|_| is_final && !self.failed.is_empty())?;
        Some(format!(
            "a task of {} has failed and is not started again: {error}",
            service.name
        ))
    }

    /// Every change of a service resets its update status, so an earlier rollback is never seen here.
    fn rolled_back(&mut self, service: &Service) -> Option<String> {
        let (name, update) = (&service.name, service.update.as_ref()?);
        let is_complete = match update.state.as_str() {
            "rollback_started" => false,
            "rollback_completed" => true,
            _ => return None,
        };
        let message = self.rollback.get_or_insert_with(|| update.message.clone());
        let error = self.last_error.as_ref().map(|it| format!(" ({it})"));
        let error = error.unwrap_or_default();
        is_complete.then(|| {
            format!("update of {name} failed: {message}{error}; see `netctl service ps {name}`")
        })
    }

    /// So many tasks have failed that others will not fare better.
    fn keeps_failing(&self, name: &str, wanted: u64, error: Option<&str>) -> Option<String> {
        let each = usize::try_from(wanted).unwrap_or(usize::MAX);
        let most = MOST_FAILURES.max(each.saturating_mul(FAILURES_EACH));
        let error = error.unwrap_or_default();
        (self.failed.len() >= most).then(|| {
            format!("tasks of {name} keep failing: {error}; see `netctl service ps {name}`")
        })
    }

    fn ended_for_good(
        &mut self,
        service: &Service,
        newest: Option<&Task>,
        now: SystemTime,
    ) -> Option<String> {
        let Some(task) = newest.filter(|it| is_over(service, it)) else {
            self.last_alive = Timestamp(now);
            return None;
        };
        let is_final = self.last_alive.age(now) > REPLACEMENT_TIME;
        is_final.then(|| {
            format!(
                "{} has ended and is not started again: see `netctl service logs {}`",
                task.name, service.name
            )
        })
    }
}

fn paused(service: &Service) -> Option<String> {
    let message = &service
        .update
        .as_ref()
        .filter(|_| is_paused(service))?
        .message;
    if service.update.as_ref()?.state == "rollback_paused" {
        return Some(format!(
            "the update has been undone, and its rollback has stopped: {message}; repeat `netctl service update` with its options"
        ));
    }
    Some(format!(
        "the update has stopped: {message}; resume with `netctl service update` or revert with `netctl service rollback`"
    ))
}

/// Whether a task has ended such that no other takes its place.
fn is_over(service: &Service, task: &Task) -> bool {
    let has_completed = task.state == "complete" && !is_job(service);
    match service.spec.task.restart.condition {
        RestartCondition::None => has_failed(task) || has_completed,
        RestartCondition::OnFailure => has_completed,
        RestartCondition::Any => false,
    }
}

#[cfg(test)]
mod tests;
