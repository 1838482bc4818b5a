//! Fragmentation needed (RFC 1191 §4) and packet too big (RFC 4443 §3.2).

use abi::{Address, Bytes, DropReason, Family, Fragment, Header, checksum, icmp, protocol};

use super::quoted;
use crate::{
    global::global,
    skb::{HelperRead, Skb},
};

const IP: u32 = 14;
const TTL: u8 = 64;
const V4_ICMP: u32 = 34;
const V6_ICMP: u32 = 54;
/// Quoted words: the IP header and eight octets of the transport header.
const V4_QUOTE: usize = 7;
const V6_QUOTE: usize = 12;
/// The same with a fragment header.
const V6_FRAGMENT_QUOTE: usize = 14;
/// Octets of the ICMP message: its header and the quote.
const V4_LENGTH: u16 = 8 + 7 * 4;
/// Octets of padding behind the IP packet; see [`pad`].
const PADDING: u32 = 2;

/// Whether the packet may be answered: TCP or UDP, at most the first fragment, without IP options
/// or other extension headers.
#[inline(always)]
pub(crate) fn is_due(header: &Header) -> bool {
    let is_known = header.protocol == protocol::TCP || header.protocol == protocol::UDP;
    let l4 = match header.family {
        Family::V4 => V4_ICMP,
        Family::V6 if header.fragment == Fragment::First => V6_ICMP + 8,
        Family::V6 => V6_ICMP,
    };
    is_known && header.has_transport() && u32::from(header.l4) == l4
}

/// Turns a packet into the ICMP error that answers it.
#[inline(always)]
pub(super) fn write(
    skb: Skb,
    header: &Header,
    source: &Address,
    mtu: u16,
) -> Result<(), DropReason> {
    match header.family {
        Family::V4 => write_v4(skb, header, source, mtu),
        Family::V6 if header.fragment == Fragment::First => {
            write_v6_fragment(skb, header, source, mtu)
        }
        Family::V6 => write_v6(skb, header, source, mtu),
    }
}

global! {
    fn write_v4(skb: Skb, header: &Header, source: &Address, mtu: u16) -> Result<(), DropReason>
        = write_v4_here as write_too_big_v4;

    fn write_v6(skb: Skb, header: &Header, source: &Address, mtu: u16) -> Result<(), DropReason>
        = write_v6_here::<V6_QUOTE> as write_too_big_v6;

    fn write_v6_fragment(skb: Skb, header: &Header, source: &Address, mtu: u16) -> Result<(), DropReason>
        = write_v6_here::<V6_FRAGMENT_QUOTE> as write_too_big_v6_fragment;
}

#[inline(always)]
fn write_v4_here(skb: Skb, header: &Header, source: &Address, mtu: u16) -> Result<(), DropReason> {
    let quote: &[u32; V4_QUOTE] = quoted(skb)?;
    skb.reallocate(V4_ICMP + u32::from(V4_LENGTH) + PADDING)?;
    let [high, low] = (20 + V4_LENGTH).to_be_bytes();
    let mut ip = [
        u32::from_ne_bytes([0x45, 0xc0, high, low]),
        0,
        u32::from_ne_bytes([TTL, protocol::ICMP, 0, 0]),
        source.v4_word(),
        header.source.v4_word(),
    ];
    let [high, low] = (!checksum::fold(checksum::sum_words(&ip))).to_ne_bytes();
    ip[2] = u32::from_ne_bytes([TTL, protocol::ICMP, high, low]);
    let [mtu_high, mtu_low] = mtu.to_be_bytes();
    let mut head = [
        u32::from_ne_bytes([icmp::UNREACHABLE, icmp::FRAGMENTATION_NEEDED, 0, 0]),
        u32::from_ne_bytes([0, 0, mtu_high, mtu_low]),
    ];
    let sum = checksum::add(checksum::sum_words(&head), checksum::sum_words(quote));
    let [high, low] = (!checksum::fold(sum)).to_ne_bytes();
    head[0] = u32::from_ne_bytes([icmp::UNREACHABLE, icmp::FRAGMENTATION_NEEDED, high, low]);
    skb.store(IP, &ip)?;
    skb.store(V4_ICMP, &head)?;
    skb.store(V4_ICMP + 8, quote)?;
    pad(skb, header, V4_ICMP + u32::from(V4_LENGTH), 0)
}

#[inline(always)]
#[expect(clippy::cast_possible_truncation, reason = "a few words")]
fn write_v6_here<const QUOTE: usize>(
    skb: Skb,
    header: &Header,
    source: &Address,
    mtu: u16,
) -> Result<(), DropReason> {
    let quote: &[u32; QUOTE] = quoted(skb)?;
    let length = 8 + 4 * QUOTE as u16;
    skb.reallocate(V6_ICMP + u32::from(length) + PADDING)?;
    let pseudo = checksum::pseudo_header(
        &source.words,
        &header.source.words,
        length,
        protocol::ICMPV6,
    );
    let mut head = [
        u32::from_ne_bytes([icmp::V6_TOO_BIG, 0, 0, 0]),
        u32::from(mtu).to_be(),
    ];
    let sum = checksum::add(checksum::sum_words(&head), checksum::sum_words(quote));
    let [high, low] = (!checksum::fold(checksum::add(pseudo, sum))).to_ne_bytes();
    head[0] = u32::from_ne_bytes([icmp::V6_TOO_BIG, 0, high, low]);
    let [high, low] = length.to_be_bytes();
    skb.store(IP, &[0x60u8, 0, 0, 0, high, low, protocol::ICMPV6, TTL])?;
    skb.store(IP + 8, source)?;
    skb.store(IP + 24, &header.source)?;
    skb.store(V6_ICMP, &head)?;
    skb.store(V6_ICMP + 8, quote)?;
    pad(skb, header, V6_ICMP + u32::from(length), pseudo)
}

/// Appends two octets of padding after the IP packet, which receivers discard.
///
/// The received packet may have been `CHECKSUM_PARTIAL`, which no program can clear. The device
/// then sums from the old transport header to the end of the frame, and stores the complement at
/// the place of the old checksum, inside the new message. The padding is chosen so that the value
/// stored there equals the present contents.
#[inline(always)]
fn pad(skb: Skb, header: &Header, end: u32, pseudo: u32) -> Result<(), DropReason> {
    let field = match header.protocol {
        protocol::TCP => 16,
        _ => 6,
    };
    let there = HelperRead(skb)
        .load(usize::from(header.l4) + field)
        .ok_or(DropReason::Truncated)?;
    let complement = u32::from(!u16::from_ne_bytes(there));
    skb.store(end, &checksum::fold(checksum::add(complement, pseudo)))
}
