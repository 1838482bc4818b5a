//! The step in which the cluster reports a problem and its end.

use std::io::{BufReader, Write as _};
use std::net::TcpListener;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::http::{self, Head};
use integration::lab::Family;
use integration::{netns, wait};

use super::IMAGE;
use crate::demo::session::Session;

/// Time limit for each message.
const LIMIT: Duration = Duration::from_secs(20);

pub(super) fn show(session: &mut Session) -> Result<()> {
    session.console.section("Problems and alerts")?;
    session.console.say(
        "The client receives alerts, as a topic of ntfy would. Its URL is a secret of the cluster. An alert usually\n\
         waits until a problem has lasted a minute; this alert waits two seconds:",
    )?;
    let client = session.lab.document().client.clone();
    let address = Family::V4.of(&client.addresses).context("no address")?;
    let receiver = netns::inside(&client.namespace, || TcpListener::bind((address, 0)))??;
    receiver.set_nonblocking(true)?;
    let file = session.lab.file("url");
    std::fs::write(&file, format!("http://{}/netd\n", receiver.local_addr()?))?;
    let create = ["secret", "create", "ops-url", &file.to_string_lossy()];
    session.netctl_as("n1", &create, "secret create ops-url url.txt")?;
    let add = "alert add ops --url-secret ops-url --format ntfy --after 2s";
    session.netctl("n1", &Vec::from_iter(add.split(' ')))?;

    session
        .console
        .say("  A service whose program ends at once:")?;
    let create = format!(
        "service create --detach --name report --restart-delay 200ms --image {IMAGE} sh -c"
    );
    let script = "echo cannot open /etc/report.conf; exit 1";
    let arguments = Vec::from_iter(create.split(' ').chain([script]));
    session.netctl_as("n1", &arguments, &format!("{create} '{script}'"))?;
    let begun = receive(session, &receiver)?;
    session.console.check(
        "the alert has the task's output and the next command",
        || {
            let has_both =
                begun.contains("cannot open") && begun.contains("netctl service logs report");
            ensure!(has_both, "{begun}");
            Ok(())
        },
    )?;
    session.netctl("n1", &["service", "rm", "report"])?;
    let ended = receive(session, &receiver)?;
    session
        .console
        .check("the end of the problem is reported", || {
            ensure!(
                ended.starts_with("Ended: ") && ended.contains("report"),
                "{ended}"
            );
            Ok(())
        })?;
    session.netctl("n1", &["problems"])?;
    session.netctl("n1", &["alert", "rm", "ops"]).map(drop)
}

/// Accepts the next message, and prints its text.
fn receive(session: &Session, receiver: &TcpListener) -> Result<String> {
    let mut accepted = None;
    wait::until(LIMIT, "an alert arrives", || {
        accepted = receiver.accept().ok();
        accepted.is_some()
    })?;
    let (stream, _) = accepted.context("no connection")?;
    stream.set_read_timeout(Some(LIMIT))?;
    let mut reader = BufReader::new(&stream);
    let head = Head::read(&mut reader)?.context("no request")?;
    let text = String::from_utf8(http::read_body(&head, &mut reader)?)?;
    (&stream).write_all(b"HTTP/1.1 204 No Content\r\n\r\n")?;
    session.console.say("  The receiver gets:")?;
    session.console.output(&text)?;
    Ok(text)
}
