//! The sendmsg(2) hook.

use abi::{DropReason, Header, Netns, SocketTranslation, SocketTranslations};

use super::{ALLOW, Dial, connect, frontend, frontend::Frontend, resolver, translation};
use crate::{
    flows::Opening,
    maps::{BACKENDS, UNCONNECTED},
};

/// Handles one sendmsg(2).
#[inline(always)]
pub(crate) fn run(dial: Dial) -> i32 {
    match super::balanced(dial) {
        Some(netns) => super::answer(dial, send(dial, netns)),
        None => ALLOW,
    }
}

/// Translates the destination. The socket keeps its backend per frontend while the backend takes
/// new flows. Datagrams to more frontends than there are slots are translated per packet.
#[inline(always)]
fn send(dial: Dial, netns: &'static Netns) -> Result<(), DropReason> {
    let mut header = dial.header();
    let Some(frontend) = frontend::find(dial, netns, &mut header)? else {
        resolver::redirect(dial, netns);
        return Ok(());
    };
    // A connected socket receives only from the address to which it is connected.
    if dial.is_connected() {
        if let Some(own) = connect::existing(dial)
            && own.port != 0
            && is_for(own, &frontend, &header)
        {
            dial.set(&own.address, own.port);
        }
        return Ok(());
    }
    let Some(translations) = room(dial) else {
        return Ok(());
    };
    let Some(slot) = slot(translations, &frontend, &header) else {
        return Ok(());
    };
    if slot.backend != 0 && is_for(slot, &frontend, &header) && translation::is_ready(slot) {
        translation::apply(slot, dial);
        return Ok(());
    }
    let mut opening = Opening::default();
    translation::choose(&frontend, &header, &mut opening)?;
    translation::begin(slot, dial, &frontend, (&header, &opening));
    Ok(())
}

/// The translations of an unconnected datagram socket.
#[inline(always)]
pub(super) fn existing(dial: Dial) -> Option<&'static mut SocketTranslations> {
    // SAFETY: as in `connect::existing`.
    let translations = unsafe { UNCONNECTED.get_ptr_mut(&dial.context()) };
    // SAFETY: as in `connect::existing`.
    unsafe { translations.as_mut() }
}

#[inline(always)]
fn room(dial: Dial) -> Option<&'static mut SocketTranslations> {
    // SAFETY: as in `connect::existing`.
    let translations = unsafe { UNCONNECTED.get_or_insert_ptr_mut(&dial.context(), None) };
    // SAFETY: as in `connect::existing`; a new value is all zero.
    unsafe { translations.as_mut() }
}

/// The slot of this frontend, or a free one.
#[inline(always)]
fn slot<'a>(
    translations: &'a mut SocketTranslations,
    frontend: &Frontend,
    header: &Header,
) -> Option<&'a mut SocketTranslation> {
    let mut found = SocketTranslations::MAX;
    let mut index = 0;
    while index < SocketTranslations::MAX {
        let translation = &translations.entries[index];
        if translation.backend == 0 {
            if found == SocketTranslations::MAX {
                found = index;
            }
        } else if is_for(translation, frontend, header) {
            found = index;
            break;
        }
        index += 1;
    }
    if found == SocketTranslations::MAX {
        found = abandoned(translations);
    }
    translations.entries.get_mut(found)
}

/// A slot whose backend is removed.
#[inline(always)]
fn abandoned(translations: &SocketTranslations) -> usize {
    let mut index = 0;
    while index < SocketTranslations::MAX {
        if BACKENDS
            .get_ptr(translations.entries[index].backend)
            .is_none()
        {
            break;
        }
        index += 1;
    }
    index
}

#[inline(always)]
fn is_for(translation: &SocketTranslation, frontend: &Frontend, header: &Header) -> bool {
    translation.net == frontend.net
        && translation.frontend_port == header.destination_port
        && translation.frontend == header.destination
}
