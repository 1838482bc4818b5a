//! Encapsulation by the programs (`bpf_skb_adjust_room`): packets bypass the VXLAN device and the
//! node's IP stack. Uncommon packets are left to the device.

use abi::{
    Address, Bytes, DropReason, Fragment, Head as _, Header, MeshDirection, MeshHeader, NetId,
    Settings, Verdict, Vtep, ethertype, protocol, vtep,
    vxlan::{self, Ethernet, Inner, OVERHEAD_V4, OVERHEAD_V6, Outer, OuterV4, OuterV6},
};
use aya_ebpf::{
    bindings::{
        __sk_buff, BPF_ADJ_ROOM_ENCAP_L2_SHIFT, BPF_CSUM_LEVEL_DEC, BPF_F_ADJ_ROOM_DECAP_L3_IPV4,
        BPF_F_ADJ_ROOM_DECAP_L3_IPV6, BPF_F_ADJ_ROOM_ENCAP_L2_ETH, BPF_F_ADJ_ROOM_ENCAP_L3_IPV4,
        BPF_F_ADJ_ROOM_ENCAP_L3_IPV6, BPF_F_ADJ_ROOM_ENCAP_L4_UDP, BPF_F_ADJ_ROOM_FIXED_GSO,
        BPF_F_ADJ_ROOM_NO_CSUM_RESET, BPF_F_INGRESS,
    },
    helpers::generated::{
        bpf_csum_level, bpf_get_hash_recalc, bpf_redirect, bpf_skb_pull_data, bpf_skb_store_bytes,
    },
};

use super::Origin;
use crate::{
    fragments,
    global::global,
    maps::{OUTER, SETTINGS, first, slot},
    route::NextHop,
    skb::Skb,
};

const ETHERNET: usize = 14;
const ETHERNET_LENGTH: u32 = 14;
pub(super) const GROWTH_V4: i32 = 50;
pub(super) const GROWTH_V6: i32 = 70;
/// The outer headers and the inner Ethernet header.
const HEAD_V4: u32 = 64;
const HEAD_V6: u32 = 84;

const _: () = assert!(OVERHEAD_V4 == 50 && OVERHEAD_V6 == 70);

/// UDP tunnel with an inner Ethernet frame. Without `FIXED_GSO` the kernel would reduce the segment
/// size, although the task's MTU already leaves room for the outer headers.
pub(super) const ENCAP_FLAGS: u64 = BPF_F_ADJ_ROOM_ENCAP_L4_UDP as u64
    | BPF_F_ADJ_ROOM_ENCAP_L2_ETH as u64
    | BPF_F_ADJ_ROOM_FIXED_GSO as u64
    | (ETHERNET_LENGTH as u64) << BPF_ADJ_ROOM_ENCAP_L2_SHIFT;
/// Keeps the checksum state: receive offload has verified checksums from the outermost header, and
/// `bpf_csum_level` removes the outer one.
pub(super) const DECAP_FLAGS: u64 =
    BPF_F_ADJ_ROOM_FIXED_GSO as u64 | BPF_F_ADJ_ROOM_NO_CSUM_RESET as u64;

/// `BPF_F_ADJ_ROOM_DECAP_L4_UDP` of Linux 7.3, which removes a GSO packet's mark as tunnelled. The call is its own probe:
/// a kernel without the flag refuses it, and the unchanged packet goes to the device.
const DECAP_L4_UDP: u64 = 1 << 10;

/// The loopback interface of every namespace.
const LOOPBACK: u32 = 1;
/// Its Ethernet address.
const LOOPBACK_MAC: [u8; 6] = [0; 6];
/// MF flag and fragment offset in the IPv4 header.
const FRAGMENT: u16 = 0x3fff;

/// Stands for the underlay in the keys of `FRAGMENTS`.
const OUTER_FRAGMENTS: NetId = NetId(NetId::GATEWAY.0 + 1);

/// The group bit of an Ethernet address.
const GROUP: u8 = 1;

/// Buffer for the outer headers.
pub(crate) struct OuterHeaders {
    v4: OuterV4,
    v6: OuterV6,
}

global! {
    /// Encapsulates the packet and redirects it to the node's next hop; [`Verdict::PASS`], with the
    /// packet unchanged, if that is not possible.
    pub(super) fn send(
        skb: Skb,
        settings: &Settings,
        net: NetId,
        remote: &Vtep,
        local: &Address,
    ) -> Result<Verdict, DropReason> = send_here as send_encapsulated;
}

#[inline(always)]
fn send_here(
    skb: Skb,
    settings: &Settings,
    net: NetId,
    remote: &Vtep,
    local: &Address,
) -> Result<Verdict, DropReason> {
    let length = skb.len();
    let [first, _] = skb.load(0).ok_or(DropReason::Truncated)?;
    // The helper drops frames to group addresses without counting them.
    if length > vxlan::MAX_INNER_LENGTH || first & GROUP != 0 {
        return Ok(Verdict::PASS);
    }
    let [version, class] = skb.load(ETHERNET).ok_or(DropReason::Truncated)?;
    let outer = Outer {
        source: local,
        destination: &remote.address,
        port: settings.data_path_port,
        net,
        // SAFETY: the helper takes the context alone.
        hash: unsafe { bpf_get_hash_recalc(skb.raw()) },
        ecn: if version >> 4 == 4 { class } else { class >> 4 },
        #[expect(clippy::cast_possible_truncation, reason = "compared above")]
        length: length as u16,
    };
    let room = slot(&OUTER)?;
    let is_done = if remote.address.is_v4() {
        room.v4.write(&outer);
        copy_ethernet(skb, &mut room.v4.ethernet)?;
        skb.adjust_room(
            GROWTH_V4,
            ENCAP_FLAGS | u64::from(BPF_F_ADJ_ROOM_ENCAP_L3_IPV4),
        )
        .then(|| store(skb, &room.v4, OVERHEAD_V4))
    } else {
        room.v6.write(&outer);
        copy_ethernet(skb, &mut room.v6.ethernet)?;
        skb.adjust_room(
            GROWTH_V6,
            ENCAP_FLAGS | u64::from(BPF_F_ADJ_ROOM_ENCAP_L3_IPV6),
        )
        .then(|| store(skb, &room.v6, OVERHEAD_V6))
    };
    match is_done {
        Some(true) => {
            NextHop::of(&remote.next_hop).redirect(remote.ifindex);
            Ok(Verdict::REDIRECTED)
        }
        Some(false) => Err(DropReason::Rewrite),
        None => Ok(Verdict::PASS),
    }
}

/// Copies the frame's Ethernet header, two bytes at a time.
#[inline(always)]
fn copy_ethernet(skb: Skb, to: &mut Ethernet) -> Result<(), DropReason> {
    let start = skb.start::<ETHERNET>().ok_or(DropReason::Truncated)?;
    let (to, _) = to.as_chunks_mut();
    to[0] = start.half::<0>().to_ne_bytes();
    to[1] = start.half::<2>().to_ne_bytes();
    to[2] = start.half::<4>().to_ne_bytes();
    to[3] = start.half::<6>().to_ne_bytes();
    to[4] = start.half::<8>().to_ne_bytes();
    to[5] = start.half::<10>().to_ne_bytes();
    to[6] = start.half::<12>().to_ne_bytes();
    Ok(())
}

/// Writes the first `length` octets of `head` after the outer Ethernet header.
#[inline(always)]
#[expect(clippy::cast_possible_truncation, reason = "a few words")]
fn store<T>(skb: Skb, head: &T, length: usize) -> bool {
    let from = core::ptr::from_ref(head).cast_mut().cast();
    let length = length.min(size_of::<T>()) as u32;
    // SAFETY: `from` points to at least `length` initialised octets; the helper checks the place.
    unsafe { bpf_skb_store_bytes(skb.raw(), ETHERNET_LENGTH, from, length, 0) == 0 }
}

/// Result of [`decapsulate`].
#[repr(u32)]
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Decapsulated {
    /// It is as it was.
    No = 0,
    /// The packet was VXLAN to this node and is decapsulated.
    Yes = 1,
    /// The packet was VXLAN to this node, but the kernel refused a change half-way.
    Broken = 2,
    /// The packet is VXLAN to this node and redirected to the VXLAN device.
    Diverted = 3,
}

/// Decapsulates VXLAN packets to this node, except uncommon ones, which go to the VXLAN device.
///
/// The sender is not checked here but in `from_overlay`, for both kinds of encapsulation.
#[inline(never)]
pub(crate) fn decapsulate(skb: Skb, local: &Vtep, origin: &mut Origin) -> Decapsulated {
    let Some(settings) = first(&SETTINGS) else {
        return Decapsulated::No;
    };
    if local.flags & vtep::NATIVE == 0 {
        return Decapsulated::No;
    }
    skb.pull_head();
    let (inner, room) = if skb.protocol() == u32::from(ethertype::IPV4.to_be()) {
        (read_v4(skb, settings, local, origin), OVERHEAD_V4)
    } else if skb.protocol() == u32::from(ethertype::IPV6.to_be()) {
        (read_v6(skb, settings, local, origin), OVERHEAD_V6)
    } else {
        return Decapsulated::No;
    };
    let Some(inner) = inner else {
        return if origin.local.is_unspecified() {
            Decapsulated::No
        } else {
            divert(skb, local, &origin.remote)
        };
    };
    let is_segmented_later =
        skb.gso_size() != 0 && !ends_in_tcp_socket(skb, settings, &inner, room);
    let flags = if is_segmented_later { DECAP_L4_UDP } else { 0 };
    let growth = if room == OVERHEAD_V4 {
        -GROWTH_V4
    } else {
        -GROWTH_V6
    };
    if !shrink(skb, growth, inner.is_v6(), flags) {
        return divert(skb, local, &origin.remote);
    }
    origin.net = inner.net;
    if skb.store(0, &inner.ethernet).is_err() {
        return Decapsulated::Broken;
    }
    Decapsulated::Yes
}

/// Leaves a packet to the VXLAN device, through the loopback interface. On the uplink the host's
/// firewall might drop it: since other packets are decapsulated before the firewall, there may be
/// no rule for VXLAN.
#[inline(never)]
fn divert(skb: Skb, local: &Vtep, remote: &Address) -> Decapsulated {
    let is_open = local.flags & vtep::LOOPBACK != 0;
    if !is_open || super::number(remote).is_none() || skb.store(0, &LOOPBACK_MAC).is_err() {
        return Decapsulated::No;
    }
    // SAFETY: takes numbers only, and checks them.
    unsafe { bpf_redirect(LOOPBACK, u64::from(BPF_F_INGRESS)) };
    Decapsulated::Diverted
}

/// As [`divert`], for a fragment of VXLAN to this node; false for other fragments.
#[inline(never)]
pub(crate) fn divert_fragment(skb: Skb, local: &Vtep, header: &mut Header) -> bool {
    if header.protocol != protocol::UDP
        || header.destination != local.address
        || local.flags & vtep::LOOPBACK == 0
    {
        return false;
    }
    let port = first(&SETTINGS).map_or(0, |it| it.data_path_port);
    let is_vxlan = if header.fragment == Fragment::Later {
        fragments::recall(OUTER_FRAGMENTS, header).is_ok()
    } else if header.destination_port == port {
        fragments::remember(OUTER_FRAGMENTS, header);
        true
    } else {
        fragments::forget(OUTER_FRAGMENTS, header);
        false
    };
    is_vxlan && divert(skb, local, &header.source) == Decapsulated::Diverted
}

#[inline(always)]
fn read_v4(skb: Skb, settings: &Settings, local: &Vtep, origin: &mut Origin) -> Option<Inner> {
    let start = skb.start::<38>()?;
    let port = u16::from_be(start.half::<36>());
    let is_fragment = start.half::<20>() & FRAGMENT.to_be() != 0;
    if start.byte::<23>() != protocol::UDP || port != settings.data_path_port || is_fragment {
        return None;
    }
    if Address::from_v4_word(start.word::<30>()) != local.address {
        return None;
    }
    origin.remote = Address::from_v4_word(start.word::<26>());
    origin.local = local.address;
    pull(skb, HEAD_V4);
    let bytes: [u8; OVERHEAD_V4] = skb.load(ETHERNET)?;
    Inner::from_v4(&bytes, skb.len() - ETHERNET_LENGTH)
}

#[inline(always)]
fn read_v6(skb: Skb, settings: &Settings, local: &Vtep, origin: &mut Origin) -> Option<Inner> {
    let start: [u8; 44] = skb.load(ETHERNET)?;
    let port = u16::from_be_bytes([start[42], start[43]]);
    if start[6] != protocol::UDP || port != settings.data_path_port {
        return None;
    }
    let (_, rest) = start.split_first_chunk::<8>()?;
    let (source, rest) = rest.split_first_chunk::<16>()?;
    if Address::from_v6_octets(*rest.first_chunk()?) != local.address {
        return None;
    }
    origin.remote = Address::from_v6_octets(*source);
    origin.local = local.address;
    pull(skb, HEAD_V6);
    let bytes: [u8; OVERHEAD_V6] = skb.load(ETHERNET)?;
    Inner::from_v6(&bytes, skb.len() - ETHERNET_LENGTH)
}

/// Whether a GSO packet may stay marked as tunnelled. TCP sockets ignore that, but segmentation, for
/// a UDP socket or on egress, would look for a tunnel header.
#[inline(never)]
fn ends_in_tcp_socket(skb: Skb, settings: &Settings, inner: &Inner, room: usize) -> bool {
    let at = ETHERNET + room + if inner.is_v6() { 6 } else { 9 };
    let Some([protocol]) = skb.load(at) else {
        return false;
    };
    if inner.net == settings.ingress_net {
        let (addresses, _) = inner.ethernet.split_at(12);
        let mesh = addresses.first_chunk().and_then(MeshHeader::from_addresses);
        if mesh.is_none_or(|mesh| mesh.direction == MeshDirection::Reply || mesh.previous != 0) {
            return false;
        }
    }
    protocol == protocol::TCP
}

/// Makes the first `length` bytes of the packet linear.
#[inline(always)]
fn pull(skb: Skb, length: u32) {
    let raw: *mut __sk_buff = skb.raw();
    // SAFETY: the context is valid for the run.
    let data = unsafe { (*raw).data };
    // SAFETY: as above.
    let end = unsafe { (*raw).data_end };
    if end - data < length {
        // SAFETY: the helper checks the length; nothing points into the packet. When it fails, the
        // headers cannot be read, and the packet is left to the device.
        unsafe { bpf_skb_pull_data(raw, length) };
    }
}

/// Removes the outer headers and the inner Ethernet header; false, with the packet unchanged, if the kernel refuses.
///
/// Linux before 6.3 lacks the flags that change the family, so they are given only where needed.
#[inline(always)]
pub(super) fn shrink(skb: Skb, difference: i32, is_v6: bool, flags: u64) -> bool {
    let is_over_v6 = skb.protocol() == u32::from(ethertype::IPV6.to_be());
    let family = match (is_over_v6, is_v6) {
        (false, true) => BPF_F_ADJ_ROOM_DECAP_L3_IPV6,
        (true, false) => BPF_F_ADJ_ROOM_DECAP_L3_IPV4,
        (false, false) | (true, true) => 0,
    };
    if !skb.adjust_room(difference, DECAP_FLAGS | flags | u64::from(family)) {
        return false;
    }
    // SAFETY: the helper takes the context and a number.
    unsafe { bpf_csum_level(skb.raw(), u64::from(BPF_CSUM_LEVEL_DEC)) };
    true
}
