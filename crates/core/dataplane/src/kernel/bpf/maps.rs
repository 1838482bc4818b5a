//! The pinned maps.

use std::os::fd::OwnedFd;
use std::sync::{Arc, OnceLock};

use abi::{DropCounter, DropReason};

use super::pins::Pins;
use super::sys;
use super::table::{CpuTable, Plain, Table, TableError};

/// The pinned maps that the programs use directly, by their names in the object. [`super::swapped`] has the others.
pub(super) const PINNED: [&str; 39] = [
    "ADDRESSES",
    "ALLOWED",
    "CHANGED",
    "CONNECTED",
    "DROPS",
    "EMBRYOS",
    "ENCRYPTED",
    "FIREWALL",
    "FLOWS",
    "FRAGMENTS",
    "IFACES",
    "INQUIRIES",
    "LATER_DROPS",
    "LEASES",
    "LOCALITIES",
    "MASQUERADE",
    "MASQUERADED",
    "NEIGHBOURS",
    "NETNS",
    "NETWORKS",
    "PATHS",
    "PREFIXES",
    "PRESENCE",
    "PROBE",
    "REFUSALS",
    "ROLES",
    "ROUTE_MTUS",
    "RULES",
    "SAMPLES",
    "SETTINGS",
    "SHARES",
    "SIGHTINGS",
    "SINKS",
    "SUBNETS",
    "TRAFFIC",
    "TUNNELS",
    "UNCONNECTED",
    "VTEPS",
    "VTEP_IDS",
];

/// Every map.
#[derive(Debug)]
pub(crate) struct Maps {
    pub(crate) settings: Table<u32, abi::Settings>,
    pub(crate) ifaces: Table<u32, abi::Iface>,
    /// Translated destinations of connected sockets, in socket-local storage.
    pub(crate) connected: OwnedFd,
    /// Namespace cookie to namespace.
    pub(crate) netns: Table<u64, abi::Netns>,
    pub(crate) networks: Table<abi::NetId, abi::Network>,
    pub(crate) encrypted: Table<abi::NetId, abi::EncryptedNetwork>,
    /// The nodes' addresses inside the encrypted underlay.
    pub(crate) tunnels: Table<u32, abi::Address>,
    pub(crate) endpoints: Table<abi::EndpointKey, abi::Endpoint>,
    /// Time of the last change of `ifaces`, `endpoints` or `published`, in nanoseconds of the
    /// monotonic clock.
    pub(crate) changed: Table<u32, u64>,
    pub(crate) vteps: Table<u32, abi::Vtep>,
    pub(crate) vtep_ids: Table<abi::Address, u32>,
    pub(crate) addresses: Table<abi::Address, u32>,
    pub(crate) services: Table<abi::ServiceKey, abi::Service>,
    pub(crate) published: Table<abi::PublishedKey, abi::Service>,
    pub(crate) cursors: Table<u32, u32>,
    pub(crate) backend_tables: Table<u32, u32>,
    pub(crate) backends: Table<u32, abi::Backend>,
    pub(crate) loads: Table<u32, abi::Load>,
    pub(crate) localities: Table<abi::AffinityKey, abi::Locality>,
    pub(crate) flows: Table<abi::FlowKey, abi::Flow>,
    pub(crate) embryos: Table<abi::FlowKey, abi::Flow>,
    pub(crate) presence: Table<u32, u32>,
    pub(super) shares: Table<u32, i32>,
    pub(crate) drops: CpuTable<DropCounter>,
    /// Counters of the drop reasons that do not fit into `drops`.
    pub(crate) later_drops: CpuTable<DropCounter>,
    /// Clients allowed to connect to published ports; the values are unused.
    pub(crate) allowed: Table<abi::AllowedKey, u32>,
    pub(crate) identities: Table<abi::EndpointKey, abi::Identity>,
    /// Rules of the network policy; the values are unused.
    pub(crate) rules: Table<abi::RuleKey, u32>,
    pub(crate) prefixes: Table<abi::PrefixKey, abi::Identity>,
    /// Empty until a task of this node has a policy.
    pub(crate) denials: OnceLock<Table<abi::DenialKey, abi::DenialCount>>,
    pub(crate) traffic: Table<abi::TrafficKey, abi::TrafficCount>,
    pub(crate) masquerade: Table<u32, abi::PortRange>,
    pub(crate) masqueraded: Table<abi::NatKey, abi::NatEntry>,
    pub(crate) members: Table<abi::MemberKey, abi::Member>,
    pub(crate) routing: Arc<RoutingMaps>,
    pub(crate) firewall: Arc<FirewallMaps>,
    /// Filter for packets to trace.
    pub(crate) probe: Table<u32, abi::Probe>,
    /// The program that adds to `loads` on behalf of user space.
    pub(super) correct: OwnedFd,
}

/// The maps that follow the host's neighbours and routes, outside of any pass.
#[derive(Debug)]
pub(crate) struct RoutingMaps {
    pub(crate) neighbours: Table<u32, abi::Neighbour>,
    pub(crate) subnets: Table<abi::SubnetKey, abi::Subnet>,
    pub(crate) leases: Table<abi::LeaseKey, abi::Lease>,
    pub(crate) paths: Table<u32, abi::Path>,
    /// By prefix length, interface index × 2 (+ 1 for IPv4) and destination.
    pub(crate) route_mtus: Table<[u32; 6], u32>,
}

/// The maps through which the programs ask the host's firewall.
#[derive(Debug)]
pub(crate) struct FirewallMaps {
    pub(crate) state: Table<u32, abi::FirewallState>,
    pub(crate) refusals: Table<abi::RefusalKey, abi::Refusals>,
    /// Written with the descriptors of the sockets.
    pub(super) sinks: Table<u32, i32>,
}

impl Maps {
    pub(super) fn open(pins: &Pins, correct: OwnedFd) -> Result<Self, TableError> {
        let maps = Self {
            settings: table(pins, "SETTINGS")?,
            ifaces: table(pins, "IFACES")?,
            connected: open(pins, "CONNECTED")?,
            netns: table(pins, "NETNS")?,
            networks: table(pins, "NETWORKS")?,
            encrypted: table(pins, "ENCRYPTED")?,
            tunnels: table(pins, "TUNNELS")?,
            endpoints: table(pins, "ENDPOINTS")?,
            changed: table(pins, "CHANGED")?,
            vteps: table(pins, "VTEPS")?,
            vtep_ids: table(pins, "VTEP_IDS")?,
            addresses: table(pins, "ADDRESSES")?,
            services: table(pins, "SERVICES")?,
            published: table(pins, "PUBLISHED")?,
            cursors: table(pins, "CURSORS")?,
            backend_tables: table(pins, "PICKS")?,
            backends: table(pins, "BACKENDS")?,
            loads: table(pins, "LOADS")?,
            localities: table(pins, "LOCALITIES")?,
            flows: table(pins, "FLOWS")?,
            embryos: table(pins, "EMBRYOS")?,
            presence: table(pins, "PRESENCE")?,
            shares: table(pins, "SHARES")?,
            drops: CpuTable::new("DROPS", open(pins, "DROPS")?)?,
            later_drops: CpuTable::new("LATER_DROPS", open(pins, "LATER_DROPS")?)?,
            allowed: table(pins, "ALLOWED")?,
            identities: table(pins, "IDENTITIES")?,
            rules: table(pins, "RULES")?,
            prefixes: table(pins, "PREFIXES")?,
            denials: OnceLock::new(),
            traffic: table(pins, "TRAFFIC")?,
            routing: Arc::new(RoutingMaps {
                neighbours: table(pins, "NEIGHBOURS")?,
                subnets: table(pins, "SUBNETS")?,
                leases: table(pins, "LEASES")?,
                paths: table(pins, "PATHS")?,
                route_mtus: table(pins, "ROUTE_MTUS")?,
            }),
            masquerade: table(pins, "MASQUERADE")?,
            masqueraded: table(pins, "MASQUERADED")?,
            members: table(pins, "MEMBERS")?,
            firewall: Arc::new(FirewallMaps {
                state: table(pins, "FIREWALL")?,
                refusals: table(pins, "REFUSALS")?,
                sinks: table(pins, "SINKS")?,
            }),
            probe: table(pins, "PROBE")?,
            correct,
        };
        maps.open_denials(pins).map(|()| maps)
    }

    /// Opens the maps that are pinned now.
    pub(crate) fn reopen(&self, pins: &Pins) -> Result<Self, TableError> {
        let correct = self.correct.try_clone();
        let correct = correct.map_err(|source| TableError::Kernel {
            action: "reopen",
            name: "LOADS",
            source,
        })?;
        Self::open(pins, correct)
    }

    /// Opens `denials`, if it has been created.
    pub(super) fn open_denials(&self, pins: &Pins) -> Result<(), TableError> {
        if pins.maps().join("DENIALS").exists() {
            let denials = table(pins, "DENIALS")?;
            self.denials.get_or_init(|| denials);
        }
        Ok(())
    }

    /// The per-CPU counters of a drop reason.
    pub(crate) fn dropped(&self, reason: DropReason) -> Result<Vec<DropCounter>, TableError> {
        let number = reason as u32;
        match number.checked_sub(DropReason::EARLY) {
            Some(later) => self.later_drops.get(later),
            None => self.drops.get(number),
        }
    }
}

fn table<K: Plain, V: Plain>(pins: &Pins, name: &'static str) -> Result<Table<K, V>, TableError> {
    Table::new(name, open(pins, name)?)
}

pub(super) fn open(pins: &Pins, name: &'static str) -> Result<OwnedFd, TableError> {
    sys::object_get(&pins.maps().join(name)).map_err(|_| TableError::Missing(name))
}
