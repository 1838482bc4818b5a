//! Admission of the clients of published ports: allow lists, blocks and rates.

use abi::{AllowedKey, DropReason, Header, PublishedKey, Rate, RateKey, Service, service_flag};
use aya_ebpf::{
    bindings::BPF_ANY,
    btf_maps::{LpmTrie, LruHashMap, lpm_trie::Key},
    macros::btf_map,
};

use crate::{drops::now_ns, global::global, maps::swapped};

/// The part of an [`AllowedKey`] after the prefix length.
#[repr(C)]
#[derive(Clone, Copy)]
pub(crate) struct Client {
    port: PublishedKey,
    client: abi::Address,
}

const _: () = assert!(size_of::<Key<Client>>() == size_of::<AllowedKey>());

/// Allowed prefixes. The value is unused.
#[btf_map]
pub(crate) static ALLOWED: LpmTrie<Client, u32, 262_144> = LpmTrie::new();

swapped! {
    RATES / RATES_OUTER: LruHashMap<RateKey, u64; 16_384, 0>;
}

const LISTS: u32 = service_flag::FILTERED | service_flag::NODE_FILTERED | service_flag::BLOCKS;

/// Checks the client of a new flow to a published port. Ports without a list or a rate cost two comparisons.
#[inline(always)]
pub(crate) fn check(service: &Service, header: &Header) -> Result<(), DropReason> {
    check_listed(service, header)?;
    if service.flags & service_flag::RATE == 0 {
        return Ok(());
    }
    check_rate(service.flags, header)
}

/// Checks the client against allow lists and blocks alone.
#[inline(always)]
pub(crate) fn check_listed(service: &Service, header: &Header) -> Result<(), DropReason> {
    if service.flags & LISTS == 0 {
        return Ok(());
    }
    check_lists(service, header)
}

global! {
    fn check_lists(service: &Service, header: &Header) -> Result<(), DropReason>
        = look_up as check_client_lists;

    fn check_rate(flags: u32, header: &Header) -> Result<(), DropReason>
        = count as check_client_rate;
}

/// CPUs that admit connections of one client at the same moment count them as one.
#[inline(always)]
fn count(flags: u32, header: &Header) -> Result<(), DropReason> {
    // Connections that arrive from the middle, after their address has moved, are not new.
    if !header.may_open() {
        return Ok(());
    }
    let mut key = RateKey {
        client: header.source,
        port: header.destination_port,
        protocol: header.protocol.into(),
    };
    if !header.source.is_v4() {
        (key.client.words[2], key.client.words[3]) = (0, 0);
    }
    spend(
        RATES.inner().ok_or(DropReason::NotReady)?,
        &key,
        Rate::from_flags(flags),
    )
    .then_some(())
    .ok_or(DropReason::RateLimited)
}

/// Counts one event of a client; false if it is over the rate.
#[inline(always)]
pub(crate) fn spend<const N: usize>(
    rates: &LruHashMap<RateKey, u64, N>,
    key: &RateKey,
    rate: Rate,
) -> bool {
    let known = rates.get_ptr_mut(key);
    // SAFETY: the pointer came from the map during this run; one aligned word.
    let rested = known.map_or(0, |it| unsafe { *it });
    let Some(next) = rate.admit(rested, now_ns()) else {
        return false;
    };
    match known {
        // SAFETY: as above.
        Some(rested) => unsafe { *rested = next },
        // An LRU map makes room.
        None => drop(rates.insert(key, next, BPF_ANY.into())),
    }
    true
}

#[inline(always)]
fn look_up(service: &Service, header: &Header) -> Result<(), DropReason> {
    let client = Client {
        port: PublishedKey::on_any(&header.destination, 0, 0),
        client: header.source,
    };
    let mut key = Key::new(AllowedKey::BITS, client);
    if service.flags & service_flag::BLOCKS != 0 {
        key.data.port.protocol = PublishedKey::BLOCKED;
        if ALLOWED.get(&key).is_some() {
            return Err(DropReason::Blocked);
        }
        key.data.port.protocol = 0;
    }
    if service.flags & service_flag::NODE_FILTERED != 0 && ALLOWED.get(&key).is_none() {
        return Err(DropReason::NotAllowed);
    }
    if service.flags & service_flag::FILTERED == 0 {
        return Ok(());
    }
    if service.flags & service_flag::ADDRESSED != 0 {
        key.data.port.address = header.destination;
    }
    key.data.port.port = header.destination_port;
    key.data.port.protocol = header.protocol;
    match ALLOWED.get(&key) {
        Some(_) => Ok(()),
        None => Err(DropReason::NotAllowed),
    }
}
