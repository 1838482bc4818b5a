//! Contents of the eBPF maps as values.
//!
//! They refer to interfaces by name, since indexes are assigned on creation and change when an
//! interface is recreated.

mod previous;

use std::collections::{BTreeMap, BTreeSet};

use abi::{
    Address, Algorithm, AllowedKey, Backend, EncryptedNetwork, Endpoint, EndpointKey, Identity,
    Iface, NetId, Netns, Network, PrefixKey, PublishedKey, RuleKey, ServiceKey, Settings, Vtep,
};

use crate::backend_table::BackendTable;
use crate::names::LinkName;

pub(crate) use previous::PreviousTables;

/// Usage of one eBPF map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MapUsage {
    /// The map's name, lowercase.
    pub name: &'static str,
    /// Entries.
    pub used: u64,
    /// Maximum number of entries.
    pub capacity: u64,
}

/// Contents of the maps, except flows and counters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tables {
    /// Linked to the VXLAN device.
    pub(crate) settings: Option<Linked<Settings>>,
    pub(crate) masquerade: abi::PortRange,
    /// By node number, linked to the uplink; 0 is this node.
    pub(crate) vteps: BTreeMap<u32, Linked<Vtep>>,
    pub(crate) networks: BTreeMap<NetId, Network>,
    pub(crate) encrypted: BTreeMap<NetId, EncryptedNetwork>,
    /// The nodes' addresses inside the encrypted underlay, by node number.
    pub(crate) tunnels: BTreeMap<u32, Address>,
    /// By namespace cookie.
    pub(crate) netns: BTreeMap<u64, Netns>,
    pub(crate) ifaces: BTreeMap<LinkRef, Iface>,
    /// The node's own addresses with their interfaces.
    pub(crate) addresses: BTreeMap<Address, LinkRef>,
    pub(crate) endpoints: BTreeMap<EndpointKey, Linked<Endpoint>>,
    pub(crate) backends: BTreeMap<u32, Backend>,
    pub(crate) frontends: BTreeMap<FrontendKey, Balancer>,
    /// The allowed clients of restricted published ports.
    pub(crate) allowed: BTreeSet<AllowedKey>,
    pub(crate) identities: BTreeMap<EndpointKey, Identity>,
    pub(crate) rules: BTreeSet<RuleKey>,
    /// The outside prefixes in rules.
    pub(crate) prefixes: BTreeMap<PrefixKey, Identity>,
    /// Services with a round robin cursor, whose value the eBPF programs maintain.
    pub(crate) cursors: BTreeSet<u32>,
    /// Backends with load counters, which the eBPF programs maintain.
    pub(crate) loads: BTreeSet<u32>,
}

impl Tables {
    /// The device of the encrypted underlay, if the programs use it.
    pub(crate) fn encrypted_device(&self) -> Option<&LinkRef> {
        self.vteps.get(&0)?.link.as_ref()
    }

    /// Addresses of the nodes by number.
    pub(crate) fn numbers(&self) -> BTreeMap<u32, Address> {
        let address = |(number, vtep): (&u32, &Linked<Vtep>)| (*number, vtep.value.address);
        self.vteps.iter().map(address).collect()
    }
}

/// A map value with a reference to an interface; the index in `value` is 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Linked<T> {
    pub(crate) link: Option<LinkRef>,
    pub(crate) value: T,
}

/// Reference to an interface of the node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LinkRef {
    Named(LinkName),
    /// A dangling reference: the interface with this index no longer exists.
    Gone(u32),
}

/// Key of the `services` or the `published` map.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum FrontendKey {
    Service(ServiceKey),
    Published(PublishedKey),
}

/// Load balancing of a frontend, independent of where its backend table is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Balancer {
    /// The service's number.
    pub(crate) service: u32,
    pub(crate) algorithm: Algorithm,
    /// Bits of [`abi::service_flag`].
    pub(crate) flags: u32,
    /// Session affinity in seconds after a client's last new flow; 0 for none.
    pub(crate) affinity_seconds: u32,
    /// The backend table for new flows.
    pub(crate) backend_table: BackendTable,
}

impl Balancer {
    /// The backends in the table, possibly with duplicates.
    pub(crate) fn backends(&self) -> impl Iterator<Item = u32> {
        let step = if self.algorithm.uses_load() { 2 } else { 1 };
        self.backend_table.iter().step_by(step).copied()
    }
}

/// Location of a frontend's backend table, and its generation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TableLocation {
    /// Offset in the shared array; unused for tables stored inline.
    pub(crate) offset: u32,
    pub(crate) length: u32,
    pub(crate) generation: u32,
    /// Offset of the previous table.
    pub(crate) previous_offset: u32,
    /// Length of the previous table; 0 if there is none.
    pub(crate) previous_length: u32,
}

impl TableLocation {
    /// The location stored in a frontend's value.
    pub(crate) const fn of(service: &abi::Service) -> Self {
        Self {
            offset: service.table_offset,
            length: service.table_length,
            generation: service.generation,
            previous_offset: service.previous_offset,
            previous_length: service.previous_length,
        }
    }

    /// The range in the shared array; empty for tables stored inline.
    pub(crate) fn range(self) -> std::ops::Range<u32> {
        if self.length <= abi::Service::INLINE {
            return 0..0;
        }
        self.offset..self.offset.saturating_add(self.length)
    }

    /// The range of the previous table.
    pub(crate) fn previous_range(self) -> std::ops::Range<u32> {
        self.previous_offset..self.previous_offset.saturating_add(self.previous_length)
    }
}

/// Map values that contain an interface index.
pub(crate) trait HasIfindex: Copy {
    fn ifindex(&self) -> u32;
    fn with_ifindex(self, ifindex: u32) -> Self;
}

impl HasIfindex for Settings {
    fn ifindex(&self) -> u32 {
        self.vxlan_ifindex
    }

    fn with_ifindex(self, ifindex: u32) -> Self {
        Self {
            vxlan_ifindex: ifindex,
            ..self
        }
    }
}

impl HasIfindex for Vtep {
    fn ifindex(&self) -> u32 {
        self.ifindex
    }

    fn with_ifindex(self, ifindex: u32) -> Self {
        Self { ifindex, ..self }
    }
}

impl HasIfindex for Endpoint {
    fn ifindex(&self) -> u32 {
        self.ifindex
    }

    fn with_ifindex(self, ifindex: u32) -> Self {
        Self { ifindex, ..self }
    }
}
