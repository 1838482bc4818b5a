//! Saves the search for flows in networks that have none: see [`abi::presence`].

use abi::{
    FlowKey, Fragment, Header, NetId,
    presence::{ABSENT, PRESENT, SLOTS, slot},
    protocol,
};
use aya_ebpf::{bindings::BPF_F_MMAPABLE, btf_maps::Array, macros::btf_map};

#[btf_map]
static PRESENCE: Array<u32, { SLOTS as usize }, { BPF_F_MMAPABLE as usize }> = Array::new();

/// Whether a packet between two tasks may concern a flow. An ICMP error may be about any protocol, and the ports of a
/// fragment have to be noted in any case.
#[inline(always)]
pub(crate) fn may_exist(net: NetId, header: &Header) -> bool {
    let has_ports = header.protocol == protocol::TCP || header.protocol == protocol::UDP;
    !has_ports
        || header.fragment != Fragment::Whole
        || PRESENCE.get(slot(net, header.protocol)) != Some(&ABSENT)
}

/// Notes a new flow. Call it after the insertion: netd then either sees the flow, or the note.
#[inline(always)]
pub(super) fn note(key: &FlowKey) {
    let Some(state) = PRESENCE.get_ptr_mut(slot(key.net, key.protocol)) else {
        return;
    };
    // SAFETY: the pointer came from the map during this run; one aligned word.
    let state = unsafe { &mut *state };
    // Most flows leave the cache line shared.
    if *state != PRESENT {
        *state = PRESENT;
    }
}
