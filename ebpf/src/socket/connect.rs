//! The connect(2) hook.
//!
//! A connected socket keeps its peer for good, and a datagram socket often outlives its backend. So it is connected to an
//! address that stays, and its packets are translated.

use abi::{DropReason, Header, Netns, SocketTranslation, netns, protocol};

use super::{ALLOW, Dial, frontend, frontend::Frontend, resolver, translation};
use crate::{flows::Opening, maps::CONNECTED, vip};

/// Handles one connect(2).
#[inline(always)]
pub(crate) fn run(dial: Dial) -> i32 {
    match super::balanced(dial) {
        Some(netns) => super::answer(dial, connect(dial, netns)),
        None => ALLOW,
    }
}

#[inline(always)]
fn connect(dial: Dial, netns: &'static Netns) -> Result<(), DropReason> {
    let mut header = dial.header();
    let is_datagram = header.protocol == protocol::UDP;
    let frontend = if is_datagram && netns.flags & netns::NODE == 0 {
        None
    } else {
        frontend::find(dial, netns, &mut header)?
    };
    let Some(frontend) = frontend else {
        resolver::redirect(dial, netns);
        // A datagram socket may be reconnected.
        if let Some(old) = existing(dial) {
            translation::end(old);
        }
        return Ok(());
    };
    if is_datagram {
        return connect_to_gateway(dial, &frontend, &header);
    }
    let mut opening = Opening::default();
    translation::choose(&frontend, &header, &mut opening)?;
    if let Some(new) = room(dial) {
        translation::begin(new, dial, &frontend, (&header, &opening));
    }
    Ok(())
}

/// Packets to the node's own addresses pass no program, so the gateway of the ingress network stands in for the dialled one.
#[inline(always)]
fn connect_to_gateway(dial: Dial, frontend: &Frontend, header: &Header) -> Result<(), DropReason> {
    let gateway = vip::hairpin_client(frontend.net, header)?;
    if gateway.is_unspecified() {
        return Err(DropReason::NoBackend);
    }
    if let Some(new) = room(dial) {
        translation::end(new);
        (new.frontend, new.frontend_port) = (header.destination, header.destination_port);
        (new.address, new.port) = (gateway, header.destination_port);
        (new.net, new.service) = (frontend.net, frontend.service.id);
        dial.set(&gateway, header.destination_port);
    }
    Ok(())
}

/// The socket's translation by an earlier connect(2).
#[inline(always)]
pub(super) fn existing(dial: Dial) -> Option<&'static mut SocketTranslation> {
    // SAFETY: the context is that of this run, and so is its socket.
    let translation = unsafe { CONNECTED.get_ptr_mut(&dial.context()) };
    // SAFETY: what belongs to a socket outlives the run, and the kernel holds the socket's lock: no
    // other hook sees it now.
    unsafe { translation.as_mut() }
}

/// Storage for the socket's translation; `None` if the socket's memory limit is reached.
#[inline(always)]
fn room(dial: Dial) -> Option<&'static mut SocketTranslation> {
    // SAFETY: as in `existing`.
    let translation = unsafe { CONNECTED.get_or_insert_ptr_mut(&dial.context(), None) };
    // SAFETY: as in `existing`; a new value is all zero.
    unsafe { translation.as_mut() }
}
