//! The local end of a masqueraded packet: a port, the identifier of an echo, or either in the quote of an error.

use abi::{Address, Bytes as _, DropReason, Header, NatKey, NetId, icmp, protocol};

use super::NAT_SCRATCH;
use crate::{
    fragments,
    global::global,
    icmp::{any_quote, apply_forward, quote_reply, readdress},
    maps::{RARE, TRANSLATION, slot},
    rewrite,
    skb::{HelperRead, Skb},
};

/// Offsets in an echo.
const CHECKSUM: u32 = 2;
const IDENTIFIER: u16 = 4;

global! {
    /// Sets `Scratch::key`, and in the header the ports of echoes and later fragments; false if the packet has none.
    /// Unless `side` is the task's, the packet is a reply.
    pub(super) fn read_key(skb: Skb, header: &mut Header, side: u8) -> bool = read_key_here as masquerade_read_key;
}

#[inline(always)]
fn read_key_here(skb: Skb, header: &mut Header, side: u8) -> bool {
    let (Ok(scratch), is_reply) = (slot(&NAT_SCRATCH), side != NatKey::TASK) else {
        return false;
    };
    let key = &mut scratch.key;
    key.side = side;
    if header.is_error() {
        let Some(quote) = any_quote(skb, header) else {
            return false;
        };
        key.protocol = quote.protocol;
        let port = if is_icmp(quote.protocol) {
            0
        } else {
            quote.destination_port
        };
        set_ends(
            key,
            (&quote.source, quote.source_port),
            (&quote.destination, port),
            !is_reply,
        );
        return quote.source == header.destination
            && (is_reply || quote.destination == header.source);
    }
    let has_ports = match header.protocol {
        _ if !header.has_transport() => fragments::recall(NetId::GATEWAY, header).is_ok(),
        protocol::TCP | protocol::UDP => true,
        _ => read_identifier(skb, header, is_reply),
    };
    key.protocol = header.protocol;
    set_ends(
        key,
        (&header.source, header.source_port),
        (&header.destination, header.destination_port),
        is_reply,
    );
    has_ports
}

#[inline(always)]
fn set_ends(
    key: &mut NatKey,
    source: (&Address, u16),
    destination: (&Address, u16),
    is_reply: bool,
) {
    let (local, remote) = if is_reply {
        (destination, source)
    } else {
        (source, destination)
    };
    (key.local, key.local_port) = (*local.0, local.1);
    (key.remote, key.remote_port) = (*remote.0, remote.1);
}

#[inline(always)]
fn read_identifier(skb: Skb, header: &mut Header, is_reply: bool) -> bool {
    let port = match (header.protocol, header.flags, is_reply) {
        (protocol::ICMP, icmp::ECHO_REQUEST, false)
        | (protocol::ICMPV6, icmp::V6_ECHO_REQUEST, false) => &mut header.source_port,
        (protocol::ICMP, icmp::ECHO_REPLY, true)
        | (protocol::ICMPV6, icmp::V6_ECHO_REPLY, true) => &mut header.destination_port,
        _ => return false,
    };
    let Some(identifier) = HelperRead(skb).load((header.l4 + IDENTIFIER).into()) else {
        return false;
    };
    *port = u16::from_be_bytes(identifier);
    true
}

/// Translates a task's packet, after [`read_key`].
#[inline(always)]
pub(super) fn rewrite_source(
    skb: Skb,
    header: &Header,
    address: &Address,
    port: u16,
) -> Result<(), DropReason> {
    if header.is_error() {
        let (quote, ends) = (&mut slot(&RARE)?.quote, slot(&TRANSLATION)?);
        (ends.client, ends.client_port) = (*address, port);
        (ends.peer, ends.peer_port) = (quote.source, quote.source_port);
        return apply_forward(skb, header, quote, ends);
    }
    rewrite::source(skb, header, address, port)?;
    rewrite_identifier(skb, header, header.source_port, port)
}

/// Translates a reply, likewise.
#[inline(always)]
pub(super) fn rewrite_destination(
    skb: Skb,
    header: &Header,
    address: &Address,
    port: u16,
) -> Result<(), DropReason> {
    if header.is_error() {
        let (quote, ends) = (&mut slot(&RARE)?.quote, slot(&TRANSLATION)?);
        (ends.client, ends.client_port) = (*address, port);
        (ends.peer, ends.peer_port) = (quote.destination, quote.destination_port);
        quote_reply(skb, header, quote, ends)?;
        return readdress(skb, header, &header.source, address);
    }
    rewrite::destination(skb, header, address, port)?;
    rewrite_identifier(skb, header, header.destination_port, port)
}

#[inline(always)]
fn rewrite_identifier(skb: Skb, header: &Header, old: u16, new: u16) -> Result<(), DropReason> {
    if !is_icmp(header.protocol) || !header.has_transport() {
        return Ok(());
    }
    skb.replace_in_checksum(
        u32::from(header.l4) + CHECKSUM,
        old.to_be().into(),
        new.to_be().into(),
        2,
    )?;
    skb.store_anywhere((header.l4 + IDENTIFIER).into(), &new.to_be())
}

#[inline(always)]
const fn is_icmp(protocol: u8) -> bool {
    protocol == protocol::ICMP || protocol == protocol::ICMPV6
}
