//! Network policy, without connection tracking: a TCP connection to a task is judged by its SYN, a
//! datagram by itself. A client's identity follows from its source address, which callers have
//! authenticated. Tasks without a policy cost their callers one bit test.
#![expect(
    clippy::needless_borrows_for_generic_args,
    reason = "keys by value would be copied to the stack"
)]

use abi::{
    Address, DenialCount, DenialKey, Endpoint, EndpointKey, EndpointKind, Header, Identity, NetId,
    PrefixKey, ReplyKey, RuleKey, endpoint, iface, protocol,
};
use aya_ebpf::{
    bindings::{BPF_ANY, BPF_NOEXIST},
    btf_maps::{HashMap, LpmTrie, LruHashMap, lpm_trie::Key},
    helpers::generated::bpf_map_lookup_elem,
    macros::btf_map,
};

use crate::{
    atomic,
    drops::now_ns,
    global::global,
    maps::{ADDRESSES, GROWS, POLICY_KEYS, ROLES, slot, swapped},
    skb::Skb,
};

swapped! {
    IDENTITIES / IDENTITIES_OUTER: HashMap<EndpointKey, Identity; 262_144, GROWS>;
    REPLIES / REPLIES_OUTER: LruHashMap<ReplyKey, u64; 16_384, 0>;
    DENIALS / DENIALS_OUTER: LruHashMap<DenialKey, DenialCount; 8192, 0>;
}

/// Keys are [`RuleKey`]s.
#[btf_map]
static RULES: LpmTrie<[u32; 6], u32, 262_144> = LpmTrie::new();

/// Keys are [`PrefixKey`]s.
#[btf_map]
static PREFIXES: LpmTrie<[u32; 7], Identity, 262_144> = LpmTrie::new();

/// Keys of the lookups for one packet: the stack has no room for them.
#[repr(C)]
#[derive(Clone, Copy)]
pub(crate) struct Keys {
    count: DenialCount,
    endpoint: EndpointKey,
    rule: RuleKey,
    prefix: PrefixKey,
    reply: ReplyKey,
    denial: DenialKey,
    quota: DenialKey,
    admitted: Admitted,
}

/// The last datagram to a server that a rule has allowed on this CPU. Datagrams come in bursts, and the verdict holds
/// until the next timer tick, so a change of the maps needs no invalidation.
#[repr(C)]
#[derive(Clone, Copy)]
struct Admitted {
    time_ns: u64,
    net: NetId,
    port: u32,
    client: Address,
    server: Address,
}

/// Whether a packet to a task on this node with these [`endpoint`] flags is to be refused. `server` and
/// `port` are the task's own, after any translation.
#[inline(always)]
pub(crate) fn refuses(net: NetId, flags: u8, header: &Header, server: &Address, port: u16) -> bool {
    flags & endpoint::GUARDED != 0 && header.may_open() && !admits(net, flags, header, server, port)
}

/// Whether a packet to the outside from a gateway attachment with these [`iface`] flags is to be
/// refused. Every packet is judged: the node's connection tracking would take up a connection from
/// the middle.
#[inline(always)]
pub(crate) fn confines(flags: u32, header: &Header) -> bool {
    flags & iface::GUARDED != 0 && !may_leave(flags, header)
}

/// Whether a packet to a node's address in the ingress network `net` is to be refused. `server` is the task's address there.
#[inline(always)]
pub(crate) fn confines_to_replies(
    net: NetId,
    flags: u32,
    header: &Header,
    server: &Address,
) -> bool {
    flags & iface::GUARDED != 0 && header.may_open() && !may_answer(net, flags, header, server)
}

/// Lets replies to a datagram pass, if it is from a task with a policy or from a node.
#[inline(always)]
pub(crate) fn expect_replies(skb: Skb, net: NetId, flags: u32, header: &Header, target: &Endpoint) {
    if flags & (iface::GUARDED | iface::NODE) != 0 && header.protocol == protocol::UDP {
        note_request(skb, net, flags, header, target.kind);
    }
}

global! {
    fn admits(net: NetId, flags: u8, header: &Header, server: &Address, port: u16) -> bool
        = admits_here as policy_admits;

    fn may_leave(flags: u32, header: &Header) -> bool = may_leave_here as policy_lets_leave;

    fn may_answer(net: NetId, flags: u32, header: &Header, server: &Address) -> bool
        = may_answer_here as policy_lets_answer;

    fn note_request(skb: Skb, net: NetId, flags: u32, header: &Header, target: u8) -> bool
        = note_request_here as policy_note_request;
}

#[inline(always)]
fn admits_here(net: NetId, flags: u8, header: &Header, server: &Address, port: u16) -> bool {
    if header.is_icmp_answer() {
        return true;
    }
    let Ok(keys) = slot(&POLICY_KEYS) else {
        return false;
    };
    let is_datagram = header.protocol == protocol::UDP;
    // Most of these go to a server, which keeps no record of its clients.
    let is_rule_first = !is_datagram || has_server_ports(port, header.source_port);
    if is_datagram && is_rule_first && keys.admitted.covers(net, header, server, port) {
        return true;
    }
    keys.set_rule(net, header, port);
    keys.rule.client = keys.identity(net, &header.source);
    if is_rule_first && is_allowed(keys, server) {
        if is_datagram {
            keys.admitted.set(net, header, server, port);
        }
        return true;
    }
    let known = if is_datagram {
        keys.exchange(header, server, port)
    } else {
        None
    };
    let is_reply = known
        .as_ref()
        .is_some_and(|it| **it & ReplyKey::SERVED != ReplyKey::SERVED);
    // Either of two peers with one port may begin, so an audit counts their replies too.
    if is_reply && (flags & endpoint::AUDIT == 0 || port != header.source_port) {
        // A subscriber only listens.
        keys.note_datagram(known, 0);
        return true;
    }
    let is_admitted =
        !is_rule_first && is_allowed(keys, server) || keys.deny(flags & endpoint::AUDIT != 0);
    if !is_rule_first && is_admitted && !is_reply {
        keys.note_datagram(known, ReplyKey::SERVED);
    }
    is_admitted
}

/// Whether a rule allows the packet of `keys.rule`. If not, `keys.denial` has its two sides.
#[inline(always)]
fn is_allowed(keys: &mut Keys, server: &Address) -> bool {
    keys.rule.server = keys.identity(keys.rule.net, server);
    if (keys.rule.client.is_service() && keys.rule.client.is(&keys.rule.server)) || keys.has_rule()
    {
        return true;
    }
    keys.denial.client = keys.rule.client;
    keys.rule.client = Identity::ANY;
    if keys.has_rule() {
        return true;
    }
    keys.rule.client = keys.denial.client;
    keys.denial.server = keys.rule.server;
    keys.denial.address = Address::UNSPECIFIED;
    false
}

#[inline(always)]
fn may_leave_here(flags: u32, header: &Header) -> bool {
    // The node reassembles packets before it forwards them, so the first fragment decides.
    if !header.has_transport() {
        return true;
    }
    let Ok(keys) = slot(&POLICY_KEYS) else {
        return false;
    };
    keys.set_rule(NetId::GATEWAY, header, header.destination_port);
    keys.rule.client = keys.identity(NetId::GATEWAY, &header.source);
    keys.prefix.bits = PrefixKey::BITS;
    keys.prefix.client = keys.rule.client;
    keys.prefix.is_v4 = header.destination.is_v4().into();
    keys.prefix.address = header.destination;
    if let Some(prefix) = PREFIXES.get(trie_key(&keys.prefix)) {
        keys.rule.server = *prefix;
        if keys.use_rule(header.may_open()) {
            return true;
        }
    }
    let is_audit = flags & iface::AUDIT != 0;
    if !header.may_open() || header.is_icmp_answer() {
        // A task may answer the processes of its node.
        return is_audit || ADDRESSES.get_ptr(&keys.prefix.address).is_some();
    }
    keys.denial.client = keys.rule.client;
    keys.denial.server = Identity::ANY;
    keys.denial.address = header.destination;
    keys.deny(is_audit)
}

#[inline(always)]
fn may_answer_here(net: NetId, flags: u32, header: &Header, server: &Address) -> bool {
    if header.is_icmp_answer() {
        return true;
    }
    let Ok(keys) = slot(&POLICY_KEYS) else {
        return false;
    };
    keys.set_rule(net, header, header.destination_port);
    keys.rule.client = keys.identity(net, server);
    if header.protocol == protocol::UDP
        && let Some(known) = keys.exchange(header, &header.destination, header.destination_port)
        && *known & ReplyKey::SERVED != ReplyKey::SERVED
    {
        keys.note_datagram(Some(known), 0);
        return true;
    }
    keys.denial.client = keys.rule.client;
    keys.denial.server = Identity::ANY;
    keys.denial.address = Address::UNSPECIFIED;
    keys.deny(flags & iface::AUDIT != 0)
}

#[inline(always)]
fn note_request_here(skb: Skb, net: NetId, flags: u32, header: &Header, target: u8) -> bool {
    let is_to_task = flags & iface::NODE == 0 && target != EndpointKind::Vip as u8;
    if !header.has_transport() || (is_to_task && is_answer(skb, header)) {
        return false;
    }
    let Ok(keys) = slot(&POLICY_KEYS) else {
        return false;
    };
    keys.reply.peer = keys.identity(net, &header.destination);
    if keys.reply.peer.is(&Identity::ANY) {
        return false;
    }
    let (own, other) = (header.source_port, header.destination_port);
    keys.set_reply(net, &header.source, own, other);
    keys.note_datagram(keys.recent(), 0);
    true
}

/// Whether the ports suggest that the task is the server.
#[inline(always)]
const fn has_server_ports(own: u16, other: u16) -> bool {
    own < ReplyKey::FIRST_EPHEMERAL && other >= ReplyKey::FIRST_EPHEMERAL
}

/// Whether a task's datagram is an answer by its ports and its socket. There is no record of a request that came before the
/// policy, and the answer to one must not count as a request. No answer is addressed to a VIP.
#[inline(always)]
fn is_answer(skb: Skb, header: &Header) -> bool {
    if header.destination_port < ReplyKey::FIRST_EPHEMERAL {
        return false;
    }
    let has_server_ports = has_server_ports(header.source_port, header.destination_port);
    skb.socket_storage(&ROLES).map_or(has_server_ports, |it| {
        let is_request = it.port == header.destination_port && it.backend == header.destination;
        (has_server_ports || it.is_server != 0) && !is_request
    })
}

impl Admitted {
    #[inline(always)]
    fn covers(&self, net: NetId, header: &Header, server: &Address, port: u16) -> bool {
        self.client == header.source
            && self.server == *server
            && self.net == net
            && self.port == u32::from(port)
            && self.time_ns == now_ns()
    }

    #[inline(always)]
    fn set(&mut self, net: NetId, header: &Header, server: &Address, port: u16) {
        self.time_ns = now_ns();
        self.net = net;
        self.port = port.into();
        self.client = header.source;
        self.server = *server;
    }
}

impl Keys {
    #[inline(always)]
    fn set_rule(&mut self, net: NetId, header: &Header, port: u16) {
        self.rule.bits = RuleKey::BITS;
        self.rule.net = net;
        self.rule.protocol = match header.protocol {
            protocol::ICMPV6 => protocol::ICMP,
            other => other,
        };
        self.rule.port = port.to_be_bytes();
    }

    #[inline(always)]
    fn identity(&mut self, net: NetId, address: &Address) -> Identity {
        self.endpoint.net = net;
        self.endpoint.address = *address;
        let found = IDENTITIES.get_ptr(&self.endpoint);
        // SAFETY: the pointer came from the map during this run.
        found.map_or(Identity::ANY, |identity| unsafe { *identity })
    }

    #[inline(always)]
    fn has_rule(&self) -> bool {
        RULES.get(trie_key(&self.rule)).is_some()
    }

    /// As [`Self::has_rule`], and notes the time of a packet that `opens` a connection.
    #[inline(always)]
    fn use_rule(&self, opens: bool) -> bool {
        let map = core::ptr::from_ref(&RULES).cast_mut().cast();
        // SAFETY: the key has the map's size. aya has no lookup in a trie that allows a write.
        let used = unsafe { bpf_map_lookup_elem(map, (&raw const self.rule).cast()) };
        // SAFETY: the pointer came from the map during this run; one aligned word.
        let Some(used) = (unsafe { used.cast::<u32>().as_mut() }) else {
            return false;
        };
        if opens {
            #[expect(clippy::cast_possible_truncation, reason = "146 years fit")]
            let now = (now_ns() >> RuleKey::TIME_SHIFT) as u32;
            // Most packets leave the cache line shared.
            if *used != now {
                *used = now;
            }
        }
        true
    }

    /// An ephemeral port takes replies from any port, as TFTP needs.
    #[inline(always)]
    fn set_reply(&mut self, net: NetId, address: &Address, own: u16, other: u16) {
        self.reply.net = net;
        self.reply.address = *address;
        self.reply.port = own.into();
        if own < ReplyKey::FIRST_EPHEMERAL {
            self.reply.port |= u32::from(other) << 16;
        }
    }

    /// The recent entry of this port of the receiver with the client of `rule`.
    #[inline(always)]
    fn exchange(
        &mut self,
        header: &Header,
        receiver: &Address,
        port: u16,
    ) -> Option<&'static mut u64> {
        self.set_reply(self.rule.net, receiver, port, header.source_port);
        self.reply.peer = self.rule.client;
        self.recent()
    }

    /// The time in the entry of `reply`, unless that has expired.
    #[inline(always)]
    fn recent(&self) -> Option<&'static mut u64> {
        // SAFETY: the pointer came from the map during this run; one aligned word.
        let sent = unsafe { &mut *REPLIES.get_ptr_mut(&self.reply)? };
        (now_ns() < *sent + ReplyKey::TIMEOUT_NS).then_some(sent)
    }

    /// Renews the `known` entry of `reply`, which keeps its side, or makes one.
    #[inline(always)]
    fn note_datagram(&mut self, known: Option<&mut u64>, served: u64) {
        let now = now_ns() & !ReplyKey::SERVED;
        if let Some(entry) = known {
            // Most packets leave the cache line shared.
            if *entry & !ReplyKey::SERVED != now {
                *entry = now | *entry & ReplyKey::SERVED;
            }
        } else {
            self.count.last_ns = now | served;
            // The map is an LRU map, and has room.
            let _ = REPLIES.insert(&self.reply, &self.count.last_ns, BPF_ANY.into());
        }
    }

    /// Counts the packet of `rule` for the two sides in `denial`; returns whether it passes.
    #[inline(always)]
    fn deny(&mut self, is_audit: bool) -> bool {
        self.denial.net = self.rule.net;
        self.denial.port = u16::from_be_bytes(self.rule.port);
        self.denial.protocol = self.rule.protocol;
        self.denial.is_audit = is_audit.into();
        let now = now_ns();
        if let Some(counter) = DENIALS.get_ptr_mut(&self.denial) {
            // SAFETY: the pointer came from the map during this run.
            let counter = unsafe { &mut *counter };
            counter.last_ns = now;
            // SAFETY: an aligned word of a map value.
            unsafe { atomic::add_u64(&raw mut counter.count, 1) };
        } else if self.take_quota() {
            self.count.count = 1;
            self.count.first_ns = now;
            self.count.last_ns = now;
            // If another CPU has made the entry meanwhile, one packet is not counted.
            let _ = DENIALS.insert(&self.denial, &self.count, BPF_NOEXIST.into());
        }
        is_audit
    }

    /// Whether the policy that has judged `denial` may have another entry.
    #[inline(always)]
    fn take_quota(&mut self) -> bool {
        // The other fields stay zero.
        self.quota.net = DenialKey::QUOTA_NET;
        self.quota.client = self.denial.server;
        if self.denial.server.is(&Identity::ANY) {
            self.quota.client = self.denial.client;
        }
        let Some(counter) = DENIALS.get_ptr_mut(&self.quota) else {
            self.count.count = 1;
            let _ = DENIALS.insert(&self.quota, &self.count, BPF_NOEXIST.into());
            return true;
        };
        // SAFETY: the pointer came from the map during this run.
        let counter = unsafe { &mut *counter };
        // SAFETY: an aligned word of a map value.
        unsafe { atomic::add_u64(&raw mut counter.count, 1) };
        counter.count <= DenialKey::QUOTA
    }
}

/// A key of `abi` that begins with its prefix length, as aya's type. That one is packed, and its
/// fields would be written byte by byte.
#[inline(always)]
fn trie_key<T, const WORDS: usize>(key: &T) -> &Key<[u32; WORDS]> {
    const { assert!(size_of::<T>() == size_of::<Key<[u32; WORDS]>>()) };
    // SAFETY: the sizes are equal, the keys of `abi` have no padding, and `Key` consists of integers
    // and needs no alignment.
    unsafe { &*core::ptr::from_ref(key).cast() }
}
