//! Isolation: networks on the same nodes with the same addresses are separate, and spoofed packets
//! are dropped.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::os::fd::AsRawFd as _;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::lab::topology::{Network, Port, Service, Topology};
use integration::lab::{Family, Lab, Spec};
use integration::probe::{self, Transport};
use integration::{can_make_labs, command, netns, wait};
use nix::sys::socket::{
    AddressFamily, LinkAddr, MsgFlags, SockFlag, SockProtocol, SockType, recvfrom, sendto, socket,
};

/// Time limit for counters to be updated.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The numbers of the two networks.
const RED: u32 = 5001;
const BLUE: u32 = 5002;

/// Two networks with the same subnets on the same two nodes; tasks and services have the same
/// addresses. Only red has a third task, `.13`.
fn lab(name: &str) -> Result<Lab> {
    let mut lab = Lab::up(Spec::new(name, 2))?;
    let tasks = [
        ("red-1", "n1", "red", 11),
        ("blue-1", "n1", "blue", 11),
        ("red-2", "n2", "red", 12),
        ("blue-2", "n2", "blue", 12),
        ("red-3", "n2", "red", 13),
    ];
    let mut topology = Topology::of(&lab);
    for (name, vni) in [("red", RED), ("blue", BLUE)] {
        topology.network.push(Network {
            name: name.to_owned(),
            vni,
            subnets: vec!["10.0.1.0/24".to_owned(), "fd00:1::/64".to_owned()],
            ..Network::default()
        });
    }
    for (task, node, network, host) in tasks {
        lab.add_task(task, node)?;
        topology.attach(&lab, task, network, host);
    }
    for (name, network, backend) in [("r", "red", "red-2"), ("b", "blue", "blue-2")] {
        topology.service.push(Service {
            vips: topology.addresses(network, 2),
            ports: vec![Port::tcp(80, 8080), Port::udp(80, 8080)],
            ..Service::new(name, network, &[backend])
        });
    }
    lab.write_topology(&topology)?;
    lab.start_all()?;
    Ok(lab)
}

/// A host's address in either network.
fn host(family: Family, host: u8) -> IpAddr {
    match family {
        Family::V4 => Ipv4Addr::new(10, 0, 1, host).into(),
        Family::V6 => format!("fd00:1::{host}").parse().expect("an address"),
    }
}

/// Runs `work` in a member and waits until a node has counted a drop for this reason.
fn is_dropped(
    lab: &Lab,
    (node, reason): (&str, &str),
    member: &str,
    deed: impl FnOnce() -> Result<()> + Send,
) -> Result<()> {
    let before = lab.drops(node, reason)?;
    netns::inside(&lab.namespace(member), deed)??;
    wait::until(
        TIMEOUT,
        &format!("{node} counts a drop as {reason}"),
        || lab.drops(node, reason).is_ok_and(|now| now > before),
    )
}

#[test]
fn networks_with_the_same_subnet_are_isolated() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = Lab::shared("isolation", lab)?;
    for family in Family::BOTH {
        for transport in [Transport::Tcp, Transport::Udp] {
            for colour in ["red", "blue"] {
                let from = lab.namespace(&format!("{colour}-1"));
                let wanted = format!("{colour}-2");
                for (number, port) in [(12, 8080), (2, 80)] {
                    let target = SocketAddr::new(host(family, number), port);
                    let outcome = netns::inside(&from, || probe::ask(transport, target))?;
                    let (answer, own) = outcome.answered().context(target)?;
                    ensure!(
                        answer.task == wanted,
                        "{colour} to {target}: {}",
                        answer.task
                    );
                    ensure!(
                        answer.client == own,
                        "{colour} to {target}: {}",
                        answer.client
                    );
                }
            }
        }
        // This host only exists in red.
        let target = SocketAddr::new(host(family, 13), 8080);
        let ask = |member: &str| {
            netns::inside(&lab.namespace(member), || {
                probe::ask(Transport::Udp, target)
            })
        };
        ask("red-1")?.answered()?;
        let crossed = ask("blue-1")?.answered();
        ensure!(crossed.is_err(), "blue got an answer from red: {crossed:?}");
        is_dropped(&lab, ("n1", "no-endpoint"), "blue-1", || {
            probe::send(None, target, b"who")
        })?;
    }
    lab.release()
}

#[test]
fn packets_with_spoofed_sources_are_dropped() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = lab(&Spec::unique_name("spoof"))?;
    lab.expect_repairs();
    // An unused address, and that of another task.
    for (family, number) in [Family::V4, Family::V6]
        .into_iter()
        .flat_map(|f| [(f, 99), (f, 13)])
    {
        let source = host(family, number);
        let target = SocketAddr::new(host(family, 12), 8080);
        let length = if source.is_ipv4() { 32 } else { 128 };
        let nodad = if source.is_ipv4() { "" } else { " nodad" };
        let batch = format!("addr add {source}/{length} dev eth0{nodad}\n");
        command::ip_batch(Some(&lab.namespace("red-1")), &batch)?;
        is_dropped(&lab, ("n1", "spoofed-source"), "red-1", || {
            probe::send(Some(source), target, b"who")
        })?;
    }
    lab.down()
}

#[test]
fn vxlan_is_accepted_from_the_right_node_only() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = Lab::shared("isolation", lab)?;
    let node = |index: u8| lab.underlay().node(index);
    let [n1, n2] = [node(0)[0], node(1)[0]].map(|address| SocketAddr::new(address, 4789));
    let addressed = |source, target| Inner { source, target };
    let (ten, eleven, twelve) = ([10, 0, 1, 10], [10, 0, 1, 11], [10, 0, 1, 12]);
    let honest = vxlan(RED, addressed(twelve, eleven));
    is_dropped(&lab, ("n1", "unknown-vtep"), "client", || {
        probe::send(None, n1, &honest)
    })?;
    let unknown = vxlan(999, addressed(twelve, eleven));
    is_dropped(&lab, ("n1", "unknown-vni"), "n2", || {
        probe::send(None, n1, &unknown)
    })?;
    for source in [eleven, ten] {
        let spoofed = vxlan(RED, addressed(source, eleven));
        is_dropped(&lab, ("n1", "spoofed-inner"), "n2", || {
            probe::send(None, n1, &spoofed)
        })?;
    }
    let astray = vxlan(RED, addressed(twelve, twelve));
    is_dropped(&lab, ("n1", "not-local"), "n2", || {
        probe::send(None, n1, &astray)
    })?;
    // A task reaches nodes through its gateway, but not their VXLAN port.
    for target in [n1, n2] {
        let forge = || probe::send(None, target, &honest);
        is_dropped(&lab, ("n1", "vxlan-from-task"), "red-1", forge)
            .with_context(|| format!("to {target}"))?;
    }
    lab.release()
}

#[test]
fn vlan_tags_of_tasks_do_not_leave_the_node() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = Lab::shared("isolation", lab)?;
    netns::inside(&lab.namespace("red-1"), || {
        let server = SocketAddr::new(host(Family::V4, 12), 8080);
        let client = UdpSocket::bind((host(Family::V4, 11), CLIENT_PORT))?;
        client.set_read_timeout(Some(wait::scaled(TIMEOUT)))?;
        let link = socket(
            AddressFamily::Packet,
            SockType::Raw,
            SockFlag::empty(),
            SockProtocol::EthIp,
        )?;
        let mut frame = [0; 128];
        client.send_to(b"who", server)?;
        client.recv(&mut frame).context("an answer to a datagram")?;
        let (_, device) = recvfrom::<LinkAddr>(link.as_raw_fd(), &mut frame)?;
        let (own, router) = (&frame[..6], &frame[6..12]);
        let addresses = Inner {
            source: [10, 0, 1, 11],
            target: [10, 0, 1, 12],
        };
        let packet = &vxlan(RED, addresses)[VXLAN_AND_ETHERNET..];
        let tagged = [router, own, &[0x81, 0, 0, 77], &[0x08, 0], packet].concat();
        let device = device.context("the device")?;
        sendto(link.as_raw_fd(), &tagged, &device, MsgFlags::empty())?;
        // The other node would leave a tagged frame to the VLAN.
        client
            .recv(&mut [0; 128])
            .context("an answer to a tagged datagram")?;
        anyhow::Ok(())
    })??;
    lab.release()
}

#[test]
fn tasks_cannot_reach_each_other_through_gateways() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = Lab::shared("isolation", lab)?;
    let endpoint = lab.ask("n1", "endpoints/blue-1")?;
    let addresses = endpoint["GatewayAddresses"]
        .as_array()
        .cloned()
        .unwrap_or_default();
    ensure!(
        addresses.len() == 2,
        "gateway addresses of both families: {endpoint}"
    );
    for address in addresses {
        let text = address.as_str().context("an address is a text")?;
        let address: IpAddr = text.split('/').next().unwrap_or("").parse()?;
        let target = SocketAddr::new(address, 8080);
        is_dropped(&lab, ("n1", "cross-network"), "red-1", || {
            probe::send(None, target, b"who")
        })?;
    }
    lab.release()
}

/// Addresses of an encapsulated packet.
#[derive(Clone, Copy)]
struct Inner {
    source: [u8; 4],
    target: [u8; 4],
}

/// Length of the headers of VXLAN and Ethernet.
const VXLAN_AND_ETHERNET: usize = 8 + 14;
/// The source port of the encapsulated datagram.
const CLIENT_PORT: u16 = 0x9c40;

/// A VXLAN payload: header, Ethernet, IPv4, UDP to the demo server.
fn vxlan(vni: u32, inner: Inner) -> Vec<u8> {
    let mut bytes = vec![0x08, 0, 0, 0];
    bytes.extend((vni << 8).to_be_bytes());
    bytes.extend([0x0a, 0, 0, 0, 0, 1, 0x02, 0x6e, 0x64, 0, 0, 1, 0x08, 0x00]);
    let mut header = vec![0x45, 0, 0, 31, 0, 1, 0, 0, 64, 17, 0, 0];
    header.extend(inner.source);
    header.extend(inner.target);
    let sum: u32 = header
        .chunks(2)
        .map(|pair| u32::from(pair[0]) * 256 + u32::from(pair[1]))
        .sum();
    let folded = !((sum & 0xffff) + (sum >> 16)) & 0xffff;
    header[10..12].copy_from_slice(&folded.to_be_bytes()[2..]);
    bytes.extend(header);
    // Ports, length, no checksum, payload.
    bytes.extend([0x9c, 0x40, 0x1f, 0x90, 0, 11, 0, 0]);
    bytes.extend(b"who");
    bytes
}
