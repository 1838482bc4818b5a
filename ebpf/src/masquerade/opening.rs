//! The first packet of a masqueraded connection: selects the node's address and port.

use abi::{
    Address, DropReason, Header, NatEntry, NatKey, PublishedKey, SharedMap, Verdict, protocol,
};
use aya_ebpf::{
    bindings::{BPF_ANY, BPF_NOEXIST},
    helpers::generated::bpf_get_prandom_u32,
};

use super::{MASQUERADED, NAT_SCRATCH, Scratch, entry, find, is_syn, ports, track};
use crate::{
    atomic, deliver,
    drops::now_ns,
    global::global,
    maps::{ADDRESSES, PUBLISHED, slot},
    route, shares,
    skb::Skb,
};

/// Random ports to try. With nine of ten in use, one connection in 850 finds none.
const TRIES: u32 = 64;
/// Tries that spare the ports of closed connections, which the server may still have in TIME-WAIT.
const SPARING_TRIES: u32 = 4;

global! {
    /// Makes sure that the packet's connection has an entry for its present route, and sets `Scratch::node`; false
    /// without a route.
    pub(super) fn open(skb: Skb, header: &Header) -> Result<bool, DropReason> = open_here as masquerade_open;

    /// Handles a packet without a route through an uplink.
    pub(super) fn to_host(skb: Skb, header: &Header) -> Result<Verdict, DropReason>
        = to_host_here as masquerade_to_host;

    /// Tries to enter `Scratch::new` with a random port.
    fn take_port(skb: Skb, may_reuse: bool) -> Result<bool, DropReason> = take_port_here as masquerade_take_port;
}

#[inline(always)]
fn open_here(skb: Skb, header: &Header) -> Result<bool, DropReason> {
    let present = find(skb);
    let Scratch { key, node, new } = slot(&NAT_SCRATCH)?;
    if !route::outbound::find(skb, key, deliver::settings()?.overlay_mtu, new) {
        return Ok(false);
    }
    let is_usable = |present: &NatEntry| {
        // The node may have come to prefer another address, as temporary ones of IPv6 take turns.
        let has_address = node.local == new.address
            || !is_syn(header)
                && present.uplink == new.uplink
                && ADDRESSES.get_ptr(node.local).is_some();
        has_address && ports().is_some_and(|it| it.contains(node.local_port))
    };
    if let Some(present) = present.filter(|it| is_usable(it)) {
        (present.uplink, present.mtu) = (new.uplink, new.mtu);
        (present.next_hop, present.routed_ticks) = (new.next_hop, new.routed_ticks);
        if !is_syn(header) {
            return Ok(true);
        }
        if claim(present) & NatEntry::CLAIMED == 0 {
            (present.last_ns, present.seen) = (now_ns(), 0);
            return Ok(true);
        }
    }
    if !may_open(header) {
        return Err(DropReason::NoFlow);
    }
    *node = *key;
    (node.local, node.side) = (new.address, NatKey::NODE);
    begin(skb, key, new);
    let mut tries = 0;
    while !take_port(skb, tries >= SPARING_TRIES)? {
        tries += 1;
        if tries == TRIES {
            return Err(DropReason::PortsExhausted);
        }
    }
    let Scratch { key, node, new } = slot(&NAT_SCRATCH)?;
    (new.address, new.port) = (node.local, node.local_port);
    insert(key, new, BPF_ANY).map(|()| true)
}

#[inline(always)]
pub(super) fn is_for_host(header: &Header) -> bool {
    ADDRESSES.get_ptr(header.destination).is_some() || route::is_link_local(&header.destination)
}

#[inline(always)]
fn to_host_here(skb: Skb, header: &Header) -> Result<Verdict, DropReason> {
    if !is_for_host(header) {
        return Err(DropReason::NoRoute);
    }
    let Scratch { key, new, .. } = slot(&NAT_SCRATCH)?;
    key.side = NatKey::HOST;
    match entry(key) {
        Some(it) if it.task == skb.ifindex() && !is_syn(header) => {
            _ = track(skb, header, it, false)
        }
        known
            if may_open(header)
                && route::is_forwarding(skb, header)
                && (known.is_some() || take_share(skb)) =>
        {
            begin(skb, key, new);
            // The host's own replies need no entry.
            let _ = insert(key, new, BPF_ANY);
        }
        Some(_) | None => {}
    }
    Ok(Verdict::PASS)
}

#[inline(always)]
fn take_port_here(skb: Skb, may_reuse: bool) -> Result<bool, DropReason> {
    let (Scratch { node, new, .. }, ports) =
        (slot(&NAT_SCRATCH)?, ports().ok_or(DropReason::NotReady)?);
    // SAFETY: takes nothing.
    let random = unsafe { bpf_get_prandom_u32() };
    let [low, high, ..] = (random % (u32::from(ports.last - ports.first) + 1)).to_le_bytes();
    node.local_port = ports.first + u16::from_le_bytes([low, high]);

    let former = entry(node);
    let seen = former.as_ref().map_or(0, |it| it.seen);
    if former
        .as_ref()
        .is_some_and(|it| !may_reuse || !it.may_yield(node.protocol, node.remote_port, new.last_ns))
        || is_the_hosts(skb, node)
    {
        return Ok(false);
    }
    match former {
        Some(former) => Ok(claim(former) == seen && insert(node, new, BPF_ANY).is_ok()),
        None if !take_share(skb) => Err(DropReason::TableFull),
        None => match insert(node, new, BPF_NOEXIST) {
            // Another CPU was first.
            Err(_) if entry(node).is_some() => Ok(false),
            inserted => inserted.map(|()| true),
        },
    }
}

/// Counts a new connection of the packet's task; false if the task has had its share.
#[inline(always)]
fn take_share(skb: Skb) -> bool {
    let has_room = shares::has_room(SharedMap::Masqueraded, skb.ifindex());
    if has_room {
        shares::count(SharedMap::Masqueraded, skb.ifindex(), 1);
    }
    has_room
}

/// Whether a socket or a published port of the node would get the replies. The range is reserved only against ports that
/// the kernel selects.
#[inline(always)]
fn is_the_hosts(skb: Skb, key: &NatKey) -> bool {
    let (port, protocol) = (key.local_port, key.protocol);
    let is_published = |address| {
        PUBLISHED
            .get_ptr(PublishedKey {
                address,
                port,
                protocol,
                reserved: 0,
            })
            .is_some()
    };
    (protocol == protocol::TCP || protocol == protocol::UDP)
        && (route::has_socket(
            skb,
            protocol,
            (&key.remote, key.remote_port),
            (&key.local, port),
        ) || is_published(key.local)
            || is_published(if key.local.is_v4() {
                Address::ANY_V4
            } else {
                Address::UNSPECIFIED
            }))
}

/// Returns the state before: of two CPUs only one finds it unclaimed.
#[inline(always)]
fn claim(entry: &mut NatEntry) -> u32 {
    // SAFETY: an aligned word of a map value.
    unsafe { atomic::set_u32(&raw mut entry.seen, NatEntry::CLAIMED) }
}

#[inline(always)]
fn begin(skb: Skb, task: &NatKey, new: &mut NatEntry) {
    (new.address, new.port) = (task.local, task.local_port);
    (new.task, new.last_ns) = (skb.ifindex(), now_ns());
    new.opened = NatEntry::second(new.last_ns);
}

#[inline(always)]
fn insert(key: &NatKey, entry: &NatEntry, flags: u32) -> Result<(), DropReason> {
    MASQUERADED
        .insert(key, entry, flags.into())
        .map_err(|_| DropReason::TableFull)
}

#[inline(always)]
fn may_open(header: &Header) -> bool {
    header.may_open() && !header.is_error()
}
