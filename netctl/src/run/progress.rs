//! Waits until managers have done what a command has ordered, and shows the progress.

use std::time::{Duration, SystemTime};

use api::cluster::{Authority, NetworkChange, Rotation, Service, Task};
use api::{Client, ClientError, NodeApi as _};
use tokio::time::{self, Instant};

use super::line::Line;
use super::print::warn;
use crate::args::managed::Detach;
use crate::failure::Failure;
use crate::judge::{Convergence, Goal, Judge};

/// Between two looks.
const PAUSE: Duration = Duration::from_millis(200);
/// How long a service has to stay as it is to be: managers take a moment to begin, and tasks one to fail.
const STEADY: Duration = Duration::from_secs(1);
/// How long managers may be unresponsive; a new leader is elected within a second or two.
pub(super) const SILENCE: Duration = Duration::from_secs(20);

/// Waits for one service after the other, as `detach` says. To interrupt it is no failure.
pub(super) async fn services(
    client: &Client,
    services: &[String],
    goal: Goal,
    detach: Detach,
) -> Result<(), Failure> {
    if detach.detach {
        return Ok(());
    }
    let all = async {
        for service in services {
            converge(client, service, goal).await?;
        }
        Ok(())
    };
    let timeout_hint = format!("; still updating: {}", hint(services));
    tokio::select! {
        ended = within(detach.limit(), &timeout_hint, all) => ended,
        interrupted = tokio::signal::ctrl_c() => {
            interrupted.map_err(Failure::Start)?;
            Line::default().show(&format!("still updating: {}\n", hint(services)));
            Ok(())
        }
    }
}

async fn converge(client: &Client, name: &str, goal: Goal) -> Result<(), Failure> {
    let begin = Instant::now();
    // The judge compares only its own times, so they can be monotonic.
    let now = || SystemTime::UNIX_EPOCH + begin.elapsed();
    let (mut judge, mut line) = (Judge::of_service(goal, now()), Line::default());
    let (mut heard, mut since, mut warning) = (begin, begin, None);
    while since.elapsed() < STEADY {
        match look(client, name).await {
            Ok((service, tasks)) => {
                heard = Instant::now();
                let status = judge.observe(&service, &tasks, now());
                line.show(&status.text);
                warning = status.warning;
                match status.convergence {
                    Convergence::Reached => {}
                    Convergence::Pending => since = Instant::now(),
                    Convergence::Failed(reason) => {
                        line.end();
                        return Err(Failure::Over(reason));
                    }
                }
            }
            Err(error) if heard.elapsed() > SILENCE => return Err(error.into()),
            Err(_) => since = Instant::now(),
        }
        time::sleep(PAUSE).await;
    }
    line.end();
    warn(warning.as_slice());
    Ok(())
}

/// Asks until there is a result, also through an election of a leader.
pub(super) async fn poll<T>(
    mut ask: impl AsyncFnMut() -> Result<Option<T>, ClientError>,
) -> Result<T, Failure> {
    let mut heard = Instant::now();
    loop {
        match ask().await {
            Ok(Some(result)) => return Ok(result),
            Ok(None) => heard = Instant::now(),
            Err(error) if error.status() == Some(404) || heard.elapsed() > SILENCE => {
                return Err(error.into());
            }
            Err(_) => {}
        }
        time::sleep(PAUSE / 2).await;
    }
}

async fn look(client: &Client, name: &str) -> Result<(Service, Vec<Task>), ClientError> {
    let service = client.service(name).await?;
    let tasks = client.tasks_of(&service.id).await?;
    Ok((service, tasks))
}

fn hint(services: &[String]) -> String {
    format!("see `netctl service ps {}`", services.join(" "))
}

/// Ends with an error if the work takes longer than `limit`; `hint` follows it.
pub(super) async fn within<T>(
    limit: Option<Duration>,
    hint: &str,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let Some(limit) = limit else {
        return work.await;
    };
    let done = time::timeout(limit, work).await;
    done.unwrap_or_else(|_| {
        let limit = humantime::format_duration(limit);
        let why = format!("not done after {limit}{hint}");
        Err(Failure::Over(why))
    })
}

/// Waits until a network has the subnets that it is to have.
pub(super) async fn network(
    client: &Client,
    id: &str,
    change: &NetworkChange,
) -> Result<(), Failure> {
    let begin = Instant::now();
    loop {
        let network = client.network(id).await?.network;
        let mut wanted = change.subnets.iter();
        if wanted.all(|it| network.subnets.contains(&it.subnet)) {
            return Ok(());
        }
        if begin.elapsed() > SILENCE {
            let name = network.name;
            let why = format!(
                "network {name} has its old subnets after {SILENCE:?}: see `netctl network inspect {name}`"
            );
            return Err(Failure::Over(why));
        }
        time::sleep(PAUSE).await;
    }
}

/// Waits until an attachment's namespace can be entered.
pub(super) async fn attachment(client: &Client, id: &str) -> Result<Task, Failure> {
    let begin = Instant::now();
    loop {
        let task = client.task(id).await?;
        let is_there = task.state == "running";
        if is_there
            && client
                .endpoint(&format!("{}.{id}", task.name))
                .await
                .is_ok()
        {
            return Ok(task);
        }
        if begin.elapsed() > SILENCE {
            let why = if task.error.is_empty() {
                task.message
            } else {
                task.error
            };
            let why = format!("{} is not ready after {SILENCE:?}: {why}", task.name);
            return Err(Failure::Over(why));
        }
        time::sleep(PAUSE).await;
    }
}

/// Waits until the CA rotation is complete, and returns the new CA.
pub(super) async fn succession(
    client: &Client,
    limit: Option<Duration>,
) -> Result<Authority, Failure> {
    within(limit, "; still rotating the CA", renewal(client)).await
}

async fn renewal(client: &Client) -> Result<Authority, Failure> {
    let mut line = Line::default();
    loop {
        let authority = client.authority().await?;
        let Some(Rotation { done, nodes }) = authority.rotation else {
            line.end();
            return Ok(authority);
        };
        line.show(&format!("{done} of {nodes} nodes have new certificates"));
        time::sleep(PAUSE).await;
    }
}
