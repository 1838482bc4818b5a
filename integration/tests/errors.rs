//! ICMP errors reach the right host with translated contents: closed ports are refused, and "too
//! big" reports the correct MTU.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use integration::lab::topology::{Port, Service, Topology};
use integration::lab::{Family, Lab, Spec};
use integration::{can_make_labs, command, netns, probe, wait};

/// An open and a closed port of the tasks.
const OPEN: u16 = 8080;
const CLOSED: u16 = 7777;
const TIMEOUT: Duration = Duration::from_secs(5);
/// MTU of the overlay: the underlay's 1,500 bytes minus 50 for the tunnel.
const OVERLAY_MTU: u32 = 1450;

/// Services of one task each, on the first and on the second node, both accessed through the first:
/// name, node, published port (open; the next one is closed), VIP.
const SERVICES: [(&str, &str, u16, u8); 2] = [("near", "n1", 8001, 2), ("far", "n2", 8011, 3)];

struct TestLab {
    lab: Lab,
    topology: Topology,
}

fn lab(name: &str) -> Result<Lab> {
    let mut lab = Lab::up(Spec::new(name, 3))?;
    for (task, node, ..) in SERVICES {
        lab.add_task(task, node)?;
    }
    lab.add_task("mate", "n1")?;
    lab.write_topology(&topology(&lab))?;
    lab.start_all()?;
    Ok(lab)
}

fn topology(lab: &Lab) -> Topology {
    let mut topology = Topology::of(lab);
    topology.add_network("app", 1);
    for (task, host) in ["near", "far", "mate"].into_iter().zip(11..) {
        topology.attach(lab, task, "app", host);
    }
    for (name, _, port, host) in SERVICES {
        topology.service.push(Service {
            vips: topology.addresses("app", host),
            ports: vec![Port::udp(80, OPEN), Port::udp(81, CLOSED)],
            publish: vec![
                Port::udp(port, OPEN),
                Port::tcp(port, OPEN),
                Port::udp(port + 1, CLOSED),
            ],
            ..Service::new(&format!("{name}-service"), "app", &[name])
        });
    }
    topology
}

impl TestLab {
    fn of(lab: Lab) -> Self {
        let topology = topology(&lab);
        Self { lab, topology }
    }

    /// Every frontend with a client; `port` is the VIP's port, or an offset for published ports.
    fn roads(&self, family: Family) -> Result<Vec<Access>> {
        let node = self.lab.document().node("n1").context("a node")?;
        let node = family.of(&node.addresses).context("an address")?;
        let mut roads = Vec::new();
        for (name, _, port, _) in SERVICES {
            let vip = self.topology.vip(&format!("{name}-service"), family);
            let vip = vip.context("a VIP")?;
            let inside = (SocketAddr::new(vip, 80), SocketAddr::new(vip, 81));
            let outside = (SocketAddr::new(node, port), SocketAddr::new(node, port + 1));
            for (client, (open, closed)) in [("mate", inside), ("client", outside)] {
                roads.push(Access {
                    client,
                    server: name,
                    open,
                    closed,
                });
            }
        }
        Ok(roads)
    }
}

struct Access {
    client: &'static str,
    server: &'static str,
    open: SocketAddr,
    closed: SocketAddr,
}

fn socket(target: SocketAddr) -> Result<UdpSocket> {
    let any: IpAddr = match target {
        SocketAddr::V4(_) => [0u8; 4].into(),
        SocketAddr::V6(_) => [0u16; 8].into(),
    };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(target)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    Ok(socket)
}

fn refused(result: io::Result<usize>) -> Result<()> {
    match result {
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => Ok(()),
        other => bail!("{other:?}, should be refused"),
    }
}

#[test]
fn port_unreachable_reaches_the_client() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let bench = TestLab::of(Lab::shared("errors", lab)?);
    for family in Family::BOTH {
        for road in bench.roads(family)? {
            let work = || -> Result<()> {
                let socket = socket(road.closed)?;
                socket.send(b"who")?;
                refused(socket.recv(&mut [0; 100]))
            };
            netns::inside(&bench.lab.namespace(road.client), work)?
                .with_context(|| format!("{} to {}", road.client, road.closed))?;
        }
    }
    bench.lab.release()
}

#[test]
fn port_unreachable_reaches_the_backend() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let bench = TestLab::of(Lab::shared("errors", lab)?);
    for family in Family::BOTH {
        for road in bench.roads(family)? {
            client_goes(&bench, &road)
                .with_context(|| format!("{} to {}", road.client, road.closed))?;
        }
    }
    bench.lab.release()
}

/// The test itself is the server: its socket has received a datagram of the client, and connects to
/// it.
fn client_goes(bench: &TestLab, road: &Access) -> Result<()> {
    let inside = bench.lab.namespace(road.server);
    let network = match (road.client, road.closed) {
        ("mate", SocketAddr::V4(_)) => "10.0.1.",
        ("mate", SocketAddr::V6(_)) => "fd00:1:",
        (_, SocketAddr::V4(_)) => "10.255.",
        (_, SocketAddr::V6(_)) => "fd00:255:",
    };
    let text = command::run_inside(&inside, "ip", &["-o", "address"])?;
    let mut addresses = text.split([' ', '/']);
    let own = addresses.find(|word| word.starts_with(network));
    let own: IpAddr = own
        .with_context(|| format!("{network} in {text}"))?
        .parse()?;
    let server = netns::inside(&inside, || {
        let server = UdpSocket::bind((own, CLOSED))?;
        server.set_read_timeout(Some(TIMEOUT))?;
        Ok::<_, io::Error>(server)
    })??;
    netns::inside(&bench.lab.namespace(road.client), || -> Result<()> {
        let client = socket(road.closed)?;
        client.send(b"hello")?;
        let (_, from) = server.recv_from(&mut [0; 100]).context("the request")?;
        server.connect(from)?;
        server.send(b"first")?;
        client.recv(&mut [0; 100]).context("the answer")?;
        Ok(())
    })??;
    server.send(b"second")?;
    refused(server.recv(&mut [0; 100]))
}

#[test]
fn oversized_datagram_gets_the_mtu_from_the_frontend() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let bench = TestLab::of(Lab::shared("errors", lab)?);
    for family in Family::BOTH {
        let roads = bench.roads(family)?;
        let road = roads
            .iter()
            .find(|road| (road.client, road.server) == ("client", "far"));
        let target = road.context("no road")?.open;
        let work = || -> Result<()> {
            let headers = if family == Family::V4 { 28 } else { 48 };
            let largest = vec![b' '; usize::try_from(OVERLAY_MTU)? - headers];
            let whole = vec![b' '; 1500 - headers];
            let socket = socket(target)?;
            socket.send(&whole)?;
            // The socket gets the error, and the kernel stores the path MTU.
            wait::until(TIMEOUT, "the way's MTU is known", || {
                route_mtu(target.ip()).is_ok_and(|mtu| mtu == Some(OVERLAY_MTU))
            })?;
            // Fragments that fit arrive.
            let _ = socket.take_error();
            for payload in [&largest, &whole] {
                socket.send(payload)?;
                socket.recv(&mut [0; 2000]).context("the answer")?;
            }
            Ok(())
        };
        netns::inside(&bench.lab.namespace("client"), work)?.with_context(|| target.to_string())?;
    }
    bench.lab.release()
}

/// The path MTU to an address, as stored in the current namespace.
fn route_mtu(address: IpAddr) -> Result<Option<u32>> {
    let text = command::run("ip", &["route", "get", &address.to_string()])?;
    let mut words = text.split_whitespace();
    Ok(words
        .find(|word| *word == "mtu")
        .and_then(|_| words.next())
        .and_then(|mtu| mtu.parse().ok()))
}

#[test]
fn mss_is_clamped_to_the_tunnel_mtu() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let bench = TestLab::of(lab(&Spec::unique_name("clamp"))?);
    bench.lab.expect_repairs();
    // The task assumes an MTU of 1,500 bytes, for sending and receiving.
    let inside = bench.lab.namespace("far");
    for line in command::run_inside(&inside, "ip", &["-o", "link"])?.lines() {
        let name = line.split(':').nth(1).unwrap_or_default().trim();
        let name = name.split('@').next().unwrap_or_default();
        if name != "lo" {
            command::run_inside(&inside, "ip", &["link", "set", name, "mtu", "1500"])?;
        }
    }
    for family in Family::BOTH {
        let roads = bench.roads(family)?;
        let road = roads
            .iter()
            .find(|road| (road.client, road.server) == ("client", "far"));
        let target = road.context("no road")?.open;
        let work = || -> Result<()> {
            probe::download(target, 5_000_000).context("download")?;
            probe::upload(target, 5_000_000).context("upload")
        };
        netns::inside(&bench.lab.namespace("client"), work)?.with_context(|| target.to_string())?;
        for node in bench.lab.nodes() {
            let dropped = bench.lab.drops(&node, "too-big")?;
            ensure!(dropped == 0, "{dropped} packets did not fit on {node}");
        }
    }
    bench.lab.down()
}
