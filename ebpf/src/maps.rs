//! The eBPF maps, in BTF format. Running nodes pin them by name, so the names must not change.
//!
//! Hash maps allocate their entries on demand. The LRU maps are preallocated, so the first packet
//! of a flow cannot fail for lack of memory. The sizes suit a small node;
//! netd changes them when it loads the object.
//!
//! On Linux 6.1 a program may use 64 maps, and two nearly do: a new per-CPU value has to share a slot.

use abi::{
    Address, Affinity, AffinityKey, Backend, DropCounter, DropReason, EncryptedNetwork, Endpoint,
    EndpointKey, ErrorCredit, Flow, FlowKey, FragmentKey, FragmentPorts, Header, Iface, Load,
    Locality, NetId, Netns, Network, Path, Probe, PublishedKey, Quote, Service, ServiceKey,
    Settings, SocketRole, SocketTranslation, SocketTranslations, Vtep,
};
use aya_ebpf::{
    bindings::BPF_F_NO_PREALLOC,
    btf_maps::{Array, HashMap, LruHashMap, PerCpuArray, RingBuf, SkStorage},
    macros::btf_map,
};

use crate::{
    encapsulation::OuterHeaders,
    flows::{Opening, Translation},
    recent::{self, RecentEndpoint, RecentIface, RecentPort},
    route::{CachedRoute, FibLookup},
    trace::PacketReason,
};

pub(crate) const GROWS: usize = BPF_F_NO_PREALLOC as usize;

#[btf_map]
pub(crate) static SETTINGS: Array<Settings, 1> = Array::new();

#[btf_map]
pub(crate) static IFACES: HashMap<u32, Iface, 8192, GROWS> = HashMap::new();

#[btf_map]
pub(crate) static NETWORKS: HashMap<NetId, Network, 8192, GROWS> = HashMap::new();

/// Networks whose packets to other nodes are encrypted.
#[btf_map]
pub(crate) static ENCRYPTED: HashMap<NetId, EncryptedNetwork, 8192, GROWS> = HashMap::new();

/// The nodes' addresses inside the encrypted underlay, by their numbers in `VTEPS`. `VTEP_IDS` has the
/// inverse entries.
#[btf_map]
pub(crate) static TUNNELS: HashMap<u32, Address, 4096, GROWS> = HashMap::new();

#[btf_map]
pub(crate) static ENDPOINTS: HashMap<EndpointKey, Endpoint, 262_144, GROWS> = HashMap::new();

/// Time of the last change of `IFACES`, `ENDPOINTS` or `PUBLISHED`, in nanoseconds of the monotonic
/// clock: see `recent`.
#[btf_map]
pub(crate) static CHANGED: Array<u64, 1> = Array::new();

#[btf_map]
pub(crate) static VTEPS: Array<Vtep, 4096> = Array::new();

#[btf_map]
pub(crate) static PATHS: Array<Path, 4096> = Array::new();

#[btf_map]
pub(crate) static VTEP_IDS: HashMap<Address, u32, 4096, GROWS> = HashMap::new();

/// The VTEP number of the last sender, indexed by the last octet of its underlay address; 0 for
/// none.
#[btf_map]
pub(crate) static SENDERS: Array<u32, 256> = Array::new();

#[btf_map]
pub(crate) static ADDRESSES: HashMap<Address, u32, 4096, GROWS> = HashMap::new();

#[btf_map]
pub(crate) static SERVICES: HashMap<ServiceKey, Service, 262_144, GROWS> = HashMap::new();

#[btf_map]
pub(crate) static PUBLISHED: HashMap<PublishedKey, Service, 262_144, GROWS> = HashMap::new();

#[btf_map]
pub(crate) static CURSORS: HashMap<u32, u32, 524_288, GROWS> = HashMap::new();

#[btf_map]
pub(crate) static PICKS: Array<u32, 1_048_576, { aya_ebpf::bindings::BPF_F_MMAPABLE as usize }> =
    Array::new();

#[btf_map]
pub(crate) static BACKENDS: HashMap<u32, Backend, 1_048_576, GROWS> = HashMap::new();

#[btf_map]
pub(crate) static LOADS: HashMap<u32, Load, 1_048_576, GROWS> = HashMap::new();

#[btf_map]
pub(crate) static FLOWS: HashMap<FlowKey, Flow, 65_536, GROWS> = HashMap::new();

#[btf_map]
pub(crate) static EMBRYOS: LruHashMap<FlowKey, Flow, 16_384> = LruHashMap::new();

#[btf_map]
pub(crate) static FRAGMENTS: LruHashMap<FragmentKey, FragmentPorts, 4096> = LruHashMap::new();

/// Session affinity. An LRU map: if there are more clients than entries, the oldest lose their
/// affinity.
#[btf_map]
pub(crate) static AFFINITIES: LruHashMap<AffinityKey, Affinity, 65_536> = LruHashMap::new();

/// Backends per destination address, for `lblc` and `lblcr`.
#[btf_map]
pub(crate) static LOCALITIES: LruHashMap<AffinityKey, Locality, 4096> = LruHashMap::new();

#[btf_map]
pub(crate) static NETNS: HashMap<u64, Netns, 16_384, GROWS> = HashMap::new();

#[btf_map]
pub(crate) static CONNECTED: SkStorage<SocketTranslation> = SkStorage::new();

#[btf_map]
pub(crate) static UNCONNECTED: SkStorage<SocketTranslations> = SkStorage::new();

/// Only few sockets have one.
#[btf_map]
pub(crate) static ROLES: SkStorage<SocketRole> = SkStorage::new();

#[btf_map]
pub(crate) static DROPS: PerCpuArray<DropCounter, { DropReason::EARLY as usize }> =
    PerCpuArray::new();

#[btf_map]
/// Entries are `abi::DropSample`; libbpf wants a ring buffer to have no value type.
pub(crate) static SAMPLES: RingBuf<(), 65_536> = RingBuf::new();

#[btf_map]
pub(crate) static PROBE: Array<Probe, 1> = Array::new();

/// Entries are `abi::TraceRecord`.
#[btf_map]
pub(crate) static SIGHTINGS: RingBuf<(), 65_536> = RingBuf::new();

#[btf_map]
pub(crate) static ERRORS: PerCpuArray<ErrorCredit, 1> = PerCpuArray::new();

/// Whether the kernel rejects `BPF_F_IPV6`: see `skb::Skb::replace_in_pseudo_header`.
#[btf_map]
pub(crate) static REFUSES_IPV6: Array<u32, 1> = Array::new();

/// End of the period in which direct connections may be translated, nanoseconds of the coarse
/// monotonic clock; see `direct`.
#[btf_map]
pub(crate) static DIRECT_UNTIL: Array<u64, 1> = Array::new();

// Per-CPU slots, for values that do not fit on the stack. They also reduce the verifier's states: a
// value read back from a map is an unknown number.

#[btf_map]
pub(crate) static HEADER: PerCpuArray<Header, 1> = PerCpuArray::new();

#[btf_map]
pub(crate) static OPENING: PerCpuArray<Opening, 1> = PerCpuArray::new();

#[btf_map]
pub(crate) static TRANSLATION: PerCpuArray<Translation, 1> = PerCpuArray::new();

/// Flow entries outside of their maps.
#[derive(Clone, Copy)]
pub(crate) enum FlowSlot {
    /// The fast path's copy, without counters.
    Settled,
    New,
}

#[btf_map]
static FLOW_COPIES: PerCpuArray<Flow, 2> = PerCpuArray::new();

impl FlowSlot {
    #[inline(always)]
    pub(crate) fn get(self) -> Result<&'static mut Flow, DropReason> {
        slot_at(&FLOW_COPIES, self as u32)
    }
}

/// Keys of flows, which may be in use at the same time.
#[derive(Clone, Copy)]
pub(crate) enum KeySlot {
    Kept,
    Passed,
    Opposite,
    Opened,
    Arrived,
    Quoted,
    Asked,
}

/// One map for all of them: Linux 6.1 allows a program 64.
#[btf_map]
static KEYS: PerCpuArray<FlowKey, 7> = PerCpuArray::new();

impl KeySlot {
    #[inline(always)]
    pub(crate) fn get(self) -> Result<&'static mut FlowKey, DropReason> {
        slot_at(&KEYS, self as u32)
    }
}

/// The values that only fragments and errors need.
#[repr(C)]
pub(crate) struct Rare {
    pub(crate) fragment: FragmentKey,
    /// The packet that an ICMP error quotes.
    pub(crate) quote: Quote,
    /// The start of the packet that is being answered with an ICMP error.
    pub(crate) answered: [u32; 14],
}

#[btf_map]
pub(crate) static RARE: PerCpuArray<Rare, 1> = PerCpuArray::new();

#[btf_map]
pub(crate) static ROUTE: PerCpuArray<FibLookup, 1> = PerCpuArray::new();

/// Cache of `ENDPOINTS`, indexed by a hash of network and address.
#[btf_map]
pub(crate) static RECENT_ENDPOINTS: PerCpuArray<RecentEndpoint, { recent::ENDPOINTS as usize }> =
    PerCpuArray::new();

/// Cache of `IFACES`, indexed by the low bits of the ifindex.
#[btf_map]
pub(crate) static RECENT_IFACES: PerCpuArray<RecentIface, { recent::INTERFACES as usize }> =
    PerCpuArray::new();

/// Cache of `PUBLISHED`, indexed by the low octet of the port.
#[btf_map]
pub(crate) static RECENT_PORTS: PerCpuArray<RecentPort, { recent::PORTS as usize }> =
    PerCpuArray::new();

/// Cached routes, indexed by a hash of the destination.
#[btf_map]
pub(crate) static WAYS: PerCpuArray<CachedRoute, 256> = PerCpuArray::new();

#[btf_map]
pub(crate) static OUTER: PerCpuArray<OuterHeaders, 1> = PerCpuArray::new();

/// A node as it is inside the encrypted underlay.
#[btf_map]
pub(crate) static INSIDE: PerCpuArray<Vtep, 1> = PerCpuArray::new();

#[btf_map]
pub(crate) static NOTE: PerCpuArray<PacketReason, 1> = PerCpuArray::new();

/// This CPU's slot of a map with one entry.
#[inline(always)]
pub(crate) fn slot<T>(map: &PerCpuArray<T, 1>) -> Result<&'static mut T, DropReason> {
    slot_at(map, 0)
}

#[inline(always)]
fn slot_at<T, const N: usize>(
    map: &PerCpuArray<T, N>,
    index: u32,
) -> Result<&'static mut T, DropReason> {
    let slot = map.get_ptr_mut(index).ok_or(DropReason::NotReady)?;
    // SAFETY: a per-CPU array's slot outlives the program, and no other program that uses it runs
    // on this CPU in between: packet programs run with softirqs disabled and do not interrupt each
    // other, and the socket hooks, which they may interrupt, use no slots. Each caller asks once
    // per run, or no longer uses the earlier reference.
    Ok(unsafe { &mut *slot })
}
