//! VXLAN headers (RFC 7348) for encapsulation by the programs: everything between the outer Ethernet
//! header and the inner packet.
//!
//! ```text
//!  14            34 or 54    +8        +8          +14
//!  +-------------+-----------+---------+-----------+----------------
//!  | IPv4 or IPv6| UDP       | VXLAN   | Ethernet  | inner packet
//!  +-------------+-----------+---------+-----------+----------------
//! ```
//! Words are read in native byte order.

use crate::{Address, NetId, checksum, ethertype, protocol};

/// Bytes between the outer Ethernet header and the inner packet, over IPv4.
pub const OVERHEAD_V4: usize = 50;
/// Bytes between the outer Ethernet header and the inner packet, over IPv6.
pub const OVERHEAD_V6: usize = 70;
/// Maximum length of the inner frame in bytes, for both outer families.
pub const MAX_INNER_LENGTH: u32 = 65_535 - 56;

/// An Ethernet header.
pub type Ethernet = [u8; 14];

const DONT_FRAGMENT: u32 = 0x4000;
const TTL: u32 = 64;
const UDP: u32 = protocol::UDP as u32;
/// The I flag: the VNI is valid.
const FLAGS: u32 = 0x0800_0000;
/// Congestion experienced.
const ECN_CE: u8 = 3;
const ECN_ECT_0: u8 = 2;
/// First UDP source port: the dynamic range (RFC 7348 §5).
pub const FIRST_PORT: u16 = 49_152;
/// Excluded source port: Azure drops UDP packets from it.
pub const AVOIDED_PORT: u16 = 65_330;

/// Parameters of the outer headers. The UDP checksum is zero, also over IPv6 (RFC 6935): the inner
/// packet has its own.
#[derive(Clone, Copy, Debug)]
pub struct Outer<'a> {
    /// The sending node.
    pub source: &'a Address,
    /// The receiving node, of the same address family.
    pub destination: &'a Address,
    /// The UDP port of the tunnel.
    pub port: u16,
    /// The network.
    pub net: NetId,
    /// Hash of the inner flow, for ECMP and receive-side scaling.
    pub hash: u32,
    /// The inner packet's ECN field.
    pub ecn: u8,
    /// Length of the inner frame in bytes, at most [`MAX_INNER_LENGTH`].
    pub length: u16,
}

/// Headers before the inner packet over IPv4; the last two octets are padding and not sent.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
pub struct OuterV4 {
    ip: [u32; 5],
    tunnel: [u32; 4],
    /// The inner frame's Ethernet header.
    pub ethernet: Ethernet,
    reserved: [u8; 2],
}

const _: () = assert!(size_of::<OuterV4>() == OVERHEAD_V4 + 2);

/// Headers before the inner packet over IPv6; the last two octets are padding and not sent.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
pub struct OuterV6 {
    ip: [u32; 10],
    tunnel: [u32; 4],
    /// The inner frame's Ethernet header.
    pub ethernet: Ethernet,
    reserved: [u8; 2],
}

const _: () = assert!(size_of::<OuterV6>() == OVERHEAD_V6 + 2);

impl OuterV4 {
    /// Writes all headers but the inner Ethernet header.
    #[inline(always)]
    pub fn write(&mut self, outer: &Outer<'_>) {
        let start = (0x4500 | outer.outer_ecn()) << 16 | (u32::from(outer.length) + 36);
        let (start, hops) = (start.to_be(), (TTL << 24 | UDP << 16).to_be());
        let (source, destination) = (outer.source.words[3], outer.destination.words[3]);
        // Atomic datagrams need no identification (RFC 6864 §4.1).
        let flags = DONT_FRAGMENT.to_be();
        let sum = checksum::sum_words(&[start, flags, hops, source, destination]);
        let sum = u32::from(u16::from_be(!checksum::fold(sum)));
        self.ip = [start, flags, hops | sum.to_be(), source, destination];
        self.tunnel = outer.tunnel();
    }
}

impl OuterV6 {
    /// Writes all headers but the inner Ethernet header.
    #[inline(always)]
    pub fn write(&mut self, outer: &Outer<'_>) {
        // The flow label provides entropy for ECMP (RFC 6438 §2).
        let start = 6 << 28 | outer.outer_ecn() << 20 | outer.hash & 0x000f_ffff;
        let length = (u32::from(outer.length) + 16) << 16 | UDP << 8 | TTL;
        let [a, b, c, d] = outer.source.words;
        let [e, f, g, h] = outer.destination.words;
        self.ip = [start.to_be(), length.to_be(), a, b, c, d, e, f, g, h];
        self.tunnel = outer.tunnel();
    }
}

impl Outer<'_> {
    /// UDP and VXLAN.
    #[inline(always)]
    fn tunnel(&self) -> [u32; 4] {
        [
            (self.source_port() << 16 | u32::from(self.port)).to_be(),
            ((u32::from(self.length) + 16) << 16).to_be(),
            FLAGS.to_be(),
            (self.net.0 << 8).to_be(),
        ]
    }

    #[inline(always)]
    fn source_port(&self) -> u32 {
        let port = u32::from(FIRST_PORT) | (self.hash ^ self.hash >> 16) & 0x3fff;
        port - u32::from(port == u32::from(AVOIDED_PORT))
    }

    /// Outer ECN field as the kernel's tunnels set it: CE of the inner packet is not copied (RFC
    /// 3168 §9.1.1).
    #[inline(always)]
    fn outer_ecn(&self) -> u32 {
        let inner = self.ecn & 3;
        u32::from(if inner == ECN_CE { ECN_ECT_0 } else { inner })
    }
}

/// Result of decapsulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Inner {
    /// The network.
    pub net: NetId,
    /// The inner Ethernet header, with the EtherType of IPv4 or IPv6.
    pub ethernet: Ethernet,
}

impl Inner {
    /// Whether the inner packet is IPv6.
    #[inline(always)]
    #[must_use]
    pub const fn is_v6(&self) -> bool {
        let [.., a, b] = self.ethernet;
        u16::from_be_bytes([a, b]) == ethertype::IPV6
    }

    /// Parses the headers before the inner packet over IPv4; `length` is that of the outer IP
    /// packet. `None` for packets that the VXLAN device must handle: IP options, fragments, a UDP
    /// checksum, ECN congestion marks, unknown flags, inconsistent lengths, and inner frames that
    /// are not IP.
    #[inline(always)]
    #[must_use]
    pub fn from_v4(bytes: &[u8; OVERHEAD_V4], length: u32) -> Option<Self> {
        // Whole chunks, or the programs would read byte by byte.
        let word = |at: usize| u16::from_ne_bytes(bytes.as_chunks().0[at / 2]);
        let mut sum = 0;
        let mut at = 0;
        while at < 20 {
            sum += u32::from(word(at));
            at += 2;
        }
        let is_plain = bytes[0] == 0x45
            && bytes[1] & 3 != ECN_CE
            && u32::from(u16::from_be(word(2))) == length
            && (word(6) == 0 || u16::from_be(word(6)) == 0x4000)
            && checksum::fold(sum) == 0xffff;
        if !is_plain {
            return None;
        }
        let (_, rest) = bytes.split_first_chunk::<20>()?;
        Self::from_tunnel(rest.first_chunk()?, length - 20)
    }

    /// As [`Self::from_v4`], over IPv6. `None` also for extension headers.
    #[inline(always)]
    #[must_use]
    pub fn from_v6(bytes: &[u8; OVERHEAD_V6], length: u32) -> Option<Self> {
        let is_plain = bytes[0] >> 4 == 6
            && (bytes[1] >> 4) & 3 != ECN_CE
            && u32::from(u16::from_be_bytes([bytes[4], bytes[5]])) + 40 == length;
        if !is_plain {
            return None;
        }
        let (_, rest) = bytes.split_first_chunk::<40>()?;
        Self::from_tunnel(rest.first_chunk()?, length - 40)
    }

    /// From the UDP header on.
    #[inline(always)]
    fn from_tunnel(bytes: &[u8; 30], length: u32) -> Option<Self> {
        let word = |at: usize| u16::from_be_bytes(bytes.as_chunks().0[at / 2]);
        let long = |at: usize| u32::from_be_bytes(bytes.as_chunks().0[at / 4]);
        let is_plain = u32::from(word(4)) == length
            && word(6) == 0
            && long(8) == FLAGS
            && bytes[15] == 0
            && (word(28) == ethertype::IPV4 || word(28) == ethertype::IPV6);
        if !is_plain {
            return None;
        }
        let net = NetId(long(12) >> 8);
        let (_, ethernet) = bytes.split_first_chunk::<16>()?;
        Some(Self {
            net,
            ethernet: *ethernet.first_chunk()?,
        })
    }
}

#[cfg(test)]
mod tests;
