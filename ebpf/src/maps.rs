//! The eBPF maps, in BTF format. Running nodes pin them by name, so the names must not change.
//!
//! Hash maps allocate their entries on demand. The LRU maps are preallocated, so the first packet
//! of a flow cannot fail for lack of memory. The sizes suit a small node;
//! netd changes them when it loads the object.
//!
//! On Linux 6.1 a program may use 64 maps, so a new per-CPU value belongs in [`slots`].

mod slots;
mod swapped;

use core::{ffi::c_void, ptr::NonNull};

use abi::{
    Address, Affinity, AffinityKey, Backend, DropCounter, DropReason, EncryptedNetwork, Endpoint,
    EndpointKey, Flow, FlowKey, FragmentKey, FragmentPorts, Iface, Load, Locality, NetId, Netns,
    Network, Path, Probe, PublishedKey, Service, ServiceKey, Settings, SocketRole,
    SocketTranslation, SocketTranslations, Vtep,
};
use aya_ebpf::{
    bindings::{BPF_F_INNER_MAP, BPF_F_MMAPABLE, BPF_F_NO_PREALLOC},
    btf_maps::{Array, HashMap, LruHashMap, PerCpuArray, RingBuf, SkStorage},
    helpers::generated::bpf_map_lookup_elem,
    macros::btf_map,
};

pub(crate) use self::slots::*;
pub(crate) use self::swapped::{Swapped, swapped};
use crate::{
    recent::{self, RecentEndpoint, RecentIface, RecentPort},
    route::CachedRoute,
};

pub(crate) const GROWS: usize = BPF_F_NO_PREALLOC as usize;
/// Without the first flag, all arrays in an outer map need the same length.
const RESIZABLE: usize = (BPF_F_INNER_MAP | BPF_F_MMAPABLE) as usize;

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

swapped! {
    pub(crate) ENDPOINTS / ENDPOINTS_OUTER: HashMap<EndpointKey, Endpoint; 262_144, GROWS>;
    pub(crate) SERVICES / SERVICES_OUTER: HashMap<ServiceKey, Service; 262_144, GROWS>;
    pub(crate) PUBLISHED / PUBLISHED_OUTER: HashMap<PublishedKey, Service; 262_144, GROWS>;
    pub(crate) CURSORS / CURSORS_OUTER: HashMap<u32, u32; 524_288, GROWS>;
    pub(crate) PICKS / PICKS_OUTER: Array<u32; 1_048_576, RESIZABLE>;
    pub(crate) BACKENDS / BACKENDS_OUTER: HashMap<u32, Backend; 1_048_576, GROWS>;
    pub(crate) LOADS / LOADS_OUTER: HashMap<u32, Load; 1_048_576, GROWS>;
    /// Session affinity. An LRU map: if there are more clients than entries, the oldest lose their
    /// affinity.
    pub(crate) AFFINITIES / AFFINITIES_OUTER: LruHashMap<AffinityKey, Affinity; 65_536, 0>;
}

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
pub(crate) static FLOWS: HashMap<FlowKey, Flow, 65_536, GROWS> = HashMap::new();

#[btf_map]
pub(crate) static EMBRYOS: LruHashMap<FlowKey, Flow, 16_384> = LruHashMap::new();

#[btf_map]
pub(crate) static FRAGMENTS: LruHashMap<FragmentKey, FragmentPorts, 4096> = LruHashMap::new();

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

/// Whether the kernel rejects `BPF_F_IPV6`: see `skb::Skb::replace_in_pseudo_header`.
#[btf_map]
pub(crate) static REFUSES_IPV6: Array<u32, 1> = Array::new();

/// End of the period in which direct connections may be translated, nanoseconds of the coarse
/// monotonic clock; see `direct`.
#[btf_map]
pub(crate) static DIRECT_UNTIL: Array<u64, 1> = Array::new();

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

/// A key on the stack would cost three more instructions for each look-up.
static FIRST: u32 = 0;

/// Looks up the first entry of any kind of array.
#[inline(always)]
fn first_entry<M>(map: &M) -> Option<NonNull<c_void>> {
    let (map, key) = (core::ptr::from_ref(map), &raw const FIRST);
    // SAFETY: the key has the size of an array's. The verifier refuses a pointer that is no map.
    NonNull::new(unsafe { bpf_map_lookup_elem(map.cast_mut().cast(), key.cast()) })
}

/// The first entry of an array.
#[inline(always)]
pub(crate) fn first<T, const N: usize>(map: &Array<T, N>) -> Option<&'static T> {
    // SAFETY: the entries of an array outlive the program, and have this type.
    first_entry(map).map(|entry| unsafe { entry.cast().as_ref() })
}
