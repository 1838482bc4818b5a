//! Forwarding of other names to the node's resolvers.

use std::io::{Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::lab::demo::PROBE;
use integration::lab::{Family, Spec};
use integration::{can_make_labs, netns};

use super::client::{A, AAAA, TestLab, ask, ask_on, connect, found};

/// A name server that answers every query with 192.0.2.7, except for names that begin with `no`.
pub(crate) struct Upstream {
    udp: UdpSocket,
    tcp: TcpListener,
    asked: AtomicU32,
    stop: AtomicBool,
}

/// Polling interval of the server for its end.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

fn reply(query: &[u8]) -> Vec<u8> {
    let root = query.iter().skip(12).position(|byte| *byte == 0);
    let end = 12 + root.expect("a name ends") + 5;
    let mut reply = query[..end].to_vec();
    reply[2] |= 0x80;
    // No OPT record: this server does not support EDNS.
    reply[11] = 0;
    if query[13..].starts_with(b"no") {
        reply[3] |= 3;
    } else if query[end - 3] == 1 {
        reply[7] = 1;
        reply.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 192, 0, 2, 7]);
    }
    reply
}

impl Upstream {
    fn new(address: SocketAddr) -> Result<Self> {
        let (udp, tcp) = (UdpSocket::bind(address)?, TcpListener::bind(address)?);
        udp.set_read_timeout(Some(POLL_INTERVAL))?;
        tcp.set_nonblocking(true)?;
        Ok(Self {
            udp,
            tcp,
            asked: AtomicU32::new(0),
            stop: AtomicBool::new(false),
        })
    }

    fn serve(&self) -> Result<()> {
        let mut room = [0; 512];
        while !self.stop.load(Relaxed) {
            if let Ok((length, from)) = self.udp.recv_from(&mut room) {
                self.asked.fetch_add(1, Relaxed);
                self.udp.send_to(&reply(&room[..length]), from)?;
            }
            if let Ok((mut stream, _)) = self.tcp.accept() {
                stream.set_nonblocking(false)?;
                self.asked.fetch_add(1, Relaxed);
                let length = stream.read(&mut room)?;
                let reply = reply(&room[2..length]);
                let length = u16::try_from(reply.len())?.to_be_bytes();
                stream.write_all(&[&length, &reply[..]].concat())?;
            }
        }
        Ok(())
    }

    fn asked(&self) -> u32 {
        self.asked.swap(0, Relaxed)
    }
}

/// Runs `work` while a name server answers at an address of a namespace.
pub(crate) fn with_upstream(
    namespace: &str,
    address: SocketAddr,
    work: impl FnOnce(&Upstream) -> Result<()>,
) -> Result<()> {
    let upstream = netns::inside(namespace, || Upstream::new(address))??;
    std::thread::scope(|scope| {
        let serving = scope.spawn(|| upstream.serve());
        let outcome = work(&upstream);
        upstream.stop.store(true, Relaxed);
        serving.join().expect("the server does not panic")?;
        outcome
    })
}

#[test]
fn other_names_are_forwarded_to_the_nodes_resolvers() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut spec = Spec::new(&Spec::unique_name("dnsup"), 3);
    let server = Family::V4
        .of(&spec.underlay().client())
        .context("an address")?;
    let server = SocketAddr::new(server, 5353);
    // The first resolver does not exist, and is skipped after a while.
    let dead = SocketAddr::new(IpAddr::from([127, 0, 0, 1]), 9);
    let args = vec!["--dns".to_owned(), format!("{dead},{server}")];
    spec.node_args.insert("n1".to_owned(), args);
    let mut bench = TestLab::with(spec)?;
    let client = bench.lab.namespace("client");
    with_upstream(&client, server, |upstream| check(&mut bench, upstream))?;
    bench.lab.down()
}

fn check(bench: &mut TestLab, upstream: &Upstream) -> Result<()> {
    let known = found(&["192.0.2.7"]);
    bench.inside(|| {
        for _ in 0..5 {
            ensure!(ask("www.example.com", A)? == known);
            ensure!(ask("WWW.example.COM", A)? == known);
        }
        Ok(())
    })?;
    ensure!(upstream.asked() == 1, "what is known is asked again");
    bench.inside(|| {
        ensure!(ask_on(&mut connect()?, "www.example.com", A)? == known);
        ensure!(ask("www.example.com", AAAA)? == found(&[]));
        ensure!(ask("no.example.com", A)?.code == 3);
        Ok(())
    })?;
    ensure!(upstream.asked() == 3);
    // Local names are never forwarded.
    bench.inside(|| {
        ask("web", A)?;
        ask("77.1.0.10.in-addr.arpa", 12)
    })?;
    ensure!(upstream.asked() == 0);

    let reported = bench.lab.ask("n1", "dns?name=example.com&from=probe")?;
    ensure!(reported["Status"] == "FORWARDED", "{reported}");
    let reported = bench.lab.ask("n1", "dns?name=web&type=AAAA")?;
    ensure!(reported["Records"][0]["Data"] == "fd00:1::2", "{reported}");
    ensure!(upstream.asked() == 0);

    bench.topology.network[0].internal = true;
    bench.lab.apply_topology(&bench.topology)?;
    let refused = netns::inside(&bench.lab.namespace(PROBE), || ask("www.example.com", A))??;
    ensure!(refused.code == 2, "{refused:?}");
    ensure!(upstream.asked() == 0, "asked for an internal network");
    Ok(())
}
