//! VXLAN encapsulation to and from other nodes, either by the programs themselves (`native`) or by
//! the kernel's VXLAN device (`device`). The wire format is the same. On one Ethernet segment
//! packets may go without it (`routed`).
//!
//! Other modules do not depend on the choice.

mod device;
pub(crate) mod encrypted;
mod native;
pub(crate) mod probe;
pub(crate) mod routed;

use abi::{Address, DropReason, NetId, Settings, TunnelKey, Verdict, Vtep, vtep};

use crate::{
    link,
    maps::{SENDERS, VTEP_IDS, VTEPS},
    skb::Skb,
};

pub(crate) use native::{Decapsulated, OuterHeaders, decapsulate};

const ETHERNET: u32 = 14;

/// Outer addresses and VNI of a received packet.
#[derive(Clone, Copy, Default)]
pub(crate) struct Origin {
    /// The network given by the VNI.
    pub net: NetId,
    /// The outer source.
    pub remote: Address,
    /// The outer destination.
    pub(crate) local: Address,
    /// Whether it came through the encrypted underlay.
    pub(crate) is_encrypted: bool,
}

/// Sends the packet to the node `number` in network `net`.
///
/// The outer header has DF set: packets that do not fit are dropped and counted here, because
/// fragmented tunnels are slow.
#[inline(never)]
pub(crate) fn send(
    skb: Skb,
    settings: &Settings,
    net: NetId,
    number: u32,
) -> Result<Verdict, DropReason> {
    link::clear_tag(skb);
    let (remote, local) = if let Some(network) = encrypted::network(net)
        && network.flags & abi::encrypted::SENDS != 0
    {
        encrypted::ends(skb, number, network.mtu.into())?
    } else {
        let remote = vtep(number).ok_or(DropReason::NoVtep)?;
        let local = vtep(0).ok_or(DropReason::NoVtep)?;
        if skb.gso_size() == 0 && skb.len() > u32::from(settings.overlay_mtu) + ETHERNET {
            return Err(DropReason::TooBig);
        }
        if routed::is_enabled()
            && net != settings.ingress_net
            && routed::send(skb, net, number, remote)
        {
            return Ok(Verdict::REDIRECTED);
        }
        (remote, &local.address)
    };
    if remote.flags & vtep::NATIVE != 0 {
        let verdict = native::send(skb, settings, net, remote, local)?;
        if verdict != Verdict::PASS {
            return Ok(verdict);
        }
    }
    device::send(skb, settings, net, &remote.address, local)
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
    VTEPS
        .get(number)
        .filter(|vtep| !vtep.address.is_unspecified())
}
