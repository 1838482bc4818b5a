//! Logs of services and tasks.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use integration::lab::{Lab, Mode, Spec};
use integration::process::Process;
use integration::{binaries, can_make_labs, wait};

use super::{REPLACED, alone};

/// Writes two lines; `short` then fails.
const SCRIPT: &str = "echo \"$0 begins\"; echo problem >&2; test $0 != short || exit 3; sleep 1000";

#[test]
fn every_manager_shows_logs_of_running_and_ended_tasks() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 2 },
        ..Spec::new(&Spec::unique_name("output"), 3)
    })?;
    let create = |name: &str, more: &[&str]| {
        let start = ["service", "create", "--on-host", "--name", name];
        let command = ["sh", "-c", SCRIPT, name];
        lab.netctl("n1", &[&start, more, &command].concat())
    };
    create("long", &["--mode", "global"])?;
    for manager in ["n1", "n2"] {
        let lines = lab.netctl(manager, &["service", "logs", "long"])?;
        for node in ["n1", "n2", "n3"] {
            let line = format!("@{node}  | long begins\n");
            ensure!(lines.contains(&line), "{manager} has no {line:?}: {lines}");
        }
        ensure!(lines.lines().count() == 3, "{lines}");
    }
    let last = [
        "service",
        "logs",
        "--tail",
        "1",
        "--format",
        "{{.Stream}}",
        "long",
    ];
    ensure!(
        lab.netctl("n2", &last)? == "stderr\nstderr\nstderr\n",
        "only the last line"
    );

    // Includes tasks that start later.
    create("short", &["--detach", "--restart-delay", "1s"])?;
    let (following, shown) = follow(&lab, "short")?;
    let seen = || fs::read_to_string(&shown).unwrap_or_default();
    wait::until(REPLACED, "the lines of three attempts are shown", || {
        seen().matches("short begins").count() >= 3
    })?;
    following.kill();

    let ended = lab.netctl("n1", &["service", "ps", "--quiet", "short"])?;
    let first = ended.lines().last().unwrap_or_default();
    let lines = lab.netctl("n1", &["task", "logs", first])?;
    ensure!(lines == "short begins\n", "{lines:?}");
    lab.netctl("n1", &["service", "rm", "short"])?;
    let logs = lab
        .document()
        .nodes
        .iter()
        .map(|node| node.data_dir.join("tasks/ended-tasks"));
    let logs: Vec<_> = logs.collect();
    wait::until(REPLACED, "logs of a removed service go", || {
        !logs.iter().any(|place| place.exists())
    })?;

    create(
        "slow",
        &[
            "--detach",
            "--health-cmd=false",
            "--health-start-period=10m",
        ],
    )?;
    wait::until(REPLACED, "a task that is not yet healthy has a log", || {
        lab.netctl("n1", &["task", "logs", "slow.1"])
            .is_ok_and(|it| it == "slow begins\n")
    })?;

    lab.kill("n2")?;
    let (following, shown) = follow(&lab, "long")?;
    wait::until(
        2 * REPLACED,
        "a manager without a quorum shows its own tasks",
        || {
            let text = fs::read_to_string(&shown).unwrap_or_default();
            text.contains("long begins") && text.contains("no quorum")
        },
    )?;
    following.kill();
    lab.down()
}

#[test]
fn followed_logs_continue_after_a_restart_of_netd() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("readon"), 2)
    })?;
    let count = "n=0; while :; do n=$((n+1)); echo $n; sleep 0.05; done";
    let create = ["service", "create", "--on-host", "--name", "count"];
    let place = ["--constraint", "node.hostname==n2", "sh", "-c", count];
    lab.netctl("n1", &[&create[..], &place].concat())?;
    let (following, shown) = follow(&lab, "count")?;
    let numbers = || -> Vec<u64> {
        let text = fs::read_to_string(&shown).unwrap_or_default();
        let last = text
            .lines()
            .filter_map(|line| line.split_whitespace().last());
        last.filter_map(|number| number.parse().ok()).collect()
    };
    wait::until(REPLACED, "it is read", || numbers().len() > 10)?;
    lab.kill("n2")?;
    lab.start("n2")?;
    let before = numbers().len();
    wait::until(2 * REPLACED, "it is read on", || {
        numbers().len() > before + 60
    })?;
    following.kill();
    let numbers = numbers();
    let expected: Vec<u64> = (1..).take(numbers.len()).collect();
    ensure!(
        numbers == expected,
        "lines are missing or doubled: {numbers:?}"
    );
    lab.down()
}

/// Starts `netctl service logs --follow`; returns the process and its output file.
fn follow(lab: &Lab, service: &str) -> Result<(Process, PathBuf)> {
    let node = lab.document().node("n1").context("a node")?;
    let socket = node.socket.display().to_string();
    let program = binaries::find("netctl")?.display().to_string();
    let words = [
        &program, "--socket", &socket, "service", "logs", "--follow", service,
    ];
    let shown = lab.log(service);
    let words = words.map(ToOwned::to_owned);
    Ok((Process::spawn(&words, &shown, "--follow")?, shown))
}
