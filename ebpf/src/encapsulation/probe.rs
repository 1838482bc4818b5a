//! Feature probe for native encapsulation in test runs.

use abi::ethertype;
use aya_ebpf::bindings::{BPF_F_ADJ_ROOM_ENCAP_L3_IPV4, BPF_F_ADJ_ROOM_ENCAP_L3_IPV6};

use super::native::{DECAP_FLAGS, ENCAP_FLAGS, GROWTH_V4, GROWTH_V6, shrink};
use crate::skb::Skb;

/// Encapsulates and decapsulates the frame, after which the kernel still treats it as tunnelled:
/// test runs cannot set that state otherwise. No effect if the kernel refuses.
#[inline(never)]
pub(crate) fn mark(skb: Skb) {
    let family = if skb.protocol() == u32::from(ethertype::IPV6.to_be()) {
        BPF_F_ADJ_ROOM_ENCAP_L3_IPV6
    } else {
        BPF_F_ADJ_ROOM_ENCAP_L3_IPV4
    };
    if skb.adjust_room(GROWTH_V4, ENCAP_FLAGS | u64::from(family)) {
        skb.adjust_room(-GROWTH_V4, DECAP_FLAGS);
    }
}

/// Encapsulates the frame in IPv6 (control word 0 not zero) or IPv4, and decapsulates it again.
/// Returns 0 on success, else the number of the failed step.
#[inline(always)]
pub(crate) fn run(skb: Skb) -> i32 {
    let is_over_v6 = skb.control(0) != 0;
    let inner = skb.protocol();
    let (family, growth) = if is_over_v6 {
        (BPF_F_ADJ_ROOM_ENCAP_L3_IPV6, GROWTH_V6)
    } else {
        (BPF_F_ADJ_ROOM_ENCAP_L3_IPV4, GROWTH_V4)
    };
    if !skb.adjust_room(growth, ENCAP_FLAGS | u64::from(family)) {
        return 1;
    }
    let outer = if is_over_v6 {
        ethertype::IPV6
    } else {
        ethertype::IPV4
    };
    if skb.protocol() != u32::from(outer.to_be()) {
        return 2;
    }
    let is_v6 = inner == u32::from(ethertype::IPV6.to_be());
    if !shrink(skb, -growth, is_v6, 0) {
        return 3;
    }
    if skb.protocol() == inner { 0 } else { 4 }
}
