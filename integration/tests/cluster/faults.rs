//! Chaos on real processes: after random faults and commands, no acknowledged write is lost, the
//! cluster converges, and nothing is left of the tasks.
//!
//! `NETD_TEST_SEED` selects the sequence. With `NETD_TEST_LONG` it is longer, and new each time.

use std::io::{self, Write as _};
use std::time::Duration;
use std::{env, thread};

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use integration::lab::Lab;
use integration::{can_make_labs, command, process, wait};
use rustix::process::Signal;

use super::writes::Writes;
use super::{addresses_are_unique, all_answer, alone, five};

/// Time limit for recovery after the last fault.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(20);

const NODES: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];
const MANAGERS: usize = 3;

#[test]
fn chaos_loses_no_write_and_leaves_nothing() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let is_long = env::var_os("NETD_TEST_LONG").is_some();
    let seed = match env::var("NETD_TEST_SEED") {
        Ok(seed) => seed.parse().context("NETD_TEST_SEED")?,
        Err(_) if is_long => fastrand::u64(..),
        Err(_) => 1,
    };
    println!("NETD_TEST_SEED={seed}");
    let mut chaos = Chaos {
        random: Rng::with_seed(seed),
        nodes: NODES,
        replicas: 4,
    };
    let mut lab = five("chaos")?;
    // Otherwise a task that fails together with its node would stop the update.
    let update = [
        "--update-parallelism",
        "0",
        "--update-failure-action",
        "continue",
    ];
    lab.serve_web(chaos.replicas, &update)?;
    let rounds = if is_long { 20 } else { 2 };
    let writes = Writes::during(&mut lab, &NODES, |lab| {
        (0..rounds).try_for_each(|_| chaos.round(lab))
    })?;
    lab.wait_managers(MANAGERS)?;
    eventually("the cluster converges", || chaos.check(&lab, &writes))
        .with_context(|| format!("{:?}", lab.ask_managers("tasks")))?;
    addresses_are_unique(&lab)?;
    all_answer(&lab)?;
    lab.netctl(chaos.nodes[0], &["service", "rm", "web"])?;
    nothing_is_left(&lab)?;
    lab.down()
}

/// A fault of a node, or a change of the cluster.
#[derive(Clone, Copy, Debug)]
enum Fault {
    /// Kill netd, and start it again.
    Kill,
    /// Stop netd, and start it again.
    Stop,
    /// Suspend netd.
    Freeze,
    /// Disconnect the node.
    Unplug,
    /// Separate the node and another one from the rest.
    Partition,
    /// Drain the node, and activate it again.
    Drain,
    /// Promote a worker, and demote a manager.
    Roles,
    /// Update the service.
    Update,
    /// Scale the service.
    Scale,
}

const FAULTS: [Fault; 9] = [
    Fault::Kill,
    Fault::Stop,
    Fault::Freeze,
    Fault::Unplug,
    Fault::Partition,
    Fault::Drain,
    Fault::Roles,
    Fault::Update,
    Fault::Scale,
];

/// The source of faults, and the state that its commands have asked for.
struct Chaos {
    random: Rng,
    /// The managers, then the workers.
    nodes: [&'static str; 5],
    replicas: usize,
}

impl Chaos {
    /// Injects each fault once, in random order, without waiting for recovery in between.
    fn round(&mut self, lab: &mut Lab) -> Result<()> {
        let mut faults = FAULTS;
        self.random.shuffle(&mut faults);
        faults.into_iter().try_for_each(|it| self.inject(lab, it))
    }

    fn inject(&mut self, lab: &mut Lab, fault: Fault) -> Result<()> {
        let mut order = NODES;
        self.random.shuffle(&mut order);
        let node = order[0];
        let length = Duration::from_millis(self.random.u64(100..4000));
        writeln!(io::stdout(), "{fault:?} for {length:?}, first of {order:?}")?;
        let pause = || thread::sleep(length);
        match fault {
            Fault::Kill => {
                lab.kill(node)?;
                pause();
                lab.start(node)
            }
            Fault::Stop => {
                lab.stop(node)?;
                pause();
                lab.start(node)
            }
            Fault::Freeze => {
                lab.daemon(node)?.signal(Signal::STOP);
                pause();
                lab.daemon(node)?.signal(Signal::CONT);
                Ok(())
            }
            Fault::Unplug => {
                lab.unplug(node)?;
                pause();
                lab.plug(node)
            }
            Fault::Partition => {
                for one in &order[..2] {
                    for other in &order[2..] {
                        lab.partition(Some(one), Some(other))?;
                    }
                }
                pause();
                lab.clear_faults()
            }
            Fault::Drain => {
                self.run(
                    lab,
                    &["node", "update", "-d", "--availability", "drain", node],
                )?;
                pause();
                self.run(lab, &["node", "update", "--availability", "active", node])
            }
            Fault::Roles => {
                let manager = self.random.usize(..MANAGERS);
                let worker = self.random.usize(MANAGERS..NODES.len());
                self.run(lab, &["node", "promote", self.nodes[worker]])?;
                pause();
                self.run(lab, &["node", "demote", self.nodes[manager]])?;
                self.nodes.swap(manager, worker);
                Ok(())
            }
            Fault::Update => self.run(lab, &["service", "update", "-d", "--force", "web"]),
            Fault::Scale => {
                self.replicas = self.random.usize(3..=6);
                let wanted = format!("web={}", self.replicas);
                self.run(lab, &["service", "scale", "-d", &wanted])
            }
        }
    }

    /// Repeats a command until a manager acknowledges it.
    fn run(&self, lab: &Lab, args: &[&str]) -> Result<()> {
        let mut managers = self.nodes[..MANAGERS].iter().cycle();
        eventually(&args.join(" "), || {
            let manager = managers.next().context("a manager")?;
            lab.netctl(manager, args).map(drop)
        })
    }

    /// Checks that the managers, and the tasks on the nodes, are as the commands have asked.
    fn check(&self, lab: &Lab, writes: &Writes) -> Result<()> {
        for manager in &self.nodes[..MANAGERS] {
            writes.check(lab, manager)?;
        }
        for node in lab.ask_managers("nodes")? {
            let is_manager = self.nodes[..MANAGERS].iter().any(|it| node["Name"] == *it);
            ensure!(is_manager != (node["ManagerStatus"] == ""), "{node}");
        }
        let services = lab.ask_managers("services")?;
        let service = services.first().context("a service")?;
        ensure!(service["Desired"] == self.replicas, "{service}");
        ensure!(service["Update"]["State"] != "updating", "{service}");
        let (running, namespaces) = (lab.running_tasks("web")?.len(), namespaces(lab)?);
        ensure!(
            running == self.replicas && namespaces.len() == running,
            "{running} of {} tasks run, in {namespaces:?}",
            self.replicas
        );
        Ok(())
    }
}

/// Repeats `check` until it succeeds; the error has its last one.
fn eventually(what: &str, mut check: impl FnMut() -> Result<()>) -> Result<()> {
    let mut last = Ok(());
    let waited = wait::until(RECOVERY_TIMEOUT, what, || {
        last = check();
        last.is_ok()
    });
    waited.with_context(|| format!("{last:?}"))
}

/// The network namespaces of tasks.
fn namespaces(lab: &Lab) -> Result<Vec<String>> {
    let all = command::run("ip", &["netns", "list"])?;
    let prefix = lab.namespace("n");
    let names = all.lines().filter_map(|it| it.split(' ').next());
    let tasks = names.filter(|it| it.starts_with(&prefix) && it.len() > prefix.len() + 5);
    Ok(tasks.map(ToOwned::to_owned).collect())
}

/// Checks that no namespace and no process of a task is left.
fn nothing_is_left(lab: &Lab) -> Result<()> {
    eventually("no task is left", || {
        let left = namespaces(lab)?;
        ensure!(left.is_empty(), "{left:?}");
        Ok(())
    })?;
    for node in lab.nodes() {
        let words = || -> Result<Vec<String>> {
            let all = process::inside(&lab.namespace(&node))?.into_iter();
            let line = |it: process::Process| std::fs::read(format!("/proc/{}/cmdline", it.pid));
            let lines = all.filter_map(|it| line(it).ok());
            Ok(lines
                .map(|it| String::from_utf8_lossy(&it).replace('\0', " "))
                .collect())
        };
        // netd, and the processes that hold its DNS sockets, API sockets and sinks during a restart.
        wait::until(RECOVERY_TIMEOUT, "no process of a task is left", || {
            words().is_ok_and(|it| it.len() <= 4)
        })
        .with_context(|| format!("{node}: {:?}", words()))?;
    }
    Ok(())
}
