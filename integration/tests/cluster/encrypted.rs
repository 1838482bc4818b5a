//! Encrypted networks: what nodes send to each other, captured on the switch between them.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use crate::encapsulation::{by_device, has_bypassed_device};
use anyhow::{Context, Result, anyhow, ensure};
use integration::capture::{Capture, Frames};
use integration::lab::{Family, Lab, Mode, Spec};
use integration::load::{self, Plan, Running};
use integration::process::{self, Process};
use integration::{binaries, can_make_labs, command, netns, probe, wait};

use super::{PORT, REPLACED, all_answer, alone, busy};

/// A host firewall that has no rule for VXLAN.
const WITHOUT_VXLAN: &str = "table inet closed { chain input { type filter hook input priority 0; iifname != lo udp dport 4789 drop; }; }";

mod matrix;
mod paths;
mod public;

/// Part of each answer of the demo's server.
const MARKER: &str = " sees ";
/// Time limit for all nodes to switch a network.
const SWITCHED: Duration = Duration::from_secs(20);
/// Duration of a capture under load.
const WATCH: Duration = Duration::from_secs(1);

fn three(prefix: &str) -> Result<Lab> {
    Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name(prefix), 3)
    })
}

/// Frames between nodes during [`WATCH`].
fn frames(lab: &Lab) -> Result<Frames> {
    let capture = Capture::start(lab, MARKER)?;
    std::thread::sleep(WATCH);
    capture.stop()
}

fn is_readable(lab: &Lab) -> bool {
    frames(lab).is_ok_and(|it| it.marked > 0)
}

/// Waits until no answer is readable between nodes, while there are answers.
fn wait_unreadable(lab: &Lab) -> Result<()> {
    wait::until(SWITCHED, "nothing is readable between nodes", || {
        frames(lab).is_ok_and(|it| it.all > 0 && it.marked == 0)
    })
}

/// Starts clients inside a namespace that use the service `web` by its VIPs: connections, and packets larger than the
/// network's.
fn clients(namespace: &str) -> Result<Vec<Running>> {
    let vip =
        |family| matrix::resolve(namespace, "web", family).map(|it| SocketAddr::new(it, PORT));
    let (v4, v6) = (vip(Family::V4)?, vip(Family::V6)?);
    let plans = [
        Plan::background(load::Mode::Crr, v4),
        Plan::background(load::Mode::Stream, v6),
        Plan {
            size: 3000,
            ..Plan::background(load::Mode::Udp, v4)
        },
    ];
    let mut all = Vec::new();
    for plan in plans {
        let running = netns::inside(namespace, || load::start(&plan))?;
        running.wait_for_more(20)?;
        all.push(running);
    }
    Ok(all)
}

/// Has all nodes replace their keys, and waits for that of n2.
fn rotate(lab: &Lab) -> Result<()> {
    let key = || fs::read(lab.file("n2/tunnel.key")).ok();
    let before = key();
    lab.netctl("n1", &["key", "rotate"])?;
    wait::until(SWITCHED, "n2 has another key", || key() != before)
}

/// The processes of n2 that encrypt.
fn tunnels(lab: &Lab) -> Result<Vec<Process>> {
    let inside = process::inside(&lab.namespace("n2"))?.into_iter();
    let marked = inside.map(|it| Process {
        marker: "\0tunnel\0".to_owned(),
        ..it
    });
    Ok(marked.filter(Process::is_alive).collect())
}

fn tunnel(lab: &Lab) -> Result<Process> {
    let [tunnel] = <[Process; 1]>::try_from(tunnels(lab)?)
        .map_err(|all| anyhow!("{} processes encrypt", all.len()))?;
    Ok(tunnel)
}

#[test]
fn encrypted_network_is_unreadable_and_switched_without_loss() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = three("crypt")?;
    let create = ["network", "create", "--attachable", "--ipv6", "--encrypted"];
    lab.netctl("n1", &[&create[..], &["app"]].concat())?;
    // The first packets of a network are encrypted, too.
    let capture = Capture::start(&lab, MARKER)?;
    lab.serve_web(3, &["--network", "app"])?;
    let namespace = lab.attach("n1", "app", "debug")?.namespace;
    let clients = clients(&namespace)?;
    clients[0].wait_for_more(200)?;
    let frames = capture.stop()?;
    ensure!(frames.all > 200 && frames.marked == 0, "{frames:?}");

    // The status of the tunnel is read once a second.
    let mut state = String::new();
    wait::until(SWITCHED, "both peers have keys", || {
        state = lab
            .netctl("n1", &["network", "inspect", "app"])
            .unwrap_or_default();
        state.matches("keys from").count() == 2
    })?;
    ensure!(lab.ask("n1", "networks/app")?["Mtu"] == 1370, "{state}");
    lab.netctl("n1", &["network", "update", "app", "--encrypted=false"])?;
    wait::until(SWITCHED, "answers are readable", || is_readable(&lab))?;
    lab.netctl("n1", &["network", "update", "app", "--encrypted"])?;
    wait_unreadable(&lab)?;
    clients
        .into_iter()
        .try_for_each(Running::stop_without_errors)?;
    lab.down()
}

/// Without tasks, so that it is quick on an emulated kernel: `cargo xtask test --vm encrypted`.
#[test]
fn encrypted_by_the_kernel_if_it_can() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("kernel"), 2)
    })?;
    for node in lab.nodes() {
        command::run_inside(&lab.namespace(&node), "nft", &[WITHOUT_VXLAN])?;
    }
    let create = [
        "network",
        "create",
        "--attachable",
        "--encrypted",
        "--ipv6",
        "app",
    ];
    lab.netctl("n1", &create)?;
    let client = lab.attach("n1", "app", "client")?;
    let server = lab.attach("n2", "app", "server")?;
    let program = binaries::find("netd-lab")?;
    let words = ["serve", "--task", "server", "--node", "n2"].map(str::to_owned);
    let log = lab.file("server.log");
    let serving = Process::spawn_inside(&server.namespace, &program, &words, &log, "serve")?;
    let capture = Capture::start(&lab, MARKER)?;
    let target = SocketAddr::new(server.address, PORT);
    let connect = || TcpStream::connect_timeout(&target, Duration::from_secs(1)).is_ok();
    netns::inside(&client.namespace, || {
        wait::until(SWITCHED, "the server answers", connect)
    })??;
    let plan = Plan::background(load::Mode::Crr, target);
    let clients = netns::inside(&client.namespace, || load::start(&plan))?;
    clients.wait_for_more(100)?;
    rotate(&lab)?;
    clients.wait_for_more(100)?;
    clients.stop_without_errors()?;
    let frames = capture.stop()?;
    ensure!(frames.all > 100 && frames.marked == 0, "{frames:?}");

    // Before Linux 6.3 the VXLAN device receives IPv4.
    let text = command::run_inside(
        &server.namespace,
        "ip",
        &["-6", "-brief", "addr", "show", "eth0", "scope", "global"],
    )?;
    let v6 = text
        .split([' ', '/'])
        .find_map(|it| it.parse().ok())
        .context(text)?;
    let before = by_device(&lab, "n1")?;
    netns::inside(&client.namespace, || {
        probe::download(SocketAddr::new(v6, PORT), 1_000_000)
    })??;
    has_bypassed_device(&lab, "n1", before)?;
    lab.stop("n1")?;
    netns::inside(&client.namespace, || probe::download(target, 1_000_000))??;
    lab.start("n1")?;
    serving.kill();

    let is_in_kernel = Path::new("/sys/module/wireguard").exists();
    let expected = if is_in_kernel { "kernel" } else { "netd" };
    // netd looks at the tunnel once a second.
    wait::until(SWITCHED, "status shows the session", || {
        lab.ask("n1", "status").is_ok_and(|status| {
            let encryption = &status["Encryption"];
            let peer = &encryption["Peers"][0];
            let has_session = peer["Node"] == "n2" && peer["HandshakeSeconds"].is_u64();
            has_session
                && encryption["Implementation"] == expected
                && peer["Implementation"] == expected
                && peer["KeySeconds"].is_u64()
        })
    })?;
    drops_without_the_device(lab, &client.namespace, target)
}

fn drops_without_the_device(mut lab: Lab, client: &str, target: SocketAddr) -> Result<()> {
    let (node, before) = (lab.namespace("n1"), lab.drops("n1", "no-tunnel")?);
    lab.kill("n1")?;
    let device = dataplane::EncryptedDevice::name(&node);
    command::ip_batch(Some(&node), &format!("link del {device}\n"))?;
    let capture = Capture::start(&lab, MARKER)?;
    netns::inside(client, || probe::send(None, target, MARKER.as_bytes()))??;
    lab.start("n1")?;
    assert_eq!(capture.stop()?.marked, 0);
    wait::until(SWITCHED, "the packet is counted", || {
        lab.drops("n1", "no-tunnel").is_ok_and(|it| it > before)
    })?;
    lab.down()
}

#[test]
fn encrypted_cluster_survives_restarts_and_new_keys() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = three("mesh")?;
    lab.serve_web(3, &[])?;
    let clients = busy(&lab, "n2")?;
    ensure!(is_readable(&lab), "published ports are not encrypted yet");
    lab.netctl("n1", &["cluster", "update", "--encrypted"])?;
    wait_unreadable(&lab)?;
    all_answer(&lab)?;

    let capture = Capture::start(&lab, MARKER)?;
    rotate(&lab)?;
    clients.wait_for_more(100)?;
    lab.kill("n2")?;
    clients.wait_for_more(100)?;
    lab.start("n2")?;
    clients.wait_for_more(100)?;

    if Path::new("/sys/module/wireguard").exists() {
        // The rest is about the process that encrypts where the kernel does not.
        clients.stop_without_errors()?;
        return lab.down();
    }
    // Another file is like another release.
    let release = lab.file("release");
    fs::create_dir(&release)?;
    for name in ["netd", "netd-shim"] {
        fs::copy(binaries::find(name)?, release.join(name))?;
    }
    let before = tunnel(&lab)?;
    lab.use_netd(Some(release.join("netd")));
    lab.kill("n2")?;
    lab.start("n2")?;
    wait::until(SWITCHED, "another process encrypts", || {
        tunnel(&lab).is_ok_and(|it| it.pid != before.pid)
    })?;
    clients.wait_for_more(100)?;

    tunnel(&lab)?.kill();
    clients.wait_for_more(100)?;
    let frames = capture.stop()?;
    ensure!(frames.all > 0 && frames.marked == 0, "{frames:?}");
    clients.stop_without_errors()?;

    lab.kill("n2")?;
    let is_down = || {
        lab.netctl("n1", &["node", "ls"])
            .is_ok_and(|it| it.contains("down"))
    };
    wait::until(Duration::from_secs(40), "n2 is down", is_down)?;
    let decrypt = |lab: &Lab| lab.netctl("n1", &["cluster", "update", "--encrypted=false"]);
    let refusal = format!("{:#}", decrypt(&lab).unwrap_err());
    ensure!(refusal.contains("node n2 is down"), "{refusal}");
    lab.start("n2")?;
    wait::until(Duration::from_secs(40), "n2 is back", || {
        decrypt(&lab).is_ok()
    })?;
    wait::until(SWITCHED, "the process has ended", || {
        tunnels(&lab).is_ok_and(|it| it.is_empty())
    })?;
    lab.down()
}
