//! Changes of the cluster under load.

use anyhow::{Result, ensure};
use integration::lab::{Family, Lab, Mode, Spec};
use integration::load::{self, Plan, Running};
use integration::{can_make_labs, netns};

use super::{all_answer, all_run_without, alone, busy, five, target};

#[test]
fn no_request_fails_during_cluster_changes() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = five("busy")?;
    // Without a health check a task gets connections from its start, which on a busy machine is before it listens.
    let options = [
        "--update-parallelism=2",
        "--health-cmd=bash -c ': </dev/tcp/127.0.0.1/8080'",
        "--health-start-period=1m",
        "--health-start-interval=200ms",
        "--health-interval=1h",
    ];
    lab.serve_web(10, &options)?;
    all_answer(&lab)?;

    let clients = busy(&lab, "n5")?;
    lab.netctl(
        "n2",
        &["service", "update", "--env-add", "RELEASE=2", "web"],
    )?;
    println!("{}", unharmed("a rolling update of ten tasks", clients)?);

    let clients = busy(&lab, "n5")?;
    lab.netctl("n3", &["node", "promote", "n4"])?;
    lab.wait_on_manager("nodes", "four managers", |nodes| managers(nodes) == 4)?;
    let leader = lab.leader()?;
    lab.netctl("n3", &["node", "demote", &leader])?;
    lab.wait_on_manager("nodes", "three managers", |nodes| managers(nodes) == 3)?;
    lab.netctl("n4", &["service", "scale", "web=9"])?;
    let what = "a worker that becomes a manager, a leader that becomes a worker";
    println!("{}", unharmed(what, clients)?);

    let clients = busy(&lab, "n5")?;
    let old = lab.netctl("n3", &["cluster", "ca"])?;
    let new = lab.netctl("n3", &["cluster", "ca", "--rotate"])?;
    ensure!(new.contains("BEGIN CERTIFICATE") && new != old, "{new}");
    lab.netctl("n4", &["service", "scale", "web=10"])?;
    lab.netctl("n4", &["service", "scale", "web=9"])?;
    println!("{}", unharmed("new certificates for all", clients)?);

    let clients = busy(&lab, "n5")?;
    lab.netctl("n4", &["node", "update", "--availability", "drain", "n2"])?;
    all_run_without(&lab, 9, "n2")?;
    clients.wait_for_more(200)?;
    println!("{}", unharmed("a node that is emptied", clients)?);
    lab.down()
}

/// A node that starts again remembers what it has said last, which may be out of date.
#[test]
fn connections_to_new_tasks_outlive_restarts_of_netd() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("again"), 2)
    })?;
    lab.serve_web(2, &["--constraint", "node.hostname==n2"])?;
    lab.kill("n2")?;
    lab.start("n2")?;
    lab.netctl("n1", &["service", "update", "--force", "web"])?;
    let plan = Plan::background(load::Mode::Rr, target(&lab, "n1", Family::V4)?);
    let clients = netns::inside(&lab.namespace("client"), || load::start(&plan))?;
    clients.wait_for_more(50)?;
    for _ in 0..2 {
        lab.kill("n2")?;
        lab.start("n2")?;
        clients.wait_for_more(50)?;
    }
    clients.stop_without_errors()?;
    lab.down()
}

fn managers(nodes: &[serde_json::Value]) -> usize {
    let has_a_seat = |it: &&serde_json::Value| {
        it["ManagerStatus"] == "leader" || it["ManagerStatus"] == "reachable"
    };
    nodes.iter().filter(has_a_seat).count()
}

/// Stops clients, checks that no request failed, and formats their results.
fn unharmed(what: &str, clients: Running) -> Result<String> {
    let report = clients.stop()?;
    ensure!(report.errors == 0, "{what}: {:?}", report.error_kinds);
    Ok(format!(
        "{what}: {} requests, longest time without an answer {:.0} ms",
        report.operations, report.longest_gap_ms
    ))
}
