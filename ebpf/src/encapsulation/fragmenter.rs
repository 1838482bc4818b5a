//! Fragments of VXLAN over IPv6: see [`abi::fragmenter`].

use abi::{
    Address, Bytes as _, DropReason, Header, NetId, Verdict, ethertype,
    fragmenter::{ENCRYPTED, NODE, SOURCE},
    protocol, vtep,
};

use super::{device, encrypted, vtep as node};
use crate::{global::global, route, skb::Skb};

const ETHERTYPE: u32 = 12;
const IP: u32 = 14;
/// The end of an IPv4 header without options.
const V4_END: u16 = 34;
const FRAGMENT_HEADER: u16 = 8;
/// The next header of a fragment (RFC 8200 §4.5).
const FRAGMENT: u8 = 44;
/// "More fragments" among the flags of IPv4, which the offset follows.
const MORE: u16 = 0x2000;

/// Sends the packet over IPv4 to the address that stands for the node `number`.
#[inline(always)]
pub(super) fn send(skb: Skb, net: NetId, number: u32) -> Result<Verdict, DropReason> {
    let block = &node(0).ok_or(DropReason::NoVtep)?.next_hop;
    if !block.is_v4() {
        return Err(DropReason::TooBig);
    }
    let address = |offset: u32| Address::from_v4_word(block.v4_word() | offset.to_be());
    let kind = encrypted::sending(net).map_or(0, |_| ENCRYPTED);
    device::send(skb, net, &address(number | kind), &address(SOURCE), true)
}

global! {
    /// Turns an IPv4 fragment into one of IPv6 (RFC 7915 §4.1), and redirects it to its node.
    pub(crate) fn convert(skb: Skb, header: &Header) -> Result<Verdict, DropReason> = convert_here as convert_fragment;
}

#[inline(always)]
fn convert_here(skb: Skb, header: &Header) -> Result<Verdict, DropReason> {
    if header.protocol != protocol::UDP || header.l4 != V4_END {
        return Err(DropReason::UnknownProtocol);
    }
    let (remote, local) = ends(u32::from_be(header.destination.v4_word()))?;
    let [_, class, a, b, c, d, e, f] = skb.load(IP as usize).ok_or(DropReason::Truncated)?;
    let [a, b] = (u16::from_be_bytes([a, b]).wrapping_sub(20 - FRAGMENT_HEADER)).to_be_bytes();
    let flags = u16::from_be_bytes([e, f]);
    let [e, f] = (flags << 3 | u16::from(flags & MORE != 0)).to_be_bytes();
    if !skb.change_to_v6() || !skb.adjust_room(FRAGMENT_HEADER.into(), 0) {
        return Err(DropReason::Rewrite);
    }
    skb.store_anywhere(ETHERTYPE, &ethertype::IPV6.to_be())?;
    let start = [0x60 | class >> 4, class << 4, 0, 0, a, b, FRAGMENT, 64];
    skb.store_anywhere(IP, &start)?;
    skb.store_anywhere(IP + 8, local)?;
    skb.store_anywhere(IP + 24, remote)?;
    skb.store_anywhere(IP + 40, &[protocol::UDP, 0, e, f, 0, 0, c, d])?;
    route::to_node(skb, remote, local)
}

/// The remote and the local address for a destination in the fragmenter's block.
#[inline(always)]
fn ends(destination: u32) -> Result<(&'static Address, &'static Address), DropReason> {
    let number = destination & NODE;
    if destination & ENCRYPTED != 0 {
        let ends = encrypted::inner(number).zip(encrypted::inner(0));
        return ends.ok_or(DropReason::NoTunnel);
    }
    let (remote, local) = node(number).zip(node(0)).ok_or(DropReason::NoVtep)?;
    if remote.flags & (vtep::NATIVE | vtep::PLAIN_ROUTE) == 0 {
        return Err(DropReason::TooBig);
    }
    Ok((&remote.address, &local.address))
}
