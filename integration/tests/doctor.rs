//! `netctl doctor` finds problems of a node, including ports used by other processes.

use std::net::TcpListener;
use std::process::{Command, Output};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::lab::demo::{self, HTTP_PORT};
use integration::lab::{Lab, Spec};
use integration::probe::{self, Transport};
use integration::{binaries, can_make_labs, command, netns, wait};
use serde_json::Value;

/// Time limit for netd to detect a change.
const TIMEOUT: Duration = Duration::from_secs(10);

fn doctor(lab: &Lab, node: &str, args: &[&str]) -> Result<Output> {
    let mut command = Command::new(binaries::find("netctl")?);
    command.arg("--socket").arg(lab.socket(node)).arg("doctor");
    command.args(args).output().context("run netctl")
}

fn findings(lab: &Lab, node: &str) -> Result<Vec<Value>> {
    let output = doctor(lab, node, &["--format", "json"])?;
    let text = String::from_utf8(output.stdout).context("it says text")?;
    let all: Vec<Value> = text
        .lines()
        .map(|line| serde_json::from_str(line).context("a line is an object"))
        .collect::<Result<_>>()?;
    let fails = all.iter().any(|it| it["Verdict"] == "fail");
    ensure!(
        output.status.code() == Some(i32::from(fails)),
        "the exit status says whether something fails: {:?}, {text}",
        output.status
    );
    Ok(all)
}

/// The only finding of a check that is not `ok`.
fn bad(lab: &Lab, node: &str, check: &str) -> Result<Value> {
    let all = findings(lab, node)?;
    let bad = all
        .iter()
        .find(|it| it["Name"] == check && it["Verdict"] != "ok");
    let bad = bad.with_context(|| format!("nothing wrong with {check}: {all:?}"))?;
    ensure!(bad["Advice"] != "", "it says what to do: {bad}");
    Ok(bad.clone())
}

fn run_inside(lab: &Lab, node: &str, program: &str, args: &[&str]) -> Result<()> {
    netns::inside(&lab.namespace(node), || command::run(program, args))??;
    Ok(())
}

#[test]
fn healthy_node_passes_all_checks() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = demo::up(Spec::new(&Spec::unique_name("well"), 2))?;
    let all = findings(&lab, "n1")?;
    let failing: Vec<_> = all.iter().filter(|it| it["Verdict"] == "fail").collect();
    ensure!(failing.is_empty(), "{failing:?}");
    for check in [
        "netd",
        "kernel",
        "bpf-file-system",
        "forwarding",
        "mtu",
        "offloads",
        "underlay",
        "tunnel",
        "firewall",
        "ports",
        "tables",
    ] {
        ensure!(
            all.iter().any(|it| it["Name"] == check),
            "{check} is looked at: {all:?}"
        );
    }
    let n2 = all
        .iter()
        .find(|it| it["Name"] == "underlay" && it["About"] == "n2");
    ensure!(n2.is_some(), "the other node by its name: {all:?}");
    let shown = doctor(&lab, "n1", &["--format", "{{.Name}}={{.Verdict}}"])?;
    let shown = String::from_utf8(shown.stdout)?;
    ensure!(shown.lines().any(|line| line == "mtu=ok"), "{shown}");
    // All tasks are on n1.
    let theirs = findings(&lab, "n2")?;
    let tunnel = theirs.iter().find(|it| it["Name"] == "tunnel");
    let tunnel = tunnel.context("the tunnel is tried")?;
    ensure!(
        tunnel["About"] == "n1" && tunnel["Verdict"] == "ok",
        "{tunnel}"
    );
    ensure!(
        tunnel["Message"].to_string().contains("any size"),
        "{tunnel}"
    );
    // Warnings are printed among many positive findings.
    run_inside(&lab, "n1", "ethtool", &["-K", "eth0", "gro", "off"])?;
    let few = doctor(
        &lab,
        "n1",
        &["--problems", "--format", "{{.Name}}={{.Verdict}}"],
    )?;
    let few = String::from_utf8(few.stdout)?;
    ensure!(few.lines().any(|line| line == "offloads=warn"), "{few}");
    ensure!(!few.contains("=ok"), "only what is wrong: {few}");
    lab.down()
}

#[test]
fn host_problems_are_detected() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = demo::up(Spec::new(&Spec::unique_name("ill"), 2))?;
    let drop = "table inet foreign { chain in { type filter hook input priority 0; \
                policy accept; udp dport 4789 counter drop; }; }";
    run_inside(&lab, "n1", "nft", &[drop])?;
    let found = bad(&lab, "n1", "firewall")?;
    ensure!(found["About"] == "inet foreign in", "{found}");
    run_inside(&lab, "n1", "nft", &["delete table inet foreign"])?;

    let policy = "table inet foreign { chain fw { type filter hook forward priority 0; \
                  policy drop; }; }";
    run_inside(&lab, "n1", "nft", &[policy])?;
    let found = bad(&lab, "n1", "firewall")?;
    ensure!(found["About"] == "inet foreign fw", "{found}");
    run_inside(&lab, "n1", "nft", &["delete table inet foreign"])?;

    // A smaller MTU on the path than at both ends, invisible in addresses and routes. netd's own probes would find that
    // size, and doctor would rightly find the path sound then, so the wire drops them first.
    let probes = "table bridge cloud { chain fw { type filter hook forward priority 0; \
                  udp dport 4789 drop; }; }";
    run_inside(&lab, "wire", "nft", &[probes])?;
    let wire = lab.namespace("wire");
    command::ip_batch(Some(&wire), "link set n2 mtu 1400\n")?;
    let found = bad(&lab, "n1", "underlay")?;
    ensure!(found["About"] == "n2", "{found}");
    ensure!(
        found["Message"]
            .as_str()
            .is_some_and(|it| it.contains("1500")),
        "{found}"
    );
    command::ip_batch(Some(&wire), "link set n2 down\n")?;
    let found = bad(&lab, "n1", "underlay")?;
    ensure!(
        found["Message"]
            .as_str()
            .is_some_and(|it| it.contains("does not answer")),
        "{found}"
    );
    command::ip_batch(Some(&wire), "link set n2 mtu 1500 up\n")?;

    run_inside(
        &lab,
        "n1",
        "ethtool",
        &["-K", "eth0", "gro", "off", "tx", "off"],
    )?;
    let found = bad(&lab, "n1", "offloads")?;
    ensure!(found["About"] == "eth0", "{found}");
    lab.down()
}

#[test]
fn blocked_tunnel_is_reported_with_a_remedy() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = demo::up(Spec::new(&Spec::unique_name("blocked"), 2))?;
    // Block the VXLAN port but not ICMP, like cloud firewalls.
    let wire = "table bridge cloud { chain fw { type filter hook forward priority 0; \
                ip protocol udp udp dport 4789 drop; }; }";
    run_inside(&lab, "wire", "nft", &[wire])?;
    let found = bad(&lab, "n2", "tunnel")?;
    ensure!(
        found["About"] == "n1" && found["Verdict"] == "fail",
        "{found}"
    );
    ensure!(
        found["Advice"].to_string().contains("UDP port 4789"),
        "{found}"
    );
    let all = findings(&lab, "n2")?;
    let underlay = all.iter().find(|it| it["Name"] == "underlay");
    ensure!(underlay.is_some_and(|it| it["Verdict"] == "ok"), "{all:?}");
    run_inside(&lab, "wire", "nft", &["delete table bridge cloud"])?;

    // The firewall of the remote host does not see packets that netd's programs process.
    let closed = "table inet host { chain in { type filter hook input priority 0; \
                  udp dport 4789 drop; }; }";
    run_inside(&lab, "n1", "nft", &[closed])?;
    let found = bad(&lab, "n2", "tunnel")?;
    ensure!(
        found["About"] == "n1" && found["Verdict"] == "warn",
        "{found}"
    );
    lab.down()
}

#[test]
fn port_conflict_is_reported_with_the_process_name() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut lab = demo::up(Spec::new(&Spec::unique_name("taken"), 1))?;
    // The socket is older than the publication, so netd has not reserved the port yet.
    lab.stop("n1")?;
    let mut topology = demo::topology(&lab);
    for port in topology.service.iter_mut().flat_map(|it| &mut it.publish) {
        port.port += 1000;
    }
    let port = HTTP_PORT + 1000;
    let taken = netns::inside(&lab.namespace("n1"), || {
        TcpListener::bind(("0.0.0.0", port))
    })??;
    lab.write_topology(&topology)?;
    lab.start_unready("n1")?;
    let problem = wait::some(TIMEOUT, "the problem is told", || {
        let status = lab.ask("n1", "status").ok()?;
        let problems = status["Problems"].as_array()?;
        problems
            .iter()
            .find(|it| it["Code"] == "port-taken")
            .cloned()
    })?;
    let message = problem["Message"].as_str().unwrap_or_default();
    let pid = format!("(pid {})", std::process::id());
    ensure!(
        message.contains(&pid) && message.contains(&format!("{port}/tcp")),
        "the process and the port are named: {problem}"
    );
    ensure!(problem["Needed"] != "", "{problem}");
    let found = bad(&lab, "n1", "ports")?;
    ensure!(found["Message"] == problem["Message"], "{found}");

    let node = lab.underlay().node(0)[0];
    let ask = || probe::ask(Transport::Tcp, (node, port).into());
    netns::inside(&lab.namespace("client"), ask)?
        .answered()
        .context("the rest works")?;

    drop(taken);
    lab.reload("n1")?;
    wait::until(TIMEOUT, "the problem is gone", || {
        lab.ask("n1", "status")
            .is_ok_and(|status| status["State"] == "ready")
    })?;
    lab.down()
}
