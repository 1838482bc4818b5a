//! A real netd with as many services as a manager may have.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use control::command::create_service;
use control::{Draft, Leader, State, Task};
use integration::lab::{Lab, Mode as LabMode, Spec};
use integration::wait;
use model::spec::{Mode, ServiceSpec};
use raft::{Backup, Committed, Host as _};

use super::council::Machine;
use crate::labs;
use crate::report::{Row, median};
use crate::{Effort, progress};

const SERVICES: u64 = 10_000;
/// Anything that takes longer has failed.
const PATIENCE: Duration = Duration::from_secs(60);

/// Resident memory.
pub(crate) fn memory() -> Result<Vec<Row>> {
    progress("manager-memory: a netd with 10,000 services");
    let mut lab = lab("memory", 1)?;
    // What it took to read the backup says nothing about a manager.
    start(&mut lab)?;
    let pid = lab.daemon("n1")?.pid;
    let resident = resident(pid)?;
    labs::retire(lab);
    let variant = "10,000-services";
    Ok(vec![Row::absolute(
        "manager-memory",
        variant,
        resident,
        "MB",
    )])
}

/// From the start of netd until it answers for its last service.
pub(crate) fn restart(effort: &Effort) -> Result<Vec<Row>> {
    progress("manager-restart: a netd with 10,000 services and 50,000 tasks starts");
    let mut lab = lab("start", 5)?;
    let mut took = Vec::new();
    for round in 1..=effort.rounds {
        let time = start(&mut lab)?.as_secs_f64();
        progress(&format!("  round {round}: {time:.2} s"));
        took.push(time);
    }
    labs::retire(lab);
    let (middle, spread) = median(&took).context("something was measured")?;
    Ok(vec![Row {
        spread: Some(spread),
        ..Row::absolute("manager-restart", "answers", middle, "s")
    }])
}

/// Starts netd anew; returns how long it takes until it answers for its last service.
fn start(lab: &mut Lab) -> Result<Duration> {
    lab.kill("n1")?;
    let begin = Instant::now();
    lab.spawn("n1")?;
    let last = format!("services/s-{}", SERVICES - 1);
    wait::until(PATIENCE, "the manager answers", || {
        lab.ask("n1", &last).is_ok()
    })?;
    Ok(begin.elapsed())
}

/// A node that manages all these services. Their tasks wait for a node that there is not.
pub(crate) fn lab(prefix: &str, replicas: u64) -> Result<Lab> {
    let lab = Lab::started(Spec {
        mode: LabMode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name(prefix), 1)
    })?;
    let files = ["before", "after"].map(|name| lab.file(name).display().to_string());
    let [before, after] = &files;
    lab.netctl("n1", &["cluster", "backup", before])?;
    fill(Path::new(before), Path::new(after), replicas)?;
    lab.netctl("n1", &["cluster", "leave", "--force"])?;
    lab.netctl("n1", &["cluster", "restore", after])?;
    lab.wait_managers(1)?;
    Ok(lab)
}

/// Adds services to a backup, with the tasks that a manager makes of them.
fn fill(before: &Path, after: &Path, replicas: u64) -> Result<()> {
    let backup: Backup = serde_json::from_slice(&fs::read(before)?).context("read the backup")?;
    let Committed {
        mut index,
        mut state,
    } = backup.open()?;
    let mut draft = Draft::new(&state, Machine.now(), Machine.random());
    for number in 0..SERVICES {
        let mut spec = ServiceSpec::new(format!("s-{number}").parse()?, &["serve"]);
        spec.mode = Mode::Replicated { replicas };
        let nowhere = "node.labels.zone==nowhere".parse()?;
        spec.task.placement.constraints.push(nowhere);
        create_service(&mut draft, spec)?;
    }
    apply(&mut state, &mut index, draft)?;
    let mut leader = Leader::new(&state);
    while let Some(transaction) = leader.decide(&state, Machine.now(), Machine.random()) {
        index += 1;
        let events = state.apply(transaction, index)?;
        leader.handle_events(&events);
    }
    let tasks = state.all::<Task>().count() as u64;
    ensure!(tasks == SERVICES * replicas, "{tasks} tasks");
    let filled = Backup::new(&Committed { index, state });
    fs::write(after, serde_json::to_vec(&filled)?).context("write the backup")
}

fn apply(state: &mut State, index: &mut u64, draft: Draft) -> Result<()> {
    let transaction = draft.finish().context("there is something to do")?;
    *index += 1;
    state.apply(transaction, *index)?;
    Ok(())
}

/// In MB.
pub(crate) fn resident(pid: i32) -> Result<f64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).context("read its status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.trim().strip_suffix("kB"));
    let kib: f64 = kib.context("a status without memory")?.trim().parse()?;
    Ok(kib * 1024.0 / 1e6)
}
