//! netd is killed on the source, the target and the leader, in each state of a move, and on the leader during a deploy.

use anyhow::{Context, Result, ensure};
use integration::can_make_labs;
use integration::lab::Lab;

use super::{HeldMove, cluster, start_writer, writes_on};
use crate::cluster::{alone, run_in};

const STATES: [&str; 3] = ["copying", "stopping", "verifying"];
const SOURCE: &str = "n4";
const TARGET: &str = "n5";

#[test]
fn killed_netd_loses_no_row_in_any_state_of_a_move() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = cluster("moves", 3)?;
    start_writer(&lab, "data", SOURCE)?;
    for state in STATES {
        for node in [SOURCE, TARGET] {
            move_fails_without(&mut lab, node, state)
                .with_context(|| format!("{node} is killed while {state}"))?;
        }
    }
    move_outlives_its_leaders(&mut lab)?;
    deploy_outlives_its_leader(&mut lab).context("deploy")?;
    lab.down()
}

fn move_fails_without(lab: &mut Lab, node: &str, state: &str) -> Result<()> {
    let held = HeldMove::start(lab, "data", TARGET)?;
    if state != "copying" {
        held.finish_copying(lab)?;
    }
    if state == "verifying" {
        held.finish_stopping(lab)?;
    }
    lab.kill(node)?;
    let volume = lab.wait_volume("data", "does not move", |it| it["Move"].is_null())?;
    ensure!(volume["Error"].is_string(), "no reason: {volume}");
    held.release(lab)?;
    if node == TARGET {
        writes_on(lab, "data", SOURCE)?;
    }
    lab.start(node)?;
    lab.wait_managers(3)?;
    writes_on(lab, "data", SOURCE)
}

fn move_outlives_its_leaders(lab: &mut Lab) -> Result<()> {
    let held = HeldMove::start(lab, "data", TARGET)?;
    let leader = kill_leader(lab)?;
    held.finish_copying(lab)?;
    restart(lab, &leader)?;
    let leader = kill_leader(lab)?;
    restart(lab, &leader)?;
    held.finish_stopping(lab)?;
    let leader = kill_leader(lab)?;
    held.release(lab)?;
    writes_on(lab, "data", TARGET)?;
    restart(lab, &leader)
}

/// Starts a deploy whose migration waits for the file `gate/go`.
const DEPLOY: &str = r#"
    cat >compose.yaml <<END
services:
  migrate: {image: 'web:1', command: "sh -c 'echo ran >>/gate/runs; until [ -e /gate/go ]; do sleep 0.1; done'", volumes: ['$PWD/gate:/gate']}
  app: {image: 'web:1', stop_signal: SIGKILL, depends_on: {migrate: {condition: service_completed_successfully}}}
END
    (set +e; $netctl stack deploy --timeout 90s s; echo $? >status) >deploy.log 2>&1 &
    soon test -e gate/runs"#;

fn deploy_outlives_its_leader(lab: &mut Lab) -> Result<()> {
    let leader = lab.leader()?;
    let asked = if leader == "n1" { "n2" } else { "n1" };
    let socket = format!("export NETCTL_SOCKET=$PWD/{asked}.sock");
    run_in(
        lab,
        &format!("{socket}; netctl node update --availability pause {leader}{DEPLOY}"),
    )?;
    kill_leader(lab)?;
    let end = "touch gate/go; soon test -s status; cat deploy.log >&2
        test $(cat status) = 0; test $(cat gate/runs) = ran
        netctl stack history s | not grep 'under way'";
    run_in(lab, &format!("{socket}; {end}")).map(drop)
}

/// Returns the old leader, once there is a new one.
fn kill_leader(lab: &mut Lab) -> Result<String> {
    let leader = lab.leader()?;
    lab.kill(&leader)?;
    lab.wait_on_manager("nodes", "another manager is the leader", |nodes| {
        let mut nodes = nodes.iter();
        nodes.any(|it| it["ManagerStatus"] == "leader" && it["Name"] != leader)
    })?;
    Ok(leader)
}

fn restart(lab: &mut Lab, manager: &str) -> Result<()> {
    lab.start(manager)?;
    lab.wait_managers(3)
}
