//! Clients in a task.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::lab::demo::{self, PROBE};
use integration::lab::topology::Topology;
use integration::lab::{Family, Lab, Spec};
use integration::serve::Answer;
use integration::{api, netns};

/// The demo, with clients in the probe task.
pub(crate) struct TestLab {
    pub(crate) lab: Lab,
    pub(crate) topology: Topology,
}

impl TestLab {
    pub(crate) fn up(name: &str) -> Result<Self> {
        demo::up(Spec::new(&Spec::unique_name(name), 3)).map(Self::of)
    }

    pub(crate) fn shared() -> Result<Self> {
        demo::shared("sockets").map(Self::of)
    }

    fn of(lab: Lab) -> Self {
        let topology = demo::topology(&lab);
        Self { lab, topology }
    }

    pub(crate) fn vip(&self, service: &str, family: Family, port: u16) -> Result<SocketAddr> {
        let vip = self.topology.vip(service, family).context("a VIP")?;
        Ok(SocketAddr::new(vip, port))
    }

    /// Runs in the probe task.
    pub(crate) fn ask<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        netns::inside(&self.lab.namespace(PROBE), work)?
    }

    pub(crate) fn counts(&self, service: &str) -> Result<(u64, u64)> {
        let vip = api::get(&self.lab.socket("n1"), &format!("vips/{service}"))?;
        let backends = vip["Backends"].as_array().context("backends")?;
        let sum = |key: &str| {
            let counts = backends.iter().filter_map(|backend| backend[key].as_u64());
            counts.sum()
        };
        Ok((sum("Active"), sum("Total")))
    }

    /// Checks that no flow has these clients. Other tests may use the lab.
    pub(crate) fn has_no_flow_of(&self, clients: &[SocketAddr]) -> Result<()> {
        let flows = self.lab.ask("n1", "flows")?;
        let ports = Vec::from_iter(clients.iter().map(|client| format!(":{}", client.port())));
        let is_theirs = |flow: &serde_json::Value| {
            flow["Client"]
                .as_str()
                .is_some_and(|client| ports.iter().any(|port| client.ends_with(port)))
        };
        ensure!(
            !flows.as_array().is_none_or(|all| all.iter().any(is_theirs)),
            "translated per packet: {flows}"
        );
        Ok(())
    }
}

/// The address as an IPv4-mapped IPv6 address.
pub(crate) fn mapped(address: SocketAddr) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(v4) => SocketAddr::new(v4.to_ipv6_mapped().into(), address.port()),
        IpAddr::V6(_) => address,
    }
}

fn any(target: SocketAddr) -> IpAddr {
    match target.ip() {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    }
}

pub(crate) fn datagram_socket(target: SocketAddr) -> Result<UdpSocket> {
    let socket = UdpSocket::bind((any(target), 0))?;
    socket.set_read_timeout(Some(Duration::from_secs(4)))?;
    Ok(socket)
}

/// Sends a request on an unconnected socket; returns the answer and its source address.
pub(crate) fn ask_unconnected(
    socket: &UdpSocket,
    target: SocketAddr,
) -> Result<(Answer, SocketAddr)> {
    socket.send_to(b"who", target)?;
    let mut buffer = [0; 2048];
    let (count, from) = socket.recv_from(&mut buffer)?;
    Ok((parse(&buffer[..count])?, from))
}

pub(crate) fn ask_connected(socket: &UdpSocket) -> Result<Answer> {
    socket.send(b"who")?;
    let mut buffer = [0; 2048];
    let count = socket.recv(&mut buffer)?;
    parse(&buffer[..count])
}

fn parse(text: &[u8]) -> Result<Answer> {
    Ok(std::str::from_utf8(text)?.parse()?)
}
