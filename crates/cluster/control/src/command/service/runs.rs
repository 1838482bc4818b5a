//! The schedule of a job, and runs on request.

use model::Id;
use model::spec::ServiceSpec;

use crate::command::{CommandError, UpkeepRefusal};
use crate::draft::Draft;
use crate::object::{Runs, Service};
use crate::schedule::Schedule;

/// The runs of a service that gets a spec.
pub(super) fn of(
    draft: &Draft,
    before: Option<&Service>,
    spec: &ServiceSpec,
) -> Result<Option<Box<Runs>>, CommandError> {
    let Some(expression) = spec.any_label(ServiceSpec::SCHEDULE) else {
        let scheduled = before.filter(|it| it.runs.is_some());
        return scheduled.map_or(Ok(None), |it| {
            Err(UpkeepRefusal::Unscheduling(it.spec.name.clone()).into())
        });
    };
    if !spec.mode.is_job() {
        return Err(UpkeepRefusal::NoJob.into());
    }
    let schedule = Schedule::new(
        expression,
        spec.any_label(ServiceSpec::TIME_ZONE),
        draft.time(),
    )?;
    if let Some(mut runs) = before.and_then(|it| it.runs.clone()) {
        runs.schedule.replace(schedule);
        return Ok(Some(runs));
    }
    let is_running = before.is_some_and(|it| draft.tasks_of(it.id).any(|it| it.is_wanted()));
    Ok(Some(Box::new(Runs {
        schedule,
        started: is_running.then_some(draft.time()),
        last: None,
    })))
}

/// Starts a run of a scheduled job.
///
/// # Errors
/// When the service is none, runs already, or is scaled to 0.
pub fn run_job(draft: &mut Draft, id: Id) -> Result<(), CommandError> {
    let (job, now) = (draft.existing::<Service>(id)?, draft.time());
    let name = job.spec.name.clone();
    match &job.runs {
        None => Err(UpkeepRefusal::NoSchedule(name).into()),
        Some(_) if !job.is_idle() => Err(UpkeepRefusal::Running(name).into()),
        Some(_) if job.spec.mode.tasks_at_a_time(1) == 0 => {
            Err(UpkeepRefusal::Suspended(name).into())
        }
        Some(_) => {
            draft.change(id, |it: &mut Service| it.start_run(now));
            Ok(())
        }
    }
}
