//! Runs of scheduled jobs, and rebalancing.

use api::{JobResult, JobSchedule, PlannedMove, RebalanceReport, RebalanceRequest};
use control::{Draft, EndedRun, Service, Task, TaskMove, Unmovable, command, problems};
use model::Id;
use model::spec::Mode;
use workloads::host::now;

use super::{service, task, timestamp};
use crate::ThisNode;
use crate::refusal::Refusal;

pub(crate) async fn run_job(
    agent: &ThisNode,
    name: &str,
) -> Result<api::cluster::Service, Refusal> {
    let manager = agent.manager()?;
    let starting = manager.command(|draft| {
        command::run_job(draft, draft.find::<Service>(name)?.id)?;
        Ok(service::service(draft, &*draft.find(name)?))
    });
    Ok(starting.await?)
}

pub(super) fn schedule(job: &Service) -> Option<JobSchedule> {
    let runs = job.runs.as_ref()?;
    let result = |it: &EndedRun| {
        let code = it.exit.map_or(0, |it| if it < 0 { 128 - it } else { it });
        JobResult {
            iteration: it.iteration,
            ended: timestamp(it.ended),
            exit_code: u8::try_from(code)
                .unwrap_or(1)
                .max(u8::from(!it.error.is_empty())),
            error: it.error.clone(),
        }
    };
    Some(JobSchedule {
        expression: runs.schedule.expression.clone(),
        time_zone: runs.schedule.zone_name().to_owned(),
        next: runs
            .schedule
            .next
            .filter(|_| job.spec.mode.tasks_at_a_time(1) > 0)
            .map(timestamp),
        running_since: runs.started.map(timestamp),
        is_late: problems::is_late(job, now()),
        last: runs.last.as_ref().map(result),
    })
}

pub(crate) async fn rebalance(
    agent: &ThisNode,
    request: &RebalanceRequest,
) -> Result<RebalanceReport, Refusal> {
    let manager = agent.manager()?;
    let state = manager.latest().await?;
    let begin = |draft: &mut Draft| {
        let mut plan = command::rebalance(draft, &request.services)?;
        // Most services of a small cluster are single replicas, whose reasons would bury the plan.
        let is_notable = |id: Id, reason: Unmovable| {
            let mode = draft.get::<Service>(id).map(|service| service.spec.mode);
            let is_single = mode == Some(Mode::Replicated { replicas: 1 });
            reason != Unmovable::Mode && (!is_single || reason == Unmovable::Busy)
        };
        plan.skipped
            .retain(|id, reason| !request.services.is_empty() || is_notable(*id, *reason));
        let name = |id| Some(draft.get::<Service>(id)?.spec.name.to_string());
        let describe = |it: &TaskMove| {
            let task = draft.get::<Task>(it.task)?;
            Some(PlannedMove {
                service: name(task.service)?,
                task: task::name(draft, task),
                from: draft.node_name(task.node?),
                to: draft.node_name(it.to),
            })
        };
        let skipped = plan
            .skipped
            .iter()
            .filter_map(|(id, reason)| Some(format!("{} stays as it is: {reason}", name(*id)?)));
        Ok(RebalanceReport {
            moves: plan.moves.values().flatten().filter_map(describe).collect(),
            skipped: skipped.collect(),
        })
    };
    if request.dry_run {
        return Ok(
            begin(&mut Draft::new(&state, manager.now(), 0)).map_err(raft::NotDone::Refused)?
        );
    }
    Ok(manager.command(begin).await?)
}
