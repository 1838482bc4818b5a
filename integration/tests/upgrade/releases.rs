//! Upgrade of a cluster from an earlier release, node by node and partly back, while clients and
//! commands go on.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{env, thread};

use anyhow::{Context, Result, ensure};
use integration::lab::{Lab, Mode, Spec};
use integration::load::{self, Plan};
use integration::{binaries, can_make_labs, command, netns, wait};

/// Directory with the programs of an earlier release; `cargo xtask test upgrade` builds them.
const VARIABLE: &str = "NETD_TEST_EARLIER";

/// Time between two commands.
const PAUSE: Duration = Duration::from_millis(200);

#[test]
fn cluster_of_an_earlier_release_is_upgraded_without_interruption() -> Result<()> {
    let Some(earlier) = env::var_os(VARIABLE).map(PathBuf::from) else {
        integration::report_skip(&format!("there is no earlier release in {VARIABLE}"));
        return Ok(());
    };
    if !can_make_labs() {
        return Ok(());
    }
    let spec = Spec {
        mode: Mode::Cluster { managers: 3 },
        ..Spec::new(&Spec::unique_name("releases"), 5)
    };
    let mut lab = Lab::started_by(spec, Some(earlier.join("netd")))?;
    lab.serve_web(6, &[])?;
    lab.wait_tasks("web", 6)?;
    let tasks = identifiers(&lab)?;
    ensure!(format(&lab, "n1")?.is_none(), "n1 is not the old release");

    let entry = lab.document().node("n5").context("a node")?;
    let address = *entry.addresses.first().context("an address")?;
    // New connections, and some that are kept from the first release to the last node's upgrade.
    let mut clients = Vec::new();
    for mode in [load::Mode::Crr, load::Mode::Rr] {
        let plan = Plan::background(mode, (address, 8080).into());
        let running = netns::inside(&lab.namespace("client"), || load::start(&plan))?;
        running.wait_for_more(50)?;
        clients.push(running);
    }

    let sockets = ["n1", "n2", "n3"].map(|node| lab.socket(node));
    let netctl = binaries::find("netctl")?.display().to_string();
    let is_done = AtomicBool::new(false);
    let (upgraded, acknowledged) = thread::scope(|scope| {
        let commands = scope.spawn(|| create_secrets(&netctl, &sockets, &is_done));
        let upgraded = upgrade(&mut lab, &earlier);
        is_done.store(true, Ordering::Relaxed);
        (upgraded, commands.join())
    });
    upgraded?;
    let acknowledged = acknowledged.map_err(|_| anyhow::anyhow!("a panic"))?;

    for running in clients {
        let report = running.stop()?;
        ensure!(report.errors == 0, "{:?}", report.error_kinds);
        println!(
            "{} requests, longest time without an answer {:.0} ms",
            report.operations, report.longest_gap_ms
        );
    }
    let now = identifiers(&lab)?;
    ensure!(now == tasks, "tasks were replaced: {tasks:?}, now {now:?}");
    let known = lab.netctl("n2", &["secret", "ls", "--format", "{{.Name}}"])?;
    let known: BTreeSet<_> = known.lines().collect();
    let lost: Vec<_> = acknowledged
        .iter()
        .filter(|it| !known.contains(it.as_str()))
        .collect();
    ensure!(
        acknowledged.len() > 10 && lost.is_empty(),
        "{lost:?} of {acknowledged:?} are lost"
    );
    lab.down()
}

/// Upgrades all nodes, and two of them back in between.
fn upgrade(lab: &mut Lab, earlier: &Path) -> Result<()> {
    let old = Some(earlier.join("netd"));
    let steps = [
        ("n4", &None),
        ("n2", &None),
        ("n1", &None),
        ("n1", &old),
        ("n4", &old),
        ("n4", &None),
        ("n1", &None),
        ("n5", &None),
    ];
    for (node, netd) in steps {
        replace(lab, node, netd)?;
        ensure!(format(lab, "n2")?.is_none_or(|it| it == 1), "raised early");
    }
    let inspected = lab.netctl("n2", &["cluster", "inspect"])?;
    ensure!(inspected.contains("n3 (0.1.0)"), "{inspected}");
    replace(lab, "n3", &None)?;
    wait::until(Duration::from_secs(20), "the format is raised", || {
        ["n1", "n2", "n3"].iter().all(|node| {
            let format = format(lab, node);
            format.is_ok_and(|it| it.is_some_and(|it| it > 1))
        })
    })
}

fn replace(lab: &mut Lab, node: &str, netd: &Option<PathBuf>) -> Result<()> {
    lab.use_netd(netd.clone());
    lab.stop(node)?;
    lab.start(node)?;
    lab.wait_managers(3)
}

/// The format of a manager's cluster; `None` if its release does not say.
fn format(lab: &Lab, node: &str) -> Result<Option<u64>> {
    let membership = lab.ask(node, "cluster")?;
    Ok(membership["Cluster"]["Format"].as_u64())
}

fn identifiers(lab: &Lab) -> Result<BTreeSet<String>> {
    let tasks = lab.running_tasks("web")?;
    Ok(tasks.iter().map(|task| task["ID"].to_string()).collect())
}

/// Creates secrets by one manager after the other; returns those that were acknowledged.
fn create_secrets(netctl: &str, sockets: &[PathBuf], is_done: &AtomicBool) -> Vec<String> {
    let mut acknowledged = Vec::new();
    for (number, socket) in (0..).zip(sockets.iter().cycle()) {
        if is_done.load(Ordering::Relaxed) {
            break;
        }
        let name = format!("secret-{number}");
        let socket = socket.display().to_string();
        let args = [
            "--socket",
            &socket,
            "secret",
            "create",
            &name,
            "/proc/version",
        ];
        if command::run(netctl, &args).is_ok() {
            acknowledged.push(name);
        }
        thread::sleep(PAUSE);
    }
    acknowledged
}
