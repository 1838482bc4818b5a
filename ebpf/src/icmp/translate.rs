//! Translation of ICMP errors and quoted packets, with incremental checksum updates.

use abi::{Address, Bytes, DropReason, Family, Header, Quote, checksum, protocol};

use crate::{
    flows::Translation,
    global::global,
    maps::{RARE, slot},
    skb::{HelperRead, Skb},
};

/// Offsets in the IP header: the IPv4 checksum, and the addresses.
const V4_CHECKSUM: u32 = 10;
const V4_ADDRESSES: u32 = 12;
const V6_ADDRESSES: u32 = 8;
/// Offset of the outer IP header, and of the checksum in the ICMP header.
const IP: u32 = 14;
const ICMP_CHECKSUM: u32 = 2;
/// Offset of the UDP checksum. The TCP checksum may not be quoted.
const UDP_CHECKSUM: u32 = 6;

/// New addresses and ports of the quoted packet.
#[derive(Clone, Copy)]
struct Ends<'a> {
    source: &'a Address,
    destination: &'a Address,
    source_port: u16,
    destination_port: u16,
}

/// Translates a client's error about a reply into one about the backend's original packet.
#[inline(always)]
pub(crate) fn apply_forward(
    skb: Skb,
    header: &Header,
    quote: &Quote,
    flow: &Translation,
) -> Result<(), DropReason> {
    quote_forward(skb, header, quote, flow)?;
    // An error from a router keeps the router's address.
    let source = if header.source == quote.destination {
        &flow.client
    } else {
        &header.source
    };
    readdress(skb, header, source, &flow.peer)
}

/// Translates a backend's error about a client's packet into one from the frontend about the
/// original packet. Uses the quote that was parsed last.
#[inline(always)]
pub(crate) fn apply_reply(skb: Skb, header: &Header, flow: &Translation) -> Result<(), DropReason> {
    quote_reply(skb, header, &slot(&RARE)?.quote, flow)?;
    readdress(skb, header, &flow.peer, &flow.client)
}

// Separate calls rather than nested ones, which would exceed the stack on Linux 6.1.
global! {
    fn quote_forward(
        skb: Skb,
        header: &Header,
        quote: &Quote,
        flow: &Translation,
    ) -> Result<(), DropReason> = quote_forward_here as translate_quote;

    pub(crate) fn quote_reply(
        skb: Skb,
        header: &Header,
        quote: &Quote,
        flow: &Translation,
    ) -> Result<(), DropReason> = quote_reply_here as translate_quote_back;

    /// Rewrites the addresses of the error itself, with the IPv4 header checksum or the ICMPv6
    /// checksum.
    pub(crate) fn readdress(
        skb: Skb,
        header: &Header,
        source: &Address,
        destination: &Address,
    ) -> Result<(), DropReason> = readdress_here as readdress_error;
}

#[inline(always)]
fn quote_forward_here(
    skb: Skb,
    header: &Header,
    quote: &Quote,
    flow: &Translation,
) -> Result<(), DropReason> {
    let ends = Ends {
        source: &flow.peer,
        destination: &flow.client,
        source_port: flow.peer_port,
        destination_port: flow.client_port,
    };
    write(skb, header, quote, ends)
}

#[inline(always)]
fn quote_reply_here(
    skb: Skb,
    header: &Header,
    quote: &Quote,
    flow: &Translation,
) -> Result<(), DropReason> {
    let ends = Ends {
        source: &flow.client,
        destination: &flow.peer,
        source_port: flow.client_port,
        destination_port: flow.peer_port,
    };
    write(skb, header, quote, ends)
}

/// Rewrites the quoted packet, and updates the ICMP checksum.
#[inline(always)]
fn write(skb: Skb, header: &Header, quote: &Quote, ends: Ends<'_>) -> Result<(), DropReason> {
    let ip = u32::from(quote.ip);
    let (addresses, change) = match header.family {
        Family::V4 => {
            let old = [quote.source.v4_word(), quote.destination.v4_word()];
            let new = [ends.source.v4_word(), ends.destination.v4_word()];
            let addresses = checksum::difference(&old, &new);
            let change = update(skb, ip + V4_CHECKSUM, addresses, false)?;
            skb.store_anywhere(ip + V4_ADDRESSES, &new)?;
            (addresses, change)
        }
        Family::V6 => {
            let source = checksum::difference(&quote.source.words, &ends.source.words);
            let destination =
                checksum::difference(&quote.destination.words, &ends.destination.words);
            skb.store_anywhere(ip + V6_ADDRESSES, ends.source)?;
            skb.store_anywhere(ip + V6_ADDRESSES + 16, ends.destination)?;
            (checksum::add(source, destination), 0)
        }
    };
    let ports = ports(skb, quote, ends)?;
    let inner = checksum::add(addresses, ports);
    let mut change = checksum::add(change, inner);
    if quote.protocol == protocol::UDP {
        let field = u32::from(quote.l4) + UDP_CHECKSUM;
        change = checksum::add(change, update(skb, field, inner, true)?);
    }
    skb.replace_in_checksum(u32::from(header.l4) + ICMP_CHECKSUM, 0, change, 0)
}

/// Writes the ports; returns the checksum difference.
#[inline(always)]
fn ports(skb: Skb, quote: &Quote, ends: Ends<'_>) -> Result<u32, DropReason> {
    let old = word(quote.source_port, quote.destination_port);
    let new = word(ends.source_port, ends.destination_port);
    skb.store_anywhere(u32::from(quote.l4), &new)?;
    Ok(checksum::difference(&[old], &[new]))
}

#[inline(always)]
const fn word(source: u16, destination: u16) -> u32 {
    let [a, b] = source.to_be_bytes();
    let [c, d] = destination.to_be_bytes();
    u32::from_ne_bytes([a, b, c, d])
}

/// Updates a checksum inside the quote; returns the difference for the ICMP checksum. A UDP
/// checksum of zero means none: it stays zero, and others never become zero.
#[inline(always)]
fn update(skb: Skb, field: u32, difference: u32, is_udp: bool) -> Result<u32, DropReason> {
    let old = HelperRead(skb)
        .load(field as usize)
        .ok_or(DropReason::Truncated)?;
    let old = u16::from_ne_bytes(old);
    if is_udp && old == 0 {
        return Ok(0);
    }
    let mut new = checksum::update(old, difference);
    if is_udp && new == 0 {
        new = 0xffff;
    }
    skb.store_anywhere(field, &new)?;
    Ok(checksum::add(u32::from(!old), u32::from(new)))
}

#[inline(always)]
fn readdress_here(
    skb: Skb,
    header: &Header,
    source: &Address,
    destination: &Address,
) -> Result<(), DropReason> {
    match header.family {
        Family::V4 => {
            let old = [header.source.v4_word(), header.destination.v4_word()];
            let new = [source.v4_word(), destination.v4_word()];
            let field = IP + V4_CHECKSUM;
            let sum = skb.load(field as usize).ok_or(DropReason::Truncated)?;
            let difference = checksum::difference(&old, &new);
            let sum = checksum::update(u16::from_ne_bytes(sum), difference);
            skb.store(field, &sum)?;
            skb.store(IP + V4_ADDRESSES, &new)
        }
        Family::V6 => {
            let from = checksum::difference(&header.source.words, &source.words);
            let to = checksum::difference(&header.destination.words, &destination.words);
            let field = u32::from(header.l4) + ICMP_CHECKSUM;
            skb.replace_in_pseudo_header(field, header.family, checksum::add(from, to), 0)?;
            skb.store(IP + V6_ADDRESSES, source)?;
            skb.store(IP + V6_ADDRESSES + 16, destination)
        }
    }
}
