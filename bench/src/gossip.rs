//! How fast nodes hear of changes and of deaths, and what it costs them.

mod cluster;
mod processor;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use integration::api;
use integration::lab::{Lab, Spec, demo};
use simulation::propagation;

use self::cluster::Plan;
use super::report::{Row, median};
use super::{Effort, progress};
use crate::labs;

/// Real members in one process.
const MEMBERS: u16 = 200;
/// How long they are left alone at least, for their traffic and for false alarms.
const QUIET: Duration = Duration::from_secs(20);
/// Datagrams of real members that get lost.
const LOST_PER_MILLE: u32 = 50;

/// The core in simulated clusters: the code that runs, with a clock and a network that are made up.
pub(super) fn simulated() -> Vec<Row> {
    let mut rows = Vec::new();
    for (nodes, loss) in [(1000, 0.0), (1000, 0.3), (5000, 0.0)] {
        let case = format!("{nodes}-loss-{:.0}%", loss * 100.0);
        progress(&format!("gossip-1000: {case}"));
        let found = propagation(nodes, loss, 1);
        let row = |what: &str, ours, unit| {
            Row::absolute("gossip-1000", &format!("{case}-{what}"), ours, unit)
        };
        rows.extend([
            row("all", found.all.as_secs_f64(), "s"),
            row("p99", found.p99.as_secs_f64(), "s"),
            row("records-idle", found.idle as f64, "B/s"),
            row("records-busy", found.busy as f64, "B/s"),
        ]);
    }
    rows
}

/// Real members over real sockets: a change, a death, and quiet, also with a bad network, and with half the
/// CPU time that they use when they are quiet.
pub(super) fn members(effort: &Effort) -> Result<Vec<Row>> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("start a runtime")?;
    let quiet = effort.window.max(QUIET);
    let mut rows = Vec::new();
    let mut needed = None;
    for (loss, is_short) in [(0, false), (LOST_PER_MILLE, false), (0, true)] {
        let case = if is_short {
            "half-cpu".to_owned()
        } else {
            format!("loss-{loss}‰")
        };
        progress(&format!("detect: {MEMBERS} members, {case}"));
        let plan = Plan {
            members: MEMBERS,
            loss_per_mille: loss,
            changes: 2 * effort.rounds,
            deaths: effort.rounds,
            quiet,
            processor: needed.filter(|_| is_short).map(|needed| needed / 2.0),
        };
        let report = runtime.block_on(cluster::measure(&plan))?;
        needed.get_or_insert(report.processor);
        let row =
            |what: &str, ours, unit| Row::absolute("detect", &format!("{case}-{what}"), ours, unit);
        let seconds =
            |times: &[Duration]| times.iter().map(Duration::as_secs_f64).collect::<Vec<_>>();
        for (what, times) in [("death", &report.deaths), ("change", &report.changes)] {
            let (middle, spread) = median(&seconds(times)).context("something was measured")?;
            rows.push(Row {
                spread: Some(spread),
                ..row(what, middle, "s")
            });
        }
        rows.extend([
            row(
                &format!("false-alarms-{}s", quiet.as_secs()),
                report.false_alarms as f64,
                "failed",
            ),
            row("idle", report.bytes_per_second, "B/s"),
            row("idle-processor", report.processor * 100.0, "%"),
        ]);
    }
    Ok(rows)
}

/// From the word that a task is ready until its name leads to it on every node, kernels included.
pub(super) fn name(effort: &Effort) -> Result<Vec<Row>> {
    progress("name: a task comes and goes, its name follows");
    let lab = demo::up(Spec::new(&Spec::unique_name("name"), 3).with_gossip())?;
    let outcome = names(&lab, effort);
    labs::retire(lab);
    outcome
}

fn names(lab: &Lab, effort: &Effort) -> Result<Vec<Row>> {
    let socket = lab.socket("n2");
    let mut times = Vec::new();
    for _ in 0..4 * effort.rounds {
        api::post(&socket, "endpoints/web-2/drain")?;
        let start = Instant::now();
        let told = api::post(&socket, "endpoints/web-2/ready")?;
        times.push(start.elapsed().as_secs_f64());
        let all = told["Missing"].as_array().is_some_and(Vec::is_empty);
        ensure!(all, "not confirmed by all: {told}");
        let known = lab.ask("n1", "dns?name=tasks.web")?;
        let records = known["Records"].as_array().map_or(0, Vec::len);
        ensure!(records == 2, "the name is not known yet: {known}");
    }
    let (middle, spread) = median(&times).context("something was measured")?;
    Ok(vec![Row {
        spread: Some(spread),
        ..Row::absolute("name", "known-by-all", middle, "s")
    }])
}
