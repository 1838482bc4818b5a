//! Rejected packets are answered, also if the kernel still treats them as encapsulated: after
//! native decapsulation on virtual devices, and for a tunnel of the sender itself.

use std::io::{BufReader, ErrorKind, Read};
use std::net::{IpAddr, Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::lab::topology::{Port, Service, Topology};
use integration::lab::{Family, Lab, Spec};
use integration::{can_make_labs, command, http, netns, probe, wait};
use socket2::SockRef;

/// Time limit for an answer.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Published on every node; the backend is on the second.
const PUBLISHED: u16 = 8001;
/// A UDP port of the VIP, and a closed one.
const OPEN: u16 = 80;
const CLOSED: u16 = 99;
/// What the overlay carries, in bytes, and the underlay.
const OVERLAY_MTU: usize = 1450;
const UNDERLAY_MTU: usize = 1500;
/// `MSG_MORE` of Linux: delays sending until the next call.
const MORE: i32 = 0x8000;
/// Bytes sent together with the close of a connection.
const LAST_WORDS: [usize; 3] = [0, 1, 1300];

struct TestLab {
    lab: Lab,
    topology: Topology,
}

/// A service with one backend on the second node; a client in a task on the first.
fn bench(name: &str, vtep: Family, carrier: &str) -> Result<TestLab> {
    let spec = Spec {
        vtep,
        ..Spec::new(&Spec::unique_name(name), 3).with_carriers(&[carrier; 3])
    };
    let mut lab = Lab::up(spec)?;
    lab.add_task("far", "n2")?;
    lab.add_task("mate", "n1")?;
    let mut topology = Topology::of(&lab);
    topology.add_network("app", 1);
    topology.attach(&lab, "far", "app", 11);
    topology.attach(&lab, "mate", "app", 12);
    topology.service.push(Service {
        vips: topology.addresses("app", 2),
        ports: vec![Port::udp(OPEN, 8080)],
        publish: vec![Port::tcp(PUBLISHED, 8080), Port::udp(PUBLISHED, 8080)],
        ..Service::new("far-service", "app", &["far"])
    });
    lab.write_topology(&topology)?;
    lab.start_all()?;
    for node in lab.nodes() {
        let status = lab.ask(&node, "status")?;
        ensure!(status["Carrier"] == carrier, "{status}");
    }
    Ok(TestLab { lab, topology })
}

impl TestLab {
    fn node(&self, name: &str, family: Family) -> Result<IpAddr> {
        let node = self.lab.document().node(name).context("a node")?;
        family.of(&node.addresses).context("an address")
    }

    /// Turns checksum offload of a member off or on.
    fn complete(&self, member: &str, is_complete: bool) -> Result<()> {
        let switch = if is_complete { "off" } else { "on" };
        let namespace = self.lab.namespace(member);
        command::run_inside(&namespace, "ethtool", &["-K", "eth0", "tx", switch]).map(|_| ())
    }

    /// Deletes all connection state of the second node and restarts it.
    fn forget(&mut self) -> Result<()> {
        self.lab.stop("n2")?;
        self.lab.clean("n2")?;
        self.lab.start("n2")
    }

    fn nothing_else_was_dropped(&self) -> Result<()> {
        for node in self.lab.nodes() {
            let dropped = self.lab.drops(&node, "rewrite")?;
            ensure!(dropped == 0, "{dropped} packets were dropped on {node}");
        }
        Ok(())
    }
}

/// An established connection with one completed request.
fn connect(target: SocketAddr) -> Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&target, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let mut reader = BufReader::new(stream.try_clone()?);
    http::write_get(reader.get_mut(), "/", "")?;
    http::read_response(&mut reader)?;
    Ok(stream)
}

/// Closes a connection, with some data in the same segment, and checks that it is reset.
fn is_reset(mut stream: TcpStream, last_words: usize) -> Result<()> {
    if last_words > 0 {
        SockRef::from(&stream).send_with_flags(&vec![b'x'; last_words], MORE)?;
    }
    stream.shutdown(Shutdown::Write)?;
    let result = stream.read(&mut [0; 64]).map_err(|error| error.kind());
    ensure!(result == Err(ErrorKind::ConnectionReset), "{result:?}");
    Ok(())
}

fn forgotten_connections_are_reset(name: &str, vtep: Family, carrier: &str) -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut bench = bench(name, vtep, carrier)?;
    let client = bench.lab.namespace("client");
    // Checksums completed by hardware, by the client, or by the node that sends the reset.
    for completes in [None, Some("client"), Some("n2")] {
        if let Some(member) = completes {
            bench.complete(member, true)?;
        }
        let mut kept = Vec::new();
        for family in Family::BOTH {
            let target = SocketAddr::new(bench.node("n3", family)?, PUBLISHED);
            for last_words in LAST_WORDS {
                let stream = netns::inside(&client, || connect(target))?;
                kept.push((family, last_words, stream?));
            }
        }
        bench.forget()?;
        let count = u64::try_from(kept.len())?;
        for (family, last_words, stream) in kept {
            is_reset(stream, last_words).with_context(|| {
                format!("{family:?}, {last_words} octets, completed by {completes:?}")
            })?;
        }
        let reported = bench.lab.drops("n2", "no-flow")?;
        ensure!(
            reported == count,
            "{reported} segments are counted, not {count}"
        );
        bench.nothing_else_was_dropped()?;
        if let Some(member) = completes {
            bench.complete(member, false)?;
        }
    }
    bench.lab.down()
}

#[test]
fn unknown_connection_is_reset_natively() -> Result<()> {
    forgotten_connections_are_reset("forgot", Family::V4, "native")
}

#[test]
fn unknown_connection_is_reset_natively_over_ipv6() -> Result<()> {
    forgotten_connections_are_reset("forgotsix", Family::V6, "native")
}

#[test]
fn unknown_connection_is_reset_by_the_device() -> Result<()> {
    forgotten_connections_are_reset("forgotdev", Family::V4, "device")
}

/// A separate VXLAN tunnel of a member, with a static neighbour.
struct Tunnel<'a> {
    lab: &'a Lab,
    member: &'a str,
    name: String,
    /// The tunnel's remote endpoint.
    target: SocketAddr,
    /// An address behind it.
    inside: IpAddr,
}

impl<'a> Tunnel<'a> {
    fn new(lab: &'a Lab, member: &'a str, number: u8, target: SocketAddr) -> Result<Self> {
        let name = format!("own{number}");
        let (ip, port) = (target.ip(), target.port());
        let (own, inside) = (format!("192.0.2.{number}"), format!("198.51.100.{number}"));
        let lines = format!(
            "link add {name} type vxlan id {number} remote {ip} dstport {port} df set\n\
             link set {name} addrgenmode none\n\
             link set {name} mtu {UNDERLAY_MTU} up\n\
             address add {own} peer {inside} dev {name}\n\
             neighbour add {inside} lladdr 02:00:00:00:00:01 dev {name}\n"
        );
        command::ip_batch(Some(&lab.namespace(member)), &lines)?;
        let inside = inside.parse()?;
        Ok(Self {
            lab,
            member,
            name,
            target,
            inside,
        })
    }

    /// Sends packets of `length` octets, including the tunnel headers, until an ICMP error arrives.
    fn is_told(&self, length: usize, counter: &str) -> Result<()> {
        // IP, UDP, VXLAN and Ethernet outside; IPv4 and UDP inside.
        let outer = if self.target.is_ipv4() { 50 } else { 70 };
        let payload = vec![0; length - outer - 28];
        let namespace = self.lab.namespace(self.member);
        // A kernel that has learned the path's MTU from the last error would not send the packet.
        let family = if self.target.is_ipv4() { "-4" } else { "-6" };
        command::run_inside(&namespace, "ip", &[family, "route", "flush", "cache"])?;
        let before = errors(&namespace)?;
        let reported = wait::until(TIMEOUT, counter, || {
            let target = SocketAddr::new(self.inside, 9);
            let sent = netns::inside(&namespace, || probe::send(None, target, &payload));
            let now = errors(&namespace).unwrap_or_default();
            sent.is_ok() && number(&now, counter) > number(&before, counter)
        });
        let after = errors(&namespace)?;
        reported.with_context(|| format!("{length} octets to {}:\n{after}", self.target))?;
        for wrong in ["IcmpInCsumErrors", "Icmp6InCsumErrors"] {
            ensure!(number(&after, wrong) == Some(0), "{after}");
        }
        Ok(())
    }
}

impl Drop for Tunnel<'_> {
    fn drop(&mut self) {
        let namespace = self.lab.namespace(self.member);
        let _ = command::run_inside(&namespace, "ip", &["link", "delete", &self.name]);
    }
}

/// The ICMP counters of a namespace: a name and a number on each line.
fn errors(namespace: &str) -> Result<String> {
    command::run_inside(namespace, "nstat", &["-asz", "Icmp*"])
}

fn number(counters: &str, name: &str) -> Option<u64> {
    let mut lines = counters.lines().map(str::split_whitespace);
    let mut line = lines.find(|line| line.clone().next() == Some(name))?;
    line.nth(1)?.parse().ok()
}

#[test]
fn icmp_errors_reach_the_sender_of_a_private_tunnel() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let bench = bench("owntunnel", Family::V4, "native")?;
    for (is_complete, first) in [(false, 1), (true, 11)] {
        bench.complete("client", is_complete)?;
        bench.complete("mate", is_complete)?;
        for (family, more) in Family::BOTH.into_iter().zip([0, 1]) {
            let vip = bench.topology.vip("far-service", family).context("a VIP")?;
            let node = bench.node("n1", family)?;
            let (nowhere, too_big) = match family {
                Family::V4 => ("IcmpInDestUnreachs", "IcmpInDestUnreachs"),
                Family::V6 => ("Icmp6InDestUnreachs", "Icmp6InPktTooBigs"),
            };
            let closed = SocketAddr::new(vip, CLOSED);
            let tunnel = Tunnel::new(&bench.lab, "mate", first + more, closed)?;
            for length in [100, 110, 130, 170, 200, 1000] {
                tunnel.is_told(length, nowhere)?;
            }
            let wide = SocketAddr::new(node, PUBLISHED);
            let tunnel = Tunnel::new(&bench.lab, "client", first + more + 2, wide)?;
            tunnel.is_told(OVERLAY_MTU + 1, too_big)?;
            tunnel.is_told(UNDERLAY_MTU, too_big)?;
        }
    }
    ensure!(bench.lab.drops("n1", "no-port")? > 0, "not counted");
    ensure!(bench.lab.drops("n1", "too-big")? > 0, "not counted");
    bench.nothing_else_was_dropped()?;
    bench.lab.down()
}
