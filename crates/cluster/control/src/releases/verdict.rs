//! Judges whether the tasks of a release have settled.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::spec::RestartCondition;

use crate::object::{Release, Service, Task, TaskState, UpdateState};
use crate::replacement::is_outdated;
use crate::state::State;
use crate::time::Time;

/// Failures in one slot after which a release has failed.
const MAX_FAILURES: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    /// All tasks run, the last of them since this time.
    Works(Time),
    Pending,
    /// With the reason.
    Failed(String),
}

/// The worst verdict about some services of a release. Failures from before the release do not count.
pub(crate) fn of<T>(state: &State, release: &Release, services: &BTreeMap<String, T>) -> Verdict {
    let services = services
        .keys()
        .filter_map(|name| state.named::<Service>(name));
    let verdicts = services.map(|service| of_service(state, service, release.time));
    verdicts.max().unwrap_or(Verdict::Works(release.time))
}

pub(super) fn of_service(state: &State, service: &Service, start: Time) -> Verdict {
    let (spec, name) = (&service.spec, &service.spec.name);
    let wanted = spec.mode.tasks_at_a_time(1);
    if service.runs.is_some() || wanted == 0 || is_done(state, service) {
        return Verdict::Works(start);
    }
    if spec.mode.is_job() {
        let run = last_run(state, service);
        return if has_job_failed(state, service) {
            Verdict::Failed(format!("job {name} has failed"))
        } else if run.is_empty() || run.iter().any(|task| is_live(task)) {
            Verdict::Pending
        } else {
            Verdict::Works(start)
        };
    }
    let update = service.update.as_ref().map(|update| update.state);
    if matches!(
        update,
        Some(UpdateState::Paused | UpdateState::RollbackPaused)
    ) {
        return Verdict::Failed(format!("the update of {name} is paused"));
    }
    let tasks = state.tasks_of(service.id);
    let tasks = Vec::from_iter(tasks.filter(|task| task.is_wanted() && !state.is_stranded(task)));
    let runs = |task: &&Arc<Task>| {
        task.status.state == TaskState::Running && !is_outdated(state, service, task)
    };
    if tasks.len() as u64 >= wanted && tasks.iter().all(runs) {
        let starts = tasks.iter().filter_map(|task| task.status.running);
        return Verdict::Works(starts.max().unwrap_or(start));
    }
    let failed = state.tasks_of(service.id).filter(|task| {
        matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
            && task.generation == service.generation
            && task.status.since >= start
    });
    let is_final = |slot: &&[&Arc<Task>]| {
        let mut tasks = state.tasks_in(service.id, slot[0].slot);
        slot.len() >= MAX_FAILURES || !tasks.any(|task| is_live(task))
    };
    let failed = Vec::from_iter(failed);
    if let Some(slot) = failed
        .chunk_by(|one, next| one.slot == next.slot)
        .find(is_final)
    {
        return Verdict::Failed(format!(
            "a task of {name} has failed: {}",
            slot[0].status.failure()
        ));
    }
    Verdict::Pending
}

/// Whether a task runs, or is going to.
pub(crate) fn is_live(task: &Task) -> bool {
    task.is_wanted() && !task.status.state.has_ended()
}

/// The tasks of a job's last run, by slot.
pub(crate) fn last_run(state: &State, job: &Service) -> Vec<Arc<Task>> {
    let tasks = state.tasks_of(job.id);
    let tasks = tasks.filter(|it| it.iteration == job.iteration && it.desired != TaskState::Remove);
    tasks.cloned().collect()
}

/// Whether a service that is no server has run once, as a job does.
pub(crate) fn is_done(state: &State, service: &Service) -> bool {
    let (tasks, spec) = (|| state.tasks_of(service.id), &service.spec);
    let last = tasks().max_by_key(|it| it.age());
    !spec.mode.is_job()
        && spec.endpoint.ports.is_empty()
        && spec
            .task
            .process
            .health
            .as_ref()
            .is_none_or(|it| it.test == ["NONE"])
        && spec.task.restart.condition != RestartCondition::Any
        && last.is_some_and(|it| it.status.state == TaskState::Complete)
        && !tasks().any(|it| is_live(it))
}

/// Whether a slot of a job has used up its attempts in the last run.
#[must_use]
pub fn has_job_failed(state: &State, job: &Service) -> bool {
    let tasks = last_run(state, job);
    let is_in_vain = |task: &Arc<Task>| !is_live(task) && task.status.state != TaskState::Complete;
    let mut slots = tasks.chunk_by(|one, next| one.slot == next.slot);
    slots.any(|slot| slot.iter().all(is_in_vain))
}
