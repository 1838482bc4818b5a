//! `netctl canary`.

use std::io::Write;
use std::time::Duration;

use api::cluster::{CanaryStart, Task};
use api::{Accepted, Client, ClientError, NodeApi as _, Subject};
use tokio::time::Instant;

use super::changes::Changes;
use super::line::Line;
use super::print::{self, say, warn};
use super::progress::{self, Reach, until, within};
use super::service::add_login;
use super::{conflict, image};
use crate::args::canary::{CanaryVerb, Ending, Start};
use crate::args::managed::Detach;
use crate::failure::Failure;
use crate::judge::{Convergence, Goal, describe, has_ended, judge_canary};
use crate::message;

/// The time for which all tasks have to run: new tasks take a moment to fail.
const STEADY: Duration = Duration::from_secs(1);

pub(super) async fn execute(
    client: &Client,
    verb: CanaryVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match verb {
        CanaryVerb::Ls { list } => {
            let all = client.canaries().await?;
            warn(&all.warnings);
            print::rows(&all.canaries, &list, out)
        }
        CanaryVerb::Start(args) => {
            let detach = args.update.detach;
            let id = report(start(client, *args).await?, out)?;
            wait(detach, running(client, &id)).await
        }
        CanaryVerb::Update {
            name,
            limits,
            replicas,
            detach,
        } => {
            let options = limits.options(replicas);
            let id = report(client.update_canary(&name, &options).await?, out)?;
            wait(detach, running(client, &id)).await
        }
        CanaryVerb::Promote(Ending { name, detach }) => {
            let id = report(client.promote_canary(&name).await?, out)?;
            progress::services(client, &[id], (Goal::NewSpec, Reach::Nodes), detach).await
        }
        CanaryVerb::Abort(Ending { name, detach }) => {
            let id = report(client.abort_canary(&name).await?, out)?;
            wait(detach, ended(client, &id)).await
        }
    }
}

async fn start(
    client: &Client,
    Start { limits, mut update }: Start,
) -> Result<Accepted, ClientError> {
    let options = limits.options(update.take_replicas());
    let mut warnings = Vec::new();
    let answer = conflict::retry(async || {
        let service = client.service(&update.name).await?;
        let (version, mut spec) = (service.version, service.spec);
        let container = spec.task.container.as_ref();
        let before = container.map(|container| container.image.clone());
        warnings = update.clone().apply(&mut spec);
        if update.with_registry_auth {
            add_login(&mut spec);
        }
        if update.has_image() {
            image::pin(client, &mut spec, before).await?;
        }
        let start = CanaryStart {
            version,
            spec,
            options,
        };
        client.start_canary(&service.id, &start).await
    });
    let answer = answer.await;
    warn(&warnings);
    answer
}

/// Prints the managers' warnings and the ID of the service, and returns that ID.
fn report(Accepted { id, warnings }: Accepted, out: &mut impl Write) -> Result<String, Failure> {
    warn(&warnings);
    say(std::slice::from_ref(&id), out)?;
    Ok(id)
}

/// Waits as `detach` says. To interrupt it is no failure.
async fn wait(
    detach: Detach,
    work: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    const HINT: &str = "see `netctl canary ls` and `netctl service ps`";
    if detach.detach {
        return Ok(());
    }
    let timeout_hint = format!("; still in progress: {HINT}");
    tokio::select! {
        ended = within(detach.limit(), &timeout_hint, work) => ended,
        interrupted = tokio::signal::ctrl_c() => {
            interrupted.map_err(Failure::Start)?;
            message::note(&format!("still in progress: {HINT}"));
            Ok(())
        }
    }
}

/// Waits until the tasks of a service's canary run.
async fn running(client: &Client, id: &str) -> Result<(), Failure> {
    let (mut line, mut reached) = (Line::default(), None::<Instant>);
    let changes = Changes::of_one(client, Subject::Service, id);
    let waiting = until(Some(changes), async || {
        let service = client.service(id).await?;
        let tasks = client.tasks_of(id).await?;
        let (convergence, text) = judge_canary(&service, &tasks);
        line.show(&text);
        Ok(match convergence {
            Convergence::Failed(reason) => Some(Err(Failure::Over(reason))),
            Convergence::Reached => {
                let since = reached.get_or_insert_with(Instant::now);
                (since.elapsed() >= STEADY).then_some(Ok(()))
            }
            Convergence::Pending => {
                reached = None;
                None
            }
        })
    });
    let outcome = waiting.await;
    line.end();
    outcome?
}

/// Waits until the tasks of a removed canary have ended, except on nodes that are down.
async fn ended(client: &Client, id: &str) -> Result<(), Failure> {
    let mut line = Line::default();
    let changes = Changes::of_one(client, Subject::Service, id);
    let waiting = until(Some(changes), async || {
        let tasks = client.tasks_of(id).await?;
        let mut warnings = Vec::new();
        // The tasks may be those of another client's new canary.
        if client.service(id).await?.canary.is_some() {
            return Ok(Some(warnings));
        }
        let is_left = |task: &&Task| task.is_canary() && !task.node.is_empty() && !has_ended(task);
        for task in tasks.iter().filter(is_left) {
            if client.node(&task.node_id).await?.state != "down" {
                line.show(&format!("stopping: {}", describe(task)));
                return Ok(None);
            }
            warnings.push(format!(
                "{} may still run on {}, which is down",
                task.name, task.node
            ));
        }
        Ok(Some(warnings))
    });
    let outcome = waiting.await;
    line.end();
    warn(&outcome?);
    Ok(())
}
