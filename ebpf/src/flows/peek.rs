//! Read-only flow lookups.

use abi::{FlowKey, Header, NetId, Seen, Side, delivery};

use super::{
    Opening, Translation,
    entry::{Entry, find, find_for, opposite},
    forward_key, keep, keep_forward, passed,
};
use crate::{
    drops::now_ns,
    global::global,
    maps::{TRANSLATION, slot},
    size,
};

global! {
    fn peek_into(key: &FlowKey, translation: &mut Translation) -> bool = peek_here as peek_at_flow;
}

/// The translation of the entry `key`; `None` if its flow is not live. Does not update the flow.
#[inline(always)]
pub(crate) fn peek(key: &FlowKey) -> Option<&'static mut Translation> {
    let translation = slot(&TRANSLATION).ok()?;
    if peek_into(key, translation) {
        Some(translation)
    } else {
        None
    }
}

#[inline(always)]
fn peek_here(key: &FlowKey, translation: &mut Translation) -> bool {
    let Ok(key) = passed(key) else {
        return false;
    };
    live(key).is_some_and(|entry| entry.translation(key, translation))
}

/// The entry of `key`, if its flow is live.
#[inline(always)]
fn live(key: &FlowKey) -> Option<Entry> {
    let entry = find(key)?;
    let is_translated = entry.flow().delivery.kind != delivery::MESH;
    if key.side == Side::Forward as u8 && is_translated {
        let owner = find(opposite(key, entry.flow())?)?;
        let flow = owner.flow();
        let is_stale = flow.peer != key.server
            || flow.peer_port != key.server_port
            || flow.client_port != key.client_port;
        if is_stale || is_over(&owner, key.protocol) {
            return None;
        }
    } else if is_over(&entry, key.protocol) {
        return None;
    }
    Some(entry)
}

/// Whether the packet is a SYN, and no flow has this key, live or not. Stores the result in [`Opening::is_vacant`].
#[inline(never)]
pub(crate) fn note_vacancy(key: &FlowKey, header: &Header) -> bool {
    let Ok(opening) = Opening::slot() else {
        return false;
    };
    let is_vacant = size::is_syn(header) && find_for(key, header).is_none();
    opening.is_vacant = is_vacant.into();
    is_vacant
}

/// Whether this node translates the client's packets to this local backend.
#[inline(never)]
pub(crate) fn translates_to(net: NetId, header: &Header, backend: u32) -> bool {
    let Ok(key) = keep_forward(net, header) else {
        return false;
    };
    find(key).is_some_and(|entry| {
        let flow = entry.flow();
        flow.backend == backend && flow.delivery.kind == delivery::TASK
    })
}

/// Whether the packet belongs to a live flow to this backend.
#[inline(never)]
pub(crate) fn has_live_flow(net: NetId, header: &Header, opening: &Opening) -> bool {
    let key = FlowKey {
        server: opening.address,
        server_port: opening.port,
        side: Side::Reverse as u8,
        ..forward_key(net, header)
    };
    let Ok(key) = keep(key) else {
        return false;
    };
    find(key).is_some_and(|entry| entry.matches(header) && entry.accepts(header, now_ns()))
}

fn is_over(owner: &Entry, protocol: u8) -> bool {
    let flow = owner.flow();
    Seen(flow.seen).is_expired(protocol, flow.last_ns, now_ns())
}
