//! Floods of SYNs and of connections: established connections must survive.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etherparse::PacketBuilder;
use integration::lab::demo::{self, HTTP_PORT};
use integration::lab::{Family, Lab, Spec};
use integration::probe::{self, PersistentConnection, Transport};
use integration::{can_make_labs, netns, wait};
use socket2::{Domain, Protocol, Socket, Type};

/// Number of half-open connections per family: several times the capacity of `embryos`, and more
/// than that of `flows`.
const OPENINGS: u32 = 100_000;
/// Number of connections established before.
const ESTABLISHED: usize = 50;
/// For sockets that send their own IP headers (`IPPROTO_RAW` of linux/in.h).
const RAW: i32 = 255;

/// Sends SYNs to `target` from many unused addresses.
fn flood(target: SocketAddr) -> Result<()> {
    let domain = Domain::for_address(target);
    let socket = Socket::new(domain, Type::RAW, Some(Protocol::from(RAW)))?;
    // Raw IPv6 sockets do not accept a port.
    let destination = SocketAddr::new(target.ip(), 0).into();
    for number in 0..OPENINGS {
        let packet = opening(target, number)?;
        match socket.send_to(&packet, &destination) {
            Ok(_) => {}
            // Ignore packets that do not fit into the queue.
            Err(error) if error.raw_os_error() == Some(nix::libc::ENOBUFS) => {}
            Err(error) => return Err(error).context("send"),
        }
    }
    Ok(())
}

fn opening(target: SocketAddr, number: u32) -> Result<Vec<u8>> {
    let [_, high, middle, low] = number.to_be_bytes();
    let builder = match target.ip() {
        IpAddr::V4(to) => {
            let from = Ipv4Addr::new(10, 99 + high, middle, low);
            PacketBuilder::ipv4(from.octets(), to.octets(), 64)
        }
        IpAddr::V6(to) => {
            let from = Ipv6Addr::new(
                0xfd99,
                0,
                0,
                0,
                0,
                0,
                number_of(high),
                number_of(middle) << 8 | number_of(low),
            );
            PacketBuilder::ipv6(from.octets(), to.octets(), 64)
        }
    };
    let builder = builder.tcp(40_000, target.port(), number, 64_240).syn();
    let mut packet = Vec::with_capacity(builder.size(0));
    builder.write(&mut packet, &[])?;
    Ok(packet)
}

fn number_of(byte: u8) -> u16 {
    u16::from(byte)
}

fn published(lab: &Lab, node: &str, family: Family) -> Result<SocketAddr> {
    let node = lab.document().node(node).context("a node")?;
    let address = family.of(&node.addresses).context("an address")?;
    Ok(SocketAddr::new(address, HTTP_PORT))
}

#[test]
fn established_connections_survive_a_syn_flood() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = demo::up(Spec::new(&Spec::unique_name("flood"), 3))?;
    for family in Family::BOTH {
        // The backends are on n1 and n2: every SYN goes through the mesh and is counted there as
        // well.
        let target = published(&lab, "n3", family)?;
        let client = lab.namespace("client");
        let mut kept = netns::inside(&client, || -> Result<Vec<PersistentConnection>> {
            let mut kept = Vec::new();
            for _ in 0..ESTABLISHED {
                let mut connection = PersistentConnection::connect(target)?;
                connection.ask()?;
                kept.push(connection);
            }
            Ok(kept)
        })??;
        let is_over = AtomicBool::new(false);
        let (mut answers, mut new, mut refused) = (0_usize, 0_usize, 0_usize);
        std::thread::scope(|scope| -> Result<()> {
            let flooding = scope.spawn(|| {
                let result = netns::inside(&client, || flood(target));
                is_over.store(true, Ordering::Relaxed);
                result?
            });
            while !is_over.load(Ordering::Relaxed) {
                for connection in &mut kept {
                    connection.ask().context("on an established connection")?;
                    answers += 1;
                }
                match netns::inside(&client, || probe::ask(Transport::Tcp, target))?.answered() {
                    Ok(_) => new += 1,
                    Err(_) => refused += 1,
                }
            }
            flooding.join().map_err(|_| anyhow::anyhow!("a panic"))?
        })?;
        println!(
            "{family:?}: {OPENINGS} openings; {answers} answers on {ESTABLISHED} established \
             connections, {new} new ones, {refused} in vain"
        );
        ensure!(
            answers > ESTABLISHED,
            "{answers} answers: the flood was too short"
        );
        ensure!(
            new > 10 * refused,
            "{refused} others did not get in, {new} did"
        );
        for connection in &mut kept {
            connection.ask().context("after the flood")?;
        }
    }
    lab.down()
}

#[test]
fn a_crowded_flow_map_raises_an_alarm_and_grows_without_losing_connections() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut lab = demo::prepare(Spec::new(&Spec::unique_name("crowded"), 3))?;
    lab.set_args("n3", &["--flow-capacity=1024"]);
    lab.start_all()?;
    // All backends are on other nodes, so each connection has one entry here.
    let target = published(&lab, "n3", Family::V4)?;
    let mut kept = netns::inside(&lab.namespace("client"), || {
        (0..900)
            .map(|_| PersistentConnection::connect(target))
            .collect::<Result<Vec<_>, _>>()
    })??;
    let mut ask_all = || {
        kept.iter_mut()
            .try_for_each(|connection| connection.ask().map(drop))
    };
    ask_all()?;
    let has_alarm = |lab: &Lab| {
        let problems = lab.ask("n3", "status")?["Problems"].to_string();
        anyhow::Ok(problems.contains("capacity") && problems.contains("flows"))
    };
    wait::until(Duration::from_secs(40), "the alarm", || {
        has_alarm(&lab).unwrap_or(false)
    })?;

    lab.kill("n3")?;
    lab.set_args("n3", &["--flow-capacity=8192"]);
    lab.start("n3")?;
    ensure!(lab.ask("n3", "status")?["Counts"]["FlowCapacity"] == 8192 && !has_alarm(&lab)?);
    ensure!(lab.ask("n3", "status")?["Counts"]["Flows"].as_u64() >= Some(900));
    ask_all()?;
    lab.down()
}
