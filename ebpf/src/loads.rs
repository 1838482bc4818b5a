//! Load counters per backend.

use abi::{Correction, Load};
use aya_ebpf::programs::TcContext;

use crate::{atomic, maps::LOADS};

/// Counts a flow assigned to the backend.
#[inline(always)]
pub(crate) fn picked(backend: u32) {
    add(backend, |load| &raw mut load.picked);
}

/// Counts the first reply of a flow.
#[inline(always)]
pub(crate) fn opened(backend: u32) {
    add(backend, |load| &raw mut load.opened);
}

/// Counts the end of an answered flow.
#[inline(always)]
pub(crate) fn closed(backend: u32) {
    add(backend, |load| &raw mut load.closed);
}

/// Counts the end of a flow without a reply.
#[inline(always)]
pub(crate) fn failed(backend: u32) {
    add(backend, |load| &raw mut load.failed);
}

/// Counts a socket translated to the backend.
#[inline(always)]
pub(crate) fn socket_opened(backend: u32) {
    add(backend, |load| &raw mut load.sockets_opened);
}

/// Counts a socket that is closed or translated to another backend.
#[inline(always)]
pub(crate) fn socket_closed(backend: u32) {
    add(backend, |load| &raw mut load.sockets_closed);
}

/// The backend's current load, as far as this node knows.
#[inline(always)]
pub(crate) fn current(backend: u32) -> u32 {
    let Some(load) = LOADS.get_ptr(backend) else {
        return 0;
    };
    // SAFETY: the pointer came from the map during this run. Its words are read one by one while
    // others add to them.
    unsafe { &*load }.current()
}

/// Applies corrections from user space: see [`Correction`].
#[inline(always)]
pub(crate) fn correct(context: &TcContext) -> i32 {
    let mut number = 0;
    while number < Correction::MAX {
        let offset = Correction::OFFSET + number * size_of::<Correction>();
        let Ok(correction) = context.load::<Correction>(offset) else {
            break;
        };
        apply(&correction);
        number += 1;
    }
    0
}

#[inline(always)]
fn apply(correction: &Correction) {
    let Some(load) = LOADS.get_ptr_mut(correction.backend) else {
        return;
    };
    let more = &correction.load;
    // SAFETY: as in `add`.
    let load = unsafe { &mut *load };
    for (word, value) in [
        (&raw mut load.picked, more.picked),
        (&raw mut load.opened, more.opened),
        (&raw mut load.closed, more.closed),
        (&raw mut load.failed, more.failed),
        (&raw mut load.sockets_opened, more.sockets_opened),
        (&raw mut load.sockets_closed, more.sockets_closed),
        (
            (&raw mut load.remote.flows).cast(),
            more.remote.flows.cast_unsigned(),
        ),
        (&raw mut load.remote.alike, more.remote.alike),
    ] {
        // SAFETY: an aligned word of the value.
        unsafe { atomic::add_u64(word, value) };
    }
}

#[inline(always)]
fn add(backend: u32, field: impl Fn(&mut Load) -> *mut u64) {
    let Some(load) = LOADS.get_ptr_mut(backend) else {
        return;
    };
    // SAFETY: the pointer came from the map during this run.
    let field = field(unsafe { &mut *load });
    // SAFETY: `field` is an aligned word of it.
    unsafe { atomic::add_u64(field, 1) };
}
