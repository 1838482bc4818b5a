//! `nodes`: one real manager with ever more simulated workers of 50 tasks each, as long as it starts one more task in time.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use integration::lab::{Lab, Mode, Spec};
use integration::wait;
use rustix::process::{Resource, getrlimit, setrlimit};

use super::workers::Workers;
use super::{SETTLE, create_all, init, ready_nodes, service};
use crate::report::{Row, median};
use crate::{Effort, cpu, labs, managers, progress};

const NAME: &str = "nodes";
const TASKS_PER_NODE: usize = 50;
const REPLICAS: usize = 100;
/// A manager that needs longer for a stage does not keep up.
const TIMEOUT: Duration = Duration::from_secs(180);
/// The numbers of workers.
const STAGES: [usize; 5] = [250, 1000, 2000, 5000, 10_000];
/// A stage is reached if one more task takes less.
const TASK_LIMIT_MS: f64 = 200.0;

pub(crate) fn run(effort: &Effort) -> Result<Vec<Row>> {
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.maximum;
    setrlimit(Resource::Nofile, files)?;
    let mut lab = Lab::up(Spec {
        mode: Mode::Plain,
        ..Spec::new(&Spec::unique_name(NAME), 2)
    })?;
    let (manager, token) = init(&mut lab)?;
    let mut cluster = Cluster {
        workers: Workers::new(&lab, "n2")?,
        lab,
        services: 0,
    };
    let (mut rows, mut reached) = (Vec::new(), 0);
    for count in STAGES {
        progress(&format!("nodes: {count}"));
        let joined = cluster.workers.grow(count, &manager, &token);
        match joined.and_then(|()| cluster.stage(count, count - reached, effort)) {
            Ok((more, task_ms)) => {
                rows.extend(more);
                if task_ms >= TASK_LIMIT_MS {
                    break;
                }
            }
            Err(error) => {
                progress(&format!("  the manager does not keep up: {error:#}"));
                break;
            }
        }
        reached = count;
    }
    rows.push(Row::absolute(NAME, "reached", reached as f64, "nodes"));
    drop(cluster.workers);
    // A manager that does not keep up does not end in time either.
    cluster.lab.kill("n1")?;
    labs::retire(cluster.lab);
    Ok(rows)
}

struct Cluster {
    /// Dropped before the lab.
    workers: Workers,
    lab: Lab,
    services: u16,
}

impl Cluster {
    /// Fills the `new` ones of `count` workers with tasks, and measures. Also returns the milliseconds for one more task.
    fn stage(&mut self, count: usize, new: usize, effort: &Effort) -> Result<(Vec<Row>, f64)> {
        wait::until(TIMEOUT, "all nodes are ready", || {
            ready_nodes(&self.lab) > count
        })?;
        let filled = self.start(new * TASKS_PER_NODE / REPLICAS, REPLICAS)?;
        wait::until(TIMEOUT, "the manager knows that all tasks run", || {
            // The list takes a share of the manager's CPU time.
            std::thread::sleep(Duration::from_secs(1));
            self.running() >= (count * TASKS_PER_NODE) as u64
        })?;
        let pid = self.lab.daemon("n1")?.pid;
        std::thread::sleep(SETTLE);
        let idle = cpu::share(pid, effort.window * u32::try_from(effort.rounds)?)?;
        let starts = (0..4 * effort.rounds).map(|_| self.start(1, 1));
        let (start, _) = median(&starts.collect::<Result<Vec<_>>>()?).context("no task")?;
        let (ready, failures) = (
            ready_nodes(&self.lab),
            self.workers.received.borrow().failures,
        );
        ensure!(
            ready > count && failures == 0,
            "{ready} nodes are ready, and {failures} sessions have ended"
        );
        let row = |name, value, unit| Row::absolute(NAME, &format!("{name}-{count}"), value, unit);
        let rows = vec![
            row("fill", (new * TASKS_PER_NODE) as f64 / filled, "1/s"),
            row("task", start * 1e3, "ms"),
            row("idle", idle, "%"),
            row("memory", managers::resident(pid)?, "MB"),
        ];
        Ok((rows, start * 1e3))
    }

    /// The number of tasks whose status on the manager is running.
    fn running(&self) -> u64 {
        let services = self.lab.ask("n1", "services").unwrap_or_default();
        let services = services.as_array().into_iter().flatten();
        services
            .filter_map(|service| service["Running"].as_u64())
            .sum()
    }

    /// Creates services; returns the seconds until workers have all their tasks.
    fn start(&mut self, services: usize, replicas: usize) -> Result<f64> {
        let specs = Vec::from_iter(
            (self.services..)
                .take(services)
                .map(|it| service(replicas, it..it)),
        );
        self.services += u16::try_from(services)?;
        let started = || self.workers.received.borrow().started;
        let (wanted, begin) = (started() + services * replicas, Instant::now());
        create_all(&self.lab.socket("n1"), &specs)?;
        wait::until(TIMEOUT, "all tasks have started", || started() >= wanted)?;
        Ok(begin.elapsed().as_secs_f64())
    }
}
