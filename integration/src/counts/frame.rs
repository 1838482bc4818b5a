//! Frames of TCP over IPv4, with complete checksums.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::ops::Range;

use abi::{ROUTER_MAC, protocol};

/// Source and destination.
pub(super) type Ends = (SocketAddrV4, SocketAddrV4);

/// The UDP source port of VXLAN, which the kernel derives from a random key.
pub(super) const ENTROPY: Range<usize> = 34..36;

/// A segment without data.
pub(super) fn tcp((from, to): Ends, flags: u8) -> Vec<u8> {
    let addresses = [from.ip().octets(), to.ip().octets()].concat();
    let mut ip = vec![0x45, 0, 0, 40, 0, 0, 0x40, 0, 64, protocol::TCP, 0, 0];
    ip.extend(&addresses);
    let sum = checksum(&ip);
    ip[10..12].copy_from_slice(&sum);
    let mut tcp = [from.port().to_be_bytes(), to.port().to_be_bytes()].concat();
    tcp.extend([0, 0, 0, 1, 0, 0, 0, 1, 0x50, flags, 0xff, 0xff, 0, 0, 0, 0]);
    let sum = checksum(&[&addresses[..], &[0, protocol::TCP, 0, 20], &tcp].concat());
    tcp[16..18].copy_from_slice(&sum);
    [&ROUTER_MAC[..], &[2, 0, 0, 0, 0, 1, 0x08, 0x00], &ip, &tcp].concat()
}

pub(super) fn ends(frame: &[u8]) -> Ends {
    let end = |at: usize, port: usize| {
        let address = Ipv4Addr::new(frame[at], frame[at + 1], frame[at + 2], frame[at + 3]);
        SocketAddrV4::new(address, u16::from_be_bytes([frame[port], frame[port + 1]]))
    };
    (end(26, 34), end(30, 36))
}

/// Whether a program has wrapped a frame of [`tcp`] in VXLAN.
pub(super) fn is_encapsulated(frame: &[u8]) -> bool {
    frame[23] == protocol::UDP
}

fn checksum(bytes: &[u8]) -> [u8; 2] {
    let words = bytes.as_chunks().0.iter();
    let sum = words.map(|word| u32::from(u16::from_be_bytes(*word))).sum();
    (!abi::checksum::fold(sum)).to_be_bytes()
}
