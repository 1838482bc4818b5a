//! Sends the probes for the size of a path, and exchanges that size with the kernel's routes.

use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};

use abi::{Address, SizeProbe, protocol};
use rustix::net::sockopt::{ip_mtu, ipv6_mtu};

use super::ping::{IcmpSocket, checksum, forbid_fragments};

const UDP_HEADER: usize = 8;
/// The header of VXLAN with [`SizeProbe::NET`].
const VXLAN: [u8; 8] = [8, 0, 0, 0, 0, 0, 0, 0];
/// The EtherType and the start of an empty IPv4 packet, with a protocol for experiments (RFC 3692).
const INNER: [u8; 12] = [8, 0, 0x45, 0, 0, 20, 0, 0, 0, 0, 1, 253];

/// A UDP socket on the node's underlay address, whose packets are never fragmented.
#[derive(Debug)]
pub(crate) struct ProbeSocket {
    socket: tokio::net::UdpSocket,
    local: SocketAddr,
    /// The UDP port of VXLAN.
    port: u16,
}

impl ProbeSocket {
    pub(crate) fn open(own: IpAddr, port: u16) -> io::Result<Self> {
        let socket = UdpSocket::bind((own, 0))?;
        forbid_fragments(&socket, own.is_ipv4())?;
        socket.set_nonblocking(true)?;
        Ok(Self {
            local: socket.local_addr()?,
            socket: socket.try_into()?,
            port,
        })
    }

    pub(crate) const fn address(&self) -> IpAddr {
        self.local.ip()
    }

    /// The MTU of the route to a node, with the ICMP errors that the kernel remembers; `None` without a route.
    pub(crate) fn route_mtu(own: IpAddr, node: IpAddr) -> Option<u16> {
        const DISCARD: u16 = 9;
        let socket = UdpSocket::bind((own, 0)).ok()?;
        socket.connect((node, DISCARD)).ok()?;
        let mtu = if node.is_ipv4() {
            ip_mtu(&socket)
        } else {
            ipv6_mtu(&socket)
        };
        Some(u16::try_from(mtu.ok()?).unwrap_or(u16::MAX))
    }

    /// Sends a probe. One that cannot be sent is one without an answer.
    pub(crate) async fn send(&self, node: IpAddr, probe: SizeProbe) {
        let mut payload = [&VXLAN[..], &probe.to_addresses(), &INNER].concat();
        let outer = UDP_HEADER + if node.is_ipv4() { 20 } else { 40 };
        let least = VXLAN.len() + SizeProbe::LENGTH as usize;
        payload.resize(usize::from(probe.size).saturating_sub(outer).max(least), 0);
        let _ = self.socket.send_to(&payload, (node, self.port)).await;
    }

    /// Gives the kernel the ICMP error that a router on the path should have sent. The kernel then fragments VXLAN and WireGuard
    /// to that size, and forgets it after `net.ipv4.route.mtu_expires`.
    pub(crate) fn tell_kernel(&self, node: IpAddr, size: u16) -> io::Result<()> {
        let [from, to] = [self.address(), node].map(|it| Address::from(it).octets());
        let [high, low] = size.to_be_bytes();
        let mut message = if node.is_ipv4() {
            let header = [0x45, 0, 0xff, 0xff, 0, 0, 0x40, 0, 64, protocol::UDP, 0, 0];
            [
                &[3, 4, 0, 0, 0, 0, high, low][..],
                &header,
                &from[12..],
                &to[12..],
            ]
            .concat()
        } else {
            let header = [0x60, 0, 0, 0, 0xff, 0xff, protocol::UDP, 64];
            [&[2, 0, 0, 0, 0, 0, high, low][..], &header, &from, &to].concat()
        };
        message.extend(
            [self.local.port(), self.port, 0, 0]
                .map(u16::to_be_bytes)
                .as_flattened(),
        );
        // The kernel computes the checksum of ICMPv6.
        if node.is_ipv4() {
            let sum = checksum(&message);
            message[2..4].copy_from_slice(&sum.to_be_bytes());
        }
        IcmpSocket::open(node.is_ipv4())?.send_message(self.address(), &message)
    }
}
