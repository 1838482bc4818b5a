//! Asks the host's firewall about each packet that would open a flow to a published port.
//!
//! 1. [`ask`] queues a copy of the packet on the same interface, and passes the original to the host's stack.
//! 2. If the firewall admits the original, it arrives at a socket of netd, which notes that and discards it ([`sink`]).
//! 3. The copy arrives next. It opens the flow if the original was admitted.

mod first_fragment;
pub(crate) mod sink;

use abi::{
    DropReason, FirewallState, FlowKey, Fragment, Header, Inquiry, NetId, RefusalKey, Refusals,
    Service, Verdict, service_flag,
};
use aya_ebpf::{
    bindings::BPF_ANY,
    btf_maps::{Array, LruHashMap},
    macros::btf_map,
};

use crate::{
    drops::now_ns,
    fragments,
    global::global,
    maps::{KeySlot, first},
    route,
    skb::Skb,
};

#[btf_map]
static FIREWALL: Array<FirewallState, 1> = Array::new();

#[btf_map]
static INQUIRIES: LruHashMap<FlowKey, Inquiry, 4096> = LruHashMap::new();

/// The ports whose last attempt was refused.
#[btf_map]
static REFUSALS: LruHashMap<RefusalKey, Refusals, 1024> = LruHashMap::new();

/// Decides about a packet without a flow; [`Verdict::UNDECIDED`] if the packet may open one.
#[inline(always)]
pub(super) fn check(
    skb: Skb,
    net: NetId,
    service: &Service,
    header: &Header,
) -> Result<Verdict, DropReason> {
    if service.flags & service_flag::FIREWALLED == 0 {
        return Ok(Verdict::UNDECIDED);
    }
    decide(skb, net, header)
}

global! {
    fn decide(skb: Skb, net: NetId, header: &Header) -> Result<Verdict, DropReason>
        = decide_here as ask_host_firewall;
}

#[inline(always)]
fn decide_here(skb: Skb, net: NetId, header: &Header) -> Result<Verdict, DropReason> {
    let now = now_ns();
    let is_copy = skb.tc_index() == Inquiry::COPY;
    if !is_copy && !must_ask(now) {
        return Ok(Verdict::UNDECIDED);
    }
    if header.fragment == Fragment::Later {
        // A later fragment follows the copy of the first one, which has opened a flow if it was admitted.
        if is_copy {
            return Err(DropReason::HostFirewall);
        }
        skb.queue_copy(Inquiry::COPY);
        return Ok(Verdict::CONSUMED);
    }
    let key = KeySlot::Asked.get()?;
    *key = FlowKey {
        client: header.source,
        server: header.destination,
        client_port: header.source_port,
        server_port: header.destination_port,
        protocol: header.protocol,
        ..FlowKey::default()
    };
    if is_copy {
        return conclude(skb, header, inquiry(key, now));
    }
    ask(skb, key, now);
    if first_fragment::can_stand_alone(header) {
        fragments::remember(net, header);
        first_fragment::make_whole(skb, header)?;
    }
    Ok(Verdict::ASK)
}

/// While netd does not run, the host may get rules at any time. Without a sink no client would be admitted, so the last result holds then.
#[inline(always)]
fn must_ask(now: u64) -> bool {
    first(&FIREWALL)
        .is_some_and(|state| state.has_rules != 0 || (state.valid_until_ns < now && sink::exists()))
}

#[inline(always)]
fn ask(skb: Skb, key: &FlowKey, now: u64) {
    let until_ns = now + Inquiry::LIFETIME_NS;
    if let Some(open) = inquiry(key, now) {
        open.until_ns = until_ns;
    } else {
        let new = Inquiry {
            until_ns,
            ..Inquiry::default()
        };
        // An LRU map makes room.
        let _ = INQUIRIES.insert(key, new, BPF_ANY.into());
    }
    skb.queue_copy(Inquiry::COPY);
}

/// Lets one copy pass for each original that was admitted.
#[inline(always)]
fn conclude(
    skb: Skb,
    header: &Header,
    inquiry: Option<&mut Inquiry>,
) -> Result<Verdict, DropReason> {
    let port = RefusalKey {
        port: header.destination_port,
        protocol: header.protocol,
        reserved: 0,
    };
    let refusals = REFUSALS.get_ptr_mut(port);
    if let Some(inquiry) = inquiry.filter(|inquiry| inquiry.admitted > 0) {
        inquiry.admitted -= 1;
        skb.set_tc_index(0);
        if refusals.is_some() {
            // Another CPU may have removed the entry.
            let _ = REFUSALS.remove(port);
        }
        return Ok(Verdict::UNDECIDED);
    }
    // The last packets of connections that have ended are no attempts. No rule can admit a client of a floating address that
    // another node holds.
    if header.may_open() && route::stays_here(skb, header) {
        // SAFETY: the pointer came from the map during this run. CPUs that count at the same moment count once.
        let earlier = refusals.map_or(0, |refusals| unsafe { (*refusals).count });
        let counted = Refusals {
            count: earlier + 1,
            client: header.source,
        };
        // An LRU map makes room.
        let _ = REFUSALS.insert(port, counted, BPF_ANY.into());
    }
    Err(DropReason::HostFirewall)
}

/// The inquiry about a connection, unless it has ended.
#[inline(always)]
fn inquiry(key: &FlowKey, now: u64) -> Option<&'static mut Inquiry> {
    let inquiry = INQUIRIES.get_ptr_mut(key)?;
    // SAFETY: the pointer came from the map during this run. The packets of one connection are handled by one CPU, in turn.
    let inquiry = unsafe { &mut *inquiry };
    (now < inquiry.until_ns).then_some(inquiry)
}
