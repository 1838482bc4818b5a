//! What nodes send to each other, with and without encryption.

use anyhow::{Result, ensure};
use integration::capture::{Capture, Frames};

use super::IMAGE;
use crate::demo::session::{Session, curl};

/// Part of each answer of the server.
const MARKER: &str = " sees ";
/// Enough requests that some go to another node.
const REQUESTS: usize = 20;

pub(super) fn show(session: &mut Session) -> Result<()> {
    session.console.section("Encrypted networks")?;
    session.console.say(
        "On a plain network, a packet capture on the underlay shows the traffic between tasks:",
    )?;
    let (probe, _) = session.task("probe")?;
    let plain = listen(session, &probe, "http://web:8080/")?;
    session
        .console
        .check("the capture contains responses in plain text", || {
            ensure!(plain.marked > 0, "{plain:?}");
            Ok(())
        })?;
    session.console.say("The same on an encrypted network:")?;
    session.netctl("n1", &["network", "create", "--encrypted", "vault"])?;
    let create = ["service", "create", "--name", "ledger", "--mode", "global"];
    let network = ["--network", "vault", "--env", "TASK={{.Task.Name}}"];
    let node = ["--env", "NODE={{.Node.Hostname}}", "--image", IMAGE];
    let command = ["netd-lab", "serve"];
    session.netctl("n1", &[&create[..], &network, &node, &command].concat())?;
    let (ledger, _) = session.task("ledger")?;
    let encrypted = listen(session, &ledger, "http://ledger:8080/")?;
    session
        .console
        .check("the capture contains no plain text", || {
            ensure!(encrypted.all > 0 && encrypted.marked == 0, "{encrypted:?}");
            Ok(())
        })?;
    session.netctl("n1", &["network", "inspect", "vault"])?;
    session.netctl("n1", &["service", "rm", "ledger"])?;
    Ok(())
}

/// Sends requests from a task, and prints a part of what the nodes have sent to each other.
fn listen(session: &Session, namespace: &str, url: &str) -> Result<Frames> {
    session.console.command(&format!("curl {url}"))?;
    let capture = Capture::start(&session.lab, MARKER)?;
    for _ in 0..REQUESTS {
        curl(namespace, url)?;
    }
    let frames = capture.stop()?;
    session.console.output(&frames.excerpt)?;
    Ok(frames)
}
