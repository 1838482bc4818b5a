//! Joining through real stores, which run in the client's namespace.

mod server;

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::lab::{Lab, Mode, Spec};
use integration::{can_make_labs, clients, command, wait};

use super::alone;
use server::{Kind, Store};

const LIMIT: Duration = Duration::from_secs(30);

#[test]
fn three_nodes_form_a_cluster_through_each_store() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut kinds = vec![Kind::Etcd, Kind::ZooKeeper];
    match clients::from_conda("consul") {
        Some(program) => kinds.push(Kind::Consul(program)),
        None => integration::report_skip(
            "needs Consul, which setup takes from conda-forge by micromamba",
        ),
    }
    let _alone = alone();
    let lab = Lab::started(Spec {
        mode: Mode::Plain,
        ..Spec::new(&Spec::unique_name("stores"), 3)
    })?;
    let refused = lab.netctl("n1", &["cluster", "init", "--discovery", "http://store"]);
    fails_with(refused, "begins with consul://")?;
    let first = Store::new(&lab, Kind::Etcd).url();
    lab.netctl("n1", &["cluster", "init", "--discovery", &first])?;
    for kind in kinds {
        let mut store = Store::new(&lab, kind);
        let url = store.url();
        if url != first {
            lab.netctl("n1", &["cluster", "update", "--discovery", &url])?;
        }
        form(&lab, &mut store).context(url.clone())?;
        outlive(&lab, &mut store).context(url.clone())?;
        shrink(&lab, &store).context(url)?;
    }
    let file = lab.file("managers");
    fs::write(&file, format!("{}\n{}\n", lab.vtep("n3")?, lab.vtep("n1")?))?;
    join(&lab, "n2", "worker", &format!("file:{}", file.display()))?;
    join(&lab, "n3", "worker", &format!("dns:{}", lab.vtep("n1")?))?;
    lab.down()
}

/// Joins n2 as a manager and n3 as a worker, to a cluster of n1 whose store is down at first.
fn form(lab: &Lab, store: &mut Store<'_>) -> Result<()> {
    let url = store.url();
    fails_with(join(lab, "n2", "manager", &url), "Connection refused")?;
    store.start()?;
    lists(store, "managers", &["n1"])?;
    let empty = format!("{url}/other");
    fails_with(join(lab, "n2", "manager", &empty), "lists no manager")?;
    ensure!(lab.ask("n2", "cluster")?["State"] == "inactive");
    if matches!(store.kind, Kind::Consul(_)) {
        store.add_stale("other/managers", 2)?;
        fails_with(join(lab, "n2", "manager", &empty), "(2 listed; ")?;
        store.add_stale("managers", 300)?;
    }
    join(lab, "n2", "manager", &url)?;
    let (host, token) = (
        format!("unix://{}", lab.socket("n3").display()),
        token(lab, "worker")?,
    );
    command::run(
        "docker",
        &["-H", &host, "swarm", "join", "--token", &token, &url],
    )?;
    lists(store, "managers", &["n1", "n2"])?;
    let nodes = lab.netctl("n1", &["node", "ls", "-q"])?;
    ensure!(nodes.lines().count() == 3, "{nodes}");
    lab.netctl("n1", &["node", "promote", "n3"])?;
    lists(store, "managers", &["n1", "n2", "n3"])?;
    has_no_secret(lab, store)
}

fn has_no_secret(lab: &Lab, store: &Store<'_>) -> Result<()> {
    let content = store.content()?;
    ensure!(content.contains(&format!("{}:2377", lab.vtep("n3")?)));
    let state = &lab.document().node("n1").context("n1")?.data_dir;
    let keys = fs::read_to_string(state.join("cluster/gossip.key"))?;
    let all = [keys, token(lab, "worker")?, token(lab, "manager")?].join(" ");
    let secrets = all.split([' ', '\n', '-']).filter(|it| it.len() > 20);
    for secret in secrets {
        ensure!(!content.contains(secret), "the store has {secret}");
    }
    Ok(())
}

/// Kills the store, and starts it again without its data.
fn outlive(lab: &Lab, store: &mut Store<'_>) -> Result<()> {
    let warnings = || -> Result<usize> {
        let log = fs::read_to_string(lab.log("n2"))?;
        Ok(log.matches("cannot join through the store").count())
    };
    let before = warnings()?;
    store.kill();
    wait::until(LIMIT, "n2 shows the loss", || shows_problem(lab, "n2"))?;
    ensure!(lab.ask("n2", "status")?["State"] == "ready");
    lab.netctl("n2", &["network", "create", "meanwhile"])?;
    lab.netctl("n3", &["network", "rm", "meanwhile"])?;
    store.start()?;
    lists(store, "managers", &["n1", "n2", "n3"])?;
    wait::until(LIMIT, "n2 shows no problem", || !shows_problem(lab, "n2"))?;
    ensure!(warnings()? == before + 1);
    Ok(())
}

/// Leaves n1 alone in its cluster.
fn shrink(lab: &Lab, store: &Store<'_>) -> Result<()> {
    lab.netctl("n3", &["cluster", "leave", "--force"])?;
    lists(store, "managers", &["n1", "n2"])?;
    for node in ["n3", "n2"] {
        let demoted = || lab.netctl("n1", &["node", "demote", node]).is_ok();
        wait::until(LIMIT, "the demotion is accepted", demoted)?;
    }
    lists(store, "managers", &["n1"])?;
    lab.netctl("n2", &["cluster", "leave", "--force"])?;
    for node in ["n3", "n2"] {
        let removed = || lab.netctl("n1", &["node", "rm", "--force", node]).is_ok();
        wait::until(LIMIT, "the node is removed", removed)?;
    }
    Ok(())
}

#[test]
fn gossip_mode_finds_members_through_a_store() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut spec = Spec::new(&Spec::unique_name("gstore"), 2).with_gossip();
    let url = Kind::Etcd.url(spec.underlay().client()[0]);
    for node in spec.node_names() {
        spec.node_args
            .insert(node, vec!["--discovery".to_owned(), url.clone()]);
    }
    let lab = Lab::started(spec)?;
    wait::until(LIMIT, "n1 shows the problem", || shows_problem(&lab, "n1"))?;
    let mut store = Store::new(&lab, Kind::Etcd);
    store.start()?;
    lists(&store, "members", &["n1", "n2"])?;
    wait::until(LIMIT, "n1 knows n2", || {
        let members = lab.ask("n1", "members").unwrap_or_default();
        let mut members = members.as_array().into_iter().flatten();
        members.any(|it| it["Name"] == "n2" && it["State"] == "alive")
    })?;
    lab.netctl("n2", &["member", "leave"])?;
    lists(&store, "members", &["n1"])?;
    drop(store);
    lab.down()
}

fn token(lab: &Lab, role: &str) -> Result<String> {
    let token = lab.netctl("n1", &["cluster", "token", role, "-q"])?;
    Ok(token.trim().to_owned())
}

fn join(lab: &Lab, node: &str, role: &str, source: &str) -> Result<String> {
    lab.netctl(
        node,
        &["cluster", "join", "--token", &token(lab, role)?, source],
    )
}

fn fails_with(result: Result<String>, text: &str) -> Result<()> {
    let error = format!("{:#}", result.err().context("the command has succeeded")?);
    ensure!(error.contains(text), "{error}");
    Ok(())
}

/// Waits until exactly these nodes are registered, for less time than an entry takes to expire.
fn lists(store: &Store<'_>, group: &str, nodes: &[&str]) -> Result<()> {
    let is_listed = || store.nodes(group).is_ok_and(|it| it == nodes);
    wait::until(
        LIMIT * 2 / 3,
        &format!("the store lists {nodes:?}"),
        is_listed,
    )
    .with_context(|| format!("{:?}", store.nodes(group)))
}

fn shows_problem(lab: &Lab, node: &str) -> bool {
    let status = lab.ask(node, "status").unwrap_or_default();
    let mut problems = status["Problems"].as_array().into_iter().flatten();
    problems.any(|it| it["Code"] == "store")
}
