//! Services whose tasks are containers.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context as _, Result, ensure};
use integration::lab::{Lab, Mode, Spec};
use integration::process::Process;
use integration::{can_make_labs, image, wait};

use super::{REPLACED, all_answer, alone, busy};

#[test]
fn an_image_that_one_node_has_runs_on_all() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("image"), 3)
    })?;
    let archive = lab.file("web.tar");
    image::write_server("web:1", &archive)?;
    let text = archive.to_string_lossy();
    ensure!(lab.netctl("n3", &["image", "load", &text])? == "web:1\n");
    let key = lab.file("key");
    fs::write(&key, "secret\n")?;
    lab.netctl("n1", &["secret", "create", "key", &key.to_string_lossy()])?;
    let site = lab.file("site");
    fs::write(
        &site,
        "{{.Service.Name}} has {{secret \"key\" -}}\n{{env \"MORE\"}}\n",
    )?;
    let create = [
        "config",
        "create",
        "--template",
        "site",
        &site.to_string_lossy(),
    ];
    lab.netctl("n1", &create)?;
    let create = ["service", "create", "--mode", "global", "--image", "web:1"];
    let options = [
        "--name=web",
        "--publish=8080:8080",
        "--limit-memory=64m",
        "--health-cmd=wget -q -O- http://127.0.0.1:8080/",
        "--health-start-interval=200ms",
        "--health-start-period=10s",
        "--mount=type=volume,source=data,target=/data",
        "--stop-grace-period=1s",
        "--env=TASK={{.Task.Name}}",
        "--env=NODE={{.Node.Hostname}}",
        "netd-lab",
        "serve",
    ];
    lab.netctl("n1", &[&create[..], &options].concat())?;
    all_answer(&lab)?;

    // Containers go on without netd.
    let running = |lab: &Lab| -> Result<BTreeSet<String>> {
        let tasks = lab.netctl("n1", &["service", "ps", "--quiet", "web"])?;
        Ok(tasks.lines().map(str::to_owned).collect())
    };
    let before = running(&lab)?;
    let clients = busy(&lab, "n2")?;
    for node in ["n1", "n2", "n3"] {
        lab.kill(node)?;
        lab.start(node)?;
    }
    clients.wait_for_more(50)?;
    let report = clients.stop()?;
    ensure!(report.errors == 0, "{report:?}");
    ensure!(running(&lab)? == before && before.len() == 3, "{before:?}");

    let script = "cat /run/secrets/key /site /www/index.html; hostname";
    let options = [
        "--name=job",
        "--secret=key",
        "--config=site",
        "--env=MORE=more",
        "--hostname=box-{{.Task.Slot}}",
        "--restart-condition=none",
        "--detach",
        "sh",
        "-c",
        script,
    ];
    let create = ["service", "create", "--image", "web:1"];
    lab.netctl("n1", &[&create[..], &options].concat())?;
    let logs = || {
        lab.netctl("n1", &["service", "logs", "job"])
            .unwrap_or_default()
    };
    wait::until(REPLACED, "a container has written its lines", || {
        logs().matches(" | ").count() == 5
    })?;
    let logs = logs();
    let lines: Vec<_> = logs
        .lines()
        .filter_map(|line| line.split(" | ").nth(1))
        .collect();
    ensure!(
        lines == ["secret", "job has secret", "more", "from an image", "box-1"],
        "{logs}"
    );

    lab.netctl("n1", &["service", "rm", "web", "job"])?;
    let place = format!("/{}/", lab.name());
    wait::until(REPLACED, "nothing is mounted any more", || {
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
        let mut overlays = mounts.lines().filter(|line| line.contains(" - overlay "));
        !overlays.any(|line| line.contains(&place))
    })?;
    lab.down()
}

#[test]
fn a_worker_that_restarts_without_a_manager_lists_its_containers() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("outage"), 2)
    })?;
    let archive = lab.file("web.tar");
    image::write("web:1", &archive)?;
    lab.netctl("n2", &["image", "load", &archive.to_string_lossy()])?;
    let create = "service create --name web --constraint node.hostname==n2 --image web:1";
    lab.netctl("n1", &create.split(' ').collect::<Vec<_>>())?;
    let list = |lab: &Lab| lab.netctl("n2", &["container", "ls", "--tasks", "--format=json"]);
    let before = list(&lab)?;
    ensure!(before.contains("web.1."), "{before}");
    lab.kill("n1")?;
    lab.kill("n2")?;
    lab.start("n2")?;
    let after = list(&lab)?;
    ensure!(after == before, "{before}\n{after}");
    ensure!(lab.netctl("n2", &["exec", "web.1", "echo", "here"])? == "here\n");

    // As after a power failure: the shim has recorded no end.
    let container: serde_json::Value = serde_json::from_str(&after)?;
    let status = fs::read_to_string(format!("/proc/{}/status", container["Pid"]))?;
    let shim = status.lines().find_map(|it| it.strip_prefix("PPid:"));
    let shim = Process {
        pid: shim.context("a parent")?.trim().parse()?,
        marker: "netd-shim".to_owned(),
    };
    shim.kill();
    let after = list(&lab)?;
    ensure!(after.is_empty(), "{after}");

    // No worker cleans up after it until a manager answers.
    let id = container["ID"].as_str().context("an ID")?;
    lab.netctl("n2", &["container", "rm", id])?;
    ensure!(lab.netctl("n2", &["container", "inspect", id]).is_err());
    lab.down()
}
