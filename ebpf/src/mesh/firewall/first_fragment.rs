//! Turns the first fragment of a datagram into an empty datagram with the same addresses and ports.
//!
//! The host's stack would hold the fragment until the others have arrived, and the copy would find no verdict.

use abi::{DropReason, Family, Fragment, Header, checksum, protocol};

use crate::skb::Skb;

const ETHERNET: u16 = 14;
const UDP_HEADER: u16 = 8;
/// Offsets of the fields in an IPv4 frame.
const V4_LENGTH: u32 = 16;
const V4_FRAGMENT: u32 = 20;
const V4_CHECKSUM: u32 = 24;
/// Offsets in an IPv6 frame whose only extension is the fragment header.
const V6_LENGTH: u32 = 18;
const V6_FRAGMENT: u32 = 56;
const V6_TRANSPORT: u16 = 62;
/// The fragment header and the UDP header.
const V6_PAYLOAD: u16 = 16;

/// Other first fragments are lost, and their retransmissions find the verdict.
#[inline(always)]
pub(super) fn can_stand_alone(header: &Header) -> bool {
    header.fragment == Fragment::First
        && header.protocol == protocol::UDP
        && (header.family == Family::V4 || header.l4 == V6_TRANSPORT)
}

/// The stack ignores the bytes after the new length.
#[inline(always)]
pub(super) fn make_whole(skb: Skb, header: &Header) -> Result<(), DropReason> {
    if header.family == Family::V4 {
        let field = |offset| skb.load_half(offset).ok_or(DropReason::Truncated);
        let length = (header.l4 - ETHERNET + UDP_HEADER).to_be();
        let old = [field(V4_LENGTH)?.into(), field(V4_FRAGMENT)?.into()];
        let difference = checksum::difference(&old, &[length.into(), 0]);
        let sum = checksum::update(field(V4_CHECKSUM)?, difference);
        skb.store_half(V4_LENGTH, length)?;
        skb.store_half(V4_FRAGMENT, 0)?;
        skb.store_half(V4_CHECKSUM, sum)?;
    } else {
        skb.store_half(V6_LENGTH, V6_PAYLOAD.to_be())?;
        skb.store_half(V6_FRAGMENT, 0)?;
    }
    let (source, destination) = (&header.source.words, &header.destination.words);
    let sum = checksum::sum_words(&[
        checksum::pseudo_header(source, destination, UDP_HEADER, protocol::UDP),
        header.source_port.to_be().into(),
        header.destination_port.to_be().into(),
        UDP_HEADER.to_be().into(),
    ]);
    let sum = !checksum::fold(sum);
    let transport = u32::from(header.l4);
    skb.store_half(transport + 4, UDP_HEADER.to_be())?;
    // Zero would mean that there is no checksum (RFC 768).
    skb.store_half(transport + 6, if sum == 0 { u16::MAX } else { sum })
}
