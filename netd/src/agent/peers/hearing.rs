//! Snapshot of the records of all nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gossip::{Body, Table};
use members::{Presence, Snapshot};
use model::NodeName;
use topology::cluster::Owner;
use topology::record::Record;

use super::Records;
use super::memory::Memory;

/// Time after its death at which a node is lost: see [`Owner::is_lost`]. A shorter pause resets no connection.
const LOST_AFTER: Duration = Duration::from_secs(10);

/// Fingerprints of the peers' records and liveness.
pub(super) type Heard = BTreeMap<NodeName, Fingerprint>;

/// Changes whenever a peer's part of the topology may.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Fingerprint {
    /// The last version and the number of its records.
    records: (u64, usize),
    /// Number of saved records that still apply.
    saved: usize,
    presence: Option<Presence>,
    is_dead: bool,
    is_lost: bool,
}

/// This node's desired and published records, and the records received from the others.
pub(super) fn owners<'a>(
    (node, own, told): (&'a NodeName, &'a Records, &'a Records),
    snapshot: &'a Snapshot,
    memory: &'a Memory,
) -> Vec<Owner<'a>> {
    let mut all: BTreeMap<&NodeName, BTreeMap<&str, &Arc<[u8]>>> = BTreeMap::new();
    for name in memory.nodes() {
        let records = memory.of(name, snapshot).into_iter().flatten();
        let records = records.map(|(key, body)| (key.as_str(), body));
        all.entry(name).or_default().extend(records);
    }
    for (name, table) in snapshot.tables.iter() {
        let records = table.entries().map(|(key, body, _)| (key, body));
        all.entry(name).or_default().extend(records);
    }
    let records = own.iter().map(|(key, body)| (key.as_str(), body));
    all.insert(node, records.collect());
    let owner = |(name, records): (&'a NodeName, BTreeMap<_, _>)| Owner {
        name,
        dead_since: memory.dead_since(name, snapshot).filter(|_| name != node),
        is_lost: name != node && is_lost(snapshot, name, memory),
        told: (name == node).then_some(told),
        records: records.into_iter().collect(),
    };
    all.into_iter().map(owner).collect()
}

/// The published records of all nodes.
pub(super) fn all_published<'a>(snapshot: &'a Snapshot, memory: &Memory) -> Vec<Owner<'a>> {
    let mut owners = Vec::new();
    for (name, table) in snapshot.tables.iter() {
        owners.push(Owner {
            name,
            dead_since: memory.dead_since(name, snapshot),
            is_lost: false,
            told: None,
            records: table.entries().map(|(key, body, _)| (key, body)).collect(),
        });
    }
    owners
}

/// When a dead node is lost; never in gossip mode, where nothing replaces its tasks.
fn lost_at(snapshot: &Snapshot, node: &NodeName, memory: &Memory) -> Option<Instant> {
    let died = memory
        .dead_since(node, snapshot)
        .filter(|_| memory.has_managers);
    died.map(|it| it + LOST_AFTER)
}

fn is_lost(snapshot: &Snapshot, node: &NodeName, memory: &Memory) -> bool {
    lost_at(snapshot, node, memory).is_some_and(|it| it <= Instant::now())
}

/// When the next node is lost that `heard` does not have as lost.
pub(super) fn next_loss(snapshot: &Snapshot, memory: &Memory, heard: &Heard) -> Option<Instant> {
    let others = heard.iter().filter(|(_, it)| !it.is_lost);
    others
        .filter_map(|(name, _)| lost_at(snapshot, name, memory))
        .min()
}

/// Records received from other nodes.
pub(super) fn heard(snapshot: &Snapshot, node: &NodeName, memory: &Memory) -> Heard {
    let tables = snapshot.tables.keys();
    let fingerprint = |name: &NodeName| Fingerprint {
        records: snapshot
            .tables
            .get(name)
            .map_or((0, 0), |it| desired_state(it)),
        saved: memory.of(name, snapshot).map_or(0, BTreeMap::len),
        presence: snapshot.liveness.get(name).map(|it| it.presence),
        is_dead: memory.dead_since(name, snapshot).is_some(),
        is_lost: is_lost(snapshot, name, memory),
    };
    let others = memory.nodes().chain(tables).filter(|name| *name != node);
    others
        .map(|name| (name.clone(), fingerprint(name)))
        .collect()
}

/// The last version of a table's records, and how many there are.
pub(super) fn desired_state(table: &Table) -> (u64, usize) {
    let records = table.entries().filter(|(key, ..)| Record::has_key(key));
    let versions = records.map(|(_, _, version)| version);
    versions.fold((0, 0), |(last, count), it| (it.max(last), count + 1))
}

/// This node's records as the others have them.
pub(super) fn published(snapshot: &Snapshot, node: &NodeName) -> Records {
    let Some(table) = snapshot.tables.get(node) else {
        return Records::new();
    };
    let records = table.entries().filter(|(key, ..)| Record::has_key(key));
    let record = |(key, body, _): (&str, &Body, u64)| (key.to_owned(), Arc::clone(body));
    records.map(record).collect()
}

/// Whether another node is known to live.
pub(super) fn has_company(snapshot: &Snapshot, node: &NodeName) -> bool {
    let mut others = snapshot.liveness.iter().filter(|(name, _)| *name != node);
    others.any(|(_, it)| it.presence == Presence::Alive)
}
