//! Encrypted networks: VXLAN between the nodes' addresses inside the tunnel. The programs
//! redirect these packets to the tunnel's device; those of the VXLAN device get there by a route.

use abi::{Address, DropReason, EncryptedNetwork, NetId, Vtep, encrypted, ethertype, vtep};

use aya_ebpf::helpers::generated::bpf_check_mtu;

use super::{Origin, native, vtep as node};
use crate::{
    global::global,
    maps::{ENCRYPTED, INSIDE, TUNNELS, VTEP_IDS, VTEPS, first, slot},
    route,
    skb::Skb,
};

/// Offset of the destination address in an IPv6 header.
const DESTINATION: usize = 24;

/// The entry of an encrypted network, or of one that is being switched.
#[inline(always)]
fn network(net: NetId) -> Option<EncryptedNetwork> {
    if first(&VTEPS)?.flags & vtep::ENCRYPTED == 0 {
        return None;
    }
    let network = ENCRYPTED.get_ptr(net)?;
    // SAFETY: the pointer came from the map during this run; an aligned word.
    Some(unsafe { *network })
}

/// The MTU of a network whose packets to other nodes are encrypted.
#[inline(always)]
pub(crate) fn sending(net: NetId) -> Option<u16> {
    let network = network(net)?;
    (network.flags & encrypted::SENDS != 0).then_some(network.mtu)
}

/// The node `number` and this node's address inside the tunnel, for a packet of a network with this MTU.
#[inline(always)]
pub(super) fn ends(
    skb: Skb,
    number: u32,
    mtu: u32,
) -> Result<(&'static Vtep, &'static Address), DropReason> {
    find_path(skb, number, mtu)?;
    Ok((slot(&INSIDE)?, inner(0).ok_or(DropReason::NoTunnel)?))
}

global! {
    fn find_path(skb: Skb, number: u32, mtu: u32) -> Result<(), DropReason> = find_path_here as find_encrypted_path;
}

#[inline(always)]
fn find_path_here(skb: Skb, number: u32, mtu: u32) -> Result<(), DropReason> {
    let remote = inside(number).ok_or(DropReason::NoTunnel)?;
    if !has_device(skb, remote.ifindex, mtu) {
        remote.flags = 0;
        if inner(0).is_none_or(|local| route::is_blackhole(skb, &remote.address, local)) {
            return Err(DropReason::NoTunnel);
        }
    }
    Ok(())
}

/// Whether the tunnel's device still exists: a redirect to a missing one is not counted. Its MTU is unusual, and tells it
/// from another device that has got its index while netd is down.
#[inline(always)]
fn has_device(skb: Skb, ifindex: u32, inner_mtu: u32) -> bool {
    let mut mtu = 0;
    // SAFETY: the helper reads and writes the one word.
    let exists = ifindex != 0
        && unsafe { bpf_check_mtu(skb.raw().cast(), ifindex, &raw mut mtu, 0, 0) } >= 0;
    exists && mtu == inner_mtu + native::GROWTH_V6.cast_unsigned()
}

/// A node as a neighbour on the tunnel's device. The result is valid until the next call.
#[inline(always)]
pub(crate) fn inside(number: u32) -> Option<&'static mut Vtep> {
    let address = inner(number)?;
    let inside = slot(&INSIDE).ok()?;
    inside.address = *address;
    inside.next_hop = *address;
    let own = node(0)?;
    inside.ifindex = own.ifindex;
    inside.flags = vtep::NATIVE | own.flags & vtep::LOOPBACK;
    Some(inside)
}

/// Replaces the addresses inside the tunnel by those of the nodes; false if the packet was not sent
/// from one node's address inside the tunnel to this one's.
#[inline(never)]
pub(crate) fn resolve(origin: &mut Origin) -> bool {
    if inner(0) != Some(&origin.local) {
        return false;
    }
    let Some(number) = VTEP_IDS.get_ptr(origin.remote) else {
        return false;
    };
    // SAFETY: the pointer came from the map during this run; an aligned word.
    let number = unsafe { *number };
    let (Some(remote), Some(local)) = (node(number), node(0)) else {
        return false;
    };
    if inner(number) != Some(&origin.remote) {
        return false;
    }
    origin.remote = remote.address;
    origin.local = local.address;
    origin.is_encrypted = true;
    true
}

/// Refuses plain packets of encrypted networks.
#[inline(always)]
pub(crate) fn check(origin: &Origin) -> Result<(), DropReason> {
    let is_strict = |it: &EncryptedNetwork| it.flags & encrypted::STRICT != 0;
    if !origin.is_encrypted && network(origin.net).is_some_and(|it| is_strict(&it)) {
        return Err(DropReason::Unencrypted);
    }
    Ok(())
}

/// Whether a packet on an uplink is for this node's address inside the tunnel. `own` is this node, and
/// `header` the offset of the IP header.
#[inline(always)]
pub(crate) fn is_forged(skb: Skb, own: &Vtep, header: usize) -> bool {
    own.flags & vtep::ENCRYPTED != 0
        && skb.protocol() == u32::from(ethertype::IPV6.to_be())
        && is_for_tunnel(skb, header)
}

#[inline(never)]
fn is_for_tunnel(skb: Skb, header: usize) -> bool {
    let destination = abi::Bytes::load(&skb, header + DESTINATION);
    let destination = destination.map(Address::from_v6_octets);
    destination.is_some() && destination.as_ref() == inner(0)
}

/// A node's address inside the tunnel.
#[inline(always)]
pub(super) fn inner(number: u32) -> Option<&'static Address> {
    let address = TUNNELS.get_ptr(number)?;
    // SAFETY: the pointer came from the map during this run; an entry only ever changes with its node.
    Some(unsafe { &*address })
}
