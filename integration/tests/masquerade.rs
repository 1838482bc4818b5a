//! Masquerading in eBPF.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use integration::lab::demo::{self, HTTP_PORT, PROBE};
use integration::lab::{Lab, Spec, Uplink};
use integration::probe::{self, PersistentConnection, Transport};
use integration::serve::PORT;
use integration::{can_make_labs, command, netns, wait};

use crate::encapsulation::ip;

const EBPF: &str = "--masquerade=ebpf";
const TIMEOUT: Duration = Duration::from_secs(40);

/// The demo on one node that does not forward, with servers on its link and behind the router.
fn up(name: &str, args: &[&str]) -> Result<Lab> {
    let mut lab = demo::prepare(Spec::new(&Spec::unique_name(name), 1).with_outsiders())?;
    run(&lab, "n1", "echo 0 >/proc/sys/net/ipv4/ip_forward")?;
    for member in ["client", "jumbo"] {
        lab.serve_in(member, member, "elsewhere")?;
    }
    lab.set_args("n1", args);
    lab.start_all()?;
    Ok(lab)
}

fn run(lab: &Lab, member: &str, script: &str) -> Result<String> {
    command::run_inside(&lab.namespace(member), "sh", &["-ec", script])
}

fn in_task<T: Send>(lab: &Lab, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    netns::inside(&lab.namespace(PROBE), work)?
}

fn connect(lab: &Lab, server: IpAddr) -> Result<PersistentConnection> {
    in_task(lab, || {
        Ok(PersistentConnection::connect((server, PORT).into())?)
    })
}

/// TCP, UDP and fragments in both directions; the server sees `source`.
fn exchange(lab: &Lab, server: IpAddr, source: IpAddr) -> Result<()> {
    let target = SocketAddr::new(server, PORT);
    let work = || {
        for transport in [Transport::Tcp, Transport::Udp] {
            let (answer, _) = probe::ask(transport, target).answered()?;
            assert_eq!(answer.client.ip(), source);
            assert!(answer.client.port() > 61_000, "{answer:?}");
        }
        probe::download(target, 1_000_000)?;
        probe::upload(target, 1_000_000)?;
        probe::datagram(target, 3000)
    };
    in_task(lab, work).context(target)
}

fn udp(lab: &Lab, member: &str) -> Result<UdpSocket> {
    let socket = netns::inside(&lab.namespace(member), || UdpSocket::bind("[::]:0"))??;
    socket.set_read_timeout(Some(TIMEOUT))?;
    Ok(socket)
}

#[test]
fn masquerading_needs_no_netfilter_and_outlives_netd() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut lab = up("nat", &[EBPF])?;
    assert_eq!(
        run(
            &lab,
            "n1",
            "nft list ruleset; cat /proc/sys/net/ipv4/ip_forward"
        )?
        .trim(),
        "0"
    );
    // Otherwise forwarding on loopback would have removed advertised routes.
    assert_eq!(
        run(&lab, "n1", "cat /proc/sys/net/ipv6/conf/eth0/accept_ra")?.trim(),
        "2"
    );
    let mut open = connect(&lab, lab.underlay().client()[0])?;
    lab.kill("n1")?;
    for (server, node) in lab
        .underlay()
        .client()
        .into_iter()
        .zip(lab.underlay().node(0))
    {
        exchange(&lab, server, node)?;
        for member in ["client", PROBE] {
            netns::inside(&lab.namespace(member), || {
                probe::download((node, HTTP_PORT).into(), 100_000)
            })??;
        }
        // Each side hears that the other's port is closed.
        let (inside, outside) = (udp(&lab, PROBE)?, udp(&lab, "client")?);
        inside.send_to(b"?", (server, outside.local_addr()?.port()))?;
        outside.connect(outside.recv_from(&mut [0])?.1)?;
        inside.connect((server, 9))?;
        for socket in [inside, outside] {
            socket.send(b"?")?;
            assert_eq!(
                socket.recv(&mut [0]).map_err(|it| it.kind()),
                Err(ErrorKind::ConnectionRefused)
            );
        }
    }
    lab.start("n1")?;
    open.ask()?;
    lab.down()
}

#[test]
fn masquerading_follows_routes_and_their_mtus() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = up("natroute", &[EBPF])?;
    // Checksums are computed and verified in software.
    for member in ["n1", "client", "jumbo"] {
        run(&lab, member, "ethtool -K eth0 tx off rx off")?;
    }
    run(&lab, PROBE, "ethtool -K eth1 rx off")?;
    ip(&lab, "wire", "link set jumbo mtu 1300")?;
    ip(&lab, "jumbo", "link set eth0 mtu 1300")?;
    let underlay = lab.underlay();
    for family in 0..2 {
        let (near, far, node) = (
            underlay.client()[family],
            underlay.outsider()[family].ip(),
            underlay.node(0)[family],
        );
        run(
            &lab,
            PROBE,
            &format!(
                "ping -c1 {node}; ping -c1 {near}; ping -c1 -s3000 {near}; ping -c1 -t1 {far} | grep -i exceeded"
            ),
        )?;
        run(
            &lab,
            PROBE,
            &format!("ping -c1 -Mdo -s1350 {far} | grep 1300"),
        )?;
        exchange(&lab, far, node)?;
        ip(
            &lab,
            "n1",
            &format!("route add {near} dev eth0 mtu lock 1290"),
        )?;
        exchange(&lab, near, node)?;
        assert!(ip(&lab, PROBE, &format!("route get {near}"))?.contains("mtu 1290"));
        ip(
            &lab,
            "n1",
            &format!("route change {near} dev eth0 mtu 1284"),
        )?;
        wait::until(TIMEOUT, "an MTU holds without a lock", || {
            in_task(&lab, || probe::upload((near, PORT).into(), 10_000)).is_ok()
                && ip(&lab, PROBE, &format!("route get {near}"))
                    .is_ok_and(|it| it.contains("mtu 1284"))
        })?;

        let rule = |verb: &str| {
            ip(
                &lab,
                "n1",
                &format!(
                    "-{} rule {verb} ipproto tcp dport {PORT} prohibit",
                    [4, 6][family]
                ),
            )
        };
        rule("add")?;
        in_task(&lab, || {
            probe::ask(Transport::Tcp, (far, PORT).into()).refused()
        })?;
        rule("del")?;
        ip(
            &lab,
            "n1",
            &format!("-{} rule add iif lo to {far} prohibit", [4, 6][family]),
        )?;
        connect(&lab, far).context("a rule for the host's own processes")?;
        let mut open = connect(&lab, far)?;
        ip(&lab, "n1", &format!("route add unreachable {far}"))?;
        in_task(&lab, || {
            probe::ask(Transport::Tcp, (far, PORT).into()).refused()
        })?;
        ip(&lab, "n1", &format!("route del unreachable {far}"))?;
        open.ask()?;
    }
    lab.down()
}

#[test]
fn masqueraded_connections_outlast_another_source_address_and_a_reloaded_firewall() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = up("natsource", &[EBPF])?;
    let (server, node) = (lab.underlay().client()[0], lab.vtep("n1")?);
    let mut open = connect(&lab, server)?;
    open.ask()?;
    let other = IpAddr::from([198, 18, 0, 1]);
    ip(&lab, "client", &format!("route add {other} via {node}"))?;
    run(
        &lab,
        "n1",
        &format!(
            "ip addr add {other} dev eth0; ip route add {server} dev eth0 src {other}; nft flush ruleset"
        ),
    )?;
    wait::until(TIMEOUT, "new connections have the other address", || {
        connect(&lab, server).is_ok_and(|mut it| it.ask().is_ok_and(|it| it.client.ip() == other))
    })?;
    // Longer than a connection keeps its route.
    let start = Instant::now();
    while start.elapsed() < Duration::from_millis(400) {
        assert_eq!(open.ask()?.client.ip(), node);
    }
    let mut idle = connect(&lab, server)?;
    idle.ask()?;
    ip(&lab, "n1", &format!("addr del {other}/32 dev eth0"))?;
    // Longer than between two sweeps.
    std::thread::sleep(Duration::from_secs(12));
    run(
        &lab,
        "n1",
        &format!("ip addr add {other} dev eth0; ip route replace {server} dev eth0 src {other}"),
    )?;
    assert_eq!(idle.ask()?.client.ip(), other);
    lab.down()
}

#[test]
fn unanswered_connections_make_room_in_a_crowded_map() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = up("natcrowd", &[EBPF])?;
    let server = lab.underlay().client()[0];
    let mut open = connect(&lab, server)?;
    run(
        &lab,
        "client",
        "nft 'table ip silent { chain in { type filter hook input priority 0; ip protocol udp drop; }; }'",
    )?;
    let socket = udp(&lab, PROBE)?;
    for port in 1..=40_000 {
        socket.send_to(b"?", (server, port))?;
    }
    // Without the crowd they would last 30 s.
    let start = Instant::now();
    let entries = || {
        let text = lab.ask("n1", "doctor").ok()?.to_string();
        let (before, _) = text.split_once(" of 524288 entries; when it is full, the task")?;
        before.rsplit('"').next()?.parse::<u32>().ok()
    };
    // The count is that of the last expiry but one, so it shows the crowd for at most one of them.
    let mut crowded = Vec::new();
    while start.elapsed() < Duration::from_secs(36) {
        std::thread::sleep(Duration::from_secs(1));
        if entries().context("the usage of the map")? > 65_536 {
            crowded.push(start.elapsed().as_secs());
        }
    }
    assert!(crowded.len() < 15, "crowded in the seconds {crowded:?}");
    open.ask()?;
    lab.down()
}

#[test]
fn nftables_masquerades_while_the_uplink_is_a_bridge_that_calls_netfilter() -> Result<()> {
    if !crate::routed::can_filter() {
        return Ok(());
    }
    let mut lab = demo::prepare(Spec::new(&Spec::unique_name("natbridge"), 1))?;
    lab.stack_uplink("n1", Uplink::Bridge)?;
    lab.serve_in("client", "client", "elsewhere")?;
    lab.set_args("n1", &[EBPF]);
    let set = |value| {
        format!(
            "sysctl net.bridge.bridge-nf-call-iptables={value} net.bridge.bridge-nf-call-ip6tables=0"
        )
    };
    run(&lab, "n1", &set(0))?;
    run(
        &lab,
        "n1",
        "nft 'table inet strict { chain in { type filter hook prerouting priority -150; ct state invalid drop; }; }'",
    )?;
    lab.start_all()?;
    let own = |value| format!("ip link set eth0 type bridge nf_call_iptables {value}");
    for (script, is_ebpf) in [
        (set(1), false),
        (set(0), true),
        (own(1), false),
        (own(0), true),
    ] {
        run(&lab, "n1", &script)?;
        // Sooner than an audit.
        wait::until(Duration::from_secs(10), &script, || {
            let status = lab.ask("n1", "status");
            status.is_ok_and(|it| it["Problems"].to_string().contains("br_netfilter") != is_ebpf)
        })?;
        connect(&lab, lab.underlay().client()[0])?.ask()?;
    }
    lab.down()
}

#[test]
fn masquerading_spares_ports_of_the_host_and_reports_when_none_is_left() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    // The demo publishes the last.
    let lab = up(
        "natports",
        &[
            EBPF,
            &format!("--masquerade-ports={}-{HTTP_PORT}", HTTP_PORT - 2),
        ],
    )?;
    let _own = netns::inside(&lab.namespace("n1"), || {
        TcpListener::bind(("0.0.0.0", HTTP_PORT - 1))
    })??;
    let server = lab.underlay().client()[0];
    let mut first = connect(&lab, server)?;
    assert_eq!(first.ask()?.client.port(), HTTP_PORT - 2);
    in_task(&lab, || {
        Ok(TcpStream::connect_timeout(
            &(server, PORT).into(),
            Duration::from_millis(300),
        )?)
    })
    .unwrap_err();
    first.ask()?;
    assert!(
        lab.ask("n1", "doctor")?
            .to_string()
            .contains("masquerade_ports")
    );
    for (ports, warns) in [
        ("", true),
        ("to :1024-65535", true),
        ("to :1024-2000", false),
    ] {
        let rules = format!(
            "add table ip other; add chain ip other out; flush table ip other; add rule ip other out ip protocol tcp masquerade {ports}"
        );
        command::run_inside(&lab.namespace("n1"), "nft", &[&rules])?;
        let findings = lab.ask("n1", "doctor")?.to_string();
        assert_eq!(findings.contains("ip other out"), warns, "{ports}");
    }
    drop(first);
    connect(&lab, server)?.ask()?;
    wait::until(TIMEOUT, "closed connections expire", || {
        std::thread::sleep(Duration::from_secs(2));
        lab.ask("n1", "doctor").is_ok_and(|it| {
            it.to_string()
                .contains("\"0 of 524288 entries; when it is full, the task")
        })
    })?;
    lab.down()
}

#[test]
fn masquerading_is_switched_and_lets_only_replies_in() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut lab = up("natswitch", &[])?;
    let (server, node) = (lab.underlay().client()[0], lab.vtep("n1")?);
    let (requests, mut open) = (demo::requests(&lab, "n1")?, connect(&lab, server)?);
    lab.stop("n1")?;
    lab.set_args("n1", &[EBPF]);
    lab.start("n1")?;
    assert_eq!(open.ask().unwrap_err().kind(), ErrorKind::ConnectionReset);
    exchange(&lab, server, node)?;

    let (_, task) = in_task(&lab, || {
        probe::ask(Transport::Udp, (server, PORT).into()).answered()
    })?;
    ip(
        &lab,
        "client",
        &format!("route add {} via {node}", task.ip()),
    )?;
    netns::inside(&lab.namespace("client"), || probe::send(None, task, b"who"))??;
    wait::until(TIMEOUT, "the drop is counted", || {
        lab.drops("n1", "unsolicited").is_ok_and(|it| it == 1)
    })?;
    // As Docker publishes a port.
    run(
        &lab,
        "n1",
        &format!(
            "nft 'table ip other {{ chain in {{ type nat hook prerouting priority -100; tcp dport 99 dnat to {server}:{PORT}; }}; }}'"
        ),
    )?;
    in_task(&lab, || probe::download((node, 99).into(), 100_000))?;

    let mut open = connect(&lab, server)?;
    lab.stop("n1")?;
    lab.set_args("n1", &[EBPF, "--masquerade-ports=2000-2999"]);
    lab.start("n1")?;
    assert_eq!(open.ask().unwrap_err().kind(), ErrorKind::ConnectionReset);

    ip(
        &lab,
        "n1",
        "xfrm policy add dir out dst 203.0.113.0/24 action block",
    )?;
    wait::until(TIMEOUT, "nftables takes over", || {
        lab.ask("n1", "status")
            .is_ok_and(|it| it["Problems"].to_string().contains("IPsec"))
    })?;
    let mut open = connect(&lab, server)?;
    ip(&lab, "n1", "xfrm policy flush")?;
    lab.apply_topology(&demo::topology(&lab))?;
    assert!(open.ask()?.client.port() > 2999);
    requests
        .into_iter()
        .try_for_each(|it| it.stop_without_errors())?;
    lab.down()
}
