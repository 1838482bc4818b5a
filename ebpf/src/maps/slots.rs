//! Per-CPU slots, for values that do not fit on the stack. They also reduce the verifier's states: a
//! value read back from a map is an unknown number.
//!
//! They share one map, because Linux 6.1 allows a program only 64.

use core::{marker::PhantomData, mem::offset_of};

use abi::{
    DropReason, ErrorCredit, Flow, FlowKey, FragmentKey, Header, NatEntry, NatKey, Quote, Vtep,
};
use aya_ebpf::{btf_maps::PerCpuArray, macros::btf_map};

use crate::{
    deliver::policy,
    encapsulation::OuterHeaders,
    flows::{Opening, Translation},
    route::FibLookup,
    trace::PacketReason,
};

/// The offset of a slot with a value of this type.
pub(crate) struct Slot<T>(usize, PhantomData<T>);

macro_rules! slots {
    ($($(#[$doc:meta])* $name:ident = $field:ident: $type:ty,)+) => {
        #[repr(C)]
        struct Slots {
            $($field: $type,)+
        }

        $(
            $(#[$doc])*
            pub(crate) const $name: Slot<$type> = Slot(offset_of!(Slots, $field), PhantomData);
        )+
    };
}

slots! {
    HEADER = header: Header,
    OUTER = outer: OuterHeaders,
    FLOW_COPIES = flows: [Flow; 2],
    KEYS = keys: [FlowKey; 7],
    OPENING = opening: Opening,
    TRANSLATION = translation: Translation,
    ROUTE = route: FibLookup,
    /// A node as it is inside the encrypted underlay.
    INSIDE = inside: Vtep,
    NAT_SCRATCH = masquerade: Scratch,
    POLICY_KEYS = policy: policy::Keys,
    RARE = rare: Rare,
    NOTE = note: PacketReason,
    ERRORS = errors: ErrorCredit,
}

#[btf_map]
static SLOTS: PerCpuArray<Slots, 1> = PerCpuArray::new();

/// This CPU's value in a slot.
#[inline(always)]
pub(crate) fn slot<T>(slot: &Slot<T>) -> Result<&'static mut T, DropReason> {
    let all = super::first_entry(&SLOTS).ok_or(DropReason::NotReady)?;
    // SAFETY: the offset is that of a field of this type. A per-CPU array's entry outlives the program, and no other
    // program that uses it runs on this CPU in between: packet programs run with softirqs disabled and do not interrupt
    // each other, and the socket hooks, which they may interrupt, use no slots. Each caller asks once per run, or no longer
    // uses the earlier reference.
    Ok(unsafe { &mut *all.as_ptr().wrapping_byte_add(slot.0).cast() })
}

/// Flow entries outside of their maps.
#[derive(Clone, Copy)]
pub(crate) enum FlowSlot {
    /// The fast path's copy, without counters.
    Settled,
    New,
}

impl FlowSlot {
    #[inline(always)]
    pub(crate) fn get(self) -> Result<&'static mut Flow, DropReason> {
        slot(&FLOW_COPIES.element(self as usize))
    }
}

/// Keys of flows, which may be in use at the same time.
#[derive(Clone, Copy)]
pub(crate) enum KeySlot {
    Kept,
    Passed,
    Opposite,
    Opened,
    Arrived,
    Quoted,
    Asked,
}

impl KeySlot {
    #[inline(always)]
    pub(crate) fn get(self) -> Result<&'static mut FlowKey, DropReason> {
        slot(&KEYS.element(self as usize))
    }
}

impl<T, const N: usize> Slot<[T; N]> {
    #[inline(always)]
    const fn element(&self, index: usize) -> Slot<T> {
        assert!(index < N);
        Slot(self.0 + index * size_of::<T>(), PhantomData)
    }
}

/// The values that only fragments and errors need.
#[repr(C)]
pub(crate) struct Rare {
    pub(crate) fragment: FragmentKey,
    /// The packet that an ICMP error quotes.
    pub(crate) quote: Quote,
    /// The start of the packet that is being answered with an ICMP error.
    pub(crate) answered: [u32; 14],
}

/// The values for one masqueraded packet.
#[repr(C)]
pub(crate) struct Scratch {
    /// The packet's own key.
    pub(crate) key: NatKey,
    /// For a task's packet, the key by the node's port.
    pub(crate) node: NatKey,
    pub(crate) new: NatEntry,
}
