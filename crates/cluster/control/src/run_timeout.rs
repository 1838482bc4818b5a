//! Stops the runs of jobs that exceed their time limit.
//!
//! The limit is a label, and the start of a run is in the state, so each leader finds the same deadline. The only record of a
//! timeout is the error of the stopped tasks. Such a task ends as failed and is not replaced.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::spec::ServiceSpec;
use model::{DurationError, DurationSyntax, parse_duration};

use crate::draft::Draft;
use crate::object::{Service, Slot, Task, TaskState};
use crate::time::Time;
use crate::timers::Timers;

/// The time limit that a spec states; `None` without the label, and for `0`.
pub(crate) fn stated(spec: &ServiceSpec) -> Result<Option<Duration>, DurationError> {
    let Some(text) = spec.any_label(ServiceSpec::RUN_TIMEOUT) else {
        return Ok(None);
    };
    let limit = parse_duration(text, DurationSyntax::Words)?;
    Ok((!limit.is_zero()).then_some(limit))
}

/// The time limit of a job. A service from before the label had a meaning may have any value there.
fn limit_of(service: &Service) -> Option<Duration> {
    let limit = stated(&service.spec).ok().flatten();
    limit.filter(|_| service.spec.mode.is_job())
}

/// Whether the deadline of a job's run may count from the creation of this task, if it is the first in its slot.
pub(crate) fn counts_from(job: &Service, task: &Task) -> bool {
    job.runs.is_none() && task.iteration == job.iteration && limit_of(job).is_some()
}

/// Stops the tasks whose deadline has passed. After restarts: a run that is not over then has a task that is wanted.
pub(crate) fn decide(draft: &mut Draft, timers: &mut Timers) {
    let now = draft.time();
    let mut services = draft.services_with_changes();
    services.extend(timers.expired(now));
    for id in services {
        let job = draft.get::<Service>(id);
        let Some((limit, job)) = job.and_then(|job| Some((limit_of(job)?, job.clone()))) else {
            timers.set(id, None);
            continue;
        };
        let mut deadlines = Vec::new();
        for (task, start) in starts(draft, &job) {
            match start.after(limit) {
                deadline if deadline > now => deadlines.push(deadline),
                _ => stop(draft, &job, &task),
            }
        }
        timers.set(id, deadlines.into_iter().min());
    }
}

/// The wanted tasks of a job, each with the start of its run.
fn starts(draft: &Draft, job: &Service) -> Vec<(Arc<Task>, Time)> {
    let created = |task: &Task| match task.meta.version {
        0 => draft.time(),
        _ => task.meta.created,
    };
    // A global job without a schedule also runs on nodes that join much later, so each node has a run of its own.
    let run_of = |task: &Task| -> (u64, Option<Slot>) {
        (
            task.iteration,
            job.spec.mode.is_global().then_some(task.slot),
        )
    };
    let mut firsts = BTreeMap::new();
    for task in draft.tasks_of(job.id) {
        let first = firsts.entry(run_of(task)).or_insert(Time(u64::MAX));
        *first = created(task).min(*first);
    }
    let started = job.runs.as_ref().and_then(|runs| runs.started);
    let wanted = draft.tasks_of(job.id).filter(|task| task.is_wanted());
    let with_start = wanted.map(|task| {
        let recorded = started.filter(|_| task.iteration == job.iteration);
        (task.clone(), recorded.unwrap_or(firsts[&run_of(task)]))
    });
    with_start.collect()
}

fn stop(draft: &mut Draft, job: &Service, task: &Task) {
    let limit = job.spec.any_label(ServiceSpec::RUN_TIMEOUT);
    let mut error = format!(
        "{} of {}",
        ServiceSpec::RUN_TIMED_OUT,
        limit.unwrap_or_default().trim()
    );
    // The reason why the task waits.
    if !task.status.error.is_empty() {
        error = format!("{error}: {}", task.status.error);
    }
    let now = draft.time();
    draft.change(task.id, |task: &mut Task| {
        (task.desired, task.status.error) = (TaskState::Shutdown, error);
        // No node will report its end.
        if task.status.state < TaskState::Assigned {
            (task.status.state, task.status.since) = (TaskState::Failed, now);
        }
    });
}
