//! Difficult paths between nodes: NAT, a firewall, a port that is taken, and plain packets.

use std::net::{IpAddr, UdpSocket};

use super::*;
use crate::cluster::run_in;

/// Moves a node behind one-to-one NAT in the lab's router, which drops VXLAN.
fn translate(lab: &Lab, number: u8) -> Result<()> {
    let node = format!("n{number}");
    let (wire, inside) = (lab.namespace("wire"), lab.namespace(&node));
    let (public, private) = (format!("203.0.113.{number}"), format!("192.168.{number}"));
    let router = format!("link set {node} nomaster\naddr add {private}.1/24 dev {node}\n");
    command::ip_batch(Some(&wire), &router)?;
    let host = format!(
        "addr flush dev eth0\naddr add {private}.2/24 dev eth0\nroute replace default via {private}.1\naddr add {public} dev lo\n"
    );
    command::ip_batch(Some(&inside), &host)?;
    let rules = format!(
        "table ip {node} {{
            chain forth {{ type nat hook prerouting priority -100; udp dport 4789 drop; ip daddr {public} dnat to {private}.2; }}
            chain back {{ type nat hook postrouting priority 100; ip saddr {private}.2 snat to {public}; }}
        }}"
    );
    command::run_inside(&wire, "nft", &[rules]).map(drop)
}

#[test]
fn encrypted_cluster_works_through_nat() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut spec = Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("nat"), 2)
    };
    for number in 1..=2 {
        spec.node_args.insert(
            format!("n{number}"),
            vec![format!("--private-addr=192.168.{number}.2")],
        );
    }
    let mut lab = Lab::up(spec)?;
    (1..=2).try_for_each(|number| translate(&lab, number))?;
    lab.start_all()?;
    let join = "netctl cluster init --advertise-addr 203.0.113.1
        netctl --socket n2.sock cluster join --advertise-addr 203.0.113.2 --token $(netctl cluster token worker -q) 203.0.113.1
        netctl network create --attachable app";
    run_in(&lab, join)?;
    lab.serve_web(1, &["--network=app", "--constraint=node.hostname==n2"])?;
    let inside = lab.attach("n1", "app", "debug")?.namespace;
    let script = format!(
        "soon ip netns exec $CLIENT curl -sfm1 http://203.0.113.1:8080/
        soon ip netns exec {inside} ping -qc1 -W1 -s3000 tasks.web"
    );
    let answer = run_in(&lab, &script)?;
    ensure!(
        answer.contains(&lab.underlay().client()[0].to_string()),
        "{answer}"
    );
    lab.down()
}

#[test]
fn encrypted_network_works_on_an_underlay_with_a_small_mtu() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        underlay_mtu: 1400,
        ..Spec::new(&Spec::unique_name("narrow"), 2)
    })?;
    run_in(
        &lab,
        "netctl network create --attachable --ipv6 --encrypted app",
    )?;
    lab.serve_web(1, &["--network=app", "--constraint=node.hostname==n2"])?;
    let inside = lab.attach("n1", "app", "debug")?.namespace;
    run_in(
        &lab,
        &format!("soon ip netns exec {inside} ping -qc1 -W1 -s3000 tasks.web"),
    )?;
    let clients = clients(&inside)?;
    wait_unreadable(&lab)?;
    drop(clients);
    lab.down()
}

#[test]
fn encrypted_network_fails_closed_says_why_and_recovers() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = three("closed")?;
    let taken = netns::inside(&lab.namespace("n3"), || UdpSocket::bind("[::]:51820"))??;
    let nft = |rules: &str| command::run_inside(&lab.namespace("n2"), "nft", &[rules]);
    nft(
        "table inet wall { chain wall { type filter hook input priority 0; udp dport 51820 drop; }; }",
    )?;
    run_in(
        &lab,
        "docker network create -d overlay --attachable --opt encrypted app",
    )?;
    let (client, server) = (
        lab.attach("n1", "app", "client")?,
        lab.attach("n2", "app", "server")?,
    );
    let capture = Capture::start(&lab, MARKER)?;
    // The pattern is the marker.
    let ping = format!(
        "ip netns exec {} ping -c1 -W1 -p 207365657320 {}",
        client.namespace, server.address
    );
    let script = format!(
        r#"
        says() {{ text=$1; shift; netctl "$@" | grep -q "$text"; }}
        soon says 'n2 .*no session' status
        not {ping}
        says 'allow UDP port 51820' doctor
        soon says 'n3 .*cannot encrypt.*in use' node ls
        netctl service create --on-host --detach --name far --network app --constraint node.hostname==n3 sleep 1000
        soon says 'encrypted networks not supported on 1 node' service ps --no-trunc far
        "#
    );
    run_in(&lab, &script)?;
    drop(taken);
    nft("delete table inet wall")?;
    run_in(&lab, &format!("soon {ping}"))?;
    lab.wait_tasks("far", 1)?;

    // The ICMP error quotes the datagram.
    let refused = netns::inside(&client.namespace, || {
        let socket = UdpSocket::bind("0.0.0.0:0")?;
        socket.connect((server.address, 9))?;
        socket.set_read_timeout(Some(SWITCHED))?;
        socket.send(MARKER.as_bytes())?;
        socket.recv(&mut [0])
    })?;
    ensure!(refused.is_err_and(|it| it.kind() == std::io::ErrorKind::ConnectionRefused));
    let frames = capture.stop()?;
    ensure!(frames.all > 0 && frames.marked == 0, "{frames:?}");

    send_plain(&lab, (client.address, server.address))?;
    wait::until(SWITCHED, "the plain packet is counted", || {
        lab.drops("n2", "unencrypted").is_ok_and(|it| it == 1)
    })?;
    lab.down()
}

/// Sends a packet of the network `app` from n1 to n2 in VXLAN alone.
fn send_plain(lab: &Lab, addresses: (IpAddr, IpAddr)) -> Result<()> {
    let (IpAddr::V4(from), IpAddr::V4(to)) = addresses else {
        anyhow::bail!("the network has IPv4");
    };
    let vni: u32 = lab
        .netctl("n1", &["network", "inspect", "app", "--format={{.Vni}}"])?
        .trim()
        .parse()?;
    let mut packet = [[8, 0, 0, 0], (vni << 8).to_be_bytes()].concat();
    let frame =
        etherparse::PacketBuilder::ethernet2([2; 6], [6; 6]).ipv4(from.octets(), to.octets(), 64);
    frame.udp(9, 9).write(&mut packet, &[0; 32])?;
    let target = (lab.vtep("n2")?, 4789);
    netns::inside(&lab.namespace("n1"), || {
        UdpSocket::bind("0.0.0.0:0")?.send_to(&packet, target)
    })??;
    Ok(())
}
