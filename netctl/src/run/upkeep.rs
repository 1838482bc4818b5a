//! `netctl service run` and `rebalance`.

use std::collections::BTreeSet;
use std::io::Write;

use api::{Client, NodeApi as _, RebalanceRequest, Subject};

use super::changes::Changes;
use super::line::Line;
use super::print::{self, say};
use super::progress::{until, within};
use crate::args::ListArgs;
use crate::args::managed::Detach;
use crate::failure::Failure;
use crate::message;

/// Waits for the run that a scheduled job has just started.
pub(super) async fn follow_run(
    client: &Client,
    job: api::cluster::Service,
    detach: Detach,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let name = &job.name;
    if detach.detach {
        return say(&[job.id], out);
    }
    let mut line = Line::default();
    let changes = Changes::of_one(client, Subject::Service, &job.id);
    let ending = until(Some(changes), async || {
        let tasks = client.tasks_of(&job.id).await?;
        if let Some(task) = tasks
            .iter()
            .filter(|it| it.iteration == job.iteration)
            .max_by_key(|it| it.since)
        {
            line.show(format!("{}: {} {}", task.name, task.state, task.error).trim_end());
        }
        let now = client.service(&job.id).await?;
        let result = now
            .schedule
            .and_then(|it| it.last)
            .filter(|it| it.iteration == job.iteration);
        Ok((result.is_some() || now.iteration != job.iteration).then_some(result))
    });
    let result = within(detach.limit(), "; the run goes on", ending).await;
    line.end();
    let result = result?.ok_or_else(|| {
        Failure::Over(format!(
            "the run was stopped or replaced: see `netctl service ps {name}`"
        ))
    })?;
    if result.exit_code != 0 {
        message::error(&format!(
            "the run has failed: {}; see `netctl service logs {name}`",
            result.error
        ));
        return Err(Failure::Exit(result.exit_code));
    }
    say(&[job.id], out)
}

pub(super) async fn rebalance(
    client: &Client,
    request: &RebalanceRequest,
    list: &ListArgs,
    detach: Detach,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let plan = client.rebalance(request).await?;
    let mut has_failed =
        !request.services.is_empty() && !plan.skipped.is_empty() && !request.dry_run;
    let report = if has_failed {
        message::error
    } else {
        message::warning
    };
    plan.skipped.iter().for_each(|reason| report(reason));
    print::rows(&plan.moves, list, out)?;
    let services = BTreeSet::from_iter(plan.moves.iter().map(|it| &it.service));
    for name in services
        .into_iter()
        .filter(|_| !request.dry_run && !detach.detach)
    {
        let mut line = Line::default();
        let changes = Changes::of_one(client, Subject::Service, name);
        let ending = until(Some(changes), async || {
            let status = client.service(name).await?.rebalance.unwrap_or_default();
            line.show(&format!("{name}: {} left to move", status.remaining));
            Ok((status.remaining == 0).then_some(status.error))
        });
        let error = within(detach.limit(), "; the moves go on", ending).await?;
        line.end();
        if !error.is_empty() {
            message::error(&format!("{name} is not rebalanced: {error}"));
            has_failed = true;
        }
    }
    if has_failed {
        Err(Failure::Incomplete)
    } else {
        Ok(())
    }
}
