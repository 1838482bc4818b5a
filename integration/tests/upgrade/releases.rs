//! Upgrade of a cluster from the release before, node by node and partly back, while clients and
//! commands go on.

use std::collections::BTreeSet;
use std::env;
use std::fs;
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use formats::Format;
use integration::capture::Capture;
use integration::lab::{Lab, Spec, TIMEOUT};
use integration::load::{self, Plan, Running};
use integration::{can_make_labs, command, image, netns, wait};

use crate::cluster::run_in;
use crate::cluster::writes::Writes;

/// Directory with a build of the release before; `cargo xtask test upgrade` makes it.
const VARIABLE: &str = "NETD_TEST_EARLIER";

const MANAGERS: [&str; 3] = ["n1", "n2", "n3"];

/// Part of each answer of the service on the encrypted network.
const MARKER: &str = "confidential";

/// The commit of the release before.
const COMMIT: &str = "04d2cbe4";

/// `release N` writes the files of a stack whose service has a relative directory and a port.
const STACK: &str = r#"
    release() { echo "services: {wiki: {image: 'shop:1', command: sleep 1d, stop_signal: KILL, environment: [RELEASE=$1],
        volumes: ['./pages:/data'], ports: ['8090:80']}}" >wiki.yaml; }
    wiki() { netctl service inspect --format "$1" wiki_wiki; }
    "#;

/// With containers of a service on an encrypted network, a standalone container on each node, a service
/// with a named volume and one that its image declares, and a stack with a tie and two releases.
#[test]
fn rolling_upgrade_from_04d2cbe4() -> Result<()> {
    let Some(mut lab) = old_cluster()? else {
        return Ok(());
    };
    start_containers(&lab)?;
    start_database(&lab)?;
    start_stack(&lab)?;
    let namespace = lab.attach("n2", "app", "debug")?.namespace;
    let lookup = ["+short", "@127.0.0.11", "vault", "A"];
    let vip = wait::some(TIMEOUT, "vault has an address", || {
        let answer = command::run_inside(&namespace, "dig", &lookup).ok()?;
        answer.trim().parse().ok()
    })?;
    let capture = Capture::start(&lab, MARKER)?;
    let clients = clients(&namespace, SocketAddr::new(vip, 8080))?;
    let before = containers(&lab)?;

    upgrade_under_load(&mut lab)?;

    stop(clients)?;
    let frames = capture.stop()?;
    ensure!(frames.all > 200 && frames.marked == 0, "{frames:?}");
    let after = containers(&lab)?;
    ensure!(after == before, "{before:?} became {after:?}");
    check_stack(&lab)?;
    // Both volumes move with their files.
    let update = "service update --constraint-rm node.hostname==n5 db";
    lab.netctl("n1", &update.split(' ').collect::<Vec<_>>())?;
    lab.netctl("n1", &["volume", "move", "rows", "n4"])?;
    wait_starts(&lab, "n4", "n5\nn4\n")?;
    // The new release ends the containers of the old one, and starts others from its images.
    for node in lab.nodes() {
        lab.netctl(&node, &["container", "rm", "--force", "box"])?;
        let read = [
            "run",
            "--rm",
            "-v",
            "data:/data",
            "shop:1",
            "cat",
            "/data/starts",
        ];
        let starts = lab.netctl(&node, &read)?;
        ensure!(starts == "started\n", "{node}: {starts}");
    }
    let update = ["service", "update", "--force", "--update-parallelism", "0"];
    lab.netctl("n1", &[&update[..], &["vault"]].concat())?;
    stop(self::clients(&namespace, SocketAddr::new(vip, 8080))?)?;
    lab.down()
}

/// Starts a task on n5 that notes each start in the volume of its image, and copies that to `rows`.
fn start_database(lab: &Lab) -> Result<()> {
    let archive = lab.file("db.tar");
    image::write_with_volume("db:1", &archive, Path::new("/usr/bin/flock"), "/db")?;
    lab.netctl("n1", &["image", "load", &archive.to_string_lossy()])?;
    let create = "service create --name db --constraint node.hostname==n5 --env NODE={{.Node.Hostname}} \
                  --mount source=rows,target=/data --stop-signal KILL --update-monitor 100ms --image db:1 sh -c";
    let script = "echo $NODE >>/db/starts; cp /db/starts /data/; exec sleep 10000";
    lab.netctl("n1", &create.split(' ').chain([script]).collect::<Vec<_>>())?;
    wait_starts(lab, "n5", "n5\n")
}

/// Deploys two releases with the netctl of the release before, and restricts the port in between.
fn start_stack(lab: &Lab) -> Result<()> {
    let netctl = old_netd()
        .context("no earlier build")?
        .with_file_name("netctl");
    let script = r"
        release 1; $earlier stack deploy --data-dirs node -c wiki.yaml wiki
        $earlier service update --publish-add published=8090,target=80,from=192.0.2.0/24 wiki_wiki
        release 2; $earlier stack deploy -c wiki.yaml wiki";
    run_in(
        lab,
        &format!("{STACK} earlier={}{script}", netctl.display()),
    )
    .map(drop)
}

/// The stack still has its tie, its earlier release, and the rule of its port.
fn check_stack(lab: &Lab) -> Result<()> {
    let script = r#"
        soon eval '[ "$(wiki "{{len .Spec.Task.Placement.Constraints}}")" = 0 ]'
        [ "$(wiki '{{range .Ties}}{{.Node}}{{end}}')" = n1 ]
        netctl stack diff -c wiki.yaml wiki >changes; not grep -q wiki_wiki changes
        netctl stack rollback wiki; wiki '{{json .Spec.Task.Environment}}' | grep RELEASE=1
        netctl stack rm wiki; netctl port ls | grep '^8090/tcp.*192.0.2.0/24'
        NETCTL_SOCKET=$PWD/n2.sock netctl stack deploy -c wiki.yaml wiki
        netctl service ps --format '{{.Node}}' wiki_wiki | grep -x n1"#;
    run_in(lab, &format!("{STACK}{script}")).map(drop)
}

fn start_containers(lab: &Lab) -> Result<()> {
    let archive = lab.file("shop.tar");
    image::write_server("shop:1", &archive)?;
    let script = "echo started | tee -a /data/starts; exec sleep 10000";
    for node in lab.nodes() {
        lab.netctl(&node, &["image", "load", &archive.to_string_lossy()])?;
        let run = "run -d --name box --restart always -v data:/data shop:1 sh -c";
        lab.netctl(&node, &run.split(' ').chain([script]).collect::<Vec<_>>())?;
    }
    let service = format!(
        "service create --name vault --mode global --network app --env TASK={MARKER} --env NODE=any \
         --image shop:1 netd-lab serve"
    );
    for line in ["network create --attachable --encrypted app", &service] {
        lab.netctl("n1", &line.split(' ').collect::<Vec<_>>())?;
    }
    lab.wait_tasks("vault", 5)
}

fn wait_starts(lab: &Lab, node: &str, expected: &str) -> Result<()> {
    let starts = || fs::read_to_string(lab.volume_files(node, "rows").join("starts"));
    let what = format!("the volume on {node} has {expected:?}");
    wait::until(TIMEOUT, &what, || starts().is_ok_and(|it| it == expected))
        .with_context(|| format!("{:?}", starts()))
}

/// For each node: the start time of its standalone container's process, and that container's log.
fn containers(lab: &Lab) -> Result<Vec<String>> {
    let describe = |node: &String| {
        let start = ["exec", "box", "cut", "-d", " ", "-f", "22", "/proc/1/stat"];
        Ok(lab.netctl(node, &start)? + &lab.netctl(node, &["container", "logs", "box"])?)
    };
    lab.nodes().iter().map(describe).collect()
}

fn old_netd() -> Option<PathBuf> {
    let builds = env::var_os(VARIABLE)?;
    let build = Path::new(&builds).join(COMMIT);
    Some(build.join("target/debug/netd")).filter(|it| it.is_file())
}

/// Three managers and two workers of the release before; `None` if the test is skipped.
fn old_cluster() -> Result<Option<Lab>> {
    if old_netd().is_none() {
        let reason = "needs the programs of an earlier release: `cargo xtask test upgrade`";
        integration::report_skip(reason);
        return Ok(None);
    }
    let spec = Spec::new(&Spec::unique_name("releases"), 5).with_managers(3);
    let start = || Lab::started_by(spec, old_netd());
    can_make_labs().then(start).transpose()
}

/// Checks that the upgrade fails no request, replaces no task and loses no write.
fn upgrade_under_load(lab: &mut Lab) -> Result<()> {
    lab.serve_web(6, &[])?;
    lab.wait_tasks("web", 6)?;
    let tasks = running_tasks(lab)?;
    let published = SocketAddr::new(lab.vtep("n5")?, 8080);
    // The bypass has to outlast the upgrade: the firewall denies by default, and has no rule for the published port.
    lab.netctl("n1", &["port", "firewall", "bypass", "8080"])?;
    let nodes = lab
        .nodes()
        .into_iter()
        .map(|node| Ok(lab.vtep(&node)?.to_string()));
    let nodes = nodes.collect::<Result<Vec<_>>>()?.join(", ");
    let rules = format!(
        "table ip own {{ chain rules {{ type filter hook input priority 0; policy drop; \
         ct state established,related accept; iifname != eth0 accept; ip saddr {{ {nodes} }} accept; }}; }}"
    );
    command::run_inside(&lab.namespace("n5"), "nft", &[&rules])?;
    let wait_for_bypass = |lab: &Lab| {
        wait::until(TIMEOUT, "n5 has the record of bypasses", || {
            let doctor = lab.ask("n5", "doctor");
            doctor.is_ok_and(|findings| findings.to_string().contains("web bypasses nftables"))
        })
    };
    wait_for_bypass(lab)?;
    let clients = clients(&lab.namespace("client"), published)?;
    let writes = Writes::during(lab, &MANAGERS, upgrade)?;
    wait_for_bypass(lab)?;
    stop(clients)?;
    lab.netctl("n1", &["port", "firewall", "obey", "8080"])?;
    let fetch = [
        "--silent",
        "--noproxy",
        "*",
        "--max-time",
        "1",
        &published.to_string(),
    ];
    wait::until(TIMEOUT, "the firewall of n5 refuses the client", || {
        command::run_inside(&lab.namespace("client"), "curl", &fetch).is_err()
            && lab
                .ask("n5", "status")
                .is_ok_and(|status| status["Firewall"]["Refused"][0]["Port"] == "8080/tcp")
    })?;
    let now = running_tasks(lab)?;
    let history = || lab.netctl("n2", &["service", "ps", "web"]);
    ensure!(now == tasks, "tasks were replaced: {}", history()?);
    // After this read, the manager's own copy is current.
    lab.netctl("n2", &["secret", "ls"])?;
    writes.check(lab, "n2")
}

/// Upgrades all nodes, and two of them back in between.
fn upgrade(lab: &mut Lab) -> Result<()> {
    let old = old_netd();
    let steps = [
        ("n4", &None),
        ("n2", &None),
        ("n1", &None),
        ("n1", &old),
        ("n4", &old),
        ("n4", &None),
        ("n1", &None),
        ("n5", &None),
    ];
    let [floor, newest] = [Format::FLOOR, Format::NEWEST].map(|known| u64::from(known.number()));
    for (node, netd) in steps {
        lab.stop(node)?;
        start(lab, node, netd).with_context(|| format!("start {node} as {netd:?}"))?;
        ensure!(format(lab, "n2")? == floor, "raised early");
    }
    let inspected = lab.netctl("n2", &["cluster", "inspect"])?;
    let last = format!("n3 ({})", Format::FLOOR_RELEASE);
    ensure!(inspected.contains(&last), "{inspected}");
    lab.stop("n3")?;
    start(lab, "n3", &None)?;
    wait::until(Duration::from_secs(20), "the format is raised", || {
        let is_raised = |node: &&str| format(lab, node).is_ok_and(|format| format == newest);
        MANAGERS.iter().all(is_raised)
    })
}

/// Starts a client with new connections, and one that keeps its connections.
fn clients(namespace: &str, target: SocketAddr) -> Result<Vec<Running>> {
    let start = |mode| {
        let running = netns::inside(namespace, || load::start(&Plan::background(mode, target)))?;
        running.wait_for_more(50)?;
        Ok(running)
    };
    [load::Mode::Crr, load::Mode::Rr]
        .map(start)
        .into_iter()
        .collect()
}

fn stop(clients: Vec<Running>) -> Result<()> {
    for running in clients {
        running.wait_for_more(10)?;
        let report = running.stop()?;
        ensure!(report.errors == 0, "{:?}", report.error_kinds);
        writeln!(
            io::stdout(),
            "{} requests, longest time without an answer {:.0} ms",
            report.operations,
            report.longest_gap_ms
        )?;
    }
    Ok(())
}

fn start(lab: &mut Lab, node: &str, netd: &Option<PathBuf>) -> Result<()> {
    lab.use_netd(netd.clone());
    lab.start(node)?;
    lab.wait_managers(3)
}

/// The format of a manager's cluster.
pub(super) fn format(lab: &Lab, node: &str) -> Result<u64> {
    let membership = lab.ask(node, "cluster")?;
    membership["Cluster"]["Format"]
        .as_u64()
        .with_context(|| format!("no format in {membership}"))
}

fn running_tasks(lab: &Lab) -> Result<BTreeSet<String>> {
    let mut tasks = Vec::new();
    for service in ["web", "vault", "db", "wiki_wiki"] {
        tasks.extend(lab.running_tasks(service)?);
    }
    Ok(tasks.iter().map(|task| task["ID"].to_string()).collect())
}
