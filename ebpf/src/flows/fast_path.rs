//! Fast path for packets that do not change the state of an established flow: a single lookup.

use core::mem::offset_of;

use abi::{Direction, Flow, FlowKey, Fragment, Header, Seen, Side, delivery, protocol, tcp};

use super::entry::{count, matches, owns, still_has_tag, ticks};
use crate::{
    drops::now_ns,
    maps::{EMBRYOS, FLOWS, FlowSlot},
    size,
    skb::Skb,
};

/// TCP flags that may change a flow's state.
const CHANGES: u8 = tcp::SYN | tcp::FIN | tcp::RST;

/// Result of the fast path.
pub(crate) enum FastPath {
    /// The packet belongs to this established flow and has been counted. The copy has no counters.
    Hit(&'static Flow),
    /// The packet belongs to no flow.
    Miss,
    /// The slow path must decide.
    Slow,
}

/// Whether the packet may change its flow's state. False for UDP.
#[inline(always)]
pub(crate) const fn may_change(header: &Header) -> bool {
    header.flags & CHANGES != 0
}

/// Looks up the entry `key` for a packet of its direction. Entries that translate the client's
/// address or port take the slow path.
#[inline(always)]
pub(crate) fn fast_path(
    skb: Skb,
    key: &FlowKey,
    direction: Direction,
    header: &Header,
) -> FastPath {
    lookup(skb, key, direction, header, false)
}

/// As [`fast_path`], for keys that may have a single entry. Also counts late packets of closed
/// flows.
#[inline(always)]
pub(crate) fn fast_path_single(
    skb: Skb,
    key: &FlowKey,
    direction: Direction,
    header: &Header,
) -> FastPath {
    lookup(skb, key, direction, header, true)
}

#[inline(always)]
fn lookup(
    skb: Skb,
    key: &FlowKey,
    direction: Direction,
    header: &Header,
    may_be_single: bool,
) -> FastPath {
    let has_ports = header.protocol == protocol::TCP || header.protocol == protocol::UDP;
    if !has_ports || may_change(header) || header.fragment != Fragment::Whole {
        return FastPath::Slow;
    }
    let (flow, is_established) = match FLOWS.get_ptr_mut(key) {
        Some(flow) => (flow, true),
        None => match EMBRYOS.get_ptr_mut(key) {
            Some(flow) if may_be_single => (flow, false),
            Some(_) => return FastPath::Slow,
            None => return FastPath::Miss,
        },
    };
    let Ok(copy) = FlowSlot::Settled.get() else {
        return FastPath::Slow;
    };
    let (entry, tag) = (flow, key.tag());
    copy_without_counters(entry, copy);
    if !still_has_tag(tag, entry) {
        return FastPath::Slow;
    }
    let flow = &*copy;
    let owns = owns(key, flow);
    if direction == Direction::Reply && !owns {
        return FastPath::Slow;
    }
    let is_valid = if is_established {
        flow.is_confirmed(tag, ticks())
    } else {
        is_after_close(flow, header)
    };
    if !is_valid
        || (owns && flow.seen & Seen::REPLIED == 0)
        || flow.client != key.client
        || flow.client_port != key.client_port
        || (key.side == Side::Reverse as u8
            && direction == Direction::Forward
            && !matches(flow, header))
    {
        return FastPath::Slow;
    }
    // Only the entry of the packet's own direction has its delivery.
    let is_own_direction = (key.side == Side::Reverse as u8) == (direction == Direction::Reply);
    let is_tunnelled = matches!(flow.delivery.kind, delivery::TUNNEL | delivery::MESH);
    if is_own_direction
        && is_tunnelled
        && !size::fits_unsegmented(skb, key.net, flow.delivery.target)
    {
        return FastPath::Slow;
    }
    // SAFETY: as in `Entry::flow`; racing writers may lose a count.
    let entry = unsafe { &mut *entry };
    if !is_established {
        entry.last_ns = now_ns();
    }
    count(entry, direction, skb);
    FastPath::Hit(flow)
}

/// Copies a flow except for its counters.
#[inline(always)]
fn copy_without_counters(from: *const Flow, to: *mut Flow) {
    const WORDS: usize = size_of::<Flow>() / 8;
    const USED: usize = offset_of!(Flow, peer) / 8;
    const { assert!(offset_of!(Flow, peer).is_multiple_of(8) && size_of::<Flow>().is_multiple_of(8)) };
    // Copies by 8-byte words, which halves the instructions. Volatile, so that the tag is checked
    // after the copy, and that the copy is not duplicated on the stack.
    let (from, to): (*const u64, *mut u64) = (from.cast(), to.cast());
    let mut word = 0;
    while word < WORDS {
        if !(2..USED).contains(&word) {
            // SAFETY: as in `Entry::flow`; the word is one of the value's, which is aligned to words.
            let value = unsafe { from.wrapping_add(word).read_volatile() };
            // SAFETY: as above, of the copy.
            unsafe { to.wrapping_add(word).write_volatile(value) };
        }
        word += 1;
    }
}

/// Whether the packet is a late one of a closed connection, such as the last ACK. Only a single
/// entry has enough state to tell.
#[inline(always)]
fn is_after_close(flow: &Flow, header: &Header) -> bool {
    let seen = Seen(flow.seen);
    header.protocol == protocol::TCP
        && flow.seen & Seen::SINGLE != 0
        && flow.seen & Seen::COUNTED != 0
        && !seen.is_expired(header.protocol, flow.last_ns, now_ns())
}
