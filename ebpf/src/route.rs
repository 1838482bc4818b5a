//! Route lookups for packets to clients. They use the node's own routes, as its processes do,
//! whichever interface the client's packets arrive on.

pub(crate) mod outbound;

use abi::{Address, DropReason, Flow, Header, Verdict, iface, protocol, tcp};
use aya_ebpf::helpers::generated::{
    bpf_fib_lookup, bpf_redirect_neigh, bpf_sk_lookup_udp, bpf_sk_release, bpf_skc_lookup_tcp,
};

use crate::{
    flows,
    global::global,
    link,
    maps::{IFACES, ROUTE, WAYS, slot},
    skb::Skb,
};

/// `struct bpf_fib_lookup` as words.
pub(crate) type FibLookup = [u32; 16];

const LENGTH: i32 = 64;
const _: () = assert!(size_of::<FibLookup>() == 64);

const INTERFACE: usize = 2;
const SOURCE: usize = 4;
const DESTINATION: usize = 8;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
/// `BPF_FIB_LOOKUP_OUTPUT`: looks up the route of an outgoing packet.
const OUTPUT: u32 = 1 << 1;
/// The loopback interface of every namespace. The kernel looks up routes for the node's own
/// processes with it as the input interface (`ip_route_output_key_hash_rcu`,
/// `ip6_route_output_flags`).
const LOOPBACK: u32 = 1;
const FOUND: i64 = 0;
const BLACKHOLE: i64 = 1;
/// `BPF_FIB_LKUP_RET_NOT_FWDED`: the destination is local, or has no route.
const NOT_FORWARDED: i64 = 4;
/// `BPF_FIB_LKUP_RET_FWD_DISABLED`: the input interface does not forward.
const FORWARDING_OFF: i64 = 5;

/// `BPF_F_CURRENT_NETNS`.
const CURRENT_NAMESPACE: u64 = u64::MAX;
/// `BPF_FIB_LKUP_RET_NO_NEIGH`: a route without neighbour entry, which the redirect resolves.
const NO_NEIGHBOUR: i64 = 7;
/// `BPF_FIB_LKUP_RET_FRAG_NEEDED`: the helper compares the current packet, which is not the one to
/// send.
const TOO_BIG: i64 = 8;

/// `struct bpf_redir_neigh`.
#[repr(C)]
#[derive(Clone, Copy)]
pub(crate) struct NextHop {
    family: u32,
    address: [u32; 4],
}

const NEXT_HOP_LENGTH: i32 = 20;
const _: () = assert!(size_of::<NextHop>() == NEXT_HOP_LENGTH as usize);

impl NextHop {
    /// A next hop with this address.
    #[inline(always)]
    pub(crate) fn of(address: &Address) -> Self {
        if address.is_v4() {
            Self {
                family: u32::from(AF_INET),
                address: [address.v4_word(), 0, 0, 0],
            }
        } else {
            Self {
                family: u32::from(AF_INET6),
                address: address.words,
            }
        }
    }

    /// Redirects the packet to `interface` and this next hop. The kernel resolves the neighbour.
    #[inline(always)]
    pub(crate) fn redirect(mut self, interface: u32) {
        let raw = core::ptr::from_mut(&mut self).cast();
        // SAFETY: `raw` points to an initialised next hop of the size given.
        unsafe { bpf_redirect_neigh(interface, raw, NEXT_HOP_LENGTH, 0) };
    }
}

/// Cached result of a route lookup.
#[repr(C)]
#[derive(Clone, Copy)]
pub(crate) struct CachedRoute {
    /// Time of the lookup in jiffies.
    looked_up: u64,
    destination: Address,
    /// Routing rules may depend on it.
    source: Address,
    /// The interface on which the client's packets arrive.
    arrival: u32,
    interface: u32,
    hop: NextHop,
}

impl CachedRoute {
    #[inline(always)]
    fn matches(&self, arrival: u32, destination: &Address, source: &Address, now: u64) -> bool {
        self.arrival == arrival
            && self.destination == *destination
            && self.source == *source
            && now.wrapping_sub(self.looked_up) < Flow::CONFIRMED_TICKS
    }
}

/// Redirects the packet to a client whose packets arrive on `arrival`.
///
/// A route lookup per packet would be too expensive, so results are cached for
/// [`Flow::CONFIRMED_TICKS`].
#[inline(always)]
pub(crate) fn redirect(skb: Skb, arrival: u32, destination: &Address, source: &Address) -> Verdict {
    match redirect_by_route(skb, arrival, destination, source) {
        0 => Verdict::neighbour(arrival),
        interface => Verdict::routed(interface),
    }
}

/// Redirects a packet of this node by its routes.
#[inline(always)]
pub(crate) fn to_node(
    skb: Skb,
    destination: &Address,
    source: &Address,
) -> Result<Verdict, DropReason> {
    match redirect_by_route(skb, LOOPBACK, destination, source) {
        0 => Err(DropReason::NoVtep),
        interface => Ok(Verdict::routed(interface)),
    }
}

/// The egress interface; 0 if the kernel has to choose.
#[inline(never)]
fn redirect_by_route(skb: Skb, arrival: u32, destination: &Address, source: &Address) -> u32 {
    link::clear_tag(skb);
    let [.., a, b] = destination.words[3].to_ne_bytes();
    let Some(route) = WAYS.get_ptr_mut(u32::from(a ^ b)) else {
        return 0;
    };
    // SAFETY: a per-CPU array's slot outlives the program, and packets' programs do not interrupt each
    // other.
    let route = unsafe { &mut *route };
    let now = flows::ticks();
    if !route.matches(arrival, destination, source, now) {
        if !find(skb, arrival, destination, source) {
            return 0;
        }
        let Ok(answer) = slot(&ROUTE) else {
            return 0;
        };
        let [family, ..] = answer[0].to_ne_bytes();
        route.looked_up = now;
        route.destination = *destination;
        route.source = *source;
        route.arrival = arrival;
        route.interface = answer[INTERFACE];
        route.hop.family = u32::from(family);
        // The next hop, which is the destination itself on a connected route.
        route.hop.address = [
            answer[DESTINATION],
            answer[DESTINATION + 1],
            answer[DESTINATION + 2],
            answer[DESTINATION + 3],
        ];
    }
    route.hop.redirect(route.interface);
    route.interface
}

/// The egress interface for replies to the packet; 0 without a route, or if the client is this
/// node.
#[inline(never)]
pub(crate) fn reply_interface(skb: Skb, header: &Header) -> u32 {
    if !find(skb, skb.ifindex(), &header.source, &header.destination) {
        return 0;
    }
    slot(&ROUTE).map_or(0, |answer| answer[INTERFACE])
}

/// Looks up the route for replies to packets that arrive on `arrival`. Stores the result in
/// [`ROUTE`].
#[inline(never)]
fn find(skb: Skb, arrival: u32, destination: &Address, source: &Address) -> bool {
    let (interface, flags) = if is_link_local(destination) {
        (arrival, OUTPUT)
    } else if is_in_vrf(arrival) {
        (arrival, 0)
    } else {
        (LOOPBACK, 0)
    };
    let answer = fib_lookup(skb, interface, destination, source, flags);
    matches!(answer, FOUND | NO_NEIGHBOUR | TOO_BIG)
}

/// Whether the node's stack forwards such packets from the packet's interface.
#[inline(always)]
pub(crate) fn is_forwarding(skb: Skb, header: &Header) -> bool {
    fib_lookup(skb, skb.ifindex(), &header.destination, &header.source, 0) != FORWARDING_OFF
}

/// Whether a route discards the node's own packets to this address.
#[inline(always)]
pub(crate) fn is_blackhole(skb: Skb, destination: &Address, source: &Address) -> bool {
    fib_lookup(skb, LOOPBACK, destination, source, 0) == BLACKHOLE
}

global! {
    /// Whether the packet is from the middle of a TCP connection, and the node's stack would neither
    /// forward it nor find a socket for it.
    pub(crate) fn is_stray(skb: Skb, header: &Header) -> bool = is_stray_here as is_stray;
}

#[inline(always)]
fn is_stray_here(skb: Skb, header: &Header) -> bool {
    let (source, destination) = (&header.source, &header.destination);
    // The kernel does not look up routes for these addresses.
    let is_scoped = |address: &Address| address.is_martian() || is_link_local(address);
    header.protocol == protocol::TCP
        && header.has_transport()
        && !tcp::is_initial(header.flags)
        && !is_scoped(source)
        && !is_scoped(destination)
        && stays_here(skb, header)
        && !has_socket(
            skb,
            protocol::TCP,
            (source, header.source_port),
            (destination, header.destination_port),
        )
}

/// Whether the node's stack would not forward the packet.
#[inline(always)]
pub(crate) fn stays_here(skb: Skb, header: &Header) -> bool {
    matches!(
        fib_lookup(skb, skb.ifindex(), &header.destination, &header.source, 0),
        NOT_FORWARDED | FORWARDING_OFF
    )
}

/// Whether a TCP or UDP socket of the node, connected or not, would receive such a packet.
#[inline(always)]
pub(crate) fn has_socket(
    skb: Skb,
    protocol: u8,
    (source, source_port): (&Address, u16),
    (destination, destination_port): (&Address, u16),
) -> bool {
    // Holds a `struct bpf_sock_tuple` here: the stack is full.
    let Ok(tuple) = slot(&ROUTE) else {
        return true;
    };
    let [a, b] = source_port.to_be_bytes();
    let [c, d] = destination_port.to_be_bytes();
    let ports = u32::from_ne_bytes([a, b, c, d]);
    let length = if destination.is_v4() {
        [tuple[0], tuple[1], tuple[2]] = [source.v4_word(), destination.v4_word(), ports];
        12
    } else {
        [tuple[0], tuple[1], tuple[2], tuple[3]] = source.words;
        [tuple[4], tuple[5], tuple[6], tuple[7]] = destination.words;
        tuple[8] = ports;
        36
    };
    let raw = tuple.as_mut_ptr().cast();
    let socket = if protocol == protocol::TCP {
        // SAFETY: `raw` points to `length` initialised bytes, which the helper only reads.
        unsafe { bpf_skc_lookup_tcp(skb.raw().cast(), raw, length, CURRENT_NAMESPACE, 0) }
    } else {
        // SAFETY: as above.
        unsafe { bpf_sk_lookup_udp(skb.raw().cast(), raw, length, CURRENT_NAMESPACE, 0) }
    };
    if socket.is_null() {
        return false;
    }
    // SAFETY: the lookup has returned this reference, which is released once.
    unsafe { bpf_sk_release(socket.cast()) };
    true
}

/// Whether the address is in fe80::/10 and needs an interface.
#[inline(always)]
pub(crate) fn is_link_local(address: &Address) -> bool {
    let [a, b, ..] = address.words[0].to_ne_bytes();
    a == 0xfe && b & 0xc0 == 0x80
}

/// Whether the interface has its own routing table.
#[inline(always)]
fn is_in_vrf(interface: u32) -> bool {
    IFACES.get_ptr(interface).is_some_and(|found| {
        // SAFETY: the pointer came from the map during this run; an aligned word.
        unsafe { (*found).flags & iface::VRF != 0 }
    })
}

/// Looks up a route and returns the helper's code. Stores the result in [`ROUTE`].
#[inline(never)]
fn fib_lookup(
    skb: Skb,
    interface: u32,
    destination: &Address,
    source: &Address,
    flags: u32,
) -> i64 {
    let Ok(lookup) = slot(&ROUTE) else {
        return -1;
    };
    fill(lookup, interface, destination, source);
    submit(skb, lookup, flags)
}

#[inline(always)]
fn fill(lookup: &mut FibLookup, interface: u32, destination: &Address, source: &Address) {
    *lookup = [0; 16];
    lookup[INTERFACE] = interface;

    if destination.is_v4() {
        lookup[0] = u32::from_ne_bytes([AF_INET, 0, 0, 0]);
        lookup[SOURCE] = source.v4_word();
        lookup[DESTINATION] = destination.v4_word();
    } else {
        lookup[0] = u32::from_ne_bytes([AF_INET6, 0, 0, 0]);
        let [a, b, c, d] = source.words;
        lookup[SOURCE] = a;
        lookup[SOURCE + 1] = b;
        lookup[SOURCE + 2] = c;
        lookup[SOURCE + 3] = d;
        let [a, b, c, d] = destination.words;
        lookup[DESTINATION] = a;
        lookup[DESTINATION + 1] = b;
        lookup[DESTINATION + 2] = c;
        lookup[DESTINATION + 3] = d;
    }
}

#[inline(always)]
fn submit(skb: Skb, lookup: &mut FibLookup, flags: u32) -> i64 {
    let raw = lookup.as_mut_ptr().cast();
    // SAFETY: `lookup` has the size of the structure, which the helper reads and writes.
    unsafe { bpf_fib_lookup(skb.raw().cast(), raw, LENGTH, flags) }
}
