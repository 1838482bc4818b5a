//! The frame of a [`PathProbe`].

use std::net::IpAddr;

use abi::{Address, Mac, PathProbe, checksum, ethertype, protocol};

/// `ends` are source and destination, and `length` is that of the IP packet.
pub(super) fn probe(
    ethernet: [Mac; 2],
    ends: [IpAddr; 2],
    probe: &PathProbe,
    length: u16,
) -> Vec<u8> {
    let [source, destination] = ends.map(|it| Address::from(it).octets());
    let (kind, addresses, udp_length) = if ends[0].is_ipv4() {
        (
            ethertype::IPV4,
            [&source[12..], &destination[12..]].concat(),
            length - 20,
        )
    } else {
        (ethertype::IPV6, [source, destination].concat(), length - 40)
    };
    // A hop limit of 1 keeps a node that does not route from forwarding it.
    let ip = if ends[0].is_ipv4() {
        let start = words(&[
            0x4500,
            length,
            0,
            0x4000,
            u16::from_be_bytes([1, protocol::UDP]),
        ]);
        [&start[..], &sum(&[&start, &addresses])].concat()
    } else {
        words(&[
            0x6000,
            0,
            udp_length,
            u16::from_be_bytes([protocol::UDP, 1]),
        ])
    };
    let udp = words(&[PathProbe::PORTS.0, PathProbe::PORTS.1, udp_length]);
    let payload = [
        &probe.from.octets()[..],
        &probe.to.octets(),
        &probe.net_be.to_ne_bytes(),
    ]
    .concat();
    let udp_sum = sum(&[
        &addresses,
        &words(&[protocol::UDP.into(), udp_length]),
        &udp,
        &payload,
    ]);
    let mut frame = [
        ethernet.as_flattened(),
        &kind.to_be_bytes(),
        &ip,
        &addresses,
        &udp,
        &udp_sum,
        &payload,
    ]
    .concat();
    frame.resize(14 + usize::from(length), 0);
    frame
}

fn words(words: &[u16]) -> Vec<u8> {
    words.iter().flat_map(|it| it.to_be_bytes()).collect()
}

/// The Internet checksum, never zero.
fn sum(parts: &[&[u8]]) -> [u8; 2] {
    let words = parts.iter().flat_map(|it| it.as_chunks().0);
    let sum = !checksum::fold(words.map(|it| u32::from(u16::from_be_bytes(*it))).sum());
    if sum == 0 {
        [0xff; 2]
    } else {
        sum.to_be_bytes()
    }
}
