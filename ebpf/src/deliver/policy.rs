//! Network policy, without connection tracking: a TCP connection to a task is judged by its SYN, a
//! datagram by itself. A client's identity follows from its source address, which callers have
//! authenticated. Tasks without a policy cost their callers one bit test.
#![expect(
    clippy::needless_borrows_for_generic_args,
    reason = "keys by value would be copied to the stack"
)]

use abi::{
    Address, DenialCount, DenialKey, EndpointKey, Header, Identity, NetId, PrefixKey, ReplyKey,
    RuleKey, endpoint, iface, protocol,
};
use aya_ebpf::{
    bindings::{BPF_ANY, BPF_NOEXIST},
    btf_maps::{HashMap, LpmTrie, LruHashMap, PerCpuArray, lpm_trie::Key},
    macros::btf_map,
};

use crate::{
    atomic,
    drops::now_ns,
    global::global,
    maps::{ADDRESSES, GROWS, slot},
};

#[btf_map]
static IDENTITIES: HashMap<EndpointKey, Identity, 262_144, GROWS> = HashMap::new();

/// Keys are [`RuleKey`]s. The value is unused.
#[btf_map]
static RULES: LpmTrie<[u32; 6], u32, 262_144> = LpmTrie::new();

/// Keys are [`PrefixKey`]s.
#[btf_map]
static PREFIXES: LpmTrie<[u32; 7], Identity, 262_144> = LpmTrie::new();

#[btf_map]
static REPLIES: LruHashMap<ReplyKey, u64, 16_384> = LruHashMap::new();

#[btf_map]
static DENIALS: LruHashMap<DenialKey, DenialCount, 8192> = LruHashMap::new();

#[btf_map]
static POLICY_KEYS: PerCpuArray<Keys, 1> = PerCpuArray::new();

/// Keys of the lookups for one packet: the stack has no room for them.
#[repr(C)]
#[derive(Clone, Copy)]
struct Keys {
    count: DenialCount,
    endpoint: EndpointKey,
    rule: RuleKey,
    prefix: PrefixKey,
    reply: ReplyKey,
    denial: DenialKey,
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

/// Lets replies to a task's datagram pass, if the task has a policy.
#[inline(always)]
pub(crate) fn expect_replies(net: NetId, flags: u32, header: &Header) {
    if flags & iface::GUARDED != 0 && has_client_port(header, header.source_port) {
        note_request(net, header);
    }
}

global! {
    fn admits(net: NetId, flags: u8, header: &Header, server: &Address, port: u16) -> bool
        = admits_here as policy_admits;

    fn may_leave(flags: u32, header: &Header) -> bool = may_leave_here as policy_lets_leave;

    fn note_request(net: NetId, header: &Header) -> bool = note_request_here as policy_note_request;
}

#[inline(always)]
fn admits_here(net: NetId, flags: u8, header: &Header, server: &Address, port: u16) -> bool {
    if header.is_icmp_answer() {
        return true;
    }
    let Ok(keys) = slot(&POLICY_KEYS) else {
        return false;
    };
    keys.set_rule(net, header, port);
    keys.rule.client = keys.identity(net, &header.source);
    if has_client_port(header, port) && keys.is_reply(server, port) {
        return true;
    }
    keys.rule.server = keys.identity(net, server);
    let is_known = !keys.rule.client.is(&Identity::ANY);
    if (is_known && keys.rule.client.is(&keys.rule.server)) || keys.has_rule() {
        return true;
    }
    keys.denial.client = keys.rule.client;
    keys.rule.client = Identity::ANY;
    if keys.has_rule() {
        return true;
    }
    keys.denial.server = keys.rule.server;
    keys.denial.address = Address::UNSPECIFIED;
    keys.deny(flags & endpoint::AUDIT != 0)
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
        if keys.has_rule() {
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
fn note_request_here(net: NetId, header: &Header) -> bool {
    let Ok(keys) = slot(&POLICY_KEYS) else {
        return false;
    };
    keys.reply.peer = keys.identity(net, &header.destination);
    if keys.reply.peer.is(&Identity::ANY) {
        return false;
    }
    keys.reply.net = net;
    keys.reply.address = header.source;
    keys.reply.port = header.source_port.into();
    keys.count.last_ns = now_ns();
    let Some(sent) = REPLIES.get_ptr_mut(&keys.reply) else {
        let inserted = REPLIES.insert(&keys.reply, &keys.count.last_ns, BPF_ANY.into());
        return inserted.is_ok();
    };
    // SAFETY: the pointer came from the map during this run; one aligned word.
    unsafe { *sent = keys.count.last_ns };
    true
}

#[inline(always)]
const fn has_client_port(header: &Header, port: u16) -> bool {
    header.protocol == protocol::UDP && port >= ReplyKey::FIRST_PORT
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

    /// Whether the task has recently sent a datagram from this port to the client of `rule`.
    #[inline(always)]
    fn is_reply(&mut self, task: &Address, port: u16) -> bool {
        self.reply.net = self.rule.net;
        self.reply.address = *task;
        self.reply.port = port.into();
        self.reply.peer = self.rule.client;
        REPLIES.get_ptr(&self.reply).is_some_and(|sent| {
            // SAFETY: the pointer came from the map during this run; one aligned word.
            let sent = unsafe { *sent };
            now_ns() < sent + ReplyKey::TIMEOUT_NS
        })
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
        } else {
            self.count.count = 1;
            self.count.first_ns = now;
            self.count.last_ns = now;
            // If another CPU has made the entry meanwhile, one packet is not counted.
            let _ = DENIALS.insert(&self.denial, &self.count, BPF_NOEXIST.into());
        }
        is_audit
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
