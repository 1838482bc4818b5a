//! Today's netd on the files of earlier releases. Each directory has those of a throwaway cluster with two managers and a
//! worker, whose certificates are valid until 2036. `616c3d2/` also has its services as that release showed them.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use formats::Format;
use integration::lab::{Lab, Mode, Spec, TIMEOUT};
use integration::{binaries, can_make_labs, command, wait};
use serde_json::Value;

fn recorded(name: &str) -> String {
    format!(
        "{}/tests/upgrade/616c3d2/{name}",
        env!("CARGO_MANIFEST_DIR")
    )
}

#[test]
fn cluster_of_the_first_release_opens_complete() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let netd = binaries::find("netd")?.display().to_string();
    command::run(
        &netd,
        &[
            "check",
            "--static",
            &recorded("topology.toml"),
            "--node",
            "n1",
        ],
    )?;
    command::run(&netd, &["check", "--config", &recorded("netd.toml")])?;
    // The name determines the nodes' addresses, which are in the files.
    let mut lab = Lab::up(Spec {
        mode: Mode::Cluster { managers: 2 },
        ..Spec::new("fx", 3)
    })?;
    let directory = lab.file("").display().to_string();
    command::run(
        "tar",
        &["-C", &directory, "-xzf", &recorded("state.tar.gz")],
    )?;
    lab.start_all()?;
    lab.wait_tasks("web", 3)?;
    let inspect = |kind: &str, name: &str| -> Result<Value> {
        let text = lab.netctl("n2", &[kind, "inspect", name, "--format", "{{json .}}"])?;
        Ok(serde_json::from_str(&text)?)
    };
    for line in fs::read_to_string(recorded("services.json"))?.lines() {
        let then: Value = serde_json::from_str(line)?;
        let now = inspect("service", then["Name"].as_str().context("a name")?)?;
        ensure!(contains(&now["Spec"], &then["Spec"]), "{then} is now {now}");
    }
    let then = serde_json::from_slice(&fs::read(recorded("config.json"))?)?;
    ensure!(contains(&inspect("config", "app.conf")?, &then));
    let reader = [
        "service",
        "create",
        "--on-host",
        "--name",
        "reader",
        "--secret",
        "dbpass",
    ];
    let command = ["sh", "-c", "cat /run/secrets/dbpass; exec sleep 1000"];
    lab.netctl("n1", &[&reader[..], &command].concat())?;
    let logs = ["service", "logs", "reader"];
    let read = wait::some(TIMEOUT, "a task reads the secret", || {
        lab.netctl("n1", &logs).ok().filter(|it| !it.is_empty())
    })?;
    ensure!(read.ends_with("| hunter2\n"), "{read}");
    let url = format!("http://{}:8080/", lab.underlay().node(2)[0]);
    wait::until(TIMEOUT, "the published port answers", || {
        command::run_inside(&lab.namespace("client"), "curl", &["-sfm2", &url]).is_ok()
    })?;
    lab.netctl(
        "n1",
        &["node", "update", "--label-add", "after=upgrade", "n3"],
    )?;
    lab.down()
}

/// All clusters have the stack `shop`, with a secret, a config, an encrypted network and a volume on n3. Format 7 has no
/// record of that volume. Those of 0.9.0 and 0.10.0 also have the stack `blog`, whose volume was moved. They share one
/// lab's name, so they cannot run side by side.
#[test]
fn clusters_of_formats_7_to_9_open_with_their_volumes() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let shop = [
        (8080, "/run/secrets/pass", "hunter2"),
        (8080, "/etc/app.conf", "two=2"),
        (8081, "/data/row", "kept"),
    ];
    open_stacks("e471fd4", &shop).context("0.8.0")?.down()?;
    let blog = [
        (8083, "/run/secrets/pass", "second"),
        (8083, "/pages/row", "moved"),
    ];
    let both = [&shop[..], &blog].concat();
    open_stacks("704444d5", &both).context("0.9.0")?.down()?;
    let unnamed = [(8084, "/state/row", "unnamed")];
    let lab = open_stacks("d960d7fb", &[&both[..], &unnamed].concat()).context("0.10.0")?;
    check_migration(&lab)?;
    lab.down()
}

/// The cluster of 0.10.0 also has backups, a port with a list of clients, and a previous revision of `blog`.
fn check_migration(lab: &Lab) -> Result<()> {
    let script = r"
        netctl port ls | grep '^8084/tcp.*0.0.0.0/1'
        netctl port ls | grep '^8080/tcp.*bypass'
        { netctl backup status 2>&1 || true; } | grep 'release 0.10.0 has sent workers the password'
        netctl stack history blog | grep '^ *2 '";
    crate::cluster::run_in(lab, script).map(drop)
}

/// Starts all nodes on the files of a commit. Its services answer a request with the file that it names.
fn open_stacks(commit: &str, files: &[(u16, &str, &str)]) -> Result<Lab> {
    let mut lab = Lab::up(Spec {
        mode: Mode::Cluster { managers: 2 },
        ..Spec::new("fy", 3)
    })?;
    let archive = format!(
        "{}/tests/upgrade/{commit}/state.tar.gz",
        env!("CARGO_MANIFEST_DIR")
    );
    let directory = lab.file("").display().to_string();
    command::run("tar", &["-C", &directory, "-xzf", &archive])?;
    lab.start_all()?;
    for (port, path, content) in files {
        let url = format!("http://{}:{port}{path}", lab.underlay().node(1)[0]);
        let answer = wait::some(TIMEOUT, &format!("{url} answers"), || {
            command::run_inside(&lab.namespace("client"), "curl", &["-sfm2", &url]).ok()
        })?;
        ensure!(answer == *content, "{url}: {answer}");
    }
    ensure!(lab.owner("shop_data")? == "n3", "{:?}", lab.volumes());
    wait::until(TIMEOUT, "the format is the newest", || {
        let format = super::releases::format(&lab, "n2");
        format.is_ok_and(|format| format == u64::from(Format::NEWEST.number()))
    })?;
    Ok(lab)
}

/// Whether `now` is `then`, but for added fields.
fn contains(now: &Value, then: &Value) -> bool {
    match (now, then) {
        (_, Value::Object(then)) => then.iter().all(|(name, it)| contains(&now[name], it)),
        (Value::Array(now), Value::Array(then)) => {
            now.len() == then.len() && now.iter().zip(then).all(|(now, then)| contains(now, then))
        }
        _ => now == then,
    }
}
