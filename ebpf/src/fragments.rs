//! Ports of later fragments, remembered from the first fragment.
//!
//! A later fragment that arrives before the first one is dropped: reassembly would cost too much.

use abi::{DropReason, Fragment, FragmentKey, FragmentPorts, Header, NetId};

use crate::{
    global::global,
    maps::{FRAGMENTS, RARE, slot},
};

/// Stores the ports of a first fragment, or looks up those of a later one.
///
/// # Errors
/// [`DropReason::OrphanFragment`] for a later fragment whose first was not seen.
#[inline(always)]
pub(crate) fn resolve(net: NetId, header: &mut Header) -> Result<(), DropReason> {
    remember(net, header);
    recall(net, header)
}

/// Stores the ports of a first fragment.
#[inline(always)]
pub(crate) fn remember(net: NetId, header: &Header) {
    if header.fragment == Fragment::First {
        let ports = FragmentPorts {
            source: header.source_port,
            destination: header.destination_port,
        };
        if let Ok(key) = key(net, header) {
            // An LRU map evicts its oldest entry, so an insertion cannot fail.
            let _ = FRAGMENTS.insert(key, ports, 0);
        }
    }
}

/// For a first fragment, removes the ports of an earlier packet with the same identification.
#[inline(always)]
pub(crate) fn forget(net: NetId, header: &Header) {
    if header.fragment == Fragment::First
        && let Ok(key) = key(net, header)
    {
        // Mostly there are none.
        let _ = FRAGMENTS.remove(key);
    }
}

/// Sets the ports in a later fragment's header.
///
/// # Errors
/// As [`resolve`].
#[inline(always)]
pub(crate) fn recall(net: NetId, header: &mut Header) -> Result<(), DropReason> {
    if header.fragment == Fragment::Later {
        find_ports(net, header)
    } else {
        Ok(())
    }
}

global! {
    fn find_ports(net: NetId, header: &mut Header) -> Result<(), DropReason>
        = find_ports_here as find_ports_of_fragment;
}

#[inline(always)]
fn find_ports_here(net: NetId, header: &mut Header) -> Result<(), DropReason> {
    let key = key(net, header)?;
    let entry = FRAGMENTS.get_ptr(key).ok_or(DropReason::OrphanFragment)?;
    // SAFETY: the pointer came from the map during this run, and four bytes of any value are ports.
    let ports = unsafe { entry.read_volatile() };
    // The entry may have been evicted and its memory reused.
    if FRAGMENTS.get_ptr(key) != Some(entry) {
        return Err(DropReason::OrphanFragment);
    }
    header.source_port = ports.source;
    header.destination_port = ports.destination;
    Ok(())
}

#[inline(always)]
fn key(net: NetId, header: &Header) -> Result<&'static FragmentKey, DropReason> {
    let key = &mut slot(&RARE)?.fragment;
    *key = FragmentKey {
        net,
        id: header.fragment_id,
        source: header.source,
        destination: header.destination,
        protocol: u32::from(header.protocol),
    };
    Ok(key)
}
