//! Encapsulated packets from other nodes, often with deviations.

use etherparse::{IpFragOffset, IpNumber, Ipv4Header, Ipv6Header, UdpHeader};
use integration::testrun::Packet;
use std::net::IpAddr;

use crate::random_state::{NODES, RandomState, TUNNEL_PORT, pair};
use crate::rng::Rng;

const OUTER: std::ops::Range<usize> = 14..64;

/// Encapsulates the packet's frame; its metadata has the sender and the network.
pub(super) fn wrap(rng: &mut Rng, random_state: &RandomState, packet: &mut Packet) {
    let [net, sender] = packet.origin;
    packet.origin = [0; 2];
    let vteps = &random_state.contents.vteps;
    let own = vteps[&0].address;
    let family = usize::from(!own.is_v4());
    let unknown = pair(NODES, 200)[family];
    let source = vteps.get(&sender).map_or(unknown, |vtep| vtep.address);
    let target = if rng.percent(3) { unknown } else { own };
    let mut payload = vec![8, 0, 0, 0];
    payload.extend((net << 8).to_be_bytes());
    payload.append(&mut packet.frame);
    let udp = UdpHeader {
        source_port: rng.short(),
        destination_port: if rng.percent(2) { 53 } else { TUNNEL_PORT },
        length: u16::try_from(8 + payload.len()).unwrap(),
        checksum: if rng.percent(4) { rng.short() } else { 0 },
    };
    let ecn = if rng.percent(5) { 3 } else { rng.byte() % 3 };
    let mut frame = vec![2, 0x6e, 0x64, 0, 0, 1, 2, 0, 0, 0, 0, 8];
    let addresses = (IpAddr::from(source), IpAddr::from(target));
    match addresses {
        (IpAddr::V4(source), IpAddr::V4(target)) => {
            let mut ip = Ipv4Header::new(
                udp.length,
                64,
                IpNumber::UDP,
                source.octets(),
                target.octets(),
            )
            .unwrap();
            ip.ecn = ecn.try_into().unwrap();
            ip.dont_fragment = rng.percent(90);
            ip.more_fragments = rng.percent(2);
            if rng.percent(2) {
                ip.fragment_offset = IpFragOffset::try_new(185).unwrap();
            }
            if rng.percent(2) {
                ip.options = [1; 4].into();
                ip.total_len += 4;
            }
            ip.header_checksum = ip.calc_header_checksum();
            frame.extend([8, 0]);
            frame.extend(ip.to_bytes());
        }
        (IpAddr::V6(source), IpAddr::V6(target)) => {
            let ip = Ipv6Header {
                traffic_class: ecn,
                payload_length: udp.length,
                next_header: IpNumber::UDP,
                hop_limit: 64,
                source: source.octets(),
                destination: target.octets(),
                ..Ipv6Header::default()
            };
            frame.extend([0x86, 0xdd]);
            frame.extend(ip.to_bytes());
        }
        _ => {}
    }
    frame.extend(udp.to_bytes());
    frame.extend(payload);
    if rng.percent(4) {
        frame.extend([0; 3]);
    }
    if rng.percent(10) {
        let at = OUTER.start + rng.below(OUTER.len());
        frame[at] = rng.byte();
    }
    packet.frame = frame;
}
