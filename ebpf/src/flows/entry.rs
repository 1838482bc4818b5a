//! A flow table entry and its state transitions.

use abi::{
    Delivery, Direction, Flow, FlowKey, FlowState, Header, Seen, SharedMap, Side, delivery,
    protocol, tcp,
};
use aya_ebpf::{bindings::BPF_NOEXIST, helpers::generated::bpf_jiffies64};

use super::Translation;
use crate::{
    atomic, balance,
    drops::now_ns,
    loads,
    maps::{EMBRYOS, FLOWS, KeySlot},
    shares,
    skb::Skb,
};

/// Flags of the placeholder that a promoted flow leaves in `EMBRYOS`.
const PLACEHOLDER_FLAGS: u32 = Seen::PLACEHOLDER | Seen::COUNTED;

/// Reference to a flow's entry. The kernel may reuse the memory of a removed entry at once
/// (`free_htab_elem` of kernel/bpf/hashtab.c). So [`Entry::translation`] copies the values and then
/// checks the tag. Counters and `confirmed` may be written to another flow's entry, which costs a
/// lost count or an extra validation.
#[derive(Clone, Copy)]
pub(crate) struct Entry {
    flow: *mut Flow,
    half_open: bool,
}

/// Looks up the flow of a packet. A SYN or SYN-ACK matches a half-open or closed flow first, then
/// an established one.
#[inline(always)]
pub(crate) fn find_for(key: &FlowKey, header: &Header) -> Option<Entry> {
    if header.protocol != protocol::TCP || header.flags & tcp::SYN == 0 {
        return find(key);
    }
    let opening = half_open(key);
    if let Some(entry) = opening
        && Seen(entry.flow().seen).is_flow()
    {
        return opening;
    }
    established(key).or(opening)
}

/// Looks up a key among the established flows, then among the half-open and closed ones.
#[inline(always)]
pub(crate) fn find(key: &FlowKey) -> Option<Entry> {
    established(key).or_else(|| half_open(key))
}

#[inline(always)]
fn established(key: &FlowKey) -> Option<Entry> {
    let flow = FLOWS.get_ptr_mut(key)?;
    Some(Entry {
        flow,
        half_open: false,
    })
}

#[inline(always)]
fn half_open(key: &FlowKey) -> Option<Entry> {
    let flow = EMBRYOS.get_ptr_mut(key)?;
    Some(Entry {
        flow,
        half_open: true,
    })
}

impl Entry {
    /// The map value. Other CPUs may change its fields concurrently.
    #[inline(always)]
    pub(crate) fn flow(&self) -> &Flow {
        // SAFETY: the pointer came from a map during this run. The kernel frees the memory of a
        // removed entry only after all running programs have ended, and every bit pattern is valid.
        unsafe { &*self.flow }
    }

    /// Whether this entry owns the flow's state.
    #[inline(always)]
    pub(super) fn owns(&self, key: &FlowKey) -> bool {
        owns(key, self.flow())
    }

    /// Whether the packet belongs to the live flow: false if the flow has expired, or the packet
    /// opens a new connection.
    #[inline(always)]
    pub(crate) fn accepts(&self, header: &Header, now: u64) -> bool {
        let seen = Seen(self.flow().seen);
        !seen.is_expired(header.protocol, self.flow().last_ns, now)
            && !seen.is_reopened_by(header.protocol, header.flags)
    }

    /// Whether the packet retransmits a SYN that the backend has not answered.
    #[inline(always)]
    pub(crate) fn is_unanswered_syn(&self, header: &Header, now: u64) -> bool {
        let flow = self.flow();
        Seen(flow.seen).is_unanswered_syn(header.protocol, header.flags, flow.last_ns, now)
    }

    /// Whether a client's packet belongs to this reverse entry's flow. Its key has the translated
    /// client, which may belong to another connection by now, with another frontend or source port.
    #[inline(always)]
    pub(super) fn matches(&self, header: &Header) -> bool {
        matches(self.flow(), header)
    }

    /// Copies the entry's translation; false if the entry is no longer that of `key`.
    #[inline(always)]
    pub(super) fn translation(&self, key: &FlowKey, translation: &mut Translation) -> bool {
        let flow = self.flow();
        translation.peer = flow.peer;
        translation.client = flow.client;
        translation.peer_port = flow.peer_port;
        translation.client_port = flow.client_port;
        translation.delivery = flow.delivery;
        translation.backend = flow.backend;
        translation.via = flow.via;
        translation.seen = flow.seen;
        still_has_tag(key.tag(), self.flow)
    }

    /// Sets the ingress node and the delivery of replies.
    #[inline(always)]
    pub(super) fn set_ingress(&self, vtep: u32, reply: &Delivery) {
        // SAFETY: as in `flow`; the fields may be overwritten at any time. A concurrent reader may
        // see a mix of old and new values, and lose a reply.
        let flow = unsafe { &mut *self.flow };
        flow.via = vtep;
        flow.delivery = *reply;
    }

    /// Counts a packet whose lookup found this entry.
    #[inline(always)]
    pub(super) fn count(&self, direction: Direction, skb: Skb) {
        // SAFETY: as in `flow`; racing writers may lose a count, as its documentation says.
        count(unsafe { &mut *self.flow }, direction, skb);
    }

    /// Marks the entry as valid for [`Flow::CONFIRMED_TICKS`].
    #[inline(always)]
    pub(super) fn confirm(&self, tag: u64) {
        // SAFETY: as in `flow`; an aligned word that may be overwritten any time.
        unsafe {
            (*self.flow).confirmed = tag | ticks();
        }
    }

    /// Undoes [`Self::confirm`].
    #[inline(always)]
    pub(super) fn invalidate(&self, tag: u64) {
        // SAFETY: as in `confirm`.
        unsafe {
            (*self.flow).confirmed = tag;
        }
    }

    /// Whether the next packet of a live flow needs another backend: UDP flows leave a draining
    /// one.
    #[inline(always)]
    pub(super) fn must_change_backend(&self, header: &Header) -> bool {
        header.protocol != protocol::TCP && balance::is_leaving(self.flow().backend)
    }

    /// Updates the state for a packet, and moves the flow to the map for its new state.
    #[inline(always)]
    pub(super) fn pass(&self, key: &FlowKey, direction: Direction, header: &Header) {
        // SAFETY: as in `flow`.
        let flow = unsafe { &mut *self.flow };
        flow.last_ns = now_ns();
        let mut seen = flow.seen;
        let mut bits = Seen::of_packet(header.protocol, direction, header.flags);
        let is_one_way = seen & Seen::ONE_WAY != 0;
        if is_one_way {
            bits |= Seen::of_one_way(header.protocol, header.flags);
        }
        let counts_datagrams = self.half_open && header.protocol != protocol::TCP;
        if counts_datagrams {
            bits |= Seen(seen).next_datagram();
        }
        if seen & bits != bits {
            let before = set(self.flow, bits);
            seen = before | bits;
            let has_opened = Seen(seen).is_exchange() && !Seen(before).is_exchange();
            if has_opened && seen & Seen::VIA_MESH == 0 {
                loads::opened(flow.backend);
            }
        }
        match (self.half_open, Seen(seen).state()) {
            (true, _) if counts_datagrams && seen & Seen::STREAM == 0 => {}
            (true, _) if counts_datagrams => self.promote(key),
            (true, FlowState::Established) => self.promote(key),
            // A flow that the client closes without a reply is not promoted.
            (true, FlowState::Closing) if seen & Seen::REPLIED != 0 && !is_one_way => {
                self.promote(key);
            }
            (false, FlowState::Closed) => self.retire(key),
            // With direct server return the server's FIN bypasses this node.
            (false, FlowState::Closing) if is_one_way => self.retire(key),
            (true, FlowState::Closed) => self.count_end(),
            _ => {}
        }
    }

    /// Moves the flow to `FLOWS`. Its entry in `EMBRYOS` stays as a placeholder: most connections
    /// are so short that it still exists when they close, which saves an insertion.
    #[inline(never)]
    fn promote(&self, key: &FlowKey) {
        let flow = self.flow();
        if !shares::has_room(SharedMap::Flows, flow.holder())
            || FLOWS.insert(key, flow, u64::from(BPF_NOEXIST)).is_err()
        {
            // There is no room, or another CPU was faster. Without room the flow stays in `EMBRYOS`, until a later packet or
            // netd moves it.
            return;
        }
        shares::count(SharedMap::Flows, flow.holder(), 1);
        if flow.seen & Seen::VIA_MESH == 0 && !Seen(flow.seen).is_exchange() {
            loads::opened(flow.backend);
        }
        set(self.flow, PLACEHOLDER_FLAGS);
        if flow.seen & Seen::SINGLE != 0 {
            return;
        }
        let Some(opposite_key) = opposite(key, flow) else {
            return;
        };
        if let Some(other) = EMBRYOS.get_ptr_mut(opposite_key) {
            // SAFETY: as in `flow`.
            let there = unsafe { &*other };
            // If the map has just become full, the entry stays where it is, and lookups find it
            // there.
            if FLOWS.insert(opposite_key, there, 0).is_ok() {
                set(other, PLACEHOLDER_FLAGS);
            }
        }
    }

    /// Moves a closed flow back to `EMBRYOS`, where it is kept for late segments and may be
    /// evicted.
    #[inline(never)]
    fn retire(&self, key: &FlowKey) {
        let flow = self.flow();
        self.count_end();
        if flow.seen & Seen::SINGLE == 0 {
            let Some(opposite_key) = opposite(key, flow) else {
                return;
            };
            if let Some(other) = FLOWS.get_ptr(opposite_key) {
                // SAFETY: as in `flow`.
                demote(opposite_key, unsafe { &*other });
            }
        }
        demote(key, flow);
    }

    /// Counts the end of the flow once. An established flow was answered, a half-open one has
    /// failed.
    #[inline(always)]
    fn count_end(&self) {
        let Flow { seen, backend, .. } = *self.flow();
        if seen & Seen::COUNTED != 0 || set(self.flow, Seen::COUNTED) & Seen::COUNTED != 0 {
            return;
        }
        if !self.half_open {
            shares::count(SharedMap::Flows, self.flow().holder(), -1);
        }
        if seen & Seen::VIA_MESH != 0 {
            return;
        }
        if self.half_open && !Seen(seen).is_exchange() {
            loads::failed(backend);
        } else {
            loads::closed(backend);
        }
    }

    /// Removes both entries of the flow.
    #[inline(never)]
    pub(crate) fn remove(&self, key: &FlowKey) {
        self.count_end();
        let is_single = self.flow().seen & Seen::SINGLE != 0;
        if !is_single && let Some(opposite_key) = opposite(key, self.flow()) {
            if !self.half_open {
                let _ = FLOWS.remove(opposite_key);
            }
            let _ = EMBRYOS.remove(opposite_key);
        }
        if !self.half_open {
            let _ = FLOWS.remove(key);
        }
        let _ = EMBRYOS.remove(key);
    }
}

/// Moves an entry from `FLOWS` to `EMBRYOS`.
#[inline(always)]
fn demote(key: &FlowKey, flow: &Flow) {
    if let Some(place) = EMBRYOS.get_ptr_mut(key) {
        // SAFETY: as in `Entry::flow`; a concurrent writer counts a packet of a closed flow.
        unsafe { *place = *flow };
    } else {
        let _ = EMBRYOS.insert(key, flow, 0);
    }
    let _ = FLOWS.remove(key);
}

/// Whether the entry still has the tag of its key. If so, the values read before are valid as well:
/// the kernel writes a value from its start, and `confirmed` precedes them.
#[inline(always)]
pub(super) fn still_has_tag(tag: u64, flow: *const Flow) -> bool {
    // SAFETY: `flow` points to a map value found during this run.
    let confirmed = unsafe { &raw const (*flow).confirmed };
    // SAFETY: `confirmed` is an aligned word of it. Volatile, to read it after the values.
    Flow::has_tag(unsafe { confirmed.read_volatile() }, tag)
}

#[inline(always)]
pub(super) fn owns(key: &FlowKey, flow: &Flow) -> bool {
    key.side == Side::Reverse as u8 || flow.delivery.kind == delivery::MESH
}

#[inline(always)]
pub(super) fn matches(flow: &Flow, header: &Header) -> bool {
    flow.peer == header.destination
        && flow.peer_port == header.destination_port
        && flow.client_port == header.source_port
}

#[inline(always)]
pub(super) fn count(flow: &mut Flow, direction: Direction, skb: Skb) {
    let count = match direction {
        Direction::Forward => &mut flow.forward,
        Direction::Reply => &mut flow.reply,
    };
    count.packets += 1;
    count.bytes += u64::from(skb.len());
}

/// The kernel's clock in jiffies: a single load, unlike the calls that return nanoseconds.
#[inline(always)]
pub(crate) fn ticks() -> u64 {
    // SAFETY: takes nothing and only reads the clock.
    unsafe { bpf_jiffies64() }
}

/// The key of a translated flow's other entry. Invalid for flows with a single entry.
#[inline(always)]
pub(super) fn opposite(key: &FlowKey, flow: &Flow) -> Option<&'static FlowKey> {
    let opposite = KeySlot::Opposite.get().ok()?;
    opposite.net = key.net;
    opposite.client = flow.client;
    opposite.server = flow.peer;
    opposite.client_port = flow.client_port;
    opposite.server_port = flow.peer_port;
    opposite.protocol = key.protocol;
    opposite.side = key.side ^ 1;
    Some(opposite)
}

#[inline(always)]
fn set(flow: *mut Flow, bits: u32) -> u32 {
    // SAFETY: `flow` points to a map value found during this run.
    let seen = unsafe { &raw mut (*flow).seen };
    // SAFETY: `seen` is an aligned word of it.
    unsafe { atomic::set_u32(seen, bits) }
}
