//! Connection tracking in the packet path.
//!
//! Half-open flows are in `EMBRYOS`, a small LRU map, so that a SYN flood can only evict other
//! half-open flows. The first reply promotes a TCP connection to `FLOWS`, which never evicts, and datagrams go there once
//! they are a stream. A closed flow is demoted to `EMBRYOS`. So neither closed flows nor single exchanges fill the map of
//! established ones.

mod entry;
mod fast_path;
mod opening;
mod peek;
mod presence;

use abi::{
    Address, Delivery, Direction, DropReason, FlowKey, FlowState, Header, NetId, Seen, Side,
    delivery,
};

pub(crate) use self::entry::ticks;
use self::entry::{Entry, find, find_for, opposite};
pub(crate) use self::fast_path::{FastPath, fast_path, fast_path_single, may_change};
pub(crate) use self::opening::{Opening, open_forward, open_from_mesh, open_pair, translation};
pub(crate) use self::peek::{has_live_flow, note_vacancy, peek, translates_to};
pub(crate) use self::presence::may_exist;
use crate::{
    balance,
    drops::now_ns,
    global::global,
    maps::{KeySlot, TRANSLATION, slot},
    skb::Skb,
};

/// Translation and delivery for packets of one direction of a flow.
#[repr(C, align(8))]
#[derive(Clone, Copy)]
pub(crate) struct Translation {
    /// New address of the server side: the backend or the frontend.
    pub peer: Address,
    /// New address of the client.
    pub client: Address,
    /// New port of the server side.
    pub peer_port: u16,
    /// The client's new port.
    pub client_port: u16,
    /// Where the packet goes.
    pub delivery: Delivery,
    /// The backend's number.
    pub backend: u32,
    /// The flow's ingress node; see [`Flow::via`].
    pub via: u32,
    /// Bits of [`Seen`].
    pub seen: u32,
}

global! {
    fn pass_forward(skb: Skb, net: NetId, header: &Header, translation: &mut Translation) -> bool
        = pass_forward_here as pass_forward;

    fn pass_by_owner(
        skb: Skb,
        key: &FlowKey,
        direction: Direction,
        header: &Header,
        translation: &mut Translation,
    ) -> bool = pass_by_owner_here as pass_by_owner;
}

/// Updates the flow of a client's packet; `None` if it has no live flow.
///
/// A SYN retransmitted to an unresponsive backend removes the flow, and the next one avoids that
/// backend. UDP flows leave a draining backend, because nothing marks their end.
#[inline(always)]
pub(crate) fn forward(skb: Skb, net: NetId, header: &Header) -> Option<&'static Translation> {
    let translation = slot(&TRANSLATION).ok()?;
    if pass_forward(skb, net, header, translation) {
        Some(translation)
    } else {
        None
    }
}

/// Sends the next packet of a client's flow to the slow path, too: the fast path asks no policy.
#[inline(never)]
pub(crate) fn keep_from_fast_path(net: NetId, header: &Header) {
    if let Ok(key) = keep_forward(net, header)
        && let Some(entry) = find(key)
    {
        entry.invalidate(key.tag());
    }
}

/// Updates a flow by `key`, the entry that owns its state; `None` if there is no live one.
#[inline(always)]
pub(crate) fn by_owner(
    skb: Skb,
    key: &FlowKey,
    direction: Direction,
    header: &Header,
) -> Option<&'static Translation> {
    let translation = slot(&TRANSLATION).ok()?;
    if pass_by_owner(skb, key, direction, header, translation) {
        Some(translation)
    } else {
        None
    }
}

#[inline(always)]
fn pass_forward_here(skb: Skb, net: NetId, header: &Header, translation: &mut Translation) -> bool {
    try_forward(skb, net, header, translation).is_some()
}

#[inline(always)]
fn try_forward(skb: Skb, net: NetId, header: &Header, translation: &mut Translation) -> Option<()> {
    let opening = Opening::slot().ok()?;
    opening.avoid = 0;
    let mut key = keep_forward(net, header).ok()?;
    let entry = find_for(key, header)?;
    let mut owner = entry;
    if !entry.translation(key, translation) {
        return None;
    }
    let tag = key.tag();
    if translation.delivery.kind != delivery::MESH {
        key = opposite(key, entry.flow())?;
        owner = find_for(key, header)?;
        if !owner.matches(header) {
            return None;
        }
        // `opposite` returns a shared slot, which the next call would overwrite.
        key = keep(*key).ok()?;
        translation.via = owner.flow().via;
    }
    let now = now_ns();
    if !owner.accepts(header, now) {
        owner.remove(key);
        return None;
    }
    // The backend's node must not choose another backend.
    let is_backend_node =
        key.side == Side::Reverse as u8 && owner.flow().delivery.kind == delivery::MESH;
    if !is_backend_node && owner.is_unanswered_syn(header, now) && may_reassign(&owner) {
        opening.avoid = owner.flow().backend;
        owner.remove(key);
        return None;
    }
    if !is_backend_node && owner.must_change_backend(header) {
        owner.remove(key);
        return None;
    }
    entry.count(Direction::Forward, skb);
    entry.confirm(tag);
    owner.confirm(key.tag());
    owner.pass(key, Direction::Forward, header);
    Some(())
}

#[inline(always)]
fn pass_by_owner_here(
    skb: Skb,
    key: &FlowKey,
    direction: Direction,
    header: &Header,
    translation: &mut Translation,
) -> bool {
    try_by_owner(skb, key, direction, header, translation).is_some()
}

#[inline(always)]
fn try_by_owner(
    skb: Skb,
    key: &FlowKey,
    direction: Direction,
    header: &Header,
    translation: &mut Translation,
) -> Option<()> {
    let key = passed(key).ok()?;
    let entry = find_for(key, header)?;
    if !entry.owns(key) {
        return None;
    }
    let live = match direction {
        Direction::Forward => entry.accepts(header, now_ns()),
        Direction::Reply => {
            let flow = entry.flow();
            !Seen(flow.seen).is_expired(header.protocol, flow.last_ns, now_ns())
        }
    };
    if !live {
        entry.remove(key);
        return None;
    }
    if direction == Direction::Forward && !entry.matches(header) {
        return None;
    }
    // Copied first, because the last packet of a flow moves its entry.
    if !entry.translation(key, translation) {
        return None;
    }
    entry.count(direction, skb);
    if !entry.must_change_backend(header) {
        entry.confirm(key.tag());
    }
    entry.pass(key, direction, header);
    Some(())
}

/// Whether a half-open flow may get another backend. A flow through the mesh only if its backend is
/// draining or removed: otherwise the reply may still arrive from the same node.
#[inline(always)]
fn may_reassign(owner: &Entry) -> bool {
    let flow = owner.flow();
    flow.delivery.kind != delivery::MESH || balance::is_leaving(flow.backend)
}

/// Copies a key to a per-CPU slot, to save stack.
#[inline(always)]
pub(crate) fn keep(key: FlowKey) -> Result<&'static FlowKey, DropReason> {
    let kept = KeySlot::Kept.get()?;
    *kept = key;
    Ok(kept)
}

/// Stores the key of a client's packet as [`keep`] does. The slot comes first: values read before a
/// call would need stack during it.
#[inline(always)]
pub(crate) fn keep_forward(net: NetId, header: &Header) -> Result<&'static FlowKey, DropReason> {
    let kept = KeySlot::Kept.get()?;
    *kept = forward_key(net, header);
    Ok(kept)
}

/// As [`keep_forward`], for a backend's packet.
#[inline(always)]
pub(crate) fn keep_reverse(net: NetId, header: &Header) -> Result<&'static FlowKey, DropReason> {
    let kept = KeySlot::Kept.get()?;
    *kept = reverse_key(net, header);
    Ok(kept)
}

/// Copies a key passed to a global function: Linux 6.1 does not accept the original as a map key.
#[inline(always)]
pub(crate) fn passed(key: &FlowKey) -> Result<&'static FlowKey, DropReason> {
    let copy = KeySlot::Passed.get()?;
    *copy = *key;
    Ok(copy)
}

/// Removes the flow of `key` for a direct connection with the same five-tuple at the backend, if it
/// is half-open or has ended.
///
/// # Errors
/// [`DropReason::Collision`] if the flow is established.
#[inline(never)]
pub(crate) fn evict_unless_live(key: &FlowKey, header: &Header) -> Result<(), DropReason> {
    let Some(entry) = find(key) else {
        return Ok(());
    };
    let is_half_open = Seen(entry.flow().seen).state() == FlowState::HalfOpen;
    if is_half_open || !entry.accepts(header, now_ns()) {
        entry.remove(key);
        return Ok(());
    }
    Err(DropReason::Collision)
}

/// Changes the flow's ingress node to `vtep` (0 for this one), and the delivery of its replies to `reply`: the
/// client's packets arrive through another node, or the routes have changed.
#[inline(never)]
pub(crate) fn set_ingress(key: &FlowKey, vtep: u32, reply: &Delivery) {
    let Some(entry) = find(key) else {
        return;
    };
    entry.set_ingress(vtep, reply);
    // Only the slow path notices that the client's packets enter here again.
    if entry.flow().seen & Seen::SINGLE == 0
        && let Some(key) = opposite(key, entry.flow())
        && let Some(forward) = find(key)
    {
        forward.invalidate(key.tag());
    }
}

/// Key for a client's packet.
#[inline(always)]
pub(crate) fn forward_key(net: NetId, header: &Header) -> FlowKey {
    FlowKey {
        net,
        client: header.source,
        server: header.destination,
        client_port: header.source_port,
        server_port: header.destination_port,
        protocol: header.protocol,
        side: Side::Forward as u8,
        reserved: 0,
    }
}

/// Key for a backend's packet.
#[inline(always)]
pub(crate) fn reverse_key(net: NetId, header: &Header) -> FlowKey {
    FlowKey {
        net,
        client: header.destination,
        server: header.source,
        client_port: header.destination_port,
        server_port: header.source_port,
        protocol: header.protocol,
        side: Side::Reverse as u8,
        reserved: 0,
    }
}

/// Key for the backend's packets, given a client's packet and its translated destination.
#[inline(always)]
pub(crate) fn reverse_key_of(net: NetId, header: &Header, server: &Address, port: u16) -> FlowKey {
    FlowKey {
        server: *server,
        server_port: port,
        side: Side::Reverse as u8,
        ..forward_key(net, header)
    }
}
