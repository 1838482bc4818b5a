//! `demo --ui`: a cluster with traffic, its web UI, and failures on request.

use std::io::stdin;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use integration::process::{self, Process};
use integration::{binaries, browser, shop};

use super::session::Session;
use super::steps::{self, HTTP_PORT, IMAGE};

/// The worker, whose loss leaves the quorum alone.
const LOST: &str = "n4";

const MENU: &str = "\
While the page is open, type one of these words here and press Enter:

  kill     kill the process of a task of `web`
  lose     cut the node n4 off, like a power failure
  return   bring n4 back
  quit     remove the cluster; Ctrl-C does the same
";

pub(super) fn show(session: &mut Session, screenshots: Option<&str>) -> Result<()> {
    steps::populate(session)?;
    start_traffic(session)?;
    if let Some(directory) = screenshots {
        let saved = browser::run(&session.lab, "screenshots.js", &[directory])?;
        return session.console.output(&saved);
    }
    session.console.section("The web UI")?;
    let (netctl, socket) = (binaries::find("netctl")?, session.lab.socket("n1"));
    session.console.say(&format!(
        "In another terminal, as root, netctl reaches this cluster after\n\n  \
         alias netctl='{} --socket {}'\n\n{MENU}",
        netctl.display(),
        socket.display(),
    ))?;
    session.console.command("netctl ui")?;
    let mut server = Command::new("setpriv")
        .args(["--pdeathsig", "TERM"])
        .arg(netctl)
        .arg("ui")
        .env("NETCTL_SOCKET", socket)
        .spawn()
        .context("start netctl ui")?;
    let result = obey(session);
    server.kill().and_then(|()| server.wait())?;
    result
}

/// Clients outside and inside, one of which a network policy refuses.
fn start_traffic(session: &mut Session) -> Result<()> {
    session.console.section("Traffic")?;
    session.console.say(
        "An external client uses the shop and `web`. The database admits only its own stack's clients,\n\
         and `reports` keeps trying in vain:",
    )?;
    let allow = "--allow-from-add=shop_app:5432,shop_migrate:5432";
    session.netctl("n1", &["service", "update", "--detach", allow, "shop_db"])?;
    let script = "while sleep 2; do wget -qO- http://web:8080/; nc -w 1 shop_db 5432; done";
    let create = ["service", "create", "--name=reports", "--stop-signal=KILL"];
    let options = ["--network=shop", "--network=shop_default", "--image", IMAGE];
    let words = [&create[..], &options, &["sh", "-c", script]].concat();
    session.netctl_as("n1", &words, "service create --name reports …")?;
    let lab = &session.lab;
    let web = SocketAddr::new(lab.vtep("n2")?, HTTP_PORT);
    let urls = format!("{} 'http://{web}/?[1-5]'", shop::url(lab, "n3")?);
    let script = format!("while sleep 0.5; do curl -s --noproxy '*' -m 2 {urls} >/dev/null; done");
    // It ends with its namespace.
    let (client, log) = (lab.namespace("client"), lab.file("client.log"));
    Process::spawn_inside(&client, Path::new("sh"), &["-c".into(), script], &log, "").map(drop)
}

/// Carries out the words of the menu. Without input it waits for a signal.
fn obey(session: &mut Session) -> Result<()> {
    for line in stdin().lines() {
        let done = match line?.trim() {
            "kill" => kill_task(session),
            "lose" => lose_node(session),
            "return" => return_node(session),
            "quit" => return Ok(()),
            _ => Ok(MENU.to_owned()),
        };
        let text = done.unwrap_or_else(|error| format!("error: {error:#}"));
        session.console.say(&text)?;
    }
    loop {
        std::thread::park();
    }
}

fn kill_task(session: &Session) -> Result<String> {
    let (namespace, _) = session.task("web")?;
    process::inside(&namespace)?.iter().for_each(Process::kill);
    Ok("A task of `web` is killed. The screen Now says which one and why.".to_owned())
}

fn lose_node(session: &mut Session) -> Result<String> {
    session.lab.kill(LOST)?;
    session.lab.unplug(LOST)?;
    Ok(format!(
        "{LOST} is gone. The managers notice it within seconds, and move its tasks."
    ))
}

fn return_node(session: &mut Session) -> Result<String> {
    session.lab.plug(LOST)?;
    session.lab.start(LOST)?;
    Ok(format!("{LOST} is back."))
}
