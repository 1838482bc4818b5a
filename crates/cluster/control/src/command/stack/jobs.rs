//! The jobs of a stack: a deploy runs them again where needed, and a rollback never does.

use std::sync::Arc;

use model::spec::{Mode, RestartCondition, ServiceSpec, Source};

use super::{DeployStep, Transition};
use crate::object::{Service, Task, TaskState};
use crate::releases::verdict::{has_job_failed, is_live, last_run};
use crate::state::State;
use crate::volumes::claim::mounts;

/// Whether a service gets new tasks even if it has not changed. A job that still runs is not started again, unless a service
/// that it works on has been replaced.
pub(super) fn is_due(
    state: &State,
    (now, spec): (&Service, &ServiceSpec),
    step: &DeployStep,
) -> bool {
    let is_job = now.spec.mode.is_job();
    let is_asked = step.rerun.contains(spec.name.as_str()) || is_job && has_job_failed(state, now);
    let is_busy = is_job
        && last_run(state, now)
            .iter()
            .any(|task| is_live(task) && !is_overtaken(state, spec, task));
    // A manager of an earlier release has taken the schedule for any label.
    let is_unscheduled = is_job && spec.any_label(ServiceSpec::SCHEDULE).is_some();
    (is_asked && !is_busy || is_unscheduled) && now.runs.is_none()
}

/// Whether one of a job's dependencies has got another spec since its task began.
fn is_overtaken(state: &State, job: &ServiceSpec, task: &Task) -> bool {
    let mut services = job
        .dependencies()
        .filter_map(|it| state.named::<Service>(it));
    services.any(|service| {
        let updated = state
            .tasks_of(service.id)
            .filter(|it| it.update == Some(service.generation));
        let begun = updated.map(|it| it.meta.created).min();
        begun.unwrap_or(service.meta.created) > task.meta.created
    })
}

impl Transition<'_> {
    /// Keeps a job from running that returns to a spec from before its schedule.
    pub(super) fn keep_idle(&mut self, spec: &mut ServiceSpec) {
        if spec.mode.is_job() && spec.any_label(ServiceSpec::SCHEDULE).is_none() {
            spec.labels.insert(
                ServiceSpec::SCHEDULE.to_owned(),
                crate::schedule::Schedule::MANUAL.to_owned(),
            );
            self.warn(format!(
                "job {} gets the schedule `manual`, so that the rollback does not run it",
                spec.name
            ));
        }
    }

    /// Stops the run of an unchanged job that has a bind: it may be running files of its node that are those of the later release.
    pub(super) fn stop_reading_job(&mut self, job: &Service) {
        let has_bind =
            mounts(&job.spec.task).any(|mount| matches!(mount.source, Source::Bind { .. }));
        let is_single =
            matches!(job.spec.mode, Mode::ReplicatedJob { total: 1, .. }) && job.runs.is_none();
        if is_single && has_bind && last_run(&self.draft, job).iter().any(|task| is_live(task)) {
            self.warn(format!("the run of job {} is stopped", job.spec.name));
            self.stop_job(job);
        }
    }

    /// Ends the run of a job for good. One with slots that have not begun is removed, since the leader would fill them.
    pub(super) fn stop_job(&mut self, job: &Service) {
        let tasks = last_run(&self.draft, job);
        let begun = tasks.chunk_by(|one, next| one.slot == next.slot).count() as u64;
        if matches!(job.spec.mode, Mode::ReplicatedJob { total, .. } if begun < total) {
            crate::command::service::remove(&mut self.draft, job);
            let name = &job.spec.name;
            self.warn(format!(
                "job {name} is removed, so that its remaining tasks do not start"
            ));
            return;
        }
        let time = self.draft.time();
        for task in tasks
            .iter()
            .filter(|it| it.status.state != TaskState::Complete)
        {
            self.draft.change(task.id, |task: &mut Task| {
                // The policy of a slot's last task determines whether it is filled again.
                Arc::make_mut(&mut task.spec).restart.condition = RestartCondition::None;
                task.desired = TaskState::Shutdown;
                // No node will report its end.
                if task.status.state < TaskState::Assigned {
                    (task.status.state, task.status.since) = (TaskState::Shutdown, time);
                }
            });
        }
    }
}
