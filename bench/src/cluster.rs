//! How long a cluster with managers does without whoever is killed, and what clients notice of a rolling update.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use integration::lab::fault::Fault;
use integration::lab::{Family, Lab, Mode, Spec};
use integration::load::{self, Plan};
use integration::{netns, wait};

use super::report::{Row, median};
use super::{Effort, progress};
use crate::labs;

/// Published by the service.
const PORT: u16 = 8080;
/// Anything that takes longer has failed.
const PATIENCE: Duration = Duration::from_secs(60);

/// What the managers' machines are like.
#[derive(Clone, Copy, Debug)]
enum Site {
    /// Three managers on one machine.
    Quick,
    /// One of five managers has a disk that takes 200 ms until a write is safe.
    SlowDisk,
    /// Packets between nodes take 20 ms.
    Distant,
}

/// The node with the slow disk. The first one leads at the beginning.
const SLOW: &str = "n2";

impl Site {
    const ALL: [Self; 3] = [Self::Quick, Self::SlowDisk, Self::Distant];

    const fn managers(self) -> u8 {
        match self {
            Self::SlowDisk => 5,
            Self::Quick | Self::Distant => 3,
        }
    }

    /// A running manager that learns of changes at once, other than `gone`. The one with the slow disk applies them later.
    fn observer(self, lab: &Lab, gone: Option<&str>) -> Result<String> {
        let is_slow = |node: &str| matches!(self, Self::SlowDisk) && node == SLOW;
        let mut managers = lab.managers().into_iter();
        let found = managers.find(|it| !is_slow(it) && Some(it.as_str()) != gone);
        found.context("another manager")
    }

    /// The name of a variant.
    fn variant(self, name: &str) -> String {
        match self {
            Self::Quick => name.to_owned(),
            Self::SlowDisk => format!("slow-disk-{name}"),
            Self::Distant => format!("distant-{name}"),
        }
    }

    /// A cluster, with workers besides the managers.
    fn lab(self, prefix: &str, workers: u8) -> Result<Lab> {
        labs::remove_retired();
        let managers = self.managers();
        let mut spec = Spec {
            mode: Mode::Cluster { managers },
            ..Spec::new(&Spec::unique_name(prefix), managers + workers)
        };
        if matches!(self, Self::SlowDisk) {
            spec.slow_disks.push(SLOW.to_owned());
        }
        let lab = Lab::started(spec)?;
        if matches!(self, Self::Distant) {
            let fault = Fault {
                delay_ms: 20,
                ..Fault::default()
            };
            for node in lab.nodes() {
                for other in lab.nodes().iter().filter(|it| **it != node) {
                    lab.fault(Some(&node), Some(other), fault)?;
                }
            }
        }
        Ok(lab)
    }
}

/// From the death of the manager that leads to the next order that is carried out.
pub(super) fn leader_kill(effort: &Effort) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for site in Site::ALL {
        rows.extend(leader_kill_at(site, effort)?);
    }
    Ok(rows)
}

fn leader_kill_at(site: Site, effort: &Effort) -> Result<Vec<Row>> {
    progress(&site.variant("leader-kill: managers die"));
    let mut lab = site.lab("leader", 0)?;
    let mut took = Vec::new();
    let rounds = match site {
        Site::Quick => 4 * effort.rounds,
        Site::SlowDisk | Site::Distant => 2 * effort.rounds,
    };
    for round in 0..rounds {
        let leader = lab.leader()?;
        let other = site.observer(&lab, Some(&leader))?;
        lab.kill(&leader)?;
        let begin = Instant::now();
        let label = format!("round={round}");
        wait::until(PATIENCE, "an order is taken", || {
            let order = ["cluster", "update", "--label", &label];
            lab.netctl(&other, &order).is_ok()
        })
        .with_context(|| keep_logs(&lab))?;
        took.push(begin.elapsed().as_secs_f64());
        recover(&mut lab, site, &leader)?;
    }
    labs::retire(lab);
    let (middle, spread) = median(&took).context("something was measured")?;
    Ok(vec![
        Row::absolute("leader-kill", &site.variant("worst"), spread.high, "s"),
        Row {
            spread: Some(spread),
            ..Row::absolute("leader-kill", &site.variant("median"), middle, "s")
        },
    ])
}

/// Starts a node, and waits until it has caught up: others list it as reachable before, and the next round would measure
/// two failures.
fn recover(lab: &mut Lab, site: Site, node: &str) -> Result<()> {
    lab.start(node)?;
    if lab.managers().iter().any(|it| it == node) {
        let answers = || lab.ask(node, "nodes").is_ok();
        wait::until(PATIENCE, "the manager has the log", answers)?;
    }
    lab.wait_managers(site.managers().into())
}

/// Copies the logs of all nodes, which are removed with the lab, and says where to.
fn keep_logs(lab: &Lab) -> String {
    let copy = || {
        let directory = tempfile::TempDir::with_prefix("netd-logs-")?.keep();
        for node in lab.nodes() {
            std::fs::copy(lab.log(&node), directory.join(format!("{node}.log")))?;
        }
        std::io::Result::Ok(directory)
    };
    match copy() {
        Ok(directory) => format!("the nodes' logs are in {}", directory.display()),
        Err(error) => format!("the nodes' logs are lost: {error}"),
    }
}

/// From the death of a machine to the replacement of its task. Rounds in which that machine has the leader, and an election
/// comes first, are a variant of their own.
pub(super) fn worker_kill(effort: &Effort) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for site in Site::ALL {
        rows.extend(worker_kill_at(site, effort)?);
    }
    Ok(rows)
}

fn worker_kill_at(site: Site, effort: &Effort) -> Result<Vec<Row>> {
    progress(&site.variant("worker-kill: machines die"));
    let mut lab = site.lab("worker", 1)?;
    lab.serve_web(1, &[])?;
    let (mut others, mut leaders) = (Vec::new(), Vec::new());
    while others.len() < effort.rounds && leaders.len() < 4 * effort.rounds {
        let place = place(&lab, site, None)?;
        let took = if place == lab.leader()? {
            &mut leaders
        } else {
            &mut others
        };
        lab.kill(&place)?;
        lab.unplug(&place)?;
        let begin = Instant::now();
        wait::until(PATIENCE, "the task runs elsewhere", || {
            self::place(&lab, site, Some(&place)).is_ok()
        })?;
        took.push(begin.elapsed().as_secs_f64());
        lab.plug(&place)?;
        recover(&mut lab, site, &place)?;
    }
    labs::retire(lab);
    let row = |(name, took): (&str, Vec<f64>)| {
        let (middle, spread) = median(&took)?;
        Some(Row {
            spread: Some(spread),
            ..Row::absolute("worker-kill", &site.variant(name), middle, "s")
        })
    };
    let variants = [("running", others), ("leader", leaders)];
    Ok(variants.into_iter().filter_map(row).collect())
}

/// Where the service's only task runs, if not on a node that is gone.
fn place(lab: &Lab, site: Site, gone: Option<&str>) -> Result<String> {
    let tasks = lab.ask(&site.observer(lab, gone)?, "tasks")?;
    let tasks = tasks.as_array().into_iter().flatten();
    let running = tasks.filter(|it| it["State"] == "running" && it["DesiredState"] == "running");
    let mut nodes = running.filter_map(|it| it["Node"].as_str());
    let node = nodes.find(|node| Some(*node) != gone);
    node.map(ToOwned::to_owned).context("no task runs")
}

/// Requests while ten tasks are replaced, one after the other.
pub(super) fn rolling(_: &Effort) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for site in Site::ALL {
        rows.extend(rolling_at(site)?);
    }
    Ok(rows)
}

fn rolling_at(site: Site) -> Result<Vec<Row>> {
    progress(&site.variant("rolling: requests while ten tasks are replaced"));
    let requests = match site {
        Site::Quick | Site::SlowDisk => 100_000,
        // Each takes 80 ms where the client is not on the node of its backend.
        Site::Distant => 2_000,
    };
    let lab = site.lab("rolling", 0)?;
    lab.serve_web(10, &["--update-monitor", "1s"])?;
    let node = lab.document().node("n1").context("a node")?;
    let address = Family::V4.of(&node.addresses).context("an address")?;
    let plan = Plan {
        connections: 4,
        ..Plan::new(load::Mode::Crr, SocketAddr::new(address, PORT))
    };
    let running = netns::inside(&lab.namespace("client"), || load::start(&plan))?;
    while running.operations() < requests {
        lab.netctl("n2", &["service", "update", "--force", "web"])?;
    }
    let report = running.stop()?;
    if report.errors > 0 {
        progress(&format!("  {:?}; {}", report.error_kinds, keep_logs(&lab)));
    }
    labs::retire(lab);
    let errors = u32::try_from(report.errors).unwrap_or(u32::MAX);
    Ok(vec![
        Row::absolute(
            "rolling",
            &site.variant("failed"),
            f64::from(errors),
            "failed",
        ),
        Row::absolute("rolling", &site.variant("gap"), report.longest_gap_ms, "ms"),
    ])
}
