use etherparse::PacketBuilder;

use super::*;
use crate::offload::split;

const MAC: [u8; 6] = [0x0a, 0, 0, 0, 0, 1];
const NODES: [[u8; 16]; 2] = [[0xfd; 16], [0xfe; 16]];

/// A segment, plain or in VXLAN.
#[derive(Clone, Copy, Debug)]
struct Segment {
    is_v4: bool,
    is_tunnelled: bool,
    sequence: u32,
    identification: u16,
    is_pushed: bool,
}

impl Segment {
    fn build(self, payload: &[u8]) -> Vec<u8> {
        let ethernet = PacketBuilder::ethernet2(MAC, MAC);
        let mut frame = Vec::new();
        let ip = if self.is_v4 {
            ethernet.ip(etherparse::IpHeaders::Ipv4(self.ipv4(), Default::default()))
        } else {
            ethernet.ipv6([1; 16], [2; 16], 64)
        };
        let mut tcp = ip.tcp(5000, 80, self.sequence, 1000).ack(77);
        if self.is_pushed {
            tcp = tcp.psh();
        }
        tcp.write(&mut frame, payload).unwrap();
        if !self.is_tunnelled {
            return frame.split_off(14);
        }
        let mut inner = vec![8, 0, 0, 0, 0, 16, 1, 0];
        inner.extend(frame);
        let mut packet = Vec::new();
        let outer = PacketBuilder::ipv6(NODES[0], NODES[1], 64).udp(50_000, 4789);
        outer.write(&mut packet, &inner).unwrap();
        // The VXLAN device sends no checksums.
        packet[46..48].fill(0);
        packet
    }

    fn ipv4(self) -> etherparse::Ipv4Header {
        let (source, destination) = ([10, 0, 0, 1], [10, 0, 0, 2]);
        let protocol = etherparse::IpNumber::TCP;
        let mut header = etherparse::Ipv4Header::new(0, 64, protocol, source, destination).unwrap();
        header.identification = self.identification;
        header
    }
}

fn merged(packets: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let mut merger = Merger::new();
    let mut all = Vec::new();
    for packet in packets {
        merger.add(packet, |it| all.push(it.to_vec()));
    }
    merger.flush(|it| all.push(it.to_vec()));
    all
}

fn parts(written: &[u8]) -> Vec<Vec<u8>> {
    let (header, packet) = written.split_first_chunk().unwrap();
    let mut all = Vec::new();
    let mut packet = packet.to_vec();
    split(&Header::read(header), &mut packet, |it| {
        all.push(it.to_vec())
    });
    all
}

#[test]
fn segments_go_together_and_come_apart_unchanged() {
    for (is_v4, is_tunnelled) in [(true, true), (false, true), (true, false), (false, false)] {
        let segment = |number: u8, length: usize| {
            let segment = Segment {
                is_v4,
                is_tunnelled,
                sequence: (u32::MAX - 1500).wrapping_add(u32::from(number) * 1200),
                identification: 65_534u16.wrapping_add(number.into()),
                is_pushed: length < 1200,
            };
            segment.build(&vec![number + 1; length])
        };
        let mut packets: Vec<_> = (0..5).map(|number| segment(number, 1200)).collect();
        packets.push(segment(5, 333));
        let written = merged(&packets);
        assert_eq!(written.len(), 1, "{is_v4} {is_tunnelled}");
        assert_eq!(parts(&written[0]), packets);
    }
}

#[test]
fn only_segments_that_continue_each_other_go_together() {
    let first = Segment {
        is_v4: true,
        is_tunnelled: true,
        sequence: 1,
        identification: 1,
        is_pushed: false,
    };
    let next = Segment {
        sequence: 101,
        identification: 2,
        ..first
    };
    let [payload, longer] = [[7; 100].to_vec(), [7; 101].to_vec()];
    let count = |second: Vec<u8>| merged(&[first.build(&payload), second]).len();
    assert_eq!(count(next.build(&payload)), 1);
    let missing = Segment {
        sequence: 102,
        ..next
    };
    assert_eq!(count(missing.build(&payload)), 2, "a segment is missing");
    assert_eq!(count(next.build(&longer)), 2, "only the last may differ");
    assert_eq!(count(next.build(&[])), 2, "an acknowledgement");
    let mut damaged = next.build(&payload);
    damaged[150] ^= 1;
    assert_eq!(count(damaged), 2);
    assert_eq!(count(vec![0x60; 50]), 2, "no TCP");
}

#[test]
fn any_order_of_packets_comes_out_as_it_went_in() {
    let mut random = fastrand::Rng::with_seed(7);
    for _ in 0..200 {
        let mut packets = Vec::new();
        let mut sequence = random.u32(..);
        let is_v4 = random.bool();
        for number in 0..random.u16(1..20) {
            if random.u8(..) < 30 {
                sequence = random.u32(..);
            }
            let payload = vec![random.u8(..); [500, 500, 500, 20, 0][random.usize(..5)]];
            let segment = Segment {
                is_v4,
                is_tunnelled: random.u8(..) > 20,
                sequence,
                identification: number,
                is_pushed: random.u8(..) < 30,
            };
            packets.push(segment.build(&payload));
            sequence = sequence.wrapping_add(u32::try_from(payload.len()).unwrap());
        }
        let written = merged(&packets);
        let split: Vec<_> = written.iter().flat_map(|it| parts(it)).collect();
        assert_eq!(split, packets);
    }
}

#[test]
fn impossible_packets_are_left_alone() {
    let mut random = fastrand::Rng::with_seed(8);
    for length in 0..200 {
        let mut packet: Vec<u8> = (0..length).map(|_| random.u8(..)).collect();
        if let Some(first) = packet.first_mut() {
            *first = [0x45, 0x60][random.usize(..2)];
        }
        assert_eq!(merged(&[packet.clone()]).len(), 1.min(length));
        let header = Header {
            segments: Some((random.u16(..), TCP_V4)),
            checksum: Some((random.u16(..300), random.u16(..300))),
            ..Header::default()
        };
        split(&header, &mut packet, |_| {});
        let whole = Header {
            segments: None,
            ..header
        };
        split(&whole, &mut packet, |_| {});
    }
}
