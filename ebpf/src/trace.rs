//! Records the results for a probe's packets, for `netctl trace --send`.
//!
//! While tracing is off, it costs one array lookup per packet. The first packet after the end of
//! the trace turns it off.

use abi::{DropReason, Header, Observer, Probe, ProbeRole, TraceRecord, decision};
use aya_ebpf::{
    bindings::{__sk_buff, BPF_RB_NO_WAKEUP},
    helpers::generated::{bpf_ktime_get_ns, bpf_skb_load_bytes},
    maps::ring_buf::RingBufEntry,
};

use crate::{
    action::Decision,
    encapsulation,
    maps::{HEADER, NOTE, PROBE, SIGHTINGS, first, slot},
    skb::Skb,
    socket::Dial,
};

/// The reader polls the ring buffer.
const NO_WAKEUP: u64 = BPF_RB_NO_WAKEUP as u64;

/// Drop reason of the current packet, until its program ends.
pub(crate) struct PacketReason {
    /// A [`DropReason`] as u32 plus one; 0 for none.
    reason: u32,
    /// The packet's ports.
    ports: u32,
}

/// Whether tracing is on.
#[inline(always)]
pub(crate) fn is_enabled() -> bool {
    first(&PROBE).is_some_and(|probe| probe.until_ns != 0)
}

/// Records the result of a program, and applies it.
///
/// A global function, so the verifier checks it once and not for every state in which a program
/// ends.
// SAFETY: no other symbol of the object has this name.
#[unsafe(no_mangle)]
#[inline(never)]
pub(super) extern "C" fn record_and_finish(
    context: *mut __sk_buff,
    observer: u32,
    kind: u32,
    target: u32,
) -> i32 {
    let decided = Decision { kind, target };
    if let (Ok(note), Ok(header)) = (slot(&NOTE), slot(&HEADER)) {
        write(Skb::from_raw(context), note, header, observer, decided);
    }
    decided.carry_out()
}

/// Stores the reason for a dropped or rejected packet until the program ends.
#[inline(always)]
pub(crate) fn set_reason(header: &Header, reason: u32) {
    if is_enabled()
        && let Ok(note) = slot(&NOTE)
    {
        note.reason = reason + 1;
        note.ports = ports(header);
    }
}

/// Records a refused connect or sendmsg.
#[inline(always)]
pub(crate) fn record_refused_dial(reason: DropReason, dial: Dial) {
    if is_enabled() {
        write_dial(reason as u32, &dial.header());
    }
}

#[inline(always)]
fn ports(header: &Header) -> u32 {
    u32::from(header.source_port) << 16 | u32::from(header.destination_port)
}

/// The current probe, if it has not expired.
#[inline(always)]
fn probe(now: u64) -> Option<&'static Probe> {
    let probe = PROBE.get_ptr_mut(0)?;
    // SAFETY: an array's slot outlives the program, and programs write a single word of it. During
    // a write by user space, a packet may be missed or recorded in error.
    let probe = unsafe { &mut *probe };
    if now > probe.until_ns {
        // May race with the start of another trace: user space checks for that.
        probe.until_ns = 0;
        return None;
    }
    Some(probe)
}

#[inline(always)]
fn now_ns() -> u64 {
    // SAFETY: takes nothing and only reads the clock.
    unsafe { bpf_ktime_get_ns() }
}

#[inline(always)]
fn write(skb: Skb, note: &mut PacketReason, header: &Header, observer: u32, decided: Decision) {
    let reason = core::mem::take(&mut note.reason);
    let now = now_ns();
    let Some(probe) = probe(now) else {
        return;
    };
    let role = probe.role(header);
    if role == ProbeRole::Unrelated {
        return;
    }
    let Some(mut entry) = SIGHTINGS.reserve_untyped::<TraceRecord>(0) else {
        return;
    };
    let record = fill(&mut entry, now, header, role);
    record.observer = observer;
    record.decision = decided.kind;
    // A reason with other ports is left over from an earlier packet.
    if reason != 0 && note.ports == ports(header) {
        record.reason = reason - 1;
        if decided.kind != decision::DROPPED {
            record.decision = decision::REFUSED;
        }
    }
    record.target = decided.target;
    record.ifindex = skb.ifindex();
    record.length = skb.len();
    record.captured = capture(skb, &mut record.frame);
    record.key_family = encapsulation::raw_key(skb, &mut record.key);
    entry.submit(NO_WAKEUP);
}

#[inline(never)]
fn write_dial(reason: u32, header: &Header) {
    let now = now_ns();
    let Some(probe) = probe(now) else {
        return;
    };
    if !probe.is_dial(header) {
        return;
    }
    let Some(mut entry) = SIGHTINGS.reserve_untyped::<TraceRecord>(0) else {
        return;
    };
    let record = fill(&mut entry, now, header, ProbeRole::Sent);
    record.observer = Observer::Socket as u32;
    record.decision = decision::DROPPED;
    record.reason = reason;
    entry.submit(NO_WAKEUP);
}

/// Fills in the common fields and clears optional ones: `key` and `frame` are invalid while `key_family`
/// and `captured` are 0.
#[inline(always)]
fn fill<'a>(
    entry: &'a mut RingBufEntry<TraceRecord>,
    now: u64,
    header: &Header,
    role: ProbeRole,
) -> &'a mut TraceRecord {
    // SAFETY: every bit pattern is valid, and the kernel's memory is initialised.
    let record = unsafe { entry.assume_init_mut() };
    record.time_ns = now;
    record.observer = 0;
    record.role = role as u32;
    record.reason = 0;
    record.target = 0;
    record.ifindex = 0;
    record.key_family = 0;
    record.reserved = 0;
    record.length = 0;
    record.captured = 0;
    record.flags = u32::from(header.flags);
    record.protocol = u32::from(header.protocol);
    record.source_port = header.source_port;
    record.destination_port = header.destination_port;
    record.source = header.source;
    record.destination = header.destination;
    record
}

/// Captures the first bytes of the frame; returns their number.
#[inline(always)]
#[expect(clippy::cast_possible_truncation, reason = "a few headers")]
fn capture(skb: Skb, frame: &mut [u64; TraceRecord::FRAME / 8]) -> u32 {
    const MOST: u32 = TraceRecord::FRAME as u32;
    const { assert!(MOST.is_power_of_two()) };
    // Between 1 and `MOST`. A mask rather than a comparison with zero, from which the verifier of
    // Linux 6.1 derives no bound.
    let length = (skb.len().min(MOST).wrapping_sub(1) & (MOST - 1)) + 1;
    let (from, to) = (skb.raw().cast_const().cast(), frame.as_mut_ptr().cast());
    // SAFETY: `frame` has room for that much; the helper checks the packet.
    let result = unsafe { bpf_skb_load_bytes(from, 0, to, length) };
    if result == 0 { length } else { 0 }
}
