//! Computes the changes between two states, in an order that never exposes an incomplete setup to
//! traffic: pure.
//!
//! First, new objects are created with their interfaces down. Then the maps are updated from
//! backends to new frontends, the interfaces come up, and existing frontends start to use new
//! backends. Obsolete objects are removed in reverse order.

mod links;
mod tables;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Range;
use std::path::PathBuf;

use abi::Mac;
use ipnetwork::IpNetwork;

use crate::kernel_state::{Firewall, Hook, KernelState, Pair, Route, Rule, SocketHook, Tunnel};
use crate::names::LinkName;
use crate::rejection::{Object, Rejections, explain, frontend_name, full};
use crate::tables::{FrontendKey, LinkRef, TableLocation, Tables};

pub(crate) use links::new_pair;
pub(crate) use tables::{Purge, TableChange};

/// The present state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Observed {
    pub(crate) kernel_state: KernelState,
    /// Locations of the backend tables by frontend.
    pub(crate) table_locations: BTreeMap<FrontendKey, TableLocation>,
    /// The frontends whose previous backend table has expired.
    pub(crate) expired_tables: BTreeSet<FrontendKey>,
    /// Ranges of the backend table array that must not be reused yet.
    pub(crate) quarantine: Vec<Range<u32>>,
    /// Capacity of the backend table array.
    pub(crate) table_capacity: u32,
    /// Veth pairs that must be recreated: their peer is not in the expected namespace.
    pub(crate) broken: Vec<LinkName>,
    /// Task namespaces in which something besides interfaces was changed.
    pub(crate) touched: BTreeSet<PathBuf>,
    /// Indexes of netd's interfaces.
    pub(crate) indexes: BTreeMap<LinkName, u32>,
}

impl Observed {
    /// The state after deleting `links`: entries that refer to them become dangling.
    fn without(&self, links: &BTreeSet<LinkName>) -> Self {
        let mut observed = self.clone();
        let forget = |link: &mut LinkRef| {
            if let LinkRef::Named(name) = link
                && links.contains(name)
            {
                *link = LinkRef::Gone(self.indexes.get(name).copied().unwrap_or_default());
            }
        };
        let kernel_state = &mut observed.kernel_state;
        let tables = &mut kernel_state.tables;
        kernel_state.hooks = std::mem::take(&mut kernel_state.hooks)
            .into_iter()
            .map(|mut hook| {
                forget(&mut hook.link);
                hook
            })
            .collect();
        tables.ifaces = std::mem::take(&mut tables.ifaces)
            .into_iter()
            .map(|(mut link, iface)| {
                forget(&mut link);
                (link, iface)
            })
            .collect();
        tables.addresses.values_mut().for_each(forget);
        tables
            .endpoints
            .values_mut()
            .filter_map(|e| e.link.as_mut())
            .for_each(forget);
        tables
            .vteps
            .values_mut()
            .filter_map(|v| v.link.as_mut())
            .for_each(forget);
        tables
            .settings
            .iter_mut()
            .filter_map(|s| s.link.as_mut())
            .for_each(forget);
        observed
    }
}

/// One change of the kernel state. These variants are the complete list of what the data plane can
/// do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// Sets a sysctl of the node after recording its present value.
    SetSysctl { key: String, value: String },
    /// Restores a recorded sysctl of the node.
    RestoreSysctl { key: String },
    /// Creates the VXLAN device, down.
    CreateTunnel { name: LinkName, tunnel: Tunnel },
    /// Sets the MTU of the VXLAN device.
    SetTunnelMtu { name: LinkName, mtu: u32 },
    /// Brings the VXLAN device up.
    SetTunnelUp { name: LinkName },
    /// Creates a veth pair, both ends down.
    CreatePair { name: LinkName, pair: Box<Pair> },
    /// Deletes an interface of the node, together with its peer and everything attached to either.
    DeleteLink { name: LinkName },
    /// Changes one end of a veth pair.
    Configure { end: EndRef, change: EndChange },
    /// Adds a routing rule in a task's namespace.
    AddRule { namespace: PathBuf, rule: Rule },
    /// Removes a routing rule in a task's namespace.
    RemoveRule { namespace: PathBuf, rule: Rule },
    /// Sets a sysctl of a task's namespace after recording its present value.
    SetNamespaceSysctl {
        namespace: PathBuf,
        key: String,
        value: String,
    },
    /// Restores the recorded sysctls of a task's namespace and deletes the record.
    RestoreNamespace { namespace: PathBuf },
    /// Creates or replaces a file.
    WriteFile { path: PathBuf, text: String },
    /// Removes a file.
    RemoveFile { path: PathBuf },
    /// Replaces the nftables table atomically.
    ReplaceFirewall { firewall: Firewall },
    /// Deletes the nftables table.
    DeleteFirewall { table: String },
    /// Attaches a program.
    Attach { hook: Hook },
    /// Detaches a program.
    Detach { hook: Hook },
    /// Attaches socket hooks, all or none.
    AttachSockets { hooks: Vec<SocketHook> },
    /// Detaches a socket hook.
    DetachSocket { hook: SocketHook },
    /// Updates a map.
    Table(TableChange),
}

/// One end of a veth pair.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct EndRef {
    /// The pair, by the name of the node's end.
    pub(crate) pair: LinkName,
    /// Location of the end.
    pub(crate) side: Side,
}

/// The two ends of a veth pair.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    Node,
    Task {
        namespace: PathBuf,
        interface: LinkName,
    },
}

/// A change of one end of a veth pair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EndChange {
    Mac(Mac),
    Mtu(u32),
    Up,
    /// The key has the format of [`crate::kernel_state::End::sysctls`].
    Sysctl(&'static str, String),
    AddAddress(IpNetwork),
    RemoveAddress(IpNetwork),
    AddRoute(Route),
    RemoveRoute(Route),
    /// Adds one of [`crate::kernel_state::End::lost_routes`].
    RestoreRoute(Route),
    AddNeighbour(IpAddr, Mac),
    RemoveNeighbour(IpAddr),
}

/// Computes the changes from `observed` to `wanted`.
pub(crate) fn plan(wanted: &KernelState, observed: &Observed) -> Vec<Change> {
    let replaced = links::replaced(wanted, observed);
    let left = (!replaced.is_empty()).then(|| observed.without(&replaced));
    let observed = left.as_ref().unwrap_or(observed);
    let links = links::plan(wanted, observed);
    let tables = tables::plan(&wanted.tables, observed);
    let mut changes = links.before;
    changes.extend(tables.put.into_iter().map(Change::Table));
    changes.extend(links.after);
    changes.extend(tables.publish.into_iter().map(Change::Table));
    changes.extend(tables.remove.into_iter().map(Change::Table));
    changes.extend(links.removal);
    changes
}

/// The services whose backend tables found no room in an array of `capacity` entries.
pub(crate) fn truncated(wanted: &Tables, changes: &[Change], capacity: u32) -> Rejections {
    let mut rejections = Rejections::new();
    for change in changes {
        let Change::Table(TableChange::PutFrontends(frontends)) = change else {
            continue;
        };
        for (key, value) in frontends {
            if (value.table_length as usize) < wanted.frontends[key].backend_table.len() {
                let consequence = format!("{} is balanced unevenly", frontend_name(key));
                let problem = explain(&consequence, &full("picks", capacity.into()));
                rejections
                    .entry(Object::Service(value.id))
                    .or_insert(problem);
            }
        }
    }
    rejections
}

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
