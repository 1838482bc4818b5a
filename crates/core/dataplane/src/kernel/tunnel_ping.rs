//! Pings tasks on other nodes through the tunnel: once like ordinary traffic, and once encapsulated
//! here like the VXLAN device does, so that the IP stacks of both hosts handle the packets.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use abi::NetId;

use super::netns::Netns;
use super::ping::{IcmpSocket, PingResult, checksum, forbid_fragments};

/// Number of attempts for each task, and the timeout of each.
const ROUNDS: usize = 3;
const TIMEOUT: Duration = Duration::from_millis(400);
/// Payload of the small request in bytes: as ping(8) has it.
const SMALL: usize = 56;
/// Bytes of an ICMP echo's own header.
const ICMP: usize = 8;

/// A task on another node to ping.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PingTarget {
    /// The node's underlay address.
    pub(crate) node: IpAddr,
    /// In an encrypted network, the addresses of this node and that one inside the tunnel.
    pub(crate) inner: Option<[IpAddr; 2]>,
    /// The network of both addresses.
    pub(crate) net: NetId,
    /// The network's MTU in bytes.
    pub(crate) mtu: u32,
    /// The task's address.
    pub(crate) address: IpAddr,
    /// The source address, in the same network.
    pub(crate) source: IpAddr,
    /// The namespace of the source address; `None` for the node's own.
    pub(crate) namespace: Option<PathBuf>,
}

/// Answers of a task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TunnelReplies {
    /// To packets sent like ordinary traffic.
    pub(crate) direct: PingResult,
    /// To packets sent through the IP stacks of both hosts.
    pub(crate) device: PingResult,
}

/// Pings a task; `own` is the node's underlay address and `port` the VXLAN port.
pub(crate) fn ping(target: &PingTarget, own: IpAddr, port: u16) -> io::Result<TunnelReplies> {
    let [own, node] = target.inner.unwrap_or([own, target.node]);
    // UDP packets with a checksum are left to the VXLAN device by the programs.
    let tunnel = UdpSocket::bind((own, 0))?;
    forbid_fragments(&tunnel, own.is_ipv4())?;
    let ask = || exchange(target, &tunnel, SocketAddr::new(node, port));
    match &target.namespace {
        None => ask(),
        Some(path) => {
            let namespace = Netns::open(path).map_err(io::Error::other)?;
            namespace.run(ask).map_err(io::Error::other)?
        }
    }
}

fn exchange(
    target: &PingTarget,
    tunnel: &UdpSocket,
    node: SocketAddr,
) -> io::Result<TunnelReplies> {
    let probe = IcmpSocket::open(target.source.is_ipv4())?;
    let full = (target.mtu as usize).saturating_sub(probe.ip_header() + ICMP);
    let mut answers = TunnelReplies::default();
    for _ in 0..ROUNDS {
        for (number, is_answered) in (0..).zip(answers.all()) {
            if *is_answered {
                continue;
            }
            let payload = vec![0; if number % 2 == 0 { SMALL } else { full }];
            if number < 2 {
                probe.send(target.address, number, &payload);
            } else {
                let frame = frame(target, probe.request(number, &payload));
                // A request that cannot be sent remains unanswered.
                let _ = tunnel.send_to(&frame, node);
            }
        }
        let deadline = Instant::now() + TIMEOUT;
        while answers.all().iter().any(|it| !**it) && Instant::now() < deadline {
            if let Some(number) = probe.receive_until(deadline)?
                && let Some(answered) = answers.all().into_iter().nth(usize::from(number))
            {
                *answered = true;
            }
            // A task's policy says nothing about the tunnel.
            if probe.is_refused.get() {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
        }
    }
    Ok(answers)
}

impl TunnelReplies {
    /// The results in the order of the request numbers.
    const fn all(&mut self) -> [&mut bool; 4] {
        let Self { direct, device } = self;
        [
            &mut direct.small,
            &mut direct.full,
            &mut device.small,
            &mut device.full,
        ]
    }

    /// Combines the answers of two tasks of a node.
    pub(crate) fn or(mut self, mut other: Self) -> Self {
        for (mine, others) in self.all().into_iter().zip(other.all()) {
            *mine |= *others;
        }
        self
    }
}

/// A VXLAN header (RFC 7348), followed by a frame with an echo request.
fn frame(target: &PingTarget, mut request: Vec<u8>) -> Vec<u8> {
    /// Placeholder: the delivering program rewrites the addresses.
    const MAC: [u8; 6] = [0x0a, 0, 0, 0, 0, 1];
    let [_, net @ ..] = target.net.0.to_be_bytes();
    let mut frame = vec![8, 0, 0, 0];
    frame.extend(net);
    frame.push(0);
    frame.extend(MAC);
    frame.extend(MAC);
    match (target.source, target.address) {
        (IpAddr::V4(source), IpAddr::V4(destination)) => {
            frame.extend([0x08, 0x00]);
            frame.extend(ipv4(source, destination, request.len()));
        }
        (source, destination) => {
            let octets = |address: IpAddr| match address {
                IpAddr::V4(v4) => v4.to_ipv6_mapped().octets(),
                IpAddr::V6(v6) => v6.octets(),
            };
            let length = u16::try_from(request.len())
                .unwrap_or(u16::MAX)
                .to_be_bytes();
            let addresses = [octets(source), octets(destination)].concat();
            // RFC 4443: the checksum covers a pseudo header.
            let pseudo = [&addresses[..], &[0, 0], &length, &[0, 0, 0, 58], &request].concat();
            request[2..4].copy_from_slice(&checksum(&pseudo).to_be_bytes());
            frame.extend([0x86, 0xdd, 0x60, 0, 0, 0]);
            frame.extend(length);
            frame.extend([58, 64]);
            frame.extend(addresses);
        }
    }
    frame.extend(request);
    frame
}

fn ipv4(source: Ipv4Addr, destination: Ipv4Addr, length: usize) -> [u8; 20] {
    let [high, low] = u16::try_from(length + 20).unwrap_or(u16::MAX).to_be_bytes();
    let mut header = [
        0x45, 0, high, low, 0, 0, 0x40, 0, 64, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
    ];
    header[12..16].copy_from_slice(&source.octets());
    header[16..].copy_from_slice(&destination.octets());
    let sum = checksum(&header);
    header[10..12].copy_from_slice(&sum.to_be_bytes());
    header
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(source: &str, address: &str) -> PingTarget {
        PingTarget {
            inner: None,
            node: "192.0.2.2".parse().unwrap(),
            net: NetId(4097),
            mtu: 1450,
            address: address.parse().unwrap(),
            source: source.parse().unwrap(),
            namespace: None,
        }
    }

    #[test]
    fn frames_have_valid_lengths_and_checksums() {
        let request = || vec![8, 0, 0, 0, 0, 1, 0, 2, 7, 7];
        let v4 = frame(&target("10.0.1.2", "10.0.1.3"), request());
        assert_eq!(v4[..8], [8, 0, 0, 0, 0, 16, 1, 0]);
        let packet = &v4[22..];
        assert_eq!(packet.len(), usize::from(packet[3]));
        assert_eq!(checksum(&packet[..20]), 0);
        let v6 = frame(&target("fd00::2", "fd00::3"), request());
        let packet = &v6[22..];
        assert_eq!(packet.len(), 40 + usize::from(packet[5]));
        let pseudo = [&packet[8..40], &[0, 0, 0, 10, 0, 0, 0, 58], &packet[40..]].concat();
        assert_eq!(checksum(&pseudo), 0);
    }
}
