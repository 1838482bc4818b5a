//! A task with its own name server.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};

use anyhow::{Result, ensure};
use integration::{can_make_labs, netns, wait};

use super::client::{A, TIMEOUT, TestLab, ask, ask_on, connect, found};

#[test]
fn task_can_bind_port_53_on_every_address() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let bench = TestLab::shared()?;
    let own: [IpAddr; 2] = ["10.0.1.13".parse()?, "fd00:1::13".parse()?];
    for any in [
        IpAddr::from(Ipv4Addr::UNSPECIFIED),
        Ipv6Addr::UNSPECIFIED.into(),
    ] {
        let (udp, tcp) = bench.inside(|| serve(any))?;
        udp.set_read_timeout(Some(TIMEOUT))?;
        // IPv6 sockets that also accept IPv4 cover both.
        for address in own.into_iter().filter(|it| any.is_ipv6() || it.is_ipv4()) {
            let target = SocketAddr::new(address, 53);
            netns::inside(&bench.lab.namespace("web-1"), || -> Result<()> {
                let bind: IpAddr = if address.is_ipv4() {
                    Ipv4Addr::UNSPECIFIED.into()
                } else {
                    Ipv6Addr::UNSPECIFIED.into()
                };
                let client = UdpSocket::bind((bind, 0))?;
                client.set_read_timeout(Some(TIMEOUT))?;
                client.send_to(b"from outside", target)?;
                let mut room = [0; 64];
                let (length, from) = udp.recv_from(&mut room)?;
                ensure!(&room[..length] == b"from outside");
                udp.send_to(b"yes", from)?;
                let (length, from) = client.recv_from(&mut room)?;
                ensure!(&room[..length] == b"yes" && from == target, "{from}");
                let stream = TcpStream::connect(target)?;
                let (_, from) = tcp.accept()?;
                ensure!(from.port() == stream.local_addr()?.port());
                Ok(())
            })??;
        }
        // The task still reaches netd's name server on the same port of another address.
        bench.inside(|| {
            ensure!(ask("web", A)? == found(&["10.0.1.2"]));
            ensure!(ask_on(&mut connect()?, "web", A)? == found(&["10.0.1.2"]));
            Ok(())
        })?;
    }
    bench.lab.release()
}

/// Binds port 53. The previous sockets may still be open: child processes of other tests hold
/// copies of them until execve(2).
fn serve(any: IpAddr) -> Result<(UdpSocket, TcpListener)> {
    wait::some(TIMEOUT, "port 53", || {
        let udp = UdpSocket::bind((any, 53)).ok()?;
        Some((udp, TcpListener::bind((any, 53)).ok()?))
    })
}
