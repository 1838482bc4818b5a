//! Counts what each task and port adds to the maps that traffic fills: see [`SharedMap`].

use abi::SharedMap;
use aya_ebpf::{btf_maps::Array, macros::btf_map};

use crate::atomic;

#[btf_map]
static SHARES: Array<i32, { SharedMap::SLOTS as usize }> = Array::new();

/// Whether the holder may add a connection.
#[inline(always)]
pub(crate) fn has_room(map: SharedMap, holder: u32) -> bool {
    let allowance = SHARES.get(map.allowance_slot()).map_or(0, |it| *it);
    allowance == 0
        || SHARES
            .get(map.counter_slot(holder))
            .is_some_and(|it| *it < allowance)
}

/// Counts connections that the holder has added, or removed.
#[inline(always)]
pub(crate) fn count(map: SharedMap, holder: u32, change: i32) {
    if let Some(counter) = SHARES.get_ptr_mut(map.counter_slot(holder)) {
        // SAFETY: an aligned word of a map value.
        unsafe { atomic::add_u32(counter.cast(), change.cast_unsigned()) };
    }
}
