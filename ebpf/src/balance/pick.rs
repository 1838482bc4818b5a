//! Backend selection by the service's algorithm.

use abi::{
    Address, Algorithm, Candidate, Service, client_hash, connection_hash, cursor_key, pick_index,
};

use super::{affinity, load_based, locality};
use crate::{
    atomic,
    maps::{CURSORS, PICKS},
};

/// Input of the backend selection.
#[repr(C, align(8))]
#[derive(Clone, Copy, Default)]
pub(crate) struct Request {
    /// The client.
    pub(crate) client: Address,
    /// The dialled address.
    pub(crate) server: Address,
    /// The client's port.
    pub(crate) client_port: u16,
    /// The dialled port.
    pub(crate) server_port: u16,
    /// IP protocol number.
    pub(crate) protocol: u8,
    /// Zero.
    pub(crate) reserved: [u8; 3],
    /// Working memory: the stack is full, and socket hooks cannot use the per-CPU slots because
    /// packet programs may interrupt them.
    pub(crate) scratch: Scratch,
}

/// See [`Request::scratch`].
#[repr(C)]
#[derive(Clone, Copy, Default)]
pub(crate) struct Scratch {
    pub(super) start: u32,
    pub(super) count: u32,
    pub(super) algorithm: u32,
    /// Whether any backend has spare capacity.
    pub(super) roomy: u32,
    /// The best backend.
    pub(super) best: Candidate,
    /// The least loaded member of the backend set.
    pub(super) least: Candidate,
    /// The most loaded member of the backend set.
    pub(super) most: Candidate,
    pub(super) reserved: u32,
}

/// The backend for a new flow; 0 for none.
///
/// A global function, so the verifier checks it once and not for every caller's state.
///
/// # Safety
/// Both pointers point to valid values, or are null.
// SAFETY: no other symbol of the object has this name.
#[unsafe(no_mangle)]
#[inline(never)]
pub(super) extern "C" fn pick_backend(
    service: *const Service,
    request: *mut Request,
    attempt: u32,
) -> u32 {
    // SAFETY: by the contract; the verifier wants to see the comparison with null.
    let (Some(service), Some(request)) = (unsafe { service.as_ref() }, unsafe { request.as_mut() })
    else {
        return 0;
    };
    let stays = service.affinity_seconds != 0 && attempt == 0;
    if stays {
        let id = affinity::recall(service, request);
        if id != 0 {
            return id;
        }
    }
    let id = pick(service, request, attempt);
    if stays && id != 0 {
        return affinity::keep(service, request, id);
    }
    id
}

/// Applies the service's algorithm.
#[inline(always)]
fn pick(service: &Service, request: &mut Request, attempt: u32) -> u32 {
    let value = match Algorithm::from_u32(service.algorithm) {
        Some(Algorithm::RoundRobin | Algorithm::WeightedRoundRobin) => {
            cursor(cursor_key(service.id, request.protocol))
        }
        Some(Algorithm::SourceHash) => address_hash(&request.client).wrapping_add(attempt),
        Some(Algorithm::DestinationHash) => address_hash(&request.server).wrapping_add(attempt),
        Some(algorithm) if algorithm.uses_load() => {
            return by_load(service, algorithm, request, attempt);
        }
        Some(_) | None => maglev(service, request).wrapping_add(attempt),
    };
    entry(service, pick_index(value, service.table_length))
}

// The functions below are not inlined, so that their stack frames do not add up.

#[inline(never)]
fn address_hash(address: &Address) -> u32 {
    client_hash(address)
}

/// With affinity only the client's address counts, so that every node selects the same backend for
/// a client.
#[inline(never)]
pub(super) fn maglev(service: &Service, request: &Request) -> u32 {
    let port = if service.affinity_seconds == 0 {
        request.client_port
    } else {
        0
    };
    connection_hash(&request.client, port, request.protocol, service.id)
}

/// Selects by current load; 0 for none.
#[inline(always)]
fn by_load(service: &Service, algorithm: Algorithm, request: &mut Request, attempt: u32) -> u32 {
    if attempt > 0 {
        return load_based::next(service);
    }
    if algorithm == Algorithm::TwoChoices {
        return load_based::two_choices(service);
    }
    if matches!(
        algorithm,
        Algorithm::Locality | Algorithm::ReplicatedLocality
    ) {
        return locality::pick(service, request, algorithm);
    }
    load_based::best(service, request, algorithm)
}

/// An entry of the service's backend table; 0 if out of range.
#[inline(always)]
pub(super) fn entry(service: &Service, index: u32) -> u32 {
    if service.table_length <= Service::INLINE {
        return service.inline[index as usize & 7];
    }
    match PICKS.get(service.table_offset.wrapping_add(index)) {
        Some(entry) => *entry,
        None => 0,
    }
}

#[inline(always)]
pub(super) fn cursor(key: u32) -> u32 {
    let Some(cursor) = CURSORS.get_ptr_mut(key) else {
        return 0;
    };
    // SAFETY: the pointer came from the map during this run; its value is one word.
    unsafe { atomic::add_u32(cursor, 1) }
}
