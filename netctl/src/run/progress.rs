//! Waits until managers have done what a command has ordered, and shows the progress.

use std::time::{Duration, SystemTime};

use api::cluster::{Authority, NetworkChange, Rotation, Service, ServiceSpec, Task};
use api::{Client, ClientError, NodeApi as _, Subject};
use tokio::time::{self, Instant};

use super::changes::{Changes, MAX_WAIT};
use super::line::Line;
use super::print::warn;
use crate::args::managed::Detach;
use crate::failure::Failure;
use crate::judge::{Convergence, Goal, Judge, Status};

/// Between two looks at what is not in the state of managers, or concerns all nodes.
const PAUSE: Duration = Duration::from_millis(200);
/// How long a service has to stay as it is to be, unless managers say that nothing starts or stops: new tasks take a moment to fail.
const STEADY: Duration = Duration::from_secs(1);
/// How long managers may be unresponsive; a new leader is elected within a second or two.
pub(super) const SILENCE: Duration = Duration::from_secs(20);

/// Whether nodes have to apply a command's change even if no task starts or stops, as for another port or policy.
/// Managers do not learn when they have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reach {
    Nodes,
    Managers,
}

impl Reach {
    pub(super) const fn of_creation(spec: &ServiceSpec) -> Self {
        if spec.ports.is_empty() {
            Self::Managers
        } else {
            Self::Nodes
        }
    }

    pub(super) fn of_update(before: &ServiceSpec, after: &ServiceSpec) -> Self {
        let for_nodes = |spec: &ServiceSpec| {
            let mut spec = spec.clone();
            spec.labels.retain(|name, _| name.starts_with("netd."));
            ServiceSpec {
                mode: after.mode,
                docker: None,
                ..spec
            }
        };
        if for_nodes(before) == for_nodes(after) {
            Self::Managers
        } else {
            Self::Nodes
        }
    }
}

/// Waits for all services together, as `detach` says. To interrupt it is no failure.
pub(super) async fn services(
    client: &Client,
    services: &[String],
    goal: (Goal, Reach),
    detach: Detach,
) -> Result<(), Failure> {
    if detach.detach {
        return Ok(());
    }
    let all = converge(client, services, goal);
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

/// A service that is waited for.
struct Awaited<'a> {
    name: &'a str,
    judge: Judge,
    status: Option<Status>,
    /// The first of the looks in a row at which it had converged.
    reached: Option<Instant>,
}

pub(super) async fn converge(
    client: &Client,
    names: &[String],
    (goal, reach): (Goal, Reach),
) -> Result<(), Failure> {
    let begin = Instant::now();
    // The judge compares only its own times, so they can be monotonic.
    let now = || SystemTime::UNIX_EPOCH + begin.elapsed();
    let mut open = Vec::from_iter(names.iter().map(|name| Awaited {
        name,
        judge: Judge::of_service(goal, now()),
        status: None,
        reached: None,
    }));
    let mut changes = Changes::of(client, Subject::Service, names);
    let (mut line, mut heard, mut warnings) = (Line::default(), begin, Vec::new());
    while !open.is_empty() {
        let ends = open
            .iter()
            .filter_map(|awaited| Some(STEADY.saturating_sub(awaited.reached?.elapsed())));
        let looks = match changes
            .look(ends.fold(MAX_WAIT, Duration::min), look(client, &open))
            .await
        {
            Ok(looks) => looks,
            Err(error) if heard.elapsed() > SILENCE => return Err(error.into()),
            Err(_) => {
                open.iter_mut().for_each(|awaited| awaited.reached = None);
                continue;
            }
        };
        heard = Instant::now();
        for (awaited, (service, tasks)) in open.iter_mut().zip(looks) {
            let status = awaited.judge.observe(&service, &tasks, now());
            awaited.reached = (status.convergence == Convergence::Reached)
                .then(|| awaited.reached.unwrap_or(heard));
            awaited.status = Some(status);
        }
        let statuses = || open.iter().filter_map(|awaited| awaited.status.as_ref());
        line.show_all(&Vec::from_iter(
            statuses().map(|status| status.text.as_str()),
        ));
        if let Some(reason) = statuses().find_map(Status::failure) {
            line.end();
            return Err(Failure::Over(reason.to_owned()));
        }
        let is_quiet = changes.were_quiet_for(STEADY);
        let done = open.extract_if(.., |awaited| {
            awaited.reached.is_some_and(|since| {
                heard - since >= STEADY || is_quiet && reach == Reach::Managers
            })
        });
        warnings.extend(done.filter_map(|awaited| awaited.status?.warning));
    }
    line.end();
    warn(&warnings);
    Ok(())
}

async fn look(
    client: &Client,
    open: &[Awaited<'_>],
) -> Result<Vec<(Service, Vec<Task>)>, ClientError> {
    let mut looks = Vec::new();
    for awaited in open {
        let service = client.service(awaited.name).await?;
        let mut tasks = client.tasks_of(&service.id).await?;
        tasks.retain(|task| !task.is_canary());
        looks.push((service, tasks));
    }
    Ok(looks)
}

/// Asks until there is a result, also through an election of a leader: after each of the `changes`, or else at short intervals.
pub(super) async fn until<T>(
    mut changes: Option<Changes<'_>>,
    mut ask: impl AsyncFnMut() -> Result<Option<T>, ClientError>,
) -> Result<T, Failure> {
    let mut heard = Instant::now();
    loop {
        let answer = match &mut changes {
            Some(changes) => changes.look(MAX_WAIT, ask()).await,
            None => ask().await,
        };
        match answer {
            Ok(Some(result)) => return Ok(result),
            Ok(None) => heard = Instant::now(),
            Err(error) if error.status() == Some(404) || heard.elapsed() > SILENCE => {
                return Err(error.into());
            }
            Err(_) => {}
        }
        if changes.is_none() {
            time::sleep(PAUSE / 2).await;
        }
    }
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
    let (begin, mut changes) = (
        Instant::now(),
        Changes::of_one(client, Subject::Network, id),
    );
    loop {
        let network = changes.look(MAX_WAIT, client.network(id)).await?.network;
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

#[cfg(test)]
mod tests;
