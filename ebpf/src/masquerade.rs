//! Masquerading without netfilter: packets between tasks and the outside bypass the node's stack.
//!
//! A packet from outside is taken only if its whole five-tuple is a connection's. User space removes expired entries.

mod opening;
mod packet;

use abi::{
    Bytes as _, DropReason, Flow, Fragment, Header, NatEntry, NatKey, NetId, PortRange, Verdict,
    packet_length, protocol, tcp,
};
use aya_ebpf::{
    btf_maps::{Array, HashMap},
    macros::btf_map,
};

use crate::{
    atomic,
    drops::now_ns,
    flows, fragments,
    global::global,
    link,
    maps::{GROWS, NAT_SCRATCH, Scratch, first, slot},
    recent, rewrite,
    route::NextHop,
    skb::{HelperRead, Skb},
};

#[btf_map]
static MASQUERADE: Array<PortRange, 1> = Array::new();

#[btf_map]
static MASQUERADED: HashMap<NatKey, NatEntry, 1024, GROWS> = HashMap::new();

/// The node's ports; `None` if nftables masquerades.
#[inline(always)]
pub(crate) fn ports() -> Option<&'static PortRange> {
    first(&MASQUERADE).filter(|it| it.first != 0)
}

/// Whether [`receive`] might take the packet. Most packets are for the node itself, and cost no lookup.
#[inline(always)]
pub(crate) fn may_receive(header: &Header) -> bool {
    let port = header.destination_port;
    ports().is_some_and(|it| port == 0 || header.fragment == Fragment::First || it.contains(port))
}

/// The MTU to report after [`send`] has failed with [`DropReason::TooBig`].
#[inline(always)]
pub(crate) fn mtu() -> u16 {
    slot(&NAT_SCRATCH).map_or(0, |it| it.new.mtu)
}

global! {
    /// Translates a task's packet and redirects it to an uplink; passes those for the node itself.
    pub(crate) fn send(skb: Skb, header: &mut Header) -> Result<Verdict, DropReason> = send_here as masquerade_send;

    /// Translates a reply and redirects it to its task; passes other packets.
    pub(crate) fn receive(skb: Skb, header: &mut Header) -> Result<Verdict, DropReason>
        = receive_here as masquerade_receive;

    /// Whether a packet that the host forwards to a task belongs to one of its connections to the host.
    pub(crate) fn is_solicited(skb: Skb, header: &mut Header) -> bool = is_solicited_here as masquerade_is_solicited;

    /// Updates a connection's state for a packet.
    fn track(skb: Skb, header: &Header, entry: &mut NatEntry, is_reply: bool) -> bool = track_here as masquerade_track;
}

#[inline(always)]
fn send_here(skb: Skb, header: &mut Header) -> Result<Verdict, DropReason> {
    if !packet::read_key(skb, header, NatKey::TASK) {
        return match header.fragment {
            _ if opening::is_for_host(header) => Ok(Verdict::PASS),
            Fragment::Later => Err(DropReason::OrphanFragment),
            Fragment::Whole | Fragment::First => Err(DropReason::NotMasqueraded),
        };
    }
    let found = if is_syn(header) { None } else { find(skb) };
    let entry = match found {
        Some(it) if flows::ticks().wrapping_sub(it.routed_ticks) < Flow::CONFIRMED_TICKS => it,
        Some(_) | None => {
            if !opening::open(skb, header)? {
                return opening::to_host(skb, header);
            }
            entry(&slot(&NAT_SCRATCH)?.node).ok_or(DropReason::TableFull)?
        }
    };
    let scratch = slot(&NAT_SCRATCH)?;
    if entry.mtu != 0 && packet_length(&HelperRead(skb), header, skb.gso_size()) > entry.mtu.into()
    {
        scratch.new.mtu = entry.mtu;
        return Err(DropReason::TooBig);
    }
    track(skb, header, entry, false);
    packet::rewrite_source(skb, header, &scratch.node.local, scratch.node.local_port)?;
    link::clear_tag(skb);
    NextHop::of(&entry.next_hop).redirect(entry.uplink);
    Ok(Verdict::routed(entry.uplink))
}

#[inline(always)]
fn receive_here(skb: Skb, header: &mut Header) -> Result<Verdict, DropReason> {
    let Some(entry) = find_reply(skb, header, NatKey::NODE) else {
        fragments::forget(NetId::GATEWAY, header);
        return Ok(Verdict::PASS);
    };
    // The task has ended: the stack refuses the packet.
    let Some(task) = recent::epoch().and_then(|epoch| recent::iface(epoch, entry.task)) else {
        return Ok(Verdict::PASS);
    };
    packet::rewrite_destination(skb, header, &entry.address, entry.port)?;
    rewrite::to_task(skb, task.mac)?;
    Ok(Verdict::peer(entry.task))
}

#[inline(always)]
fn is_solicited_here(skb: Skb, header: &mut Header) -> bool {
    find_reply(skb, header, NatKey::HOST).is_some_and(|it| it.task == skb.ifindex())
}

/// The state of the connection of a task's packet. Sets [`Scratch::node`].
#[inline(always)]
fn find(skb: Skb) -> Option<&'static mut NatEntry> {
    let Scratch { key, node, .. } = slot(&NAT_SCRATCH).ok()?;
    let own = entry(key)?;
    *node = *key;
    (node.local, node.local_port, node.side) = (own.address, own.port, NatKey::NODE);
    entry(node).filter(|it| it.task == skb.ifindex() && it.port == key.local_port)
}

/// Finds and updates the connection of a reply. A SYN is none: it is for a listener of the host.
#[inline(always)]
fn find_reply(skb: Skb, header: &mut Header, side: u8) -> Option<&'static NatEntry> {
    if is_syn(header) || !packet::read_key(skb, header, side) {
        return None;
    }
    let entry = entry(&slot(&NAT_SCRATCH).ok()?.key)?;
    track(skb, header, entry, true);
    Some(entry)
}

#[inline(always)]
fn track_here(skb: Skb, header: &Header, entry: &mut NatEntry, is_reply: bool) -> bool {
    if header.is_error() {
        return false;
    }
    fragments::remember(NetId::GATEWAY, header);
    let (now, mut is_waiting) = (now_ns(), !is_reply);
    let mut seen = entry.datagram(now) | if is_reply { NatEntry::REPLY } else { 0 };
    if header.protocol == protocol::TCP
        && header.has_transport()
        && let Some([_, _, _, _, a, b, c, d, e, f, g, h, offset]) = skb.load(header.l4.into())
    {
        if is_reply {
            seen = entry.received(header.flags, u32::from_be_bytes([a, b, c, d]));
        } else {
            entry.acknowledged = u32::from_be_bytes([e, f, g, h]);
            seen = NatEntry::sent(header.flags);
            is_waiting = seen != 0 || skb.len() > u32::from(header.l4) + 4 * u32::from(offset >> 4);
            if entry.seen & NatEntry::RESET != 0 {
                entry.seen &= !NatEntry::RESET;
            }
        }
    }
    if entry.seen & seen != seen {
        // SAFETY: an aligned word of a map value.
        unsafe { atomic::set_u32(&raw mut entry.seen, seen) };
    }
    entry.is_waiting = is_waiting.into();
    if entry.last_ns != now {
        entry.last_ns = now;
    }
    true
}

#[inline(always)]
fn entry(key: &NatKey) -> Option<&'static mut NatEntry> {
    // SAFETY: the pointer came from the map during this run; other CPUs change single, aligned words.
    Some(unsafe { &mut *MASQUERADED.get_ptr_mut(key)? })
}

#[inline(always)]
const fn is_syn(header: &Header) -> bool {
    header.protocol == protocol::TCP && tcp::is_initial(header.flags)
}
