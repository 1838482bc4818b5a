//! The sinks: two sockets of netd that get the packets which the host's firewall has admitted, and discard them.
//!
//! Without a socket the stack would answer with a reset. The look-up alone proves nothing, since rules can look for sockets, too.

use abi::{Address, FlowKey, Inquiry, ethertype, protocol};
use aya_ebpf::{
    bindings::{__sk_buff, bpf_hdr_start_off::BPF_HDR_START_NET, sk_action::SK_PASS},
    btf_maps::SockMap,
    helpers::generated::{
        bpf_map_lookup_elem, bpf_sk_release, bpf_skb_load_bytes, bpf_skb_load_bytes_relative,
    },
    macros::btf_map,
    programs::SkLookupContext,
};

use super::inquiry;
use crate::drops::now_ns;

#[btf_map]
static SINKS: SockMap<2> = SockMap::new();

/// `AF_INET`.
const IPV4: u32 = 2;
/// Offsets of the source address, which the destination address follows.
const V4_SOURCE: u32 = 12;
const V6_SOURCE: u32 = 8;

/// Whether a process holds the sinks.
#[inline(always)]
pub(super) fn exists() -> bool {
    let (map, index) = (core::ptr::from_ref(&SINKS), Inquiry::TCP_SINK);
    // SAFETY: the map has keys of this type.
    let socket = unsafe { bpf_map_lookup_elem(map.cast_mut().cast(), (&raw const index).cast()) };
    if socket.is_null() {
        return false;
    }
    // SAFETY: the look-up has taken this reference.
    unsafe { bpf_sk_release(socket) };
    true
}

/// Reads one field of a look-up by itself: the verifier refuses a computed pointer into the context.
macro_rules! field {
    ($context:ident, $($field:tt)+) => {{
        // SAFETY: the context is valid for the run.
        let field = unsafe { &raw const (*$context.lookup).$($field)+ };
        // SAFETY: as above.
        unsafe { field.read_volatile() }
    }};
}

/// Selects a sink for a packet that is being asked about. The kernel goes on with its own look-up for all others.
#[inline(always)]
pub(crate) fn select(context: &SkLookupContext) -> u32 {
    let [protocol, ..] = field!(context, protocol).to_le_bytes();
    let [low, high, ..] = field!(context, local_port).to_le_bytes();
    // Before any branch, or LLVM merges the reads of the two families into one from a computed pointer.
    let v4 = [field!(context, remote_ip4), field!(context, local_ip4)];
    let mut key = FlowKey {
        client_port: u16::from_be(field!(context, remote_port)),
        server_port: u16::from_le_bytes([low, high]),
        protocol,
        ..FlowKey::default()
    };
    key.client.words = [
        field!(context, remote_ip6[0]),
        field!(context, remote_ip6[1]),
        field!(context, remote_ip6[2]),
        field!(context, remote_ip6[3]),
    ];
    key.server.words = [
        field!(context, local_ip6[0]),
        field!(context, local_ip6[1]),
        field!(context, local_ip6[2]),
        field!(context, local_ip6[3]),
    ];
    if field!(context, family) == IPV4 {
        [key.client, key.server] = v4.map(Address::from_v4_word);
    }
    if inquiry(&key, now_ns()).is_some() {
        let sink = if protocol == protocol::TCP {
            Inquiry::TCP_SINK
        } else {
            Inquiry::UDP_SINK
        };
        // Without a sink the client is refused.
        let _ = SINKS.redirect_sk_lookup(context, sink, 0);
    }
    SK_PASS
}

/// Notes that a packet has arrived at the sink of this protocol.
#[inline(always)]
pub(crate) fn admit(skb: *mut __sk_buff, protocol: u8) {
    if let Some(key) = key_of(skb, protocol)
        && let Some(inquiry) = inquiry(&key, now_ns())
    {
        inquiry.admitted += 1;
    }
}

/// In a socket's filter, the data begins with the transport header.
#[inline(always)]
fn key_of(skb: *mut __sk_buff, protocol: u8) -> Option<FlowKey> {
    // SAFETY: the context is valid for the run.
    let is_v4 = unsafe { (*skb).protocol } == u32::from(ethertype::IPV4.to_be());
    let [client, server] = if is_v4 {
        network_header::<[u32; 2]>(skb, V4_SOURCE)?.map(Address::from_v4_word)
    } else {
        network_header::<[Address; 2]>(skb, V6_SOURCE)?
    };
    let mut ports = [0_u16; 2];
    // SAFETY: `ports` has four bytes; the helper checks the offset.
    let result = unsafe { bpf_skb_load_bytes(skb.cast(), 0, ports.as_mut_ptr().cast(), 4) };
    (result == 0).then_some(FlowKey {
        client,
        server,
        client_port: u16::from_be(ports[0]),
        server_port: u16::from_be(ports[1]),
        protocol,
        ..FlowKey::default()
    })
}

/// `T` consists of integers.
#[inline(always)]
#[expect(clippy::cast_possible_truncation, reason = "at most two addresses")]
fn network_header<T: Default>(skb: *mut __sk_buff, offset: u32) -> Option<T> {
    let mut value = T::default();
    let (to, length) = ((&raw mut value).cast(), size_of::<T>() as u32);
    // SAFETY: `to` has `length` bytes; the helper checks the offset.
    let result =
        unsafe { bpf_skb_load_bytes_relative(skb.cast(), offset, to, length, BPF_HDR_START_NET) };
    (result == 0).then_some(value)
}
