//! A volume follows its task when the node is drained.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::lab::Family;
use integration::{command, wait};

use super::IMAGE;
use crate::demo::session::Session;

/// The database's published port.
const PORT: u16 = 8082;

/// Time limit for the move, and the start of the next task.
const TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn drain(session: &mut Session) -> Result<()> {
    session.console.section("Drain the node of a database")?;
    session.console.say(
        "`db` stands in for a database: its rows are the lines of a file in the volume `data`, and busybox's\n\
         httpd serves them. The node of its task owns the volume.",
    )?;
    let create = format!(
        "service create --name db --constraint node.role==manager --mount source=data,target=/data \
         --publish {PORT}:80 --stop-signal KILL --image {IMAGE} httpd -f -h /data"
    );
    session.netctl("n1", &create.split(' ').collect::<Vec<_>>())?;
    let first = session.lab.owner("data")?;
    let insert = "printf '1 apples\\n2 pears\\n3 plums\\n' >>/data/rows";
    let typed = format!("exec db.1 sh -c \"{insert}\"");
    session.netctl_as(&first, &["exec", "db.1", "sh", "-c", insert], &typed)?;
    let before = rows(session)?;
    session.netctl("n1", &["volume", "ls"])?;

    session.console.say(&format!(
        "{first} is drained. netd copies the volume while the task runs, stops the task, copies the rest,\n\
         compares the content, and starts the task on the new owner. {first} keeps its old copy."
    ))?;
    session.netctl("n1", &["node", "update", "--availability", "drain", &first])?;
    let lab = &session.lab;
    wait::until(TIMEOUT, "the task runs on another node", || {
        let tasks = lab.running_tasks("db").unwrap_or_default();
        tasks.iter().any(|it| it["Node"] != first)
    })?;
    let second = lab.owner("data")?;
    session.netctl("n1", &["service", "ps", "db"])?;
    session.netctl("n1", &["volume", "ls"])?;
    let after = rows(session)?;
    let what = format!("{second} owns the volume, and has the same three rows");
    session.console.check(&what, || {
        ensure!(second != first && after == before && after.lines().count() == 3);
        Ok(())
    })?;
    session.netctl(
        "n1",
        &["node", "update", "--availability", "active", &first],
    )?;
    session.netctl("n1", &["service", "rm", "db"]).map(drop)
}

/// Reads and prints the rows, as the external client.
fn rows(session: &Session) -> Result<String> {
    let target = SocketAddr::new(session.address("n4", Family::V4)?, PORT);
    let url = format!("http://{target}/rows");
    session.console.command(&format!("curl {url}"))?;
    let client = session.lab.namespace("client");
    let rows = wait::some(TIMEOUT, "the database answers", || {
        command::run_inside(&client, "curl", &["-sf", "--max-time", "2", &url]).ok()
    })?;
    session.console.output(&rows)?;
    Ok(rows)
}
