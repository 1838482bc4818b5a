//! Nodes that pause, and nodes that say that they are unwell.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::lab::{Lab, Mode, Spec};
use integration::{can_make_labs, wait};
use rustix::process::Signal;

use super::{all_answer, alone};

/// Time limit for a report of a fault that lasts for 10 s.
const REPORTED: Duration = Duration::from_secs(20);

/// A manager, n1, and a worker.
fn pair(prefix: &str) -> Result<Lab> {
    Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name(prefix), 2)
    })
}

#[test]
fn task_that_has_nowhere_else_to_go_outlives_a_pause_of_its_node() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = pair("pause")?;
    lab.serve_web(1, &["--constraint", "node.hostname==n2"])?;
    let tasks = |lab: &Lab| lab.netctl("n1", &["service", "ps", "--quiet", "web"]);
    let before = tasks(&lab)?;
    lab.daemon("n2")?.signal(Signal::STOP);
    let noticed = wait::until(REPORTED, "n2 is down", || {
        lab.ask("n1", "nodes/n2")
            .is_ok_and(|it| it["State"] == "down")
    });
    let service = lab.ask("n1", "services/web");
    lab.daemon("n2")?.signal(Signal::CONT);
    noticed?;
    ensure!(
        service?["Running"] == 0,
        "a task on a node that is down counts"
    );
    lab.wait_managers(1)?;
    ensure!(tasks(&lab)? == before, "the task was replaced");
    all_answer(&lab)?;
    lab.down()
}

#[test]
fn node_without_a_manager_says_so_until_one_is_back() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = pair("orphan")?;
    let says_so = |lab: &Lab| {
        let status = lab.ask("n2", "status");
        status.is_ok_and(|it| it.to_string().contains("no manager answers"))
    };
    lab.kill("n1")?;
    wait::until(REPORTED, "n2 misses its manager", || says_so(&lab))?;
    lab.start("n1")?;
    wait::until(REPORTED, "n2 has a manager", || !says_so(&lab))?;
    lab.down()
}
