//! Offsets of the headers of a TCP segment, plain or in VXLAN, and the fields that depend on its length.

use super::checksum::{fold, sum};

const IPV4: usize = 20;
const IPV6: usize = 40;
const UDP: usize = 8;
/// VXLAN and the inner Ethernet header.
const VXLAN: usize = 8 + 14;
/// The largest offset of a payload: IPv6 in VXLAN, and TCP with all options.
pub(super) const MAX_HEADERS: usize = IPV6 + UDP + VXLAN + IPV6 + 60;
const TCP: u8 = 6;
const UDP_PROTOCOL: u8 = 17;
/// Offset of the checksum in a TCP header.
pub(super) const CHECKSUM: usize = 16;
const SEQUENCE: usize = 4;
/// Offset of the flags.
pub(super) const FLAGS: usize = 13;

/// Offsets in a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Layout {
    /// The outer UDP header, if the packet is VXLAN over IPv6.
    pub(super) tunnel: Option<usize>,
    /// The IP header of the segment.
    pub(super) ip: usize,
    /// The TCP header.
    pub(super) tcp: usize,
    /// The payload.
    pub(super) payload: usize,
}

impl Layout {
    /// The layout of a packet, if it has a TCP segment that is no fragment and without IP options.
    pub(super) fn of(packet: &[u8]) -> Option<Self> {
        let version = packet.first()? >> 4;
        if version != 6 || *packet.get(6)? != UDP_PROTOCOL {
            return Self::at(packet, None, 0);
        }
        let ip = IPV6 + UDP + VXLAN;
        let kind = packet.get(ip - 2..ip)?;
        let is_ip = matches!(kind, [0x08, 0x00] | [0x86, 0xdd]);
        is_ip.then(|| Self::at(packet, Some(IPV6), ip))?
    }

    fn at(packet: &[u8], tunnel: Option<usize>, ip: usize) -> Option<Self> {
        let header = packet.get(ip..)?;
        let (length, protocol) = match header.first()? {
            0x45 if header.get(6)? & 0x3f == 0 && *header.get(7)? == 0 => (IPV4, *header.get(9)?),
            it if it >> 4 == 6 => (IPV6, *header.get(6)?),
            _ => return None,
        };
        let tcp = ip + length;
        let payload = tcp + usize::from(*packet.get(tcp + 12)? >> 4) * 4;
        let is_segment = protocol == TCP && payload >= tcp + 20 && payload <= packet.len();
        is_segment.then_some(Self {
            tunnel,
            ip,
            tcp,
            payload,
        })
    }

    pub(super) fn is_v4(&self) -> bool {
        self.tcp - self.ip == IPV4
    }

    /// Writes the lengths of a packet into its headers.
    pub(super) fn set_length(&self, packet: &mut [u8]) {
        let total = packet.len();
        let mut put = |at: usize, length: usize| {
            let length = u16::try_from(length).unwrap_or(u16::MAX);
            packet[at..at + 2].copy_from_slice(&length.to_be_bytes());
        };
        if let Some(udp) = self.tunnel {
            put(4, total - IPV6);
            put(udp + 4, total - udp);
        }
        if !self.is_v4() {
            return put(self.ip + 4, total - self.tcp);
        }
        put(self.ip + 2, total - self.ip);
        put(self.ip + 10, 0);
        let checksum = !fold(sum(&packet[self.ip..self.tcp]));
        packet[self.ip + 10..self.ip + 12].copy_from_slice(&checksum.to_be_bytes());
    }

    /// Sum of the pseudo header (RFC 9293 §3.1, RFC 8200 §8.1).
    pub(super) fn pseudo(&self, packet: &[u8]) -> u64 {
        let addresses = if self.is_v4() {
            self.ip + 12..self.ip + 20
        } else {
            self.ip + 8..self.ip + 40
        };
        sum(&packet[addresses]) + u64::from(TCP) + (packet.len() - self.tcp) as u64
    }

    /// Whether the checksum of the segment is right.
    pub(super) fn is_valid(&self, packet: &[u8]) -> bool {
        fold(self.pseudo(packet) + sum(&packet[self.tcp..])) == 0xffff
    }

    pub(super) fn set_checksum(&self, packet: &mut [u8]) {
        let field = self.tcp + CHECKSUM..self.tcp + CHECKSUM + 2;
        packet[field.clone()].fill(0);
        let checksum = !fold(self.pseudo(packet) + sum(&packet[self.tcp..]));
        packet[field].copy_from_slice(&checksum.to_be_bytes());
    }

    pub(super) fn sequence(&self, packet: &[u8]) -> u32 {
        let at = self.tcp + SEQUENCE;
        let field = packet[at..].first_chunk();
        field.map_or(0, |it| u32::from_be_bytes(*it))
    }

    pub(super) fn set_sequence(&self, packet: &mut [u8], sequence: u32) {
        let at = self.tcp + SEQUENCE;
        packet[at..at + 4].copy_from_slice(&sequence.to_be_bytes());
    }

    pub(super) fn flags<'a>(&self, packet: &'a mut [u8]) -> &'a mut u8 {
        &mut packet[self.tcp + FLAGS]
    }

    /// The identification of an IPv4 packet.
    pub(super) fn identification<'a>(&self, packet: &'a mut [u8]) -> Option<&'a mut [u8; 2]> {
        let field = packet.get_mut(self.ip + 4..)?.first_chunk_mut();
        field.filter(|_| self.is_v4())
    }
}
