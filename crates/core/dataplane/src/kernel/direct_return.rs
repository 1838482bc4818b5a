//! Tests whether replies from other nodes with this node's source address arrive, as direct server
//! return requires. Each node gets two pings: its kernel answers one, and its eBPF programs answer
//! the other with the destination address as their source (`abi::DIRECT_RETURN_PROBE`).
#![expect(unsafe_code, reason = "a socket option that rustix does not have")]

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::mem::MaybeUninit;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::num::NonZero;
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::{Duration, Instant};

use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{AddressFamily, Protocol, RecvFlags, SocketType, recv, socket};

use super::ping::IcmpSocket;
use crate::lower::direct_return::DirectReturn;

/// Number of attempts for each node, and the timeout of each.
const ROUNDS: usize = 3;
const TIMEOUT: Duration = Duration::from_millis(150);

/// Tests all `nodes`; `own` is this node's address, of the same family.
pub(crate) fn test_nodes(
    own: IpAddr,
    nodes: &BTreeSet<IpAddr>,
) -> io::Result<BTreeMap<IpAddr, DirectReturn>> {
    let mut proofs: BTreeMap<IpAddr, DirectReturn> = nodes
        .iter()
        .map(|node| (*node, DirectReturn::NoAnswer))
        .collect();
    if nodes.is_empty() {
        return Ok(proofs);
    }
    let echoes = listen(own.is_ipv4())?;
    let probe = IcmpSocket::open(own.is_ipv4())?;
    for _ in 0..ROUNDS {
        let missing = |proof: &DirectReturn| *proof != DirectReturn::Works;
        for ((node, proof), number) in proofs.iter().zip(0u16..) {
            if missing(proof) {
                probe.send(*node, number, &[0; 56]);
                probe.send(*node, number, &abi::DIRECT_RETURN_PROBE);
            }
        }
        let deadline = Instant::now() + TIMEOUT;
        while proofs.values().any(missing) {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            set_socket_timeout(&echoes, Timeout::Recv, Some(left))?;
            let Some((source, number)) = receive(&echoes, &probe) else {
                continue;
            };
            let asked = proofs.iter_mut().nth(usize::from(number));
            match asked {
                Some((_, proof)) if source == own => *proof = DirectReturn::Works,
                Some((node, proof)) if source == *node && *proof == DirectReturn::NoAnswer => {
                    *proof = DirectReturn::Lost;
                }
                _ => {}
            }
        }
    }
    Ok(proofs)
}

/// A packet socket, since the IP stack drops packets with a local source address.
fn listen(is_v4: bool) -> io::Result<OwnedFd> {
    let (kind, next, at, reply): (u16, _, _, _) = if is_v4 {
        (0x0800, (9, 1), 20, 0)
    } else {
        (0x86dd, (6, 58), 40, 129)
    };
    let protocol = NonZero::new(u32::from(kind.to_be())).map(Protocol::from_raw);
    let socket = socket(AddressFamily::PACKET, SocketType::DGRAM, protocol)?;
    // Accepts ICMP echo replies only: ldb [next]; jne drop; ldb [type]; jne drop.
    let step = |code: u16, jf: u8, k: u32| libc::sock_filter { code, jt: 0, jf, k };
    let mut filter = [
        step(0x30, 0, next.0),
        step(0x15, 3, next.1),
        step(0x30, 0, at),
        step(0x15, 1, reply),
        step(0x06, 0, 128),
        step(0x06, 0, 0),
    ];
    let program = libc::sock_fprog {
        len: 6,
        filter: filter.as_mut_ptr(),
    };
    const LENGTH: libc::socklen_t = 16;
    const _: () = assert!(size_of::<libc::sock_fprog>() == 16);
    // SAFETY: `program` describes `filter`, and both outlive the call, which copies them.
    let result = unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::SOL_SOCKET,
            libc::SO_ATTACH_FILTER,
            std::ptr::from_ref(&program).cast(),
            LENGTH,
        )
    };
    if result < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(socket)
}

/// The source address of a reply, and the number of the request.
fn receive(socket: &OwnedFd, probe: &IcmpSocket) -> Option<(IpAddr, u16)> {
    let mut buffer = [MaybeUninit::<u8>::uninit(); 128];
    let ((packet, _), _) = recv(socket, &mut buffer[..], RecvFlags::empty()).ok()?;
    let (source, start) = if packet.first()? >> 4 == 4 {
        let octets: [u8; 4] = *packet.get(12..)?.first_chunk()?;
        (IpAddr::from(Ipv4Addr::from(octets)), 20)
    } else {
        let octets: [u8; 16] = *packet.get(8..)?.first_chunk()?;
        (IpAddr::from(Ipv6Addr::from(octets)), 40)
    };
    Some((source, probe.reply_sequence(packet.get(start..)?)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_without_netd_fail_the_direct_return_test() {
        let own: IpAddr = "127.0.0.1".parse().unwrap();
        let other: IpAddr = "127.0.0.2".parse().unwrap();
        assert!(test_nodes(own, &BTreeSet::new()).unwrap().is_empty());
        // A host without netd's programs answers from its own address.
        let proofs = test_nodes(own, &[other].into()).unwrap();
        assert_eq!(proofs[&other], DirectReturn::Lost);
    }
}
