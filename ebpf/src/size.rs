//! The size of the path to a node: size checks and MSS clamping.
//!
//! The overlay treats a packet that is too large as a router does. If the packet may not be fragmented, its sender is told the
//! size. All others arrive, in fragments of the outer packet.

use abi::{
    Bytes as _, DropReason, Family, Header, NetId, Path, SegmentSize, TcpOption, packet_length,
    protocol, tcp,
};

use crate::{
    answer,
    encapsulation::encrypted,
    global::global,
    maps::{HEADER, PATHS, SETTINGS, first, slot},
    skb::{HelperRead, Skb},
};

const ETHERNET: u32 = 14;
/// Offset of the flags of IPv4 in a frame, and "don't fragment" in their first byte.
const FLAGS: usize = 20;
const DONT_FRAGMENT: u8 = 0x40;

/// Whether the whole frame fits into the path to `node`, without looking at segments.
#[inline(always)]
pub(crate) fn fits_unsegmented(skb: Skb, net: NetId, node: u32) -> bool {
    is_small(skb) || skb.gso_size() == 0 && skb.len() <= u32::from(room(net, node)) + ETHERNET
}

/// Whether the frame fits into every path.
#[inline(always)]
pub(crate) fn is_small(skb: Skb) -> bool {
    skb.len() <= Path::SMALL + ETHERNET
}

/// Prepares a packet for the path to `node`. Returns the MTU to report to its sender instead, or `None` if it may go on.
/// `leaves` says that the packet goes on from that node to a client outside.
#[inline(always)]
pub(crate) fn fit(
    skb: Skb,
    header: &Header,
    (net, node): (NetId, u32),
    leaves: bool,
) -> Result<Option<u16>, DropReason> {
    let mtu = if is_small(skb) {
        0
    } else {
        reported_mtu(skb, header, net, node, leaves)
    };
    if mtu != 0 {
        return Ok(Some(mtu));
    }
    clamp(skb, header, net, node).map(|()| None)
}

/// Clamps the MSS of a SYN or SYN-ACK to the path. ICMP errors alone are not enough, since networks may filter them.
#[inline(always)]
pub(crate) fn clamp(skb: Skb, header: &Header, net: NetId, node: u32) -> Result<(), DropReason> {
    if is_syn(header) {
        clamp_option(skb, header, net, node)
    } else {
        Ok(())
    }
}

#[inline(always)]
pub(crate) fn is_syn(header: &Header) -> bool {
    header.protocol == protocol::TCP && header.flags & tcp::SYN != 0 && header.has_transport()
}

global! {
    /// The largest inner packet on the path to `node`. Notes that the path is in use.
    pub(crate) fn room(net: NetId, node: u32) -> u16 = room_here as path_room;

    /// Whether the current packet, or one of its segments, is larger than `mtu`.
    pub(crate) fn exceeds(skb: Skb, mtu: u16) -> bool = exceeds_here as exceeds_size;

    fn reported_mtu(skb: Skb, header: &Header, net: NetId, node: u32, leaves: bool) -> u16
        = reported_mtu_here as reported_mtu;

    fn clamp_option(skb: Skb, header: &Header, net: NetId, node: u32) -> Result<(), DropReason>
        = clamp_here as clamp_segment_size;

    fn read_option(skb: Skb, at: u16, end: u16) -> TcpOption = read_option_here as read_tcp_option;
}

#[inline(always)]
fn room_here(net: NetId, node: u32) -> u16 {
    let sending = encrypted::sending(net);
    let own = sending.unwrap_or_else(|| first(&SETTINGS).map_or(0, |it| it.overlay_mtu));
    let Some(path) = PATHS.get_ptr_mut(node) else {
        return own;
    };
    // SAFETY: the pointer came from the map during this run; its fields are aligned, and independent of each other.
    let path = unsafe { &mut *path };
    if path.is_used == 0 {
        path.is_used = 1;
    }
    let probed = if sending.is_some() {
        path.encrypted
    } else {
        path.plain
    };
    if probed == 0 { own } else { own.min(probed) }
}

#[inline(always)]
fn exceeds_here(skb: Skb, mtu: u16) -> bool {
    slot(&HEADER).is_ok_and(|it| packet_length(&HelperRead(skb), it, skb.gso_size()) > mtu.into())
}

#[inline(always)]
fn reported_mtu_here(skb: Skb, header: &Header, net: NetId, node: u32, leaves: bool) -> u16 {
    let mut mtu = room(net, node);
    if header.family == Family::V6 {
        mtu = mtu.max(Path::LEAST_V6);
    }
    if !exceeds(skb, mtu) || !answer::can_report_size(header) {
        return 0;
    }
    let may_fragment = header.family == Family::V4
        && HelperRead(skb)
            .load(FLAGS)
            .is_some_and(|[flags, _]| flags & DONT_FRAGMENT == 0);
    // The other node cannot fragment the inner packet for its uplink.
    let far_mtu = PATHS.get(node).map_or(0, |it| it.far_mtu);
    if may_fragment && !(leaves && far_mtu != 0 && exceeds(skb, far_mtu)) {
        return 0;
    }
    mtu
}

#[inline(always)]
fn clamp_here(skb: Skb, header: &Header, net: NetId, node: u32) -> Result<(), DropReason> {
    let most = SegmentSize::within(header.family, room(net, node));
    let Some(found) = announced(skb, header) else {
        return Ok(());
    };
    if found.bytes <= most {
        return Ok(());
    }
    let (mut from, mut to) = (found.bytes.to_be(), most.to_be());
    // The checksum is over 16-bit words: at an odd offset the value spans two of them.
    if (found.offset ^ header.l4) & 1 != 0 {
        (from, to) = (from.swap_bytes(), to.swap_bytes());
    }
    let field = u32::from(header.l4) + 16;
    skb.replace_in_checksum(field, u32::from(from), u32::from(to), 2)?;
    skb.store_anywhere(u32::from(found.offset), &most.to_be_bytes())
}

#[inline(always)]
fn announced(skb: Skb, header: &Header) -> Option<SegmentSize> {
    let (begin, end) = TcpOption::range(&HelperRead(skb), header)?;
    let mut at = begin;
    let mut steps = 0;
    while steps < TcpOption::MAX {
        match read_option(skb, at, end) {
            TcpOption::SegmentSize(size) => return Some(size),
            TcpOption::Other(next) => at = next,
            TcpOption::End => return None,
        }
        steps += 1;
    }
    None
}

#[inline(always)]
fn read_option_here(skb: Skb, at: u16, end: u16) -> TcpOption {
    TcpOption::read(&HelperRead(skb), at, end)
}
