//! Loss of managers, and leader election.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use integration::lab::Lab;
use integration::{can_make_labs, wait};

use super::{REPLACED, all_answer, all_run_without, alone, five};

/// Time limit without a leader: netd's own target.
const LEADERLESS: Duration = Duration::from_secs(2);

/// Time limit for a manager without quorum to report it.
const REFUSED: Duration = Duration::from_secs(4);

/// Time limit for a node that has restarted to notice that another is gone.
const UNPICKED: Duration = Duration::from_secs(5);

#[test]
fn restarts_of_the_leader_replace_no_task() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = five("restarts")?;
    lab.serve_web(5, &[])?;
    let tasks = |lab: &Lab| lab.netctl("n1", &["service", "ps", "--quiet", "web"]);
    let before = tasks(&lab)?;
    for _ in 0..3 {
        let leader = lab.leader()?;
        lab.stop(&leader)?;
        lab.start(&leader)?;
        lab.wait_managers(3)?;
        ensure!(lab.leader()? != leader, "{leader} has no successor");
    }
    ensure!(tasks(&lab)? == before, "tasks were replaced");
    all_answer(&lab)?;
    lab.down()
}

#[test]
fn new_leader_is_elected_after_a_loss() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = five("heirs")?;
    lab.serve_web(5, &[])?;

    let leader = lab.leader()?;
    lab.kill(&leader)?;
    let begin = Instant::now();
    let heir = other_manager(&lab, &leader)?;
    wait::until(LEADERLESS, "somebody takes orders", || {
        lab.netctl(&heir, &["service", "scale", "-d", "web=6"])
            .is_ok()
    })?;
    println!("another leads after {:.2} s", begin.elapsed().as_secs_f64());
    lab.start(&leader)?;
    lab.wait_managers(3)?;

    lab.kill("n5")?;
    lab.unplug("n5")?;
    let begin = Instant::now();
    all_run_without(&lab, 6, "n5")?;
    println!(
        "all tasks run again after {:.2} s",
        begin.elapsed().as_secs_f64()
    );
    all_answer(&lab)?;
    lab.plug("n5")?;
    lab.start("n5")?;
    lab.wait_managers(3)?;

    cut_off_the_leader(&lab)?;
    all_answer(&lab)?;
    lab.down()
}

/// A leader that is cut off steps down and reports it; the others elect a new one.
fn cut_off_the_leader(lab: &Lab) -> Result<()> {
    let leader = lab.leader()?;
    lab.unplug(&leader)?;
    let heir = other_manager(lab, &leader)?;
    wait::until(LEADERLESS, "somebody takes orders", || {
        lab.netctl(&heir, &["service", "scale", "-d", "web=4"])
            .is_ok()
    })?;
    let begin = Instant::now();
    let refused = lab.netctl(&leader, &["service", "scale", "-d", "web=9"]);
    let refused = refused.err().context("it is alone")?.to_string();
    ensure!(
        refused.contains("The swarm does not have a leader"),
        "{refused}"
    );
    ensure!(begin.elapsed() < wait::scaled(REFUSED), "{begin:?}");
    lab.netctl(&leader, &["service", "ls"])
        .expect_err("it may be behind");
    let known = lab.netctl(&leader, &["--stale", "service", "ls"])?;
    ensure!(known.contains("web"), "{known}");
    lab.plug(&leader)?;
    lab.wait_managers(3)?;
    lab.wait_tasks("web", 4)
}

#[test]
fn last_manager_recovers_the_quorum_and_readmits_others() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = five("last")?;
    lab.serve_web(5, &[])?;
    wait::until(REPLACED, "n3 picks a task of n2", || {
        picks_task_of(&lab, "n3", "n2").is_ok_and(|it| it)
    })?;
    for lost in ["n1", "n2"] {
        lab.kill(lost)?;
        lab.unplug(lost)?;
    }
    let refused = lab.netctl("n3", &["service", "scale", "-d", "web=3"]);
    refused.expect_err("there is no majority");
    lab.netctl("n3", &["cluster", "init", "--force-new-cluster"])?;
    lab.netctl("n3", &["service", "scale", "web=3"])?;
    lab.netctl("n3", &["node", "rm", "--force", "n2"])?;
    lab.plug("n1")?;
    lab.spawn("n1")?;
    lab.wait_on_manager("nodes", "n1 is back as a worker", |nodes| {
        let mut nodes = nodes.iter();
        nodes.any(|it| it["Name"] == "n1" && it["State"] == "ready" && it["ManagerStatus"] == "")
    })?;
    lab.netctl("n3", &["node", "promote", "n1", "n4"])?;
    lab.wait_managers(3)?;
    for node in lab.running_nodes() {
        wait::until(UNPICKED, &format!("{node} picks no task of n2"), || {
            picks_task_of(&lab, &node, "n2").is_ok_and(|it| !it)
        })?;
    }
    all_answer(&lab)?;
    lab.down()
}

/// Whether `node` sends new connections to the published port to a task on `other`.
fn picks_task_of(lab: &Lab, node: &str, other: &str) -> Result<bool> {
    let vip = lab.ask(node, "vips/web")?;
    let backends = vip["Published"].as_array().context("backends")?;
    let mut picked = backends
        .iter()
        .filter(|it| it["Share"].as_f64() > Some(0.0));
    Ok(picked.any(|it| it["Node"] == other))
}

fn other_manager(lab: &Lab, than: &str) -> Result<String> {
    let mut managers = lab.managers().into_iter();
    managers.find(|it| it != than).context("another manager")
}

#[test]
fn cluster_recovers_from_a_power_failure() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = five("power")?;
    lab.serve_web(5, &[])?;
    let before = lab.ask_managers("services")?;
    for node in lab.nodes() {
        lab.kill(&node)?;
    }
    // A host loses its tasks and all kernel state in a power failure.
    for node in lab.nodes() {
        lab.clean(&node)?;
    }
    for node in lab.nodes() {
        lab.spawn(&node)?;
    }
    let begin = Instant::now();
    lab.wait_managers(3)?;
    wait::until(REPLACED, "its tasks run", || {
        lab.running_tasks("web").is_ok_and(|all| all.len() == 5)
    })?;
    println!("all is back after {:.1} s", begin.elapsed().as_secs_f64());
    let after = lab.ask_managers("services")?;
    ensure!(before[0]["ID"] == after[0]["ID"], "{before:?} {after:?}");
    ensure!(
        before[0]["Vips"] == after[0]["Vips"],
        "{before:?} {after:?}"
    );
    all_answer(&lab)?;
    lab.down()
}
