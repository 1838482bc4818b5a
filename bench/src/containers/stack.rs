//! The deploy of a stack, against `docker stack deploy` with Docker's daemon.

use std::fs;
use std::path::Path;

use anyhow::Result;
use integration::dockerd::Dockerd;
use integration::wait;
use serde_json::Value;

use super::{IMAGE, PATIENCE, compared, lab, timed};
use crate::labs;
use crate::report::Row;
use crate::{Effort, progress};

const SERVICES: usize = 20;

/// Time until the tasks of a new stack run, and of a deploy without changes.
pub(crate) fn run(effort: &Effort) -> Result<Vec<Row>> {
    progress("stack: 20 services on one network");
    let lab = lab("stack")?;
    let docker = Dockerd::start(&lab)?;
    docker.load(&lab.file("image.tar"))?;
    docker.run(&["swarm", "init", "--advertise-addr", "127.0.0.1"])?;
    let service = |number| {
        format!("  s{number}: {{image: '{IMAGE}', command: sleep 1000, stop_signal: SIGKILL}}\n")
    };
    let services: String = (0..SERVICES).map(service).collect();
    let file = lab.file("compose.yaml").display().to_string();
    fs::write(&file, format!("version: '3.8'\nservices:\n{services}"))?;

    let mut times: [Vec<f64>; 4] = Default::default();
    for round in 1..=effort.rounds {
        let name = format!("round{round}");
        let ours = || {
            lab.netctl("n1", &["stack", "deploy", "-c", &file, &name])
                .map(drop)
        };
        // Docker's own wait takes five seconds for each service, and no registry has the image.
        let theirs = || {
            let options = ["--detach=true", "--resolve-image=never"];
            docker.run(&[&["stack", "deploy", "-c", &file, &name], &options[..]].concat())?;
            wait_for_tasks(&docker.socket(), |states| {
                states.iter().filter(|it| *it == "running").count() == SERVICES
            })
        };
        let (own, own_again) = (timed(ours)?, timed(ours)?);
        lab.netctl("n1", &["stack", "rm", &name])?;
        let (other, other_again) = (timed(theirs)?, timed(theirs)?);
        docker.run(&["stack", "rm", &name])?;
        wait_for_tasks(&docker.socket(), <[Value]>::is_empty)?;
        progress(&format!(
            "  round {round}: {own:.2} s, {other:.2} s; unchanged {own_again:.2} s, {other_again:.2} s"
        ));
        for (all, time) in times.iter_mut().zip([own, other, own_again, other_again]) {
            all.push(time * 1e3);
        }
    }
    docker.stop()?;
    labs::retire(lab);
    Ok(vec![
        compared(("stack", "deploy"), &times[0], ("dockerd", &times[1]))?,
        compared(("stack", "unchanged"), &times[2], ("dockerd", &times[3]))?,
    ])
}

/// Waits until the states of dockerd's tasks meet a condition.
fn wait_for_tasks(socket: &Path, is_done: impl Fn(&[Value]) -> bool) -> Result<()> {
    let states = || {
        let list = super::api::ask(socket, &("GET", "/v1.41/tasks".to_owned(), None)).ok()?;
        let tasks: Vec<Value> = serde_json::from_slice(&list).ok()?;
        Some(Vec::from_iter(
            tasks.iter().map(|it| it["Status"]["State"].clone()),
        ))
    };
    wait::until(PATIENCE, "the tasks of dockerd", || {
        // As often as netctl looks: lists take processor time from the start of containers.
        std::thread::sleep(std::time::Duration::from_millis(35));
        states().is_some_and(|it| is_done(&it))
    })
}
