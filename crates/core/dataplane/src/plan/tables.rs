//! Plans map updates: differences only, added from backends to frontends and removed in reverse
//! order.

mod frontends;

use std::collections::{BTreeMap, BTreeSet};

use abi::{
    Address, AllowedKey, Backend, EncryptedNetwork, Endpoint, EndpointKey, Identity, Iface, NetId,
    Netns, Network, PrefixKey, RuleKey, Service, Settings, Vtep,
};

use super::Observed;
use crate::tables::{FrontendKey, LinkRef, Linked, Tables};

/// An update of one map.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TableChange {
    /// Replaces the settings entry.
    PutSettings(Linked<Settings>),
    /// Switches masquerading by the programs.
    PutMasquerade(abi::PortRange),
    /// Adds nodes.
    PutVteps(Vec<(u32, Linked<Vtep>)>),
    /// Adds networks.
    PutNetworks(Vec<(NetId, Network)>),
    /// Adds the nodes' addresses inside the encrypted underlay.
    PutTunnels(Vec<(u32, Address)>),
    /// Adds encrypted networks.
    PutEncrypted(Vec<(NetId, EncryptedNetwork)>),
    /// Adds rules of the network policy.
    PutRules(Vec<RuleKey>),
    /// Adds the outside prefixes of rules.
    PutPrefixes(Vec<(PrefixKey, Identity)>),
    /// Adds identities of addresses.
    PutIdentities(Vec<(EndpointKey, Identity)>),
    /// Adds interfaces.
    PutIfaces(Vec<(LinkRef, Iface)>),
    /// Adds addresses of the node.
    PutAddresses(Vec<(Address, LinkRef)>),
    /// Adds endpoints.
    PutEndpoints(Vec<(EndpointKey, Linked<Endpoint>)>),
    /// Adds load counters for backends.
    PutLoads(Vec<u32>),
    /// Adds backends.
    PutBackends(Vec<(u32, Backend)>),
    /// Adds round robin cursors for services.
    PutCursors(Vec<u32>),
    /// Writes new backend tables to free ranges; no frontend refers to them yet.
    WriteBackendTables(Vec<(u32, Vec<u32>)>),
    /// Adds allowed clients of restricted published ports.
    PutAllowed(Vec<AllowedKey>),
    /// Adds or updates frontends: from now on new flows use the new backend tables.
    PutFrontends(Vec<(FrontendKey, Service)>),
    /// Enables the socket hooks for namespaces.
    PutNetns(Vec<(u64, Netns)>),
    /// Disables the socket hooks for namespaces.
    RemoveNetns(Vec<u64>),
    /// Removes frontends.
    RemoveFrontends(Vec<FrontendKey>),
    /// Removes allowed clients of published ports.
    RemoveAllowed(Vec<AllowedKey>),
    /// Removes the flows of deleted or moved objects.
    PurgeFlows(Purge),
    RemoveCursors(Vec<u32>),
    RemoveBackends(Vec<u32>),
    RemoveLoads(Vec<u32>),
    RemoveEndpoints(Vec<EndpointKey>),
    RemoveAddresses(Vec<Address>),
    RemoveIfaces(Vec<LinkRef>),
    RemoveIdentities(Vec<EndpointKey>),
    RemovePrefixes(Vec<PrefixKey>),
    RemoveRules(Vec<RuleKey>),
    RemoveNetworks(Vec<NetId>),
    RemoveEncrypted(Vec<NetId>),
    RemoveTunnels(Vec<(u32, Address)>),
    RemoveVteps(Vec<(u32, Address)>),
}

impl TableChange {
    /// The map and the number of entries; `None` for changes that only accompany others.
    pub(crate) const fn concerns(&self) -> Option<(&'static str, usize)> {
        Some(match self {
            Self::PutSettings(_) => ("settings", 1),
            Self::PutMasquerade(_) => ("masquerade", 1),
            Self::PutVteps(it) => ("vteps", it.len()),
            Self::RemoveVteps(it) => ("vteps", it.len()),
            Self::PutNetworks(it) => ("networks", it.len()),
            Self::RemoveNetworks(it) => ("networks", it.len()),
            Self::PutTunnels(it) => ("tunnels", it.len()),
            Self::RemoveTunnels(it) => ("tunnels", it.len()),
            Self::PutEncrypted(it) => ("encrypted", it.len()),
            Self::RemoveEncrypted(it) => ("encrypted", it.len()),
            Self::PutIfaces(it) => ("ifaces", it.len()),
            Self::RemoveIfaces(it) => ("ifaces", it.len()),
            Self::PutAddresses(it) => ("addresses", it.len()),
            Self::RemoveAddresses(it) => ("addresses", it.len()),
            Self::PutEndpoints(it) => ("endpoints", it.len()),
            Self::RemoveEndpoints(it) => ("endpoints", it.len()),
            Self::PutLoads(it) => ("loads", it.len()),
            Self::RemoveLoads(it) => ("loads", it.len()),
            Self::PutBackends(it) => ("backends", it.len()),
            Self::RemoveBackends(it) => ("backends", it.len()),
            Self::PutCursors(it) => ("cursors", it.len()),
            Self::RemoveCursors(it) => ("cursors", it.len()),
            Self::PutFrontends(it) => ("frontends", it.len()),
            Self::RemoveFrontends(it) => ("frontends", it.len()),
            Self::PutAllowed(it) => ("allowed", it.len()),
            Self::RemoveAllowed(it) => ("allowed", it.len()),
            Self::PutRules(it) | Self::RemoveRules(it) => ("rules", it.len()),
            Self::PutPrefixes(it) => ("prefixes", it.len()),
            Self::RemovePrefixes(it) => ("prefixes", it.len()),
            Self::PutIdentities(it) => ("identities", it.len()),
            Self::RemoveIdentities(it) => ("identities", it.len()),
            Self::PutNetns(it) => ("netns", it.len()),
            Self::RemoveNetns(it) => ("netns", it.len()),
            Self::WriteBackendTables(_) | Self::PurgeFlows(_) => return None,
        })
    }
}

/// Selects flows to remove.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Purge {
    /// Flows to one of these backends.
    pub(crate) backends: BTreeSet<u32>,
    /// Flows with one of these endpoints on either side.
    pub(crate) endpoints: BTreeSet<EndpointKey>,
    /// Flows from one of these nodes.
    pub(crate) vteps: BTreeSet<u32>,
    /// Backends at these endpoints, whose sockets must be closed.
    pub(crate) socket_backends: BTreeSet<u32>,
}

impl Purge {
    fn is_empty(&self) -> bool {
        self.backends.is_empty() && self.endpoints.is_empty() && self.vteps.is_empty()
    }
}

/// Map updates in three phases; interfaces come up after the first.
#[derive(Default)]
pub(super) struct Steps {
    /// Locations, and new frontends. They come before the interfaces are up: a client that is
    /// rejected gives up, while one without an answer retries.
    pub(super) put: Vec<TableChange>,
    /// Updates of existing frontends, which may refer to new backends. Their interfaces are up by
    /// now.
    pub(super) publish: Vec<TableChange>,
    pub(super) remove: Vec<TableChange>,
}

pub(super) fn plan(wanted: &Tables, observed: &Observed) -> Steps {
    let present = &observed.kernel_state.tables;
    let mut steps = Steps::default();
    put(wanted, present, &mut steps.put);
    if wanted.masquerade != present.masquerade {
        steps
            .put
            .push(TableChange::PutMasquerade(wanted.masquerade));
    }
    frontends::plan(wanted, observed, &mut steps);
    push(
        &mut steps.publish,
        new(&wanted.netns, &present.netns),
        TableChange::PutNetns,
    );
    remove(wanted, present, &mut steps.remove);
    steps
}

fn put(wanted: &Tables, present: &Tables, changes: &mut Vec<TableChange>) {
    if wanted.settings != present.settings {
        changes.extend(wanted.settings.clone().map(TableChange::PutSettings));
    }
    push(
        changes,
        new(&wanted.vteps, &present.vteps),
        TableChange::PutVteps,
    );
    push(
        changes,
        new(&wanted.networks, &present.networks),
        TableChange::PutNetworks,
    );
    // The rules of a network before anything that sends on it.
    push(
        changes,
        new(&wanted.tunnels, &present.tunnels),
        TableChange::PutTunnels,
    );
    push(
        changes,
        new(&wanted.encrypted, &present.encrypted),
        TableChange::PutEncrypted,
    );
    put_policy(wanted, present, changes);
    // A new interface may have the index of a removed one.
    let (gone, _) = old_ifaces(wanted, present);
    push(changes, gone, TableChange::RemoveIfaces);
    push(
        changes,
        new(&wanted.ifaces, &present.ifaces),
        TableChange::PutIfaces,
    );
    push(
        changes,
        new(&wanted.addresses, &present.addresses),
        TableChange::PutAddresses,
    );
    push(
        changes,
        new(&wanted.endpoints, &present.endpoints),
        TableChange::PutEndpoints,
    );
    push(
        changes,
        missing(&wanted.loads, &present.loads),
        TableChange::PutLoads,
    );
    push(
        changes,
        new(&wanted.backends, &present.backends),
        TableChange::PutBackends,
    );
    push(
        changes,
        missing(&wanted.cursors, &present.cursors),
        TableChange::PutCursors,
    );
    // Before the frontends that use them; removed after these.
    push(
        changes,
        missing(&wanted.allowed, &present.allowed),
        TableChange::PutAllowed,
    );
}

/// Before the endpoints and interfaces that the policy judges: an allowed client is never refused.
fn put_policy(wanted: &Tables, present: &Tables, changes: &mut Vec<TableChange>) {
    let rules = missing(&wanted.rules, &present.rules);
    push(changes, rules, TableChange::PutRules);
    let prefixes = new(&wanted.prefixes, &present.prefixes);
    push(changes, prefixes, TableChange::PutPrefixes);
    let identities = new(&wanted.identities, &present.identities);
    push(changes, identities, TableChange::PutIdentities);
}

fn remove_policy(wanted: &Tables, present: &Tables, changes: &mut Vec<TableChange>) {
    let identities = old(&wanted.identities, &present.identities);
    push(changes, identities, TableChange::RemoveIdentities);
    let prefixes = old(&wanted.prefixes, &present.prefixes);
    push(changes, prefixes, TableChange::RemovePrefixes);
    let rules = missing(&present.rules, &wanted.rules);
    push(changes, rules, TableChange::RemoveRules);
}

fn remove(wanted: &Tables, present: &Tables, changes: &mut Vec<TableChange>) {
    push(
        changes,
        old(&wanted.netns, &present.netns),
        TableChange::RemoveNetns,
    );
    push(
        changes,
        old(&wanted.frontends, &present.frontends),
        TableChange::RemoveFrontends,
    );
    push(
        changes,
        missing(&present.allowed, &wanted.allowed),
        TableChange::RemoveAllowed,
    );
    let purge = purge(wanted, present);
    if !purge.is_empty() {
        changes.push(TableChange::PurgeFlows(purge));
    }
    push(
        changes,
        missing(&present.cursors, &wanted.cursors),
        TableChange::RemoveCursors,
    );
    push(
        changes,
        old(&wanted.backends, &present.backends),
        TableChange::RemoveBackends,
    );
    push(
        changes,
        missing(&present.loads, &wanted.loads),
        TableChange::RemoveLoads,
    );
    push(
        changes,
        old(&wanted.endpoints, &present.endpoints),
        TableChange::RemoveEndpoints,
    );
    push(
        changes,
        old(&wanted.addresses, &present.addresses),
        TableChange::RemoveAddresses,
    );
    let (_, there) = old_ifaces(wanted, present);
    push(changes, there, TableChange::RemoveIfaces);
    remove_policy(wanted, present, changes);
    push(
        changes,
        old(&wanted.networks, &present.networks),
        TableChange::RemoveNetworks,
    );
    push(
        changes,
        old(&wanted.encrypted, &present.encrypted),
        TableChange::RemoveEncrypted,
    );
    let tunnels = present.tunnels.iter();
    let tunnels = tunnels.filter(|(number, _)| !wanted.tunnels.contains_key(*number));
    push(
        changes,
        tunnels
            .map(|(number, address)| (*number, *address))
            .collect(),
        TableChange::RemoveTunnels,
    );
    let vteps = present
        .vteps
        .iter()
        .filter(|(number, _)| !wanted.vteps.contains_key(*number));
    let vteps = vteps
        .map(|(number, vtep)| (*number, vtep.value.address))
        .collect();
    push(changes, vteps, TableChange::RemoveVteps);
}

/// Obsolete interfaces: deleted ones, and those that still exist.
fn old_ifaces(wanted: &Tables, present: &Tables) -> (Vec<LinkRef>, Vec<LinkRef>) {
    old(&wanted.ifaces, &present.ifaces)
        .into_iter()
        .partition(|link| matches!(link, LinkRef::Gone(_)))
}

/// Selects the stale flows: their backend was removed, or an endpoint or node has moved.
fn purge(wanted: &Tables, present: &Tables) -> Purge {
    let mut purge = Purge::default();
    for (id, old) in &present.backends {
        let moved = |new: &Backend| {
            (new.net, new.address, new.port, new.vtep) != (old.net, old.address, old.port, old.vtep)
        };
        if wanted.backends.get(id).is_none_or(moved) {
            purge.backends.insert(*id);
        }
    }
    for (key, old) in &present.endpoints {
        let moved = |new: &Linked<Endpoint>| {
            (&new.link, new.value.vtep, new.value.mac, new.value.kind)
                != (&old.link, old.value.vtep, old.value.mac, old.value.kind)
        };
        if wanted.endpoints.get(key).is_none_or(moved) {
            purge.endpoints.insert(*key);
        }
    }
    if !purge.endpoints.is_empty() {
        let is_gone = |(_, backend): &(&u32, &Backend)| {
            purge.endpoints.contains(&EndpointKey {
                net: backend.net,
                address: backend.address,
            })
        };
        let gone = present.backends.iter().filter(is_gone);
        purge.socket_backends = gone.map(|(id, _)| *id).collect();
    }
    for (number, old) in &present.vteps {
        let new = wanted.vteps.get(number);
        if new.is_none_or(|new| new.value.address != old.value.address) {
            purge.vteps.insert(*number);
        }
    }
    purge
}

fn push<T>(changes: &mut Vec<TableChange>, items: Vec<T>, change: fn(Vec<T>) -> TableChange) {
    if !items.is_empty() {
        changes.push(change(items));
    }
}

/// The missing or different entries.
fn new<K: Ord + Clone, V: PartialEq + Clone>(
    wanted: &BTreeMap<K, V>,
    present: &BTreeMap<K, V>,
) -> Vec<(K, V)> {
    let differs = |(key, value): &(&K, &V)| present.get(*key) != Some(*value);
    wanted
        .iter()
        .filter(differs)
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect()
}

/// The obsolete keys.
fn old<K: Ord + Clone, V>(wanted: &BTreeMap<K, V>, present: &BTreeMap<K, V>) -> Vec<K> {
    present
        .keys()
        .filter(|key| !wanted.contains_key(*key))
        .cloned()
        .collect()
}

fn missing<K: Ord + Copy>(of: &BTreeSet<K>, from: &BTreeSet<K>) -> Vec<K> {
    of.difference(from).copied().collect()
}
