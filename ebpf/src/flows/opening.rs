//! Creation of flows.

use abi::{
    Address, Delivery, Direction, DropReason, Flow, FlowKey, Header, NetId, PORT_TRIES, Seen, Side,
    TransferCount, other_port, protocol,
};
use aya_ebpf::bindings::BPF_NOEXIST;

use super::{Translation, entry::find, keep_forward, presence};
use crate::{
    balance::Request,
    drops::now_ns,
    global::global,
    loads,
    maps::{EMBRYOS, FlowSlot, KeySlot, OPENING, TRANSLATION, slot},
    skb::Skb,
};

/// Parameters of a new flow.
#[repr(C, align(8))]
#[derive(Clone, Copy, Default)]
pub(crate) struct Opening {
    /// The client address as the backend will see it.
    pub(crate) client: Address,
    /// The network shared by client and backend.
    pub(crate) net: NetId,
    /// The backend's number.
    pub(crate) backend: u32,
    /// The backend's address.
    pub(crate) address: Address,
    /// The service's number, 0 if unknown on this node.
    pub(crate) service: u32,
    /// Delivery of the client's packets.
    pub(crate) forward: Delivery,
    /// Delivery of the replies.
    pub(crate) reply: Delivery,
    /// The flow's ingress node; see [`Flow::via`].
    pub(crate) via: u32,
    /// Initial flags of the flow: bits of [`Seen`].
    pub(crate) seen: u32,
    /// The backend to avoid because it has not answered this client, 0 for none.
    pub(crate) avoid: u32,
    /// For [`open_from_mesh`]: not zero if no flow has the reverse key with the client's own port.
    pub(crate) is_vacant: u32,
    /// The backend's port.
    pub(crate) port: u16,
    /// The client's port as the backend will see it; set when the flow is opened.
    pub(crate) client_port: u16,
    /// Input of the backend selection. It is here because the stack has no room for it.
    pub(crate) request: Request,
}

impl Opening {
    /// This CPU's slot, to save stack.
    #[inline(always)]
    pub(crate) fn slot() -> Result<&'static mut Self, DropReason> {
        slot(&OPENING)
    }

    /// Stores the new flow's translation for [`translation`].
    #[inline(always)]
    pub(crate) fn set_translation(&self) -> Result<(), DropReason> {
        let translation = slot(&TRANSLATION)?;
        translation.peer = self.address;
        translation.client = self.client;
        translation.peer_port = self.port;
        translation.client_port = self.client_port;
        translation.delivery = self.forward;
        translation.backend = self.backend;
        translation.via = self.via;
        translation.seen = self.seen;
        Ok(())
    }
}

/// The translation of the flow opened last in this run.
#[inline(always)]
pub(crate) fn translation() -> Result<&'static Translation, DropReason> {
    Ok(slot(&TRANSLATION)?)
}

/// Opens a translated flow: first the reverse entry, which detects collisions at the backend, then
/// the forward entry.
///
/// # Errors
/// As [`open_reverse`], and [`DropReason::TableFull`] if the map is full.
#[inline(always)]
pub(crate) fn open_pair(
    skb: Skb,
    header: &Header,
    opening: &mut Opening,
) -> Result<(), DropReason> {
    open_reverse::<false>(skb, header, opening)?;
    add_forward(header, opening)
}

/// Opens a flow from the mesh at the backend's node. The forward entry is only needed if the
/// client's port is translated.
///
/// # Errors
/// As [`open_pair`].
#[inline(always)]
pub(crate) fn open_from_mesh(
    skb: Skb,
    header: &Header,
    opening: &mut Opening,
) -> Result<(), DropReason> {
    opening.seen |= Seen::SINGLE | Seen::VIA_MESH;
    open_reverse::<true>(skb, header, opening)?;
    if opening.seen & Seen::SINGLE != 0 {
        return Ok(());
    }
    add_forward(header, opening)
}

/// Adds the forward entry after the reverse one.
#[inline(never)]
fn add_forward(header: &Header, opening: &Opening) -> Result<(), DropReason> {
    let forward = FlowSlot::New.get()?;
    forward.peer = opening.address;
    forward.peer_port = opening.port;
    forward.client = opening.client;
    forward.client_port = opening.client_port;
    forward.delivery = opening.forward;
    forward.forward = TransferCount::default();
    let key = keep_forward(opening.net, header)?;
    forward.confirmed = key.tag();
    EMBRYOS
        .insert(key, forward, 0)
        .map_err(|_| DropReason::TableFull)
}

/// Adds the reverse entry, with another client port if the client's own would collide at the
/// backend.
///
/// # Errors
/// [`DropReason::Collision`] if live flows use all attempted ports.
#[inline(never)]
fn open_reverse<const FROM_MESH: bool>(
    skb: Skb,
    header: &Header,
    opening: &mut Opening,
) -> Result<(), DropReason> {
    let has_ports = header.protocol == protocol::TCP || header.protocol == protocol::UDP;
    let tries = if has_ports { PORT_TRIES } else { 0 };
    let mut attempt = 0;
    while attempt <= tries {
        let port = if attempt == 0 {
            header.source_port
        } else {
            opening.seen &= !Seen::SINGLE;
            alternate_port(header, attempt)
        };
        let is_vacant = FROM_MESH && attempt == 0 && opening.is_vacant != 0;
        if add_reverse(skb, header, opening, port, is_vacant) {
            opening.client_port = port;
            return Ok(());
        }
        attempt += 1;
    }
    Err(DropReason::Collision)
}

global! {
    fn alternate_port(header: &Header, attempt: u32) -> u16 = alternate_port_here as alternate_port;

    /// Adds the reverse entry for this client port; false if a live flow has the key.
    fn add_reverse(skb: Skb, header: &Header, opening: &Opening, port: u16, is_vacant: bool) -> bool
        = add_reverse_here as add_reverse;
}

#[inline(always)]
fn alternate_port_here(header: &Header, attempt: u32) -> u16 {
    let client = (&header.source, header.source_port);
    let frontend = (&header.destination, header.destination_port);
    other_port(client, frontend, header.protocol, attempt)
}

#[inline(always)]
fn add_reverse_here(
    skb: Skb,
    header: &Header,
    opening: &Opening,
    port: u16,
    is_vacant: bool,
) -> bool {
    let Ok(key) = KeySlot::Opened.get() else {
        return false;
    };
    key.net = opening.net;
    key.client = opening.client;
    key.server = opening.address;
    key.client_port = port;
    key.server_port = opening.port;
    key.protocol = header.protocol;
    key.side = Side::Reverse as u8;
    key.reserved = 0;
    if !is_vacant && !remove_stale(key, header) {
        return false;
    }
    let Ok(reverse) = FlowSlot::New.get() else {
        return false;
    };
    fill(reverse, skb, header, opening);
    reverse.delivery = opening.reply;
    reverse.confirmed = key.tag();
    let key = &*key;
    let is_new = EMBRYOS.insert(key, reverse, u64::from(BPF_NOEXIST)).is_ok();
    presence::note(key);
    if is_new && opening.seen & Seen::VIA_MESH == 0 {
        loads::picked(opening.backend);
    }
    is_new
}

/// Opens a flow at the ingress node, for a backend on another node.
///
/// # Errors
/// [`DropReason::TableFull`] if the map is full.
#[inline(never)]
pub(crate) fn open_forward(skb: Skb, header: &Header, opening: &Opening) -> Result<(), DropReason> {
    let forward = FlowSlot::New.get()?;
    fill(forward, skb, header, opening);
    forward.seen |= Seen::SINGLE;
    forward.delivery = opening.forward;
    let key = keep_forward(opening.net, header)?;
    forward.confirmed = key.tag();
    EMBRYOS
        .insert(key, forward, 0)
        .map_err(|_| DropReason::TableFull)?;
    loads::picked(opening.backend);
    Ok(())
}

#[inline(always)]
fn fill(flow: &mut Flow, skb: Skb, header: &Header, opening: &Opening) {
    flow.last_ns = now_ns();
    flow.forward = TransferCount {
        packets: 1,
        bytes: u64::from(skb.len()),
    };
    flow.reply = TransferCount::default();
    flow.peer = header.destination;
    flow.client = header.source;
    flow.peer_port = header.destination_port;
    flow.client_port = header.source_port;
    flow.backend = opening.backend;
    flow.service = opening.service;
    flow.seen = opening.seen | Seen::of_packet(header.protocol, Direction::Forward, header.flags);
    flow.via = opening.via;
}

/// Removes a closed or expired flow with the same reverse key; false if it is live. A flow of the
/// same client and frontend without forward entry counts as closed.
#[inline(always)]
fn remove_stale(reverse: &FlowKey, header: &Header) -> bool {
    let Some(entry) = find(reverse) else {
        return true;
    };
    let is_over = entry.matches(header) || !entry.accepts(header, now_ns());
    if is_over {
        entry.remove(reverse);
    }
    is_over
}
