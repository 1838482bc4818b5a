//! Steps that change the service under load: no request may fail.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::lab::Family;
use integration::load::{Mode, Running};
use integration::wait;

use super::HTTP_PORT;
use crate::demo::session::Session;

/// Time limit for tasks to start and be known to every node.
const TIMEOUT: Duration = Duration::from_secs(20);

pub(super) fn scale(session: &mut Session) -> Result<()> {
    session.console.section("Scale up under load")?;
    session
        .console
        .say("Four clients connect to n4 as fast as they can while the service scales up:")?;
    let running = session.start_clients("n4")?;
    session.netctl("n1", &["service", "scale", "web=6"])?;
    wait::until(TIMEOUT, "n4 knows six backends", || {
        let ports = session.lab.ask("n4", "ports").unwrap_or_default();
        let mut ports = ports.as_array().into_iter().flatten();
        ports.any(|it| it["Backends"] == 6)
    })?;
    running.wait_for_more(1_000)?;
    let report = running.stop()?;
    session.check_no_errors("", &report)?;
    let tasks = report.tasks.len();
    session.console.check("all six tasks have answered", || {
        ensure!(tasks == 6, "{:?}", report.tasks);
        Ok(())
    })
}

pub(super) fn update(session: &mut Session) -> Result<()> {
    session.console.section("Rolling update under load")?;
    session.console.say(
        "A new environment variable replaces all tasks, two at a time. An old task stops only when every\n\
         node has confirmed that it gets no new connections.",
    )?;
    let running = session.start_clients("n4")?;
    let change = [
        "service",
        "update",
        "--update-parallelism",
        "2",
        "--env-add",
        "RELEASE=2",
        "web",
    ];
    session.netctl("n2", &change)?;
    session.check_no_errors("", &running.stop()?)?;
    let tasks = session.lab.ask_managers("tasks")?;
    let old = tasks
        .iter()
        .filter(|it| it["Service"] == "web" && it["State"] == "shutdown");
    let old = old.count();
    session.console.check("all six tasks were replaced", || {
        ensure!(old >= 6, "{old} were");
        Ok(())
    })
}

pub(super) fn drain(session: &mut Session) -> Result<()> {
    session.console.section("Drain a node under load")?;
    session.console.say(
        "n4 is drained for maintenance: its tasks move, and it still answers the published port.",
    )?;
    let running = session.start_clients("n4")?;
    session.netctl("n3", &["node", "update", "--availability", "drain", "n4"])?;
    let moved = session
        .lab
        .wait_on_manager("tasks", "no task is left on n4", |tasks| {
            let works =
                |it: &&serde_json::Value| it["Service"] == "web" && it["State"] == "running";
            tasks.iter().filter(works).count() == 6
                && tasks.iter().filter(works).all(|it| it["Node"] != "n4")
        });
    running.wait_for_more(500)?;
    session
        .console
        .check("all tasks run on other nodes", || moved)?;
    session.check_no_errors("", &running.stop()?)?;
    session.netctl("n3", &["node", "update", "--availability", "active", "n4"])?;
    // Managers do not move running tasks back: an update spreads them again.
    session.netctl("n3", &["service", "update", "--force", "web"])?;
    Ok(())
}

impl Session {
    /// Starts clients outside that connect to the service through a node.
    pub(super) fn start_clients(&self, node: &str) -> Result<Running> {
        let target = SocketAddr::new(self.address(node, Family::V4)?, HTTP_PORT);
        self.start_load(Mode::Crr, target)
    }
}
