//! Encryption of managers' data, backup and restore, certificates.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::lab::{Lab, Mode, Spec};
use integration::process::Process;
use integration::{can_make_labs, command, wait};
use serde_json::json;

use super::{REPLACED, all_answer, alone, busy};

pub(super) fn three(prefix: &str) -> Result<Lab> {
    Lab::started(Spec {
        mode: Mode::Cluster { managers: 3 },
        ..Spec::new(&Spec::unique_name(prefix), 3)
    })
}

fn data_dir(lab: &Lab, node: &str) -> Result<PathBuf> {
    let entry = lab.document().node(node).context("a node")?;
    Ok(entry.data_dir.clone())
}

#[test]
fn removed_node_leaves_gossip_and_learns_no_new_key() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("removed"), 3)
    })?;
    lab.serve_web(2, &["--constraint", "node.hostname!=n3"])?;
    let clients = busy(&lab, "n1")?;
    let keys = |node: &str| -> Result<String> {
        let file = data_dir(&lab, node)?.join("cluster/gossip.key");
        let text = fs::read_to_string(file)?;
        Ok(text.lines().filter(|line| !line.starts_with('#')).collect())
    };
    wait::until(REPLACED, "n3 has the published port", || {
        lab.ask("n3", "ports").is_ok_and(|it| it != json!([]))
    })?;
    lab.netctl("n1", &["node", "rm", "--force", "n3"])?;
    let members = || lab.netctl("n1", &["member", "ls", "--format", "{{.Name}} {{.State}}"]);
    wait::until(Duration::from_secs(20), "the others do without it", || {
        members().is_ok_and(|all| all.contains("n2 alive") && !all.contains("n3 alive"))
    })?;
    wait::until(REPLACED, "one key is left", || {
        keys("n1").is_ok_and(|one| one.len() == 44 && keys("n2").is_ok_and(|two| two == one))
    })?;
    // A worker asks for another, too.
    let before = keys("n1")?;
    lab.netctl("n2", &["key", "rotate"])?;
    let (after, outside) = (keys("n1")?, keys("n3")?);
    ensure!(!after.starts_with(&before), "the key in use is another");
    ensure!(!outside.contains(&after[..44]), "who was removed has it");
    wait::until(3 * REPLACED, "it knows that it was removed", || {
        let shown = lab.netctl("n3", &["cluster", "inspect"]);
        shown.is_ok_and(|it| it.contains("error") && it.contains("was removed"))
    })?;
    wait::until(REPLACED, "its ports are closed", || {
        lab.ask("n3", "ports").is_ok_and(|it| it == json!([]))
    })?;
    lab.netctl("n3", &["cluster", "leave"])?;
    let audit = &lab.ask("n3", "status")?["Audit"];
    ensure!(audit["Repaired"] == 0, "{audit}");
    clients.stop_without_errors()?;
    lab.down()
}

#[test]
fn locked_manager_waits_for_its_key_while_ports_answer() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = three("lock")?;
    lab.serve_web(3, &[])?;
    let certificate = data_dir(&lab, "n2")?.join("cluster/certificates/swarm-node.crt");
    let plain = fs::read(&certificate)?;
    lab.netctl("n1", &["cluster", "update", "--autolock"])?;
    let file = data_dir(&lab, "n2")?.join("cluster/certificates/swarm-node.key");
    let read = || fs::read_to_string(&file).unwrap_or_default();
    let has_new_key = |before: &[u8]| {
        fs::read(&certificate).is_ok_and(|it| it != before)
            && read().matches("BEGIN LOCKED").count() == 1
    };
    wait::until(REPLACED, "n2 is locked", || has_new_key(&plain))?;
    let locked = fs::read(&certificate)?;
    let first = lab.netctl("n1", &["cluster", "unlock-key", "-q"])?;
    let key = lab.netctl("n3", &["cluster", "unlock-key", "-q", "--rotate"])?;
    ensure!(
        first != key && key.starts_with("SWMKEY-1-"),
        "{first} {key}"
    );
    wait::until(REPLACED, "n2 is locked anew", || has_new_key(&locked))?;
    lab.kill("n2")?;
    lab.start("n2")?;
    let state = ["cluster", "inspect", "--format", "{{.State}}"];
    ensure!(lab.netctl("n2", &state)?.trim() == "locked");
    let refused = lab.netctl("n2", &["service", "ls"]).err();
    let refused = refused.context("it is locked")?.to_string();
    ensure!(refused.contains("needs to be unlocked"), "{refused}");
    all_answer(&lab)?;
    let refused = lab.netctl("n2", &["cluster", "unlock", first.trim()]).err();
    let refused = refused.context("it is another key")?.to_string();
    ensure!(refused.contains("invalid key provided"), "{refused}");
    lab.netctl("n2", &["cluster", "unlock", key.trim()])?;
    lab.wait_managers(3)?;
    for lost in ["n1", "n3"] {
        lab.kill(lost)?;
    }
    lab.netctl("n2", &["cluster", "init", "--force-new-cluster"])?;
    let kept = lab.netctl("n2", &["cluster", "unlock-key", "-q"])?;
    ensure!(kept == key, "it goes on with its key: {kept}");
    lab.netctl("n2", &["cluster", "update", "--autolock=false"])?;
    wait::until(REPLACED, "n2 needs no key", || !read().contains("LOCKED"))?;
    lab.down()
}

#[test]
fn cluster_can_be_restored_from_a_backup() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = three("backup")?;
    lab.serve_web(3, &[])?;
    let before = lab.ask_managers("services")?;
    let file = data_dir(&lab, "n1")?.join("backup");
    let file = file.to_str().context("its name is text")?.to_owned();
    lab.netctl("n1", &["cluster", "backup", &file])?;
    let again = lab.netctl("n1", &["cluster", "backup", &file]);
    ensure!(again.is_err_and(|it| it.to_string().contains(&format!("write {file}"))));
    for node in ["n2", "n3"] {
        lab.kill(node)?;
    }
    lab.netctl("n1", &["cluster", "leave", "--force"])?;
    lab.netctl("n1", &["cluster", "restore", &file])?;
    let after = lab.ask_managers("services")?;
    ensure!(before[0]["ID"] == after[0]["ID"], "{before:?} {after:?}");
    fs::write(data_dir(&lab, "n2")?.join("cluster/node.json"), "{")?;
    lab.start("n2")?;
    let token = lab.netctl("n1", &["cluster", "token", "worker", "-q"])?;
    let address = lab.vtep("n1")?.to_string();
    let joining = ["cluster", "join", "--token", token.trim(), &address];
    let refused = lab.netctl("n2", &joining).err();
    let refused = refused.context("it cannot read its notes")?.to_string();
    ensure!(refused.contains("node.json"), "{refused}");
    lab.netctl("n2", &["cluster", "leave", "--force"])?;
    lab.netctl("n2", &joining)?;
    lab.wait_tasks("web", 3)?;
    all_answer(&lab)?;
    // The slot has a task of the old cluster, too.
    let state = lab.netctl("n1", &["task", "inspect", "web.1", "--format={{.State}}"])?;
    ensure!(state.trim() == "running", "{state}");
    lab.down()
}

#[test]
fn external_ca_signs_certificates_after_rotation() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = three("signer")?;
    let place = |name: &str| lab.file(name).display().to_string();
    let wish = r#"{"CN":"example","key":{"algo":"ecdsa","size":256},"names":[{"O":"Example"}]}"#;
    fs::write(place("wish.json"), wish)?;
    let made = command::run("cfssl", &["gencert", "-initca", &place("wish.json")])?;
    let made: serde_json::Value = serde_json::from_str(&made)?;
    for (name, part) in [("ca.pem", "cert"), ("ca.key", "key")] {
        fs::write(place(name), made[part].as_str().context("it was made")?)?;
    }
    let (certificate, key) = (place("ca.pem"), place("ca.key"));
    let args = [
        "serve",
        "-address=127.0.0.1",
        "-port=8888",
        "-ca",
        &certificate,
        "-ca-key",
        &key,
    ]
    .map(ToOwned::to_owned);
    let mut servers = Vec::new();
    for node in ["n1", "n2", "n3"] {
        let (namespace, log) = (lab.namespace(node), lab.file("cfssl.log"));
        let server = Process::spawn_inside(&namespace, "cfssl".as_ref(), &args, &log, "cfssl");
        servers.push(server?);
    }
    let url = "protocol=cfssl,url=http://127.0.0.1:8888/api/v1/cfssl/sign";
    let rotate = [
        "cluster",
        "ca",
        "--rotate",
        "--external-ca",
        url,
        "--ca-cert",
        &certificate,
    ];
    let shown = lab.netctl("n1", &rotate)?;
    ensure!(
        shown.trim() == fs::read_to_string(&certificate)?.trim(),
        "{shown}"
    );
    lab.netctl(
        "n2",
        &[
            "service",
            "create",
            "--on-host",
            "--name",
            "idle",
            "sleep",
            "60",
        ],
    )?;
    let shown = data_dir(&lab, "n3")?.join("cluster/certificates/swarm-node.crt");
    let shown = fs::read_to_string(shown)?;
    // Followed by the cross-signed certificate.
    let (own, _) = shown.split_once("\n-----BEGIN").context("both")?;
    fs::write(place("own.pem"), own)?;
    let shown = command::run("cfssl", &["certinfo", "-cert", &place("own.pem")])?;
    let shown: serde_json::Value = serde_json::from_str(&shown)?;
    ensure!(shown["issuer"]["organization"] == "Example", "{shown}");
    servers.iter().for_each(Process::kill);
    lab.down()
}
