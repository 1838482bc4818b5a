//! Sockets connected to a removed backend: those of TCP are closed, and those of UDP go on with another backend.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::lab::demo::{self, PROBE};
use integration::lab::topology::Topology;
use integration::lab::{Family, Lab, Spec};
use integration::probe::PersistentConnection;
use integration::serve::Answer;
use integration::{can_make_labs, netns};

/// The port of the service `echo`.
const ECHO: u16 = 7;
/// Time limit of a blocked read.
const TIMEOUT: Duration = Duration::from_secs(4);

fn ask<T: Send>(lab: &Lab, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    netns::inside(&lab.namespace(PROBE), work)?
}

fn vip(topology: &Topology, service: &str, family: Family, port: u16) -> Result<SocketAddr> {
    let vip = topology.vip(service, family).context("a VIP")?;
    Ok(SocketAddr::new(vip, port))
}

/// A connected UDP socket.
fn connected(target: SocketAddr) -> Result<UdpSocket> {
    let any: IpAddr = match target.ip() {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0))?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.connect(target)?;
    Ok(socket)
}

/// The task that answers a connected socket, whether or not the datagram names its destination.
fn asked(socket: &UdpSocket, target: SocketAddr) -> Result<String> {
    socket.send(b"who")?;
    socket.send_to(b"who", target)?;
    let mut tasks = Vec::new();
    for _ in 0..2 {
        let mut buffer = [0; 2048];
        let (count, source) = socket.recv_from(&mut buffer)?;
        ensure!(
            source == target && socket.peer_addr()? == target,
            "an answer from {source}"
        );
        tasks.push(
            std::str::from_utf8(&buffer[..count])?
                .parse::<Answer>()?
                .task,
        );
    }
    ensure!(tasks[0] == tasks[1], "one socket has reached {tasks:?}");
    Ok(tasks.remove(0))
}

fn without_backend(topology: &Topology, name: &str, task: &str) -> Topology {
    let mut topology = topology.clone();
    for service in topology.service.iter_mut().filter(|it| it.name == name) {
        service.backends.retain(|backend| backend.endpoint != task);
    }
    topology
}

fn without_task(topology: &Topology, task: &str) -> Topology {
    let mut topology = topology.clone();
    for service in &mut topology.service {
        service.backends.retain(|backend| backend.endpoint != task);
    }
    topology.endpoint.retain(|endpoint| endpoint.name != task);
    topology
}

#[test]
fn a_connected_datagram_socket_outlives_its_backend() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut lab = demo::up(Spec::new(&Spec::unique_name("endudp"), 3))?;
    let topology = demo::topology(&lab);
    let echo = topology
        .service
        .iter()
        .find(|it| it.name == "echo")
        .context("a service")?;
    let port = echo.publish.first().context("a published port")?.port;
    let mut sockets = Vec::new();
    for (family, loopback) in Family::BOTH.into_iter().zip(["127.0.0.1", "::1"]) {
        let (inside, own) = (
            vip(&topology, "echo", family, ECHO)?,
            SocketAddr::new(loopback.parse()?, port),
        );
        sockets.push((ask(&lab, || connected(inside))?, inside));
        sockets.push((
            netns::inside(&lab.namespace("n1"), || connected(own))??,
            own,
        ));
    }
    let web = vip(&topology, "web", Family::V4, 80)?;
    let mut kept = ask(&lab, || Ok(PersistentConnection::connect(web)?))?;
    let server = kept.ask()?.task;
    // Each backend in turn is the only one, on this node and on the others.
    for only in &echo.backends {
        let mut fewer = without_backend(&topology, "web", &server);
        for other in echo
            .backends
            .iter()
            .filter(|it| it.endpoint != only.endpoint)
        {
            fewer = without_backend(&fewer, "echo", &other.endpoint);
        }
        lab.apply_topology(&fewer)?;
        for (socket, target) in &sockets {
            let task =
                asked(socket, *target).with_context(|| format!("{target} to {}", only.endpoint))?;
            ensure!(task == only.endpoint, "{task} answers at {target}");
        }
    }
    ensure!(kept.ask()?.task == server, "the TCP connection has moved");
    lab.down()
}

#[test]
fn tcp_connections_to_a_removed_task_close_at_once() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut lab = demo::up(Spec::new(&Spec::unique_name("endtcp"), 3))?;
    let topology = demo::topology(&lab);
    for family in Family::BOTH {
        let web = vip(&topology, "web", family, 80)?;
        let mut kept = ask(&lab, || Ok(PersistentConnection::connect(web)?))?;
        let server = ask(&lab, || Ok(kept.ask()?.task))?;
        lab.apply_topology(&without_task(&topology, &server))?;
        ask(&lab, || {
            let error = kept.wait();
            ensure!(error == Some(ErrorKind::ConnectionAborted), "{error:?}");
            let other = PersistentConnection::connect(web)?.ask()?.task;
            ensure!(other != server, "{server} still takes connections");
            Ok(())
        })?;
        lab.apply_topology(&topology)?;
    }
    lab.down()
}
