//! Translation of a socket to a backend, with load counters.

use abi::{Backend, DropReason, Header, ReplyKey, SocketTranslation, backend_state, protocol};

use super::{dial::Dial, frontend::Frontend};
use crate::{balance, flows::Opening, loads, maps::BACKENDS};

/// Chooses a backend.
#[inline(always)]
pub(super) fn choose(
    frontend: &Frontend,
    header: &Header,
    opening: &mut Opening,
) -> Result<(), DropReason> {
    balance::admit(frontend.service, header)?;
    balance::choose(frontend.service, header, 0, opening)
}

/// Translates the socket to the backend of `opening`, and counts it.
#[inline(always)]
pub(super) fn begin(
    translation: &mut SocketTranslation,
    dial: Dial,
    frontend: &Frontend,
    (header, opening): (&Header, &Opening),
) {
    end(translation);
    translation.frontend = header.destination;
    translation.frontend_port = header.destination_port;
    translation.address = opening.address;
    translation.port = opening.port;
    translation.net = frontend.net;
    translation.service = frontend.service.id;
    translation.backend = opening.backend;
    loads::socket_opened(opening.backend);
    apply(translation, dial);
}

/// Sends to the translation's backend. A policy could take a datagram to an ephemeral port for an answer.
#[inline(always)]
pub(super) fn apply(translation: &SocketTranslation, dial: Dial) {
    dial.set(&translation.address, translation.port);
    if translation.port >= ReplyKey::FIRST_EPHEMERAL
        && dial.is(protocol::UDP)
        && let Some(role) = super::role(dial)
    {
        (role.backend, role.port) = (translation.address, translation.port);
    }
}

/// Ends the translation.
#[inline(always)]
pub(super) fn end(translation: &mut SocketTranslation) {
    if translation.backend != 0 {
        loads::socket_closed(translation.backend);
        translation.backend = 0;
    }
    translation.port = 0;
}

/// Whether the current address is the translation's backend.
#[inline(always)]
pub(super) fn is_to(translation: &SocketTranslation, dial: Dial) -> bool {
    translation.port != 0
        && translation.port == dial.port()
        && translation.address == dial.address()
}

/// Whether the backend still takes new flows at the same address.
#[inline(always)]
pub(super) fn is_ready(translation: &SocketTranslation) -> bool {
    let Some(backend) = BACKENDS.get_ptr(translation.backend) else {
        return false;
    };
    // SAFETY: as in `balance::choose`.
    let backend: &Backend = unsafe { &*backend };
    backend.state == backend_state::READY && backend.address == translation.address
}
