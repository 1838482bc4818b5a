//! Per-CPU caches of endpoints, interfaces and published ports.
//!
//! For a packet of an established connection, a hash lookup costs about as much as all other
//! processing. Entries are valid until an interface, endpoint or published port changes.

use abi::{Address, Endpoint, Header, Iface, NetId, Settings};

use crate::{
    deliver, flows,
    maps::{CHANGED, IFACES, RECENT_ENDPOINTS, RECENT_IFACES, RECENT_PORTS, first},
    mesh,
};

/// Size of the endpoint cache; a power of two, as the next ones.
pub(crate) const ENDPOINTS: u32 = 256;
/// Size of the interface cache.
pub(crate) const INTERFACES: u32 = 64;
/// Size of the port cache.
pub(crate) const PORTS: u32 = 256;

/// Cached endpoint, valid in its [`epoch`].
#[repr(C)]
#[derive(Clone, Copy)]
pub(crate) struct RecentEndpoint {
    epoch: u64,
    address: Address,
    net: NetId,
    endpoint: Endpoint,
}

/// Cached interface, valid in its [`epoch`].
#[repr(C)]
#[derive(Clone, Copy)]
pub(crate) struct RecentIface {
    epoch: u64,
    ifindex: u32,
    iface: Iface,
}

/// Cached lookup of a port on the wildcard address, valid in its [`epoch`].
#[repr(C)]
#[derive(Clone, Copy)]
pub(crate) struct RecentPort {
    epoch: u64,
    /// Port, protocol and family.
    port: u32,
    is_published: u32,
}

/// Version of the cached data. Changes with every update by user space, and at least every 2.6
/// seconds, in case netd was killed before it announced an update. Both parts only increase, and so
/// does the sum. Read it before the map, so that a concurrent update invalidates the entry.
#[inline(always)]
pub(crate) fn epoch() -> Option<u64> {
    Some(first(&CHANGED)? + (flows::ticks() >> 8))
}

/// As [`deliver::endpoint`], with a cache, for packet programs only: socket hooks may be
/// interrupted. The result is valid until the next call.
#[inline(always)]
pub(crate) fn endpoint(net: NetId, address: &Address) -> Option<&'static Endpoint> {
    endpoint_in(epoch()?, net, address)
}

/// As [`endpoint`], for a caller that has read the [`epoch`] in this run.
#[inline(always)]
pub(crate) fn endpoint_in(epoch: u64, net: NetId, address: &Address) -> Option<&'static Endpoint> {
    let [.., a, b] = address.words[3].to_ne_bytes();
    let place = (u32::from(a ^ b) ^ net.0) & (ENDPOINTS - 1);
    // SAFETY: a per-CPU array's slot outlives the program, and packets' programs do not interrupt each
    // other.
    let recent = unsafe { &mut *RECENT_ENDPOINTS.get_ptr_mut(place)? };
    let is_known = recent.epoch == epoch && recent.net == net && recent.address == *address;
    (is_known || recent.look_up(epoch, net, address)).then_some(&recent.endpoint)
}

impl RecentEndpoint {
    #[inline(never)]
    fn look_up(&mut self, epoch: u64, net: NetId, address: &Address) -> bool {
        let Some(endpoint) = deliver::endpoint(net, address) else {
            return false;
        };
        self.endpoint = endpoint;
        self.epoch = epoch;
        self.net = net;
        self.address = *address;
        true
    }
}

/// The attachment of an interface. The result is valid until the next call.
#[inline(always)]
pub(crate) fn iface(epoch: u64, ifindex: u32) -> Option<&'static Iface> {
    let place = ifindex & (INTERFACES - 1);
    // SAFETY: as in `endpoint`.
    let recent = unsafe { &mut *RECENT_IFACES.get_ptr_mut(place)? };
    let is_known = recent.epoch == epoch && recent.ifindex == ifindex;
    (is_known || recent.look_up(epoch, ifindex)).then_some(&recent.iface)
}

impl RecentIface {
    #[inline(never)]
    fn look_up(&mut self, epoch: u64, ifindex: u32) -> bool {
        let Some(iface) = IFACES.get_ptr(ifindex) else {
            return false;
        };
        // SAFETY: the pointer came from the map during this run; a value that is replaced meanwhile is read
        // as either.
        self.iface = unsafe { *iface };
        self.epoch = epoch;
        self.ifindex = ifindex;
        true
    }
}

/// Whether the destination port may be published. Most packets from outside are for the node
/// itself.
#[inline(always)]
pub(crate) fn is_published(settings: &Settings, header: &Header) -> bool {
    if settings.addressed_ports != 0 {
        return mesh::published(settings, header).is_some();
    }
    let port = u32::from(header.destination_port);
    let recent = RECENT_PORTS.get_ptr_mut(port & (PORTS - 1));
    let (Some(recent), Some(epoch)) = (recent, epoch()) else {
        return true;
    };
    // SAFETY: as in `endpoint`.
    let recent = unsafe { &mut *recent };
    let port = port | u32::from(header.protocol) << 16 | (header.family as u32) << 24;
    if recent.epoch != epoch || recent.port != port {
        recent.is_published = mesh::published(settings, header).is_some().into();
        recent.epoch = epoch;
        recent.port = port;
    }
    recent.is_published != 0
}
