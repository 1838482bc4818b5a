//! The input of the topology's store, from gossip, the saved records and this node's own part.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use gossip::{Body, Table, Tables};
use model::NodeName;
use model::persistent::{OrdMap, Persistent as _, changed_keys, changes};
use swim::{Liveness, Presence, Snapshot};
use topology::cluster::{Owner, OwnerState, Owners, RecordMap};
use topology::loads;
use topology::record::Record;
use topology::record::tombstones::{self, Tombstones};

use super::Records;
use super::memory::Memory;

/// Time after its death at which a node is lost: see [`Owner::is_lost`]. A shorter pause resets no connection.
const LOST_AFTER: Duration = Duration::from_secs(10);

/// The records of all nodes as of the last snapshot.
#[derive(Debug)]
pub(super) struct Feed {
    node: NodeName,
    pub(super) owners: Owners,
    tables: Tables,
    liveness: Arc<OrdMap<NodeName, Liveness>>,
    /// The nodes whose saved records stand in for those that gossip has not brought yet, with their number.
    restored: BTreeMap<NodeName, usize>,
    /// The other nodes about which tombstones are published.
    with_tombstones: BTreeSet<NodeName>,
    /// The tombstones in force. They last as long as their records, also when their writer restarts. The records of these
    /// nodes are read whole at each of their changes.
    pub(super) tombstones: BTreeMap<NodeName, Tombstones>,
    /// Whether nodes from before the restart were known at the last update: their liveness changes by time.
    had_memory: bool,
    /// The time at which the next dead node is lost.
    pub(super) next_loss: Option<Instant>,
    /// Whether a node's own record or the list of members has changed since this was cleared.
    pub(super) has_other_nodes: bool,
}

impl Feed {
    pub(super) fn new(node: NodeName, tombstones: BTreeMap<NodeName, Tombstones>) -> Self {
        let own = OwnerState {
            published: Some(RecordMap::new()),
            ..OwnerState::default()
        };
        Self {
            owners: Owners::unit(node.clone(), own),
            node,
            tables: Tables::new(),
            liveness: Arc::default(),
            restored: BTreeMap::new(),
            with_tombstones: BTreeSet::new(),
            tombstones,
            had_memory: false,
            next_loss: None,
            has_other_nodes: true,
        }
    }

    /// Sets the records that this node is to publish.
    pub(super) fn set_own(&mut self, records: &RecordMap) {
        if self.owners[&self.node].records != *records {
            self.owners[&self.node].records.clone_from(records);
        }
    }

    /// This node's records as the others have them.
    pub(super) fn own_published(&self) -> RecordMap {
        let published = self.owners[&self.node].published.clone();
        published.unwrap_or_default()
    }

    /// Takes the changes up to a snapshot.
    pub(super) fn update(&mut self, snapshot: &Snapshot, memory: &Memory, now: Instant) {
        let (old, empty) = (
            std::mem::replace(&mut self.tables, snapshot.tables.clone()),
            Arc::<Table>::default(),
        );
        let mut has_other_members = !Arc::ptr_eq(&self.liveness, &snapshot.liveness);
        let mut has_other_tombstones = false;
        for (name, old, new) in changes(&old, &snapshot.tables) {
            has_other_members |= old.and(new).is_none();
            let (old, new) = (old.unwrap_or(&empty), new.unwrap_or(&empty));
            let saved = memory.of(name, snapshot).filter(|_| *name != self.node);
            has_other_tombstones |= old
                .with_prefix(tombstones::PREFIX)
                .ne(new.with_prefix(tombstones::PREFIX));
            for key in new.changed_since(old).filter(|it| Record::has_key(it)) {
                self.has_other_nodes |= &**key == "node";
                let owner = self.owners.entry(name.clone()).or_default();
                let body = new.get(key).or_else(|| saved?.get(&**key));
                owner
                    .published
                    .as_mut()
                    .unwrap_or(&mut owner.records)
                    .set(key.clone(), body.cloned());
            }
            if *name != self.node && !self.owners.contains_key(name) {
                self.owners.insert(name.clone(), OwnerState::default());
            }
        }
        self.has_other_nodes |= has_other_members;
        let mut outdated =
            BTreeSet::from_iter(changed_keys(&old, &snapshot.tables).filter(|it| {
                self.with_tombstones.contains(it) || self.tombstones.contains_key(it)
            }));
        if has_other_tombstones {
            let names = tombstones::owners(&snapshot.tables);
            self.with_tombstones = names.filter(|it| *it != self.node).collect();
            outdated.extend(self.with_tombstones.iter().cloned());
        }
        for name in outdated {
            if self.owners.contains_key(&name) {
                self.read(&name, snapshot, memory);
            }
        }
        let had_memory = std::mem::replace(&mut self.had_memory, memory.nodes().next().is_some());
        if has_other_members
            || had_memory
            || self.had_memory
            || self.next_loss.is_some_and(|it| it <= now)
        {
            self.restore(snapshot, memory);
            self.update_liveness(snapshot, memory, now);
        }
    }

    /// Adds the saved records of nodes, and takes them away once they no longer count.
    fn restore(&mut self, snapshot: &Snapshot, memory: &Memory) {
        let others = memory.nodes().filter(|it| **it != self.node);
        let restored = BTreeMap::from_iter(
            others.filter_map(|it| Some((it.clone(), memory.of(it, snapshot)?.len()))),
        );
        let names = restored.keys().chain(self.restored.keys());
        let outdated = BTreeSet::from_iter(
            names
                .filter(|it| restored.get(*it) != self.restored.get(*it))
                .cloned(),
        );
        for name in outdated {
            self.read(&name, snapshot, memory);
        }
        self.restored = restored;
    }

    /// Reads all records of another node that count.
    fn read(&mut self, name: &NodeName, snapshot: &Snapshot, memory: &Memory) {
        let saved = memory.of(name, snapshot);
        let mut records = saved.cloned().unwrap_or_default();
        records.extend(published(snapshot, name));
        let records = records.into_iter().collect();
        let mut known = self.tombstones.remove(name).unwrap_or_default();
        known.merge(Tombstones::published(name, &snapshot.tables));
        // An owner that returns drains its ended tasks, which gives their services new records.
        let mut tombstones = known.clone();
        tombstones.update(&records, |_| false, |_, _| false);
        if saved.is_some() {
            // Void records are not saved, and gossip may still bring them.
            tombstones.merge(known);
        }
        self.owners.entry(name.clone()).or_default().records = tombstones.filter(&records);
        if !tombstones.is_empty() {
            self.tombstones.insert(name.clone(), tombstones);
        }
    }

    fn update_liveness(&mut self, snapshot: &Snapshot, memory: &Memory, now: Instant) {
        (self.liveness, self.next_loss) = (snapshot.liveness.clone(), None);
        self.owners.retain(|name, owner| {
            if *name == self.node {
                return true;
            }
            owner.dead_since = memory.dead_since(name, snapshot);
            // In gossip mode nothing replaces the tasks of a dead node.
            let loss = owner
                .dead_since
                .filter(|_| memory.has_managers)
                .map(|it| it + LOST_AFTER);
            owner.is_lost = loss.is_some_and(|it| it <= now);
            self.next_loss = self
                .next_loss
                .into_iter()
                .chain(loss.filter(|it| *it > now))
                .min();
            snapshot.tables.contains_key(name) || self.restored.contains_key(name)
        });
        self.tombstones
            .retain(|name, _| self.owners.contains_key(name));
    }
}

/// The loads that some nodes have published.
pub(super) fn loads<'a>(
    nodes: impl Iterator<Item = &'a NodeName>,
    snapshot: &'a Snapshot,
    memory: &Memory,
) -> Vec<Owner<'a>> {
    let owner = |name| {
        Some(Owner {
            name,
            dead_since: memory.dead_since(name, snapshot),
            is_lost: false,
            told: None,
            records: snapshot
                .tables
                .get(name)?
                .with_prefix(loads::PREFIX)
                .collect(),
        })
    };
    nodes.filter_map(owner).collect()
}

/// A node's records in gossip.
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
