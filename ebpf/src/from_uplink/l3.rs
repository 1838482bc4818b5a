//! Uplinks without Ethernet header: WireGuard, tun, PPP, IP in IP. Packets for published ports and tasks get
//! an Ethernet header, and are then handled like others.

use abi::{Bytes, DropReason, Head, Header, Observer, ROUTER_MAC};
use aya_ebpf::{bindings::TC_ACT_UNSPEC, helpers::generated::bpf_skb_change_head};

use crate::{
    action,
    encapsulation::encrypted,
    maps::{HEADER, SETTINGS, VTEPS, first, slot},
    masquerade, mesh,
    skb::{HelperRead, Skb},
};

const ETHERNET: usize = 14;
const ETHERNET_LENGTH: u32 = 14;
/// Offset of the EtherType.
const TYPE: usize = 12;

/// View of an IP packet as if it had an Ethernet header.
struct L3Packet(Skb);

impl Bytes for L3Packet {
    #[inline(always)]
    fn load<const N: usize>(&self, offset: usize) -> Option<[u8; N]> {
        if offset >= ETHERNET {
            return HelperRead(self.0).load(offset - ETHERNET);
        }
        if offset != TYPE {
            return None;
        }
        ethertype(self.0).first_chunk().copied()
    }

    #[inline(always)]
    fn length(&self) -> usize {
        self.0.len() as usize + ETHERNET
    }

    #[inline(always)]
    fn head<const N: usize>(&self) -> Option<impl Head> {
        None::<&[u8; N]>
    }
}

/// Handles a packet; returns the kernel's action.
#[inline(always)]
pub(crate) fn receive(skb: Skb) -> i32 {
    if first(&VTEPS).is_some_and(|own| encrypted::is_forged(skb, own, 0)) {
        return action::end(skb, Observer::FromUplink, Err(DropReason::Unencrypted));
    }
    let (Some(settings), Ok(header)) = (first(&SETTINGS), slot(&HEADER)) else {
        return TC_ACT_UNSPEC;
    };
    if !read(skb, header)
        || !(masquerade::may_receive(header) || mesh::may_handle(settings, header))
    {
        return TC_ACT_UNSPEC;
    }
    if !add_ethernet(skb) {
        return TC_ACT_UNSPEC;
    }
    let verdict = super::run(skb, header, Ok(()));
    action::end(skb, Observer::FromUplink, verdict)
}

/// Puts an Ethernet header before the packet; false if the kernel refuses.
#[inline(always)]
pub(super) fn add_ethernet(skb: Skb) -> bool {
    // SAFETY: the helper takes the context and numbers; nothing points into the packet.
    if unsafe { bpf_skb_change_head(skb.raw(), ETHERNET_LENGTH, 0) } != 0 {
        return false;
    }
    let [a, b] = ethertype(skb);
    let [c, d, e, f, g, h] = ROUTER_MAC;
    skb.store(0, &[c, d, e, f, g, h, c, d, e, f, g, h, a, b])
        .is_ok()
}

/// The packet's EtherType in network byte order.
#[inline(always)]
#[expect(clippy::cast_possible_truncation, reason = "two octets in a word")]
fn ethertype(skb: Skb) -> [u8; 2] {
    (skb.protocol() as u16).to_ne_bytes()
}

#[inline(never)]
fn read(skb: Skb, header: &mut Header) -> bool {
    header.read_into(&L3Packet(skb)).is_ok()
}
