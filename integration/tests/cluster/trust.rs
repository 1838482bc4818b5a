//! Holders of a valid certificate that misbehave, and foreign files.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use control::{TaskState, TaskStatus};
use formats::Format;
use integration::lab::{Lab, Mode, Spec};
use integration::{can_make_labs, netns, wait};
use raft::{Member, Transport as _};
use rpc::{Credentials, FromManager, FromNode, LogTransport, Tls};
use serde_json::{Value, json};

use super::keys::three;
use super::{REPLACED, alone};

pub(super) fn credentials(lab: &Lab, node: &str) -> Result<Tls> {
    let directory = lab.file(node).join("cluster/certificates");
    Ok(Tls::new(&Credentials::load(&directory, None)?)?)
}

fn manager(lab: &Lab, index: u8) -> String {
    format!("{}:2377", lab.underlay().node(index)[0])
}

fn as_client<T: Send>(lab: &Lab, work: impl Future<Output = Result<T>> + Send) -> Result<T> {
    netns::inside(&lab.namespace("client"), || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().build()?.block_on(work)
    })?
}

/// Sends a task's failure, and returns when the leader has read it.
async fn report(leader: &str, tls: &Tls, task: &Value, length: usize) -> Result<()> {
    let mut session = rpc::session(leader, tls).await?;
    let status = TaskStatus {
        state: TaskState::Failed,
        error: "x".repeat(length),
        ..TaskStatus::default()
    };
    let task = task["ID"].as_str().context("an ID")?.parse()?;
    session.sender.send(&FromNode::Status(task, status)).await?;
    session.sender.send(&FromNode::Heartbeat).await?;
    while session.receiver.next().await? != FromManager::Heartbeat {}
    Ok(())
}

#[test]
fn reports_of_a_worker_are_limited_to_its_tasks_and_in_size() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("reports"), 2)
    })?;
    lab.serve_web(2, &[])?;
    let tasks = lab.running_tasks("web")?;
    let on = |node| tasks.iter().find(|it| it["Node"] == node).context("a task");
    let (foreign, own) = (on("n1")?, on("n2")?);
    let (leader, tls) = (manager(&lab, 0), credentials(&lab, "n2")?);
    ensure!(as_client(&lab, report(&leader, &tls, own, 200_000)).is_err());
    ensure!(lab.ask("n1", "cluster")?["RefusedMessages"] == 1);
    as_client(&lab, report(&leader, &tls, foreign, 10))?;
    as_client(&lab, report(&leader, &tls, own, 100_000))?;
    let errors = ["service", "ps", "web", "--format", "{{.Error}}"];
    wait::until(REPLACED, "one task has failed, with a short error", || {
        lab.netctl("n1", &errors)
            .is_ok_and(|it| it.matches('x').count() == 4096)
    })?;
    ensure!(
        lab.running_tasks("web")?
            .iter()
            .any(|it| it["ID"] == foreign["ID"])
    );
    lab.down()
}

#[test]
fn no_manager_listens_to_a_demoted_one() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = three("demoted")?;
    let tls = credentials(&lab, "n3")?;
    let listens = |index| {
        let to = Member {
            id: 0,
            address: manager(&lab, index),
        };
        let transport = LogTransport::new(tls.clone());
        as_client(&lab, async {
            Ok(transport.send(&to, Format::NEWEST, vec![0xFF; 9]).await?)
        })
        .is_ok()
    };
    ensure!(listens(0) && listens(1));
    lab.netctl("n1", &["node", "demote", "n3"])?;
    wait::until(REPLACED, "leader and follower refuse it", || {
        !listens(0) && !listens(1)
    })?;
    lab.down()
}

#[test]
fn the_next_command_sees_a_promotion_or_demotion() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 2 },
        ..Spec::new(&Spec::unique_name("roles"), 3)
    })?;
    let status = [
        "node",
        "inspect",
        "n3",
        "--format={{.Role}} {{.ManagerStatus}}",
    ];
    for _ in 0..3 {
        lab.netctl("n1", &["node", "promote", "n3"])?;
        let shown = lab.netctl("n3", &status)?;
        ensure!(shown.trim() == "manager reachable", "{shown}");
        lab.netctl("n2", &["node", "demote", "n3"])?;
        let own = lab.netctl("n3", &["cluster", "inspect", "--format={{.Role}}"])?;
        ensure!(own.trim() == "worker", "{own}");
        let shown = lab.netctl("n1", &status)?;
        ensure!(shown.trim() == "worker", "{shown}");
    }
    lab.netctl("n2", &["node", "demote", "n2"])?;
    lab.netctl("n2", &["cluster", "leave"])?;
    lab.down()
}

#[test]
fn newer_and_foreign_files_are_named_and_left_alone() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("foreign"), 1)
    })?;
    let file = lab.file("n1/cluster/node.json");
    let mut foreign: Value = serde_json::from_slice(&fs::read(&file)?)?;
    foreign["cluster"] = json!("0123456789abcdefghijklmno");
    for (text, expected) in [
        (foreign.to_string(), "belongs to another cluster"),
        (json!({"format": 9}).to_string(), "start a newer release"),
        ("{".to_owned(), "node.json"),
    ] {
        lab.kill("n1")?;
        fs::write(&file, &text)?;
        lab.start_unready("n1")?;
        let refusal = lab
            .netctl("n1", &["cluster", "init"])
            .err()
            .context("a refusal")?;
        ensure!(refusal.to_string().contains(expected), "{refusal}");
        let shown = [
            lab.netctl("n1", &["cluster", "inspect"])?,
            lab.ask("n1", "status")?.to_string(),
            lab.ask("n1", "doctor")?.to_string(),
            format!("{:?}", lab.netctl("n1", &["service", "ls"])),
        ];
        ensure!(lab.ask("n1", "cluster")?["State"] == "error");
        if text == "{" {
            lab.netctl("n1", &["network", "ls"])?;
        }
        ensure!(shown.iter().all(|it| it.contains(expected)), "{shown:#?}");
        ensure!(fs::read_to_string(&file)? == text);
    }
    lab.netctl("n1", &["cluster", "leave", "--force"])?;
    ensure!(lab.ask("n1", "cluster")?["State"] == "inactive");
    let backup = lab.file("backup").display().to_string();
    let newer =
        json!({"format": 1, "index": 1, "state": {"objects": [{"Future": 1}], "format": 900}});
    fs::write(&backup, newer.to_string())?;
    let refusal = lab
        .netctl("n1", &["cluster", "restore", &backup])
        .err()
        .context("a refusal")?;
    ensure!(refusal.to_string().contains("has format 900"), "{refusal}");
    lab.down()
}
