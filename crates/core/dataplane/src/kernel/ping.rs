//! Pings with "don't fragment" in two sizes, to check reachability and path MTU.
#![expect(unsafe_code, reason = "a socket option that rustix does not have")]

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::mem::MaybeUninit;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketType, ipproto, recv, sendto, socket};

/// Time allowed for all answers.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Bytes of an ICMP echo's own header.
const HEADER: usize = 8;
/// Payload of the small request in bytes: as ping(8) has it.
const SMALL: usize = 56;

/// Answers of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PingResult {
    /// It answers small packets.
    pub(crate) small: bool,
    /// It answers packets of the full size.
    pub(crate) full: bool,
}

/// Pings all `peers`, which are of one family, with packets of about 84 bytes and of the size that `mtu` gives for each.
pub(crate) fn ping(
    peers: &[IpAddr],
    mtu: impl Fn(&IpAddr) -> u32,
) -> io::Result<BTreeMap<IpAddr, PingResult>> {
    let mut answers: BTreeMap<IpAddr, PingResult> = peers
        .iter()
        .map(|peer| (*peer, PingResult::default()))
        .collect();
    let Some(first) = peers.first() else {
        return Ok(answers);
    };
    let probe = IcmpSocket::open(first.is_ipv4())?;
    for (peer, number) in peers.iter().zip(0u16..) {
        let full = (mtu(peer) as usize).saturating_sub(probe.ip_header() + HEADER);
        for (payload, sequence) in [(SMALL, number * 2), (full, number * 2 + 1)] {
            probe.send(*peer, sequence, &vec![0; payload]);
        }
    }
    let deadline = Instant::now() + TIMEOUT;
    let mut missing = answers.len() * 2;
    while missing > 0 {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            break;
        }
        let Some(sequence) = probe.receive_until(deadline)? else {
            continue;
        };
        let peer = peers.get(usize::from(sequence / 2));
        if let Some(echo) = peer.and_then(|peer| answers.get_mut(peer)) {
            let answered = if sequence % 2 == 0 {
                &mut echo.small
            } else {
                &mut echo.full
            };
            missing -= usize::from(!*answered);
            *answered = true;
        }
    }
    Ok(answers)
}

/// Whether the chain `output` of a firewall drops an echo request.
pub(crate) fn is_forbidden(peer: IpAddr) -> bool {
    IcmpSocket::open(peer.is_ipv4()).is_ok_and(|it| {
        let (packet, target) = (it.request(0, &[]), SocketAddr::new(peer, 0));
        sendto(&it.socket, &packet, SendFlags::empty(), &target) == Err(rustix::io::Errno::PERM)
    })
}

/// A raw ICMP socket with its echo identifier.
#[derive(Debug)]
pub(super) struct IcmpSocket {
    socket: OwnedFd,
    is_v4: bool,
    identifier: u16,
    /// Whether a request has been answered by "destination unreachable", but for its size.
    pub(super) is_refused: Cell<bool>,
}

impl IcmpSocket {
    /// Each socket has its own identifier, since it receives the answers to all.
    pub(super) fn open(is_v4: bool) -> io::Result<Self> {
        static OPENED: AtomicU16 = AtomicU16::new(0);
        let (family, protocol) = if is_v4 {
            (AddressFamily::INET, ipproto::ICMP)
        } else {
            (AddressFamily::INET6, ipproto::ICMPV6)
        };
        let socket = socket(family, SocketType::RAW, Some(protocol))?;
        forbid_fragments(&socket, is_v4)?;
        let [low, high, ..] = std::process::id().to_ne_bytes();
        Ok(Self {
            socket,
            is_v4,
            is_refused: Cell::new(false),
            identifier: u16::from_ne_bytes([low, high])
                .wrapping_add(OPENED.fetch_add(1, Ordering::Relaxed)),
        })
    }

    pub(super) const fn ip_header(&self) -> usize {
        if self.is_v4 { 20 } else { 40 }
    }

    /// A request that cannot be sent remains unanswered.
    pub(super) fn send(&self, peer: IpAddr, sequence: u16, payload: &[u8]) {
        if let Err(error) = self.send_message(peer, &self.request(sequence, payload)) {
            tracing::debug!(%peer, payload = payload.len(), %error, "no echo request");
        }
    }

    pub(super) fn send_message(&self, peer: IpAddr, message: &[u8]) -> io::Result<()> {
        let target = SocketAddr::new(peer, 0);
        sendto(&self.socket, message, SendFlags::empty(), &target)?;
        Ok(())
    }

    /// An echo request; for IPv6 the kernel adds the checksum.
    pub(super) fn request(&self, sequence: u16, payload: &[u8]) -> Vec<u8> {
        let kind = if self.is_v4 { 8 } else { 128 };
        let mut packet = vec![0; HEADER];
        packet.extend(payload);
        packet[0] = kind;
        packet[4..6].copy_from_slice(&self.identifier.to_be_bytes());
        packet[6..8].copy_from_slice(&sequence.to_be_bytes());
        if self.is_v4 {
            let sum = checksum(&packet);
            packet[2..4].copy_from_slice(&sum.to_be_bytes());
        }
        packet
    }

    /// Waits for an answer until `deadline` and returns its sequence number; `None` on timeout or
    /// for any other packet.
    pub(super) fn receive_until(&self, deadline: Instant) -> io::Result<Option<u16>> {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Ok(None);
        }
        set_socket_timeout(&self.socket, Timeout::Recv, Some(left))?;
        Ok(self.receive())
    }

    /// Receives one packet; returns the sequence number if it is an answer.
    fn receive(&self) -> Option<u16> {
        let mut buffer = [MaybeUninit::<u8>::uninit(); 128];
        let ((packet, _), _) = recv(&self.socket, &mut buffer[..], RecvFlags::empty()).ok()?;
        let start = if self.is_v4 {
            usize::from(packet.first()? & 0xf) * 4
        } else {
            0
        };
        let message = packet.get(start..)?;
        self.is_refused.update(|it| it || self.is_refusal(message));
        self.reply_sequence(message)
    }

    fn is_refusal(&self, message: &[u8]) -> bool {
        let is_unreachable = match message {
            [3, code, ..] => self.is_v4 && *code != 4,
            [1, ..] => !self.is_v4,
            _ => false,
        };
        let quoted = message.get(HEADER + self.ip_header() + 4..);
        is_unreachable && quoted.is_some_and(|it| it.starts_with(&self.identifier.to_be_bytes()))
    }

    /// The sequence number of an echo reply.
    pub(super) fn reply_sequence(&self, message: &[u8]) -> Option<u16> {
        let kind = if self.is_v4 { 0 } else { 129 };
        let header: [u8; HEADER] = *message.first_chunk()?;
        let [found, _, _, _, i0, i1, s0, s1] = header;
        let ours = found == kind && u16::from_be_bytes([i0, i1]) == self.identifier;
        ours.then(|| u16::from_be_bytes([s0, s1]))
    }
}

/// Sets "don't fragment" and ignores the kernel's cached path MTU.
pub(super) fn forbid_fragments(socket: &impl AsRawFd, is_v4: bool) -> io::Result<()> {
    let (level, option, value) = if is_v4 {
        (
            libc::IPPROTO_IP,
            libc::IP_MTU_DISCOVER,
            libc::IP_PMTUDISC_PROBE,
        )
    } else {
        (
            libc::IPPROTO_IPV6,
            libc::IPV6_MTU_DISCOVER,
            libc::IPV6_PMTUDISC_PROBE,
        )
    };
    const LENGTH: libc::socklen_t = 4;
    let value: i32 = value;
    let value = std::ptr::from_ref(&value).cast();
    // SAFETY: `value` points to a number of four bytes.
    let result = unsafe { libc::setsockopt(socket.as_raw_fd(), level, option, value, LENGTH) };
    if result < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

/// RFC 1071.
pub(super) fn checksum(packet: &[u8]) -> u16 {
    let words = packet.chunks(2).map(|pair| {
        let low = pair.get(1).copied().unwrap_or(0);
        u32::from(u16::from_be_bytes([pair[0], low]))
    });
    let mut sum: u32 = words.sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !u16::try_from(sum).unwrap_or(u16::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_answers_pings_up_to_its_mtu() {
        for peer in ["127.0.0.1", "::1"] {
            let peer: IpAddr = peer.parse().unwrap();
            let answers = ping(&[peer], |_| 9000).unwrap();
            assert_eq!(
                answers[&peer],
                PingResult {
                    small: true,
                    full: true
                }
            );
        }
        assert!(ping(&[], |_| 1500).unwrap().is_empty());
    }
}
