//! Steps that kill the leader and a whole node.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use integration::lab::Family;
use integration::load::Mode;
use integration::{command, wait};

use super::HTTP_PORT;
use crate::demo::session::{Session, summary};

/// The node to kill.
const FAILED_NODE: &str = "n4";

/// Time limit for replacing its tasks: netd's own target.
const LIMIT: Duration = Duration::from_secs(8);

pub(super) fn fail_leader(session: &mut Session) -> Result<()> {
    session.console.section("Leader failure")?;
    let leader = session.lab.leader()?;
    let others = session.lab.managers();
    let other = others.into_iter().find(|it| *it != leader);
    let other = other.context("another manager")?;
    session.console.say(&format!(
        "{leader} is the leader. Its netd is killed (kill -9) while clients send requests through {leader},\n\
         on new and on persistent connections. Another manager gets a command immediately:",
    ))?;
    let target = SocketAddr::new(session.address(&leader, Family::V4)?, HTTP_PORT);
    let (new, kept) = (
        session.start_load(Mode::Crr, target)?,
        session.start_load(Mode::Rr, target)?,
    );
    session.lab.kill(&leader)?;
    let begin = Instant::now();
    session.netctl(&other, &["service", "scale", "--detach", "web=5"])?;
    let took = begin.elapsed();
    session.console.check(
        &format!(
            "a new leader committed it after {:.2} s",
            took.as_secs_f64()
        ),
        || Ok(()),
    )?;
    session.lab.wait_tasks("web", 5)?;
    session.check_no_errors("new connections: ", &new.stop()?)?;
    session.check_no_errors("persistent connections: ", &kept.stop()?)?;
    session
        .console
        .say("  The old leader restarts as a follower:")?;
    session.lab.start(&leader)?;
    let formed = session.lab.wait_managers(3);
    session.netctl(&leader, &["node", "ls"])?;
    session
        .console
        .check("all three managers are reachable", || formed)
}

pub(super) fn fail_node(session: &mut Session) -> Result<()> {
    session.console.section("Node failure")?;
    session.lab.wait_tasks("probe", 1)?;
    let (probe, _) = session.task("probe")?;
    let tasks = session.lab.ask_managers("tasks")?;
    let lost = tasks.iter().filter(|it| {
        it["Service"] == "web" && it["State"] == "running" && it["Node"] == FAILED_NODE
    });
    let addresses: Vec<String> = lost
        .filter_map(|it| it["Networks"][0]["Addresses"][0].as_str())
        .map(ToOwned::to_owned)
        .collect();
    let floating = hold_address(session)?;
    session.console.say(&format!(
        "{FAILED_NODE} runs {} of the five tasks. Its netd is killed and its link is cut. The other nodes detect\n\
         the failure, take over the address, remove its backends from load balancing and DNS, and the leader\n\
         reschedules its tasks:",
        addresses.len()
    ))?;
    let surprised = session.start_load(Mode::Crr, floating)?;
    session.lab.kill(FAILED_NODE)?;
    session.lab.unplug(FAILED_NODE)?;
    let begin = Instant::now();
    let names = wait::until(LIMIT, "removed from DNS", || {
        let known = command::run_as_task(&probe, "getent", &["ahosts", "tasks.web"]);
        let is_gone = |line: &str| {
            let address = line.split(' ').next();
            !addresses.iter().any(|it| Some(it.as_str()) == address)
        };
        known.is_ok_and(|text| text.lines().all(is_gone))
    });
    let after_names = begin.elapsed();
    let lab = &session.lab;
    let replaced = wait::until(LIMIT, "five tasks run elsewhere", || {
        let tasks = lab.ask_managers("tasks").unwrap_or_default();
        let run = tasks.iter().filter(|it| {
            it["Service"] == "web" && it["State"] == "running" && it["Node"] != FAILED_NODE
        });
        run.count() == 5
    });
    let after = begin.elapsed();
    session.console.check(
        &format!("its tasks are removed from DNS after {after_names:.1?}"),
        || names,
    )?;
    session
        .console
        .check(&format!("five tasks run again after {after:.1?}"), || {
            replaced
        })?;
    let report = surprised.stop()?;
    session.console.say(&format!(
        "  Clients of the address during the failure: {}.",
        summary(&report)
    ))?;
    let running = session.start_load(Mode::Crr, floating)?;
    running.wait_for_more(500)?;
    session.check_no_errors("since then: ", &running.stop()?)?;
    session.netctl("n2", &["address", "ls"])?;
    session.console.say("  The node returns:")?;
    session.lab.plug(FAILED_NODE)?;
    session.lab.start(FAILED_NODE)?;
    let formed = session.lab.wait_managers(3);
    session.netctl("n2", &["node", "ls"])?;
    session
        .console
        .check(&format!("{FAILED_NODE} is ready again"), || formed)
}

/// Gives the cluster an address, held by the node that is going to fail. Returns the published port there.
fn hold_address(session: &Session) -> Result<SocketAddr> {
    session
        .console
        .say("Clients use an address of the cluster instead of one of a node:")?;
    let address = session.lab.underlay().host(50)[0];
    session.netctl("n2", &["address", "create", &address.to_string()])?;
    session.netctl(
        "n2",
        &["address", "move", &address.to_string(), FAILED_NODE],
    )?;
    Ok(SocketAddr::new(address, HTTP_PORT))
}
