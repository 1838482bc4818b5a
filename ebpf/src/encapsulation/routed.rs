//! Packets of tasks without encapsulation, to the Ethernet address of their node.
//!
//! The destination's subnet stands in for the VNI, and the Ethernet source for the outer source address. From there on a
//! received packet is checked like a decapsulated one.

use abi::{
    Address, Bytes as _, DropReason, EndpointKind, Header, Lease, LeaseKey, Neighbour, NetId,
    PathProbe, Subnet, Verdict, Vtep, ethertype, protocol, vtep,
};
use aya_ebpf::{
    bindings::BPF_NOEXIST,
    btf_maps::{Array, HashMap, LpmTrie, lpm_trie::Key},
    helpers::generated::bpf_redirect,
    macros::btf_map,
};

use super::Origin;
use crate::{
    answer,
    drops::now_ns,
    global::global,
    maps::{GROWS, first},
    recent,
    skb::Skb,
};

#[btf_map]
static NEIGHBOURS: Array<Neighbour, 4096> = Array::new();

/// Keys are `abi::SubnetKey`s.
#[btf_map]
static SUBNETS: LpmTrie<[u32; 4], Subnet, 16_384> = LpmTrie::new();

#[btf_map]
static LEASES: HashMap<LeaseKey, Lease, 1024, GROWS> = HashMap::new();

const UDP_HEADER: u32 = 8;

/// Whether this node routes any subnet.
#[inline(always)]
pub(crate) fn is_enabled() -> bool {
    first(&NEIGHBOURS).is_some_and(|it| it.ifindex != 0)
}

global! {
    /// Redirects the packet to the node `number`; false, with the packet unchanged, without a lease.
    pub(super) fn send(skb: Skb, net: NetId, number: u32, remote: &Vtep) -> bool = send_here as send_routed;

    /// Handles a packet on an uplink. [`Verdict::UNDECIDED`] if a task has sent it from `origin`, [`Verdict::PASS`] if it
    /// is not within a routed subnet.
    pub(crate) fn receive(skb: Skb, header: &Header, origin: &mut Origin) -> Result<Verdict, DropReason>
        = receive_here as receive_routed;
}

#[inline(always)]
fn send_here(skb: Skb, net: NetId, number: u32, remote: &Vtep) -> bool {
    let Some(neighbour) = NEIGHBOURS
        .get(number)
        .filter(|it| it.address == remote.address && remote.flags & vtep::NATIVE != 0)
    else {
        return false;
    };
    let (key, now) = (lease_key(skb, net, number), now_ns());
    let Some(lease) = lease(&key) else {
        // If the map is full, the packets stay in VXLAN.
        let _ = LEASES.insert(
            key,
            Lease {
                until_ns: 0,
                used_ns: now,
            },
            BPF_NOEXIST.into(),
        );
        return false;
    };
    // The clock is coarse, so most packets leave the cache line shared.
    if lease.used_ns != now {
        lease.used_ns = now;
    }
    now < lease.until_ns && redirect(skb, neighbour)
}

#[inline(always)]
fn receive_here(skb: Skb, header: &Header, origin: &mut Origin) -> Result<Verdict, DropReason> {
    let Some(subnet) = subnet(&header.destination) else {
        return Ok(Verdict::PASS);
    };
    let sender = recent::endpoint(subnet.net, &header.source);
    let Some(sender) = sender.filter(|it| it.kind == EndpointKind::Task as u8) else {
        return from_other(skb, header, subnet);
    };
    let neighbour = neighbour(sender.vtep)?;
    if !is_from(skb, neighbour) {
        neighbour.refuse(now_ns());
        return Err(DropReason::SpoofedInner);
    }
    origin.net = subnet.net;
    origin.remote = neighbour.address;
    Ok(Verdict::UNDECIDED)
}

/// Handles a packet to a routed subnet whose source is no task: a probe, or its answer.
#[inline(never)]
fn from_other(skb: Skb, header: &Header, to: &Subnet) -> Result<Verdict, DropReason> {
    if subnet(&header.source).is_none_or(|it| it.net != to.net) {
        return Ok(Verdict::PASS);
    }
    let (source, destination) = (header.source_port, header.destination_port);
    let is_answer = (destination, source) == PathProbe::PORTS;
    if header.protocol != protocol::UDP || !is_answer && (source, destination) != PathProbe::PORTS {
        return Err(DropReason::SpoofedInner);
    }
    let (l4, mut payload) = (u32::from(header.l4), [0; 9]);
    skb.copy(l4 + UDP_HEADER, &mut payload)?;
    let [a, b, c, d, e, f, g, h, net_be] = payload;
    let words = if is_answer {
        [e, f, g, h]
    } else {
        [a, b, c, d]
    };
    let number = super::number(&Address { words }).ok_or(DropReason::RefusedProbe)?;
    let neighbour = neighbour(number).map_err(|_| DropReason::RefusedProbe)?;
    if !is_from(skb, neighbour) || to.is_draining != 0 || u32::from_be(net_be) != to.net.0 {
        return Err(DropReason::RefusedProbe);
    }
    if is_answer {
        let lease = lease(&lease_key(skb, to.net, number)).ok_or(DropReason::RefusedProbe)?;
        lease.until_ns = now_ns() + Lease::DURATION_NS;
        return Ok(Verdict::CONSUMED);
    }
    if now_ns() < neighbour.refused_until_ns {
        return Err(DropReason::RefusedProbe);
    }
    answer::swap_addresses(skb, header)?;
    skb.store_anywhere(l4, &[destination.to_be(), source.to_be()])?;
    redirect(skb, neighbour)
        .then_some(Verdict::REDIRECTED)
        .ok_or(DropReason::Rewrite)
}

#[inline(always)]
fn redirect(skb: Skb, to: &Neighbour) -> bool {
    if skb.store(0, &to.ethernet).is_err() {
        return false;
    }
    // SAFETY: takes numbers only, and checks them.
    unsafe { bpf_redirect(to.ifindex, 0) };
    true
}

#[inline(always)]
fn is_from(skb: Skb, neighbour: &Neighbour) -> bool {
    let word = |[a, b, c, d, e, f]: [u8; 6]| u64::from_ne_bytes([a, b, c, d, e, f, 0, 0]);
    let Some([.., a, b, c, d, e, f]) = skb.load::<12>(0) else {
        return false;
    };
    skb.ifindex() == neighbour.ifindex && word([a, b, c, d, e, f]) == word(neighbour.ethernet[0])
}

#[inline(always)]
fn subnet(address: &Address) -> Option<&'static Subnet> {
    SUBNETS.get(&Key::new(128, address.words))
}

#[inline(always)]
fn neighbour(number: u32) -> Result<&'static mut Neighbour, DropReason> {
    let found = NEIGHBOURS.get_ptr_mut(number).filter(|_| number != 0);
    // SAFETY: the pointer came from the map during this run; programs write one aligned word.
    Ok(unsafe { &mut *found.ok_or(DropReason::SpoofedInner)? })
}

#[inline(always)]
fn lease(key: &LeaseKey) -> Option<&'static mut Lease> {
    // SAFETY: the pointer came from the map during this run; two independent, aligned words.
    Some(unsafe { &mut *LEASES.get_ptr_mut(key)? })
}

#[inline(always)]
fn lease_key(skb: Skb, net: NetId, node: u32) -> LeaseKey {
    let is_v6 = skb.protocol() == u32::from(ethertype::IPV6.to_be());
    LeaseKey {
        node,
        net,
        is_v6: is_v6.into(),
    }
}
