//! VXLAN encapsulation to and from other nodes, either by the programs themselves (`native`) or by
//! the kernel's VXLAN device (`device`). The wire format is the same. On one Ethernet segment
//! packets may go without it (`routed`).
//!
//! Other modules do not depend on the choice.

mod device;
pub(crate) mod encrypted;
pub(crate) mod fragmenter;
mod native;
pub(crate) mod probe;
pub(crate) mod routed;

use abi::{Address, DropReason, NetId, Settings, SizeProbe, TunnelKey, Verdict, Vtep, vtep};

use crate::{
    global::global,
    link,
    maps::{SENDERS, VTEP_IDS, VTEPS, first},
    size,
    skb::Skb,
};

pub(crate) use native::{Decapsulated, OuterHeaders, decapsulate, divert_fragment};

/// Outer addresses and VNI of a received packet.
#[repr(C, align(8))]
#[derive(Clone, Copy, Default)]
pub(crate) struct Origin {
    /// The outer source.
    pub remote: Address,
    /// The outer destination.
    pub(crate) local: Address,
    /// The network given by the VNI.
    pub net: NetId,
    /// Whether it came through the encrypted underlay.
    pub(crate) is_encrypted: bool,
}

/// Sends the packet to the node `number` in network `net`. The outer header has DF set, unless the packet is too large for the
/// path.
#[inline(never)]
pub(crate) fn send(
    skb: Skb,
    settings: &Settings,
    net: NetId,
    number: u32,
) -> Result<Verdict, DropReason> {
    link::clear_tag(skb);
    if !size::is_small(skb) && needs_fragments(skb, net, number) {
        return send_by_device(skb, net, number);
    }
    let (remote, local) = ends(skb, net, number)?;
    if routed::is_enabled()
        && net != settings.ingress_net
        && net != SizeProbe::NET
        && encrypted::sending(net).is_none()
        && routed::send(skb, net, number, remote)
    {
        return Ok(Verdict::REDIRECTED);
    }
    if remote.flags & vtep::NATIVE != 0 {
        let verdict = native::send(skb, settings, net, remote, local)?;
        if verdict != Verdict::PASS {
            return Ok(verdict);
        }
    }
    device::send(skb, net, &remote.address, local, false)
}

/// The node `number` and this node's address, both inside the tunnel for an encrypted network.
#[inline(always)]
fn ends(
    skb: Skb,
    net: NetId,
    number: u32,
) -> Result<(&'static Vtep, &'static Address), DropReason> {
    if let Some(mtu) = encrypted::sending(net) {
        return encrypted::ends(skb, number, mtu.into());
    }
    let remote = vtep(number).ok_or(DropReason::NoVtep)?;
    Ok((remote, &own().ok_or(DropReason::NoVtep)?.address))
}

global! {
    fn needs_fragments(skb: Skb, net: NetId, number: u32) -> bool = needs_fragments_here as needs_fragments;

    /// Leaves the packet unchanged to the VXLAN device and the IP stack, which fragments it if necessary.
    pub(crate) fn send_by_device(skb: Skb, net: NetId, number: u32) -> Result<Verdict, DropReason>
        = send_by_device_here as send_by_device;
}

#[inline(always)]
fn needs_fragments_here(skb: Skb, net: NetId, number: u32) -> bool {
    let room = size::room(net, number);
    // The IP stack fragments WireGuard's own packets for the path, so only the tunnel's device is a limit.
    size::exceeds(skb, encrypted::sending(net).unwrap_or(room))
}

#[inline(always)]
fn send_by_device_here(skb: Skb, net: NetId, number: u32) -> Result<Verdict, DropReason> {
    let (remote, local) = ends(skb, net, number)?;
    if remote.address.is_v4() || !needs_fragments(skb, net, number) {
        return device::send(skb, net, &remote.address, local, true);
    }
    fragmenter::send(skb, net, number)
}

/// Reads the tunnel metadata of a packet on the VXLAN device; false if there is none.
#[inline(always)]
pub(crate) fn origin(skb: Skb, origin: &mut Origin) -> bool {
    device::origin(skb, origin)
}

/// Copies the packet's tunnel key; returns the family of its addresses, 4 or 6, or 0 if there is
/// none.
#[inline(always)]
pub(crate) fn raw_key(skb: Skb, key: &mut [u32; TunnelKey::WORDS]) -> u32 {
    device::raw_key(skb, key)
}

/// The underlay address of a node; `None` for an unknown number.
#[inline(always)]
pub(crate) fn address(number: u32) -> Option<Address> {
    vtep(number).map(|vtep| vtep.address)
}

/// The number of the node with this underlay address; `None` if unknown.
///
/// The last result is cached in `SENDERS` by the last octet of the address, and used if `VTEPS`
/// still confirms it: two array reads instead of a hash lookup.
#[inline(always)]
pub(crate) fn number(address: &Address) -> Option<u32> {
    let [.., last] = address.words[3].to_ne_bytes();
    let remembered = SENDERS.get_ptr_mut(u32::from(last))?;
    // SAFETY: the pointer came from the map during this run; an aligned word, which may be
    // overwritten at any time and is checked below.
    let number = unsafe { *remembered };
    if number != 0 && self::address(number) == Some(*address) {
        return Some(number);
    }
    let number = VTEP_IDS.get_ptr(address)?;
    // SAFETY: the pointer came from the map during this run; an aligned word.
    let number = unsafe { *number };
    // SAFETY: as above.
    unsafe { *remembered = number };
    Some(number)
}

/// Whether the address is the VTEP address of any node, including this one.
#[inline(always)]
pub(crate) fn is_node(address: &Address) -> bool {
    VTEP_IDS.get_ptr(address).is_some() || self::address(0) == Some(*address)
}

#[inline(always)]
fn vtep(number: u32) -> Option<&'static Vtep> {
    VTEPS.get(number).filter(is_used)
}

/// This node.
#[inline(always)]
fn own() -> Option<&'static Vtep> {
    first(&VTEPS).filter(is_used)
}

#[inline(always)]
fn is_used(vtep: &&Vtep) -> bool {
    vtep.address != Address::UNSPECIFIED
}
