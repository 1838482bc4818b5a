//! Reads the node's IPsec policies through the kernel's XFRM netlink family (`linux/xfrm.h`).

use std::io;
use std::net::IpAddr;

use ipnetwork::IpNetwork;
use rtnetlink::packet_core::{NLM_F_DUMP, NLM_F_REQUEST, NLMSG_DONE, NLMSG_ERROR};
use rtnetlink::sys::{AsyncSocket, Socket, SocketAddr, TokioSocket};

use crate::lower::ipsec::{Direction, Policy};

const NETLINK_XFRM: isize = 6;
const XFRM_MSG_NEWPOLICY: u16 = 0x13;
const XFRM_MSG_GETPOLICY: u16 = 0x15;
const XFRMNLGRP_POLICY: u32 = 4;
/// The templates of a policy: the transformations of its packets.
const XFRMA_TMPL: u16 = 5;
const XFRMA_MARK: u16 = 21;
const XFRMA_IF_ID: u16 = 31;
/// Size of `struct xfrm_userpolicy_info`, after which attributes follow.
const INFO: usize = 168;
/// Size of `struct nlmsghdr`.
const HEADER: usize = 16;

/// The node's policies; empty on a kernel without IPsec.
///
/// # Errors
/// When the policies cannot be read.
pub(crate) fn policies() -> io::Result<Vec<Policy>> {
    let mut socket = match Socket::new(NETLINK_XFRM) {
        Ok(socket) => socket,
        Err(error) if error.raw_os_error() == Some(libc::EPROTONOSUPPORT) => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    socket.bind_auto()?;
    socket.connect(&SocketAddr::new(0, 0))?;
    let mut request = [0; HEADER + 4];
    request[..4].copy_from_slice(&20_u32.to_ne_bytes());
    request[4..6].copy_from_slice(&XFRM_MSG_GETPOLICY.to_ne_bytes());
    request[6..8].copy_from_slice(&(NLM_F_REQUEST | NLM_F_DUMP).to_ne_bytes());
    socket.send(&request, 0)?;
    let mut policies = Vec::new();
    loop {
        let (bytes, _) = socket.recv_from_full()?;
        let mut rest = bytes.as_slice();
        while let Some((kind, body, next)) = message(rest) {
            rest = next;
            match kind {
                XFRM_MSG_NEWPOLICY => policies.extend(read(body)),
                NLMSG_DONE => return Ok(policies),
                NLMSG_ERROR => {
                    let code = body.first_chunk().copied().map(i32::from_ne_bytes);
                    let code = code.unwrap_or(-libc::EPROTO);
                    return Err(io::Error::from_raw_os_error(-code));
                }
                _ => {}
            }
        }
    }
}

/// Opens a socket that receives every policy change.
pub(super) fn subscribe() -> io::Result<TokioSocket> {
    let mut socket = TokioSocket::new(NETLINK_XFRM)?;
    socket.socket_mut().bind_auto()?;
    socket.socket_mut().add_membership(XFRMNLGRP_POLICY)?;
    Ok(socket)
}

/// Splits off the first message: its type, its body, and the rest.
fn message(bytes: &[u8]) -> Option<(u16, &[u8], &[u8])> {
    let length = u32::from_ne_bytes(*bytes.first_chunk()?) as usize;
    let kind = half(bytes, 4)?;
    let body = bytes.get(HEADER..length)?;
    let next = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
    Some((kind, body, next))
}

/// Parses a policy; `None` for those of single sockets, of forwarded packets, and of packets that
/// netd never sends: marked, or through an XFRM interface.
fn read(body: &[u8]) -> Option<Policy> {
    let (info, mut rest) = body.split_at_checked(INFO)?;
    let direction = match info[160] {
        0 => Direction::In,
        1 => Direction::Out,
        _ => return None,
    };
    let mut is_plain = info[161] == 0;
    while let Some(length) = half(rest, 0).map(usize::from) {
        let value = rest.get(4..length)?;
        let first = value.first_chunk().copied().map_or(0, u32::from_ne_bytes);
        match half(rest, 2)? {
            XFRMA_TMPL => is_plain = false,
            XFRMA_MARK | XFRMA_IF_ID if first != 0 => return None,
            _ => {}
        }
        rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
    }
    let is_v4 = half(info, 40)? == u16::try_from(libc::AF_INET).ok()?;
    let network = |at: usize, prefix: u8| {
        let octets: [u8; 16] = *info.get(at..)?.first_chunk()?;
        let address = if is_v4 {
            IpAddr::from(*octets.first_chunk::<4>()?)
        } else {
            IpAddr::from(octets)
        };
        IpNetwork::new(address, prefix).ok()
    };
    let port = |at| half(info, at).map(u16::from_be);
    let interface = u32::from_ne_bytes(*info.get(48..)?.first_chunk()?);
    Some(Policy {
        direction,
        destination: network(0, info[42])?,
        source: network(16, info[43])?,
        port: (port(32)?, port(34)?),
        is_partial: port(38)? != 0 || interface != 0,
        protocol: info[44],
        priority: u32::from_ne_bytes(*info.get(152..)?.first_chunk()?),
        is_plain,
    })
}

fn half(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(*bytes.get(at..)?.first_chunk()?))
}

/// Whether IPsec encrypts or blocks any packets from this node.
///
/// # Errors
/// When the policies cannot be read.
pub(crate) fn has_outgoing_ipsec() -> io::Result<bool> {
    Ok(policies()?
        .iter()
        .any(|it| it.direction == Direction::Out && !it.is_plain))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::testing::{in_node, run};

    #[test]
    fn policies_are_read_from_the_kernel() {
        in_node("192.0.2.1/24", |_| async {
            assert_eq!(policies().unwrap(), []);
            let add = |text: &str| run(&format!("ip xfrm policy add {text}"));
            add(
                "dir out src 192.0.2.1/32 dst 192.0.2.2/32 proto udp dport 4789 priority 7 \
                 tmpl src 192.0.2.1 dst 192.0.2.2 proto esp mode transport",
            );
            add("dir in src fd00::/64 dst ::/0 action block");
            add("dir in src 192.0.2.7/32 dst 192.0.2.1/32 if_id 3");
            add("dir fwd src 192.0.2.7/32 dst 192.0.2.1/32");
            let network = |text: &str| text.parse::<IpNetwork>().unwrap();
            let blocked = Policy {
                direction: Direction::In,
                source: network("fd00::/64"),
                destination: network("::/0"),
                protocol: 0,
                port: (0, 0),
                is_partial: false,
                priority: 0,
                is_plain: false,
            };
            let encrypted = Policy {
                direction: Direction::Out,
                source: network("192.0.2.1/32"),
                destination: network("192.0.2.2/32"),
                protocol: 17,
                port: (4789, 0xffff),
                priority: 7,
                ..blocked
            };
            let mut found = policies().unwrap();
            found.sort_by_key(|policy| policy.priority);
            assert_eq!(found, [blocked, encrypted]);
        });
    }
}
