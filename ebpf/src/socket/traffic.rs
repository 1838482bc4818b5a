//! The traffic map: adds what TCP has counted for a connection of a task to `TRAFFIC`, when it closes.
//!
//! Packets cost nothing. The client's socket counts; the server's only behind a published port, whose clients
//! may be outside.

use abi::{Address, EndpointKey, TrafficCount, TrafficKey, netns};
use aya_ebpf::{
    bindings::{
        BPF_NOEXIST, BPF_SOCK_OPS_PASSIVE_ESTABLISHED_CB, BPF_SOCK_OPS_STATE_CB,
        BPF_SOCK_OPS_STATE_CB_FLAG, BPF_SOCK_OPS_TCP_CONNECT_CB, BPF_TCP_CLOSE, BPF_TCP_SYN_SENT,
    },
    btf_maps::HashMap,
    helpers::generated::bpf_get_netns_cookie,
    macros::btf_map,
    programs::SockOpsContext,
};

use super::ALLOW;
use crate::{
    atomic,
    maps::{ENDPOINTS, GROWS, NETNS, SETTINGS, first},
};

#[btf_map]
static TRAFFIC: HashMap<TrafficKey, TrafficCount, 65_536, GROWS> = HashMap::new();

/// `AF_INET` of linux/socket.h.
const INET: u32 = 2;

/// Reads a field of the context by itself: the verifier refuses loads that the compiler has merged.
macro_rules! field {
    ($context:ident.$name:ident $([$index:literal])?) => {{
        // SAFETY: `ops` is the context that the kernel called the program with.
        let field = unsafe { &raw const (*$context.ops).$name $([$index])? };
        // SAFETY: an aligned field of that context.
        unsafe { field.read_volatile() }
    }};
}

/// Reads both families: the compiler would join the loads of two branches into one with a variable offset.
macro_rules! address {
    ($context:ident, $v4:ident, $v6:ident) => {{
        let v4 = Address::from_v4_word(field!($context.$v4));
        let words = [
            field!($context.$v6[0]),
            field!($context.$v6[1]),
            field!($context.$v6[2]),
            field!($context.$v6[3]),
        ];
        if field!($context.family) == INET {
            v4
        } else {
            Address { words }
        }
    }};
}

#[inline(always)]
pub(crate) fn run(context: &SockOpsContext) -> u32 {
    let operation = context.op();
    if operation == BPF_SOCK_OPS_STATE_CB {
        if context.arg(1) == BPF_TCP_CLOSE {
            count(context);
        }
    } else if operation == BPF_SOCK_OPS_TCP_CONNECT_CB
        || operation == BPF_SOCK_OPS_PASSIVE_ESTABLISHED_CB
    {
        let is_client = operation == BPF_SOCK_OPS_TCP_CONNECT_CB;
        if task(context).is_some() && (is_client || is_published(context)) {
            let flags = context.cb_flags() | BPF_SOCK_OPS_STATE_CB_FLAG;
            // It fails only for a socket that is not TCP's.
            let _ = context.set_cb_flags(flags.cast_signed());
        }
    }
    ALLOW.cast_unsigned()
}

/// The cookie of the socket's namespace, if that is a task's.
#[inline(always)]
fn task(context: &SockOpsContext) -> Option<u64> {
    // SAFETY: `ops` is the context that the kernel called the program with.
    let cookie = unsafe { bpf_get_netns_cookie(context.ops.cast()) };
    let known = NETNS.get_ptr(cookie)?;
    // SAFETY: the pointer came from the map during this run; one aligned word.
    (unsafe { (*known).flags } & netns::NODE == 0).then_some(cookie)
}

/// Whether the socket has the task's address in the ingress network, from which no connection can start.
#[inline(always)]
fn is_published(context: &SockOpsContext) -> bool {
    first(&SETTINGS).is_some_and(|settings| {
        let key = EndpointKey {
            net: settings.ingress_net,
            address: address!(context, local_ip4, local_ip6),
        };
        ENDPOINTS.get_ptr(key).is_some()
    })
}

#[inline(always)]
#[expect(
    clippy::needless_borrows_for_generic_args,
    reason = "a key by value would be copied"
)]
fn count(context: &SockOpsContext) -> Option<()> {
    let mut key = TrafficKey {
        netns: task(context)?,
        ..TrafficKey::default()
    };
    let (mut sent, mut received) = (field!(context.bytes_acked), field!(context.bytes_received));
    if is_published(context) {
        let [low, high, ..] = field!(context.local_port).to_le_bytes();
        key.port = u16::from_le_bytes([low, high]);
        (sent, received) = (received, sent);
    } else {
        key.server = address!(context, remote_ip4, remote_ip6);
        // Loopback.
        if key.server.is_martian() {
            return None;
        }
        let [.., high, low] = field!(context.remote_port).to_ne_bytes();
        key.port = u16::from_be_bytes([high, low]);
    }
    let sums = TRAFFIC.get_ptr_mut(&key).or_else(|| {
        // Another CPU may be first.
        let _ = TRAFFIC.insert(&key, &TrafficCount::default(), BPF_NOEXIST.into());
        TRAFFIC.get_ptr_mut(&key)
    });
    let sums = sums.or_else(|| TRAFFIC.get_ptr_mut(TrafficKey::default()))?;
    // SAFETY: the pointer came from the map during this run.
    let sums = unsafe { &mut *sums };
    // SAFETY: an aligned word of a map value.
    let add = |sum: &mut u64, value: u64| unsafe { atomic::add_u64(sum, value) };
    if context.arg(0) == BPF_TCP_SYN_SENT {
        add(&mut sums.failures, 1);
        return Some(());
    }
    add(&mut sums.connections, 1);
    add(&mut sums.sent, sent);
    add(&mut sums.received, received);
    add(
        &mut sums.retransmissions,
        field!(context.total_retrans).into(),
    );
    // The kernel keeps eighths.
    add(&mut sums.rtt_us, (field!(context.srtt_us) >> 3).into());
    Some(())
}
