//! Nodes whose local subnets overlap with the cluster's default subnets, and similar host names.

use anyhow::{Context, Result, ensure};
use integration::lab::{Lab, Mode, Spec};
use integration::process::Process;
use integration::{binaries, can_make_labs, command, wait};

use super::{PORT, REPLACED, alone};

/// Addresses of the nodes: two sites with similar subnets.
const ADDRESSES: [(&str, &str); 3] = [
    ("n1", "10.0.0.11"),
    ("n2", "10.0.1.11"),
    ("n3", "10.0.1.12"),
];

/// Configures the nodes in two subnets with a route between them, and a client beside them.
fn settle(lab: &Lab) -> Result<()> {
    for (member, address) in ADDRESSES.into_iter().chain([("client", "10.0.0.100")]) {
        let other = if address.starts_with("10.0.0.") {
            "10.0.1.0/24"
        } else {
            "10.0.0.0/24"
        };
        let batch =
            format!("addr add {address}/24 dev eth0\nroute add {other} dev eth0 src {address}\n");
        command::ip_batch(Some(&lab.namespace(member)), &batch)?;
    }
    // The default subnets of clusters.
    let route = "route add 10.201.0.0/16 via 10.0.0.100\n";
    command::ip_batch(Some(&lab.namespace("n1")), route)?;
    Ok(())
}

/// Starts a node's netd with another host name.
fn start_as(lab: &mut Lab, node: &str, host: &str) -> Result<Process> {
    lab.kill(node)?;
    let entry = lab.document().node(node).context("a node")?;
    let namespace = entry.namespace.as_str();
    let state = entry.data_dir.display().to_string();
    let socket = entry.socket.display().to_string();
    let args = [
        ("--node", host),
        ("--instance", namespace),
        ("--state-dir", state.as_str()),
        ("--socket", socket.as_str()),
    ];
    let args: Vec<String> = args
        .iter()
        .flat_map(|(flag, it)| [*flag, *it])
        .map(Into::into)
        .collect();
    let log = lab.log(node);
    let netd = binaries::find("netd")?;
    let process = Process::spawn_inside(namespace, &netd, &args, &log, namespace)?;
    let status = || lab.netctl(node, &["status"]).is_ok();
    wait::until(REPLACED, "it answers", status)?;
    Ok(process)
}

fn answers(lab: &Lab, address: &str) -> bool {
    let url = format!("http://{address}:{PORT}/");
    let args = ["--silent", "--fail", "--max-time", "2", &url];
    command::run_inside(&lab.namespace("client"), "curl", &args).is_ok()
}

fn all_answer(lab: &Lab) -> Result<()> {
    for (node, address) in ADDRESSES {
        wait::until(REPLACED, &format!("{node} answers"), || {
            answers(lab, address)
        })?;
    }
    Ok(())
}

/// The subnets of the ingress network.
fn ingress(lab: &Lab) -> Result<String> {
    let subnets = [
        "network",
        "inspect",
        "--format",
        "{{json .Subnets}}",
        "ingress",
    ];
    lab.netctl("n1", &subnets)
}

#[test]
fn cluster_avoids_local_subnets_and_can_change_its_own() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = Lab::started(Spec {
        mode: Mode::Plain,
        ..Spec::new(&Spec::unique_name("site"), 3)
    })?;
    settle(&lab)?;
    let paired = start_as(&mut lab, "n3", "n1")?;
    let [first, others @ ..] = ADDRESSES;
    lab.netctl("n1", &["cluster", "init", "--advertise-addr", first.1])?;
    let token = lab.netctl("n1", &["cluster", "token", "worker", "-q"])?;
    for (node, address) in others {
        let join = [
            "cluster",
            "join",
            "--advertise-addr",
            address,
            "--token",
            token.trim(),
            first.1,
        ];
        lab.netctl(node, &join)?;
    }
    let server = binaries::find("netd-lab")?.display().to_string();
    let service = [
        "service",
        "create",
        "--on-host",
        "--name",
        "web",
        "--mode",
        "global",
        "--publish",
        "8080:8080",
        "--env",
        "TASK={{.Task.Name}}",
        "--env",
        "NODE={{.Node.Hostname}}",
    ];
    lab.netctl("n1", &[&service[..], &[server.as_str(), "serve"]].concat())?;
    all_answer(&lab)?;
    ensure!(
        ingress(&lab)?.contains("10.202.0.0/16"),
        "{}",
        ingress(&lab)?
    );
    let nodes = lab.netctl("n1", &["node", "ls"])?;
    ensure!(
        nodes.contains("n1-2"),
        "both nodes called n1 have a name:\n{nodes}"
    );

    let create = |subnet| ["network", "create", "--subnet", subnet, "app"];
    let refused = lab
        .netctl("n1", &create("10.0.1.0/24"))
        .err()
        .context("nodes use it")?;
    let refused = format!("{refused:#}");
    ensure!(
        refused.contains("overlaps") && refused.contains("which node n"),
        "{refused}"
    );

    lab.netctl(
        "n1",
        &["network", "update", "ingress", "--subnet", "10.77.0.0/24"],
    )?;
    all_answer(&lab)?;
    ensure!(ingress(&lab)?.contains("10.77.0.0/24"));
    let tasks = lab.ask("n1", "tasks")?;
    let tasks = tasks.as_array().context("a list")?;
    ensure!(tasks.len() == 3, "none was started anew: {tasks:?}");
    ensure!(
        tasks
            .iter()
            .all(|it| it["Networks"].to_string().contains("10.77.0."))
    );
    ensure!(paired.terminate(wait::scaled(REPLACED)));
    lab.down()
}
