//! Multicast and broadcast within a network.
//!
//! The sender's node gives a copy to each of its tasks in the network, and sends one to each other node with such tasks, which does
//! the same for its own. The tasks' kernels keep the groups that they have joined.

use abi::{
    Bytes as _, DropReason, Family, Header, Iface, Member, MemberKey, NetId, ROUTER_MAC, Rate,
    RateKey, Verdict, iface,
};
use aya_ebpf::{
    btf_maps::{HashMap, LruHashMap},
    macros::btf_map,
};

use crate::{
    balance,
    deliver::policy,
    drops, encapsulation,
    global::global,
    link,
    maps::{GROWS, IFACES, swapped},
    recent,
    skb::Skb,
};

/// The rates of the senders, by address and network.
#[btf_map]
static GROUP_RATES: LruHashMap<RateKey, u64, 4096> = LruHashMap::new();

swapped! {
    MEMBERS / MEMBERS_OUTER: HashMap<MemberKey, Member; 65_536, GROWS>;
}

/// The group bit of an Ethernet address.
const GROUP: u8 = 1;
const IGMP: u8 = 2;
/// A list is followed in so many batches of so many members, since the verifier walks through each round of a loop.
const BATCH: u32 = 80;

/// Whether the frame is to a multicast or broadcast address.
#[inline(always)]
pub(crate) fn is_to_group(skb: Skb) -> bool {
    skb.load(0).is_some_and(|[first, _]| first & GROUP != 0)
}

/// Whether a packet that leaves by a gateway attachment is a copy from another task of the default network.
#[inline(always)]
pub(crate) fn is_copy(skb: Skb, to: &Iface) -> bool {
    let from = attachment(skb.ingress_ifindex());
    from.is_some_and(|from| from.flags & to.flags & iface::BRIDGE != 0)
}

global! {
    /// Replicates a task's packet; [`Verdict::UNDECIDED`] if its attachment carries no such packets.
    pub(crate) fn send(skb: Skb, header: &Header, iface: &Iface) -> Result<Verdict, DropReason> = send_here as send_to_group;

    /// Replicates another node's packet to the tasks here.
    pub(crate) fn receive(skb: Skb, header: &Header, net: NetId) -> Result<Verdict, DropReason>
        = receive_here as receive_for_group;

    /// Sends copies to some members from this one on, up to `end`; returns the next member.
    fn copy_batch(skb: Skb, header: &Header, net: NetId, member: u32, end: u32) -> u32 = copy_batch_here as copy_to_members;

    /// Sends a copy to one member; returns the next member.
    fn copy(skb: Skb, header: &Header, net: NetId, member: u32) -> u32 = copy_here as copy_to_member;
}

#[inline(always)]
fn send_here(skb: Skb, header: &Header, iface: &Iface) -> Result<Verdict, DropReason> {
    let is_member = iface.flags & iface::GATEWAY == 0 || iface.flags & iface::BRIDGE != 0;
    let Some(head) = member(iface.net, Member::HEAD).filter(|_| is_member && is_to_group(skb))
    else {
        return Ok(Verdict::UNDECIDED);
    };
    if header.protocol == IGMP {
        return Err(DropReason::NeighbourNoise);
    }
    if header.source.is_unspecified() || header.source != iface.v4 && header.source != iface.v6 {
        return Err(DropReason::SpoofedSource);
    }
    let [low, high, ..] = iface.net.0.to_le_bytes();
    let key = RateKey {
        client: header.source,
        port: 0,
        protocol: u16::from_le_bytes([low, high]),
    };
    let rate = Rate {
        count: head.rate,
        is_per_minute: false,
    };
    if !balance::spend(&GROUP_RATES, &key, rate) {
        return Err(DropReason::MulticastRate);
    }
    link::clear_tag(skb);
    skb.store_anywhere(6, &ROUTER_MAC)?;
    Ok(copy_all(skb, header, (iface.net, head.next), u32::MAX))
}

#[inline(always)]
fn receive_here(skb: Skb, header: &Header, net: NetId) -> Result<Verdict, DropReason> {
    let head = member(net, Member::HEAD).filter(|_| is_to_group(skb));
    let first = head.ok_or(DropReason::NoEndpoint)?.next;
    Ok(copy_all(skb, header, (net, first), Member::NODE))
}

#[inline(always)]
fn copy_all(skb: Skb, header: &Header, (net, mut member): (NetId, u32), end: u32) -> Verdict {
    let mut batches = 0;
    while batches < BATCH && member != Member::HEAD && member < end {
        member = copy_batch(skb, header, net, member, end);
        batches += 1;
    }
    Verdict::CONSUMED
}

#[inline(always)]
fn copy_batch_here(skb: Skb, header: &Header, net: NetId, mut member: u32, end: u32) -> u32 {
    let mut copies = 0;
    while copies < BATCH && member != Member::HEAD && member < end {
        member = copy(skb, header, net, member);
        copies += 1;
    }
    member
}

#[inline(always)]
fn copy_here(skb: Skb, header: &Header, net: NetId, number: u32) -> u32 {
    // Read first: netd may remove this member meanwhile.
    let next = member(net, number).map_or(Member::HEAD, |it| it.next);
    let target = if number & Member::NODE == 0 {
        task(skb, header, net, number)
    } else {
        encapsulation::send_by_device(skb, net, number & !Member::NODE).map(|it| it.ifindex)
    };
    match target {
        Ok(0) => {}
        Ok(ifindex) => skb.send_copy(ifindex),
        Err(reason) => drops::count(skb, reason, skb.len()),
    }
    next
}

/// The interface of a task that is to get a copy; 0 for the sender, and for a task that has gone or lacks the packet's family.
#[inline(always)]
fn task(skb: Skb, header: &Header, net: NetId, ifindex: u32) -> Result<u32, DropReason> {
    let Some(task) = attachment(ifindex).filter(|it| it.net == net && ifindex != skb.ifindex())
    else {
        return Ok(0);
    };
    let address = match header.family {
        Family::V4 => &task.v4,
        Family::V6 => &task.v6,
    };
    let Some(endpoint) = recent::endpoint(net, address) else {
        return Ok(0);
    };
    if policy::refuses(
        net,
        endpoint.flags,
        header,
        address,
        header.destination_port,
    ) {
        return Err(DropReason::Policy);
    }
    Ok(ifindex)
}

#[inline(always)]
fn member(net: NetId, member: u32) -> Option<Member> {
    // SAFETY: the pointer came from the map during this run; a value is replaced as a whole.
    Some(unsafe { *MEMBERS.get_ptr(MemberKey { net, member })? })
}

#[inline(always)]
fn attachment(ifindex: u32) -> Option<&'static Iface> {
    // SAFETY: as in `member`.
    Some(unsafe { &*IFACES.get_ptr(ifindex)? })
}
