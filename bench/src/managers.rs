//! What managers manage: orders, tasks and nodes a second, with the log on a real disk.

mod council;
mod crowd;
mod daemon;
mod etcd;
mod orders;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use control::command::create_service;
use control::{Task, TaskState};
use model::spec::{Mode, ServiceSpec};
use raft::Manager;
use tokio::runtime::{Builder, Runtime};
use tokio::time::sleep;

use self::council::Council;
use self::crowd::Crowd;
use super::report::{Row, median};
use super::{Effort, progress};

pub(super) use daemon::{lab as crowded, memory, resident, restart};
pub(super) use orders::commits;

/// Simulated nodes.
const NODES: usize = 1_000;
/// Services that are made at once, and tasks of each.
const SERVICES: u64 = 20;
const REPLICAS: u64 = 500;
/// Anything that takes longer has failed.
const PATIENCE: Duration = Duration::from_secs(120);

/// Tasks that get their nodes, and are on the disks of a majority with them, per second.
pub(super) fn schedule(effort: &Effort) -> Result<Vec<Row>> {
    progress("schedule: 10,000 tasks get their nodes");
    let rates = rounds(effort, TaskState::Assigned, |time| {
        (SERVICES * REPLICAS) as f64 / time
    })?;
    row("schedule", "tasks", &rates, "1/s")
}

/// From the order until all tasks run, nodes taking no time for it.
pub(super) fn converge(effort: &Effort) -> Result<Vec<Row>> {
    progress("converge-10k: 10,000 tasks run on 1,000 nodes");
    let times = rounds(effort, TaskState::Running, |time| time)?;
    row("converge-10k", "running", &times, "s")
}

fn row(name: &'static str, variant: &str, values: &[f64], unit: &'static str) -> Result<Vec<Row>> {
    let (middle, spread) = median(values).context("something was measured")?;
    Ok(vec![Row {
        spread: Some(spread),
        ..Row::absolute(name, variant, middle, unit)
    }])
}

/// Has tasks come to a state, in a new cluster each time; returns what `figure` makes of the seconds that it took.
fn rounds(effort: &Effort, state: TaskState, figure: impl Fn(f64) -> f64) -> Result<Vec<f64>> {
    let runtime = runtime()?;
    let mut figures = Vec::new();
    for round in 1..=effort.rounds {
        let time = runtime.block_on(round_of(state))?;
        progress(&format!("  round {round}: {:.2} s", time.as_secs_f64()));
        figures.push(figure(time.as_secs_f64()));
    }
    Ok(figures)
}

async fn round_of(state: TaskState) -> Result<Duration> {
    let council = Council::of(3).await?;
    let leader = council.leader().await;
    let crowd = Crowd::join(&leader, NODES, state == TaskState::Running).await?;
    let begin = Instant::now();
    for number in 0..SERVICES {
        let mut spec = ServiceSpec::new(format!("web-{number}").parse()?, &["serve"]);
        spec.mode = Mode::Replicated { replicas: REPLICAS };
        let creating = leader.command(|draft| create_service(draft, spec.clone()));
        creating.await?;
    }
    await_tasks(&leader, state).await?;
    let time = begin.elapsed();
    drop(crowd);
    council.close().await?;
    Ok(time)
}

async fn await_tasks(leader: &Manager, state: TaskState) -> Result<()> {
    let begin = Instant::now();
    loop {
        let now = leader.state();
        let done = now.all::<Task>().filter(|it| it.status.state >= state);
        let done = done.count() as u64;
        if done == SERVICES * REPLICAS {
            return Ok(());
        }
        ensure!(
            begin.elapsed() < PATIENCE,
            "only {done} tasks are {state:?}"
        );
        sleep(Duration::from_millis(5)).await;
    }
}

fn runtime() -> Result<Runtime> {
    Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("start a runtime")
}
