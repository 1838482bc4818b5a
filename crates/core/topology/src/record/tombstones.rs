//! Tombstones mark the records of tasks that managers have ended on a node that they cannot reach.
//!
//! Only its owner can remove a record, so all nodes leave these out of their join. A task never starts again, so a
//! tombstone holds whatever becomes of its writer. It is a hash of one version of a record, and hides no later one.

use std::collections::BTreeSet;

use gossip::{Body, Tables, limits};
use model::{Id, NodeName};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh64::xxh64;

use super::own::text;
use super::{Record, RecordMap, object, read};
use crate::topology::naming;

/// Key prefix, before the name of the node whose records are meant. The body is their hashes, little-endian.
pub const PREFIX: &str = "tombstones/";

/// The nodes whose records have tombstones.
pub fn owners(tables: &Tables) -> impl Iterator<Item = NodeName> {
    let keys = tables.values().flat_map(|it| it.with_prefix(PREFIX));
    keys.filter_map(|(key, _)| key.strip_prefix(PREFIX)?.parse().ok())
}

/// The void records of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tombstones(BTreeSet<u64>);

impl Tombstones {
    /// The tombstones for a node's records in all tables. The writer's role is not checked.
    #[must_use]
    pub fn published(node: &NodeName, tables: &Tables) -> Self {
        let key = [PREFIX, node.as_str()].concat();
        let hashes = tables
            .values()
            .filter_map(|it| it.get(&key))
            .flat_map(|it| it.as_chunks().0);
        Self(hashes.copied().map(u64::from_le_bytes).collect())
    }

    /// Adds others of the same node.
    pub fn merge(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Drops those whose records are gone. Adds the endpoints of ended tasks, and the services that have no other
    /// backends or are obsolete by their name and generation.
    pub fn update(
        &mut self,
        records: &RecordMap,
        has_ended: impl Fn(Id) -> bool,
        is_obsolete: impl Fn(&str, u64) -> bool,
    ) {
        let earlier = std::mem::take(&mut self.0);
        let decoded = read(records.iter().map(|(key, body)| (&**key, body)));
        let decoded = decoded
            .iter()
            .filter_map(|(key, it)| Some((hash(records.get(*key)?), it.as_ref().ok()?)));
        let mut ended = BTreeSet::new();
        for (hash, record) in decoded.clone() {
            let Record::Endpoint(it) = record else {
                continue;
            };
            let task = naming::task_id(text(&it.value.namespace));
            if earlier.contains(&hash) || task.parse().is_ok_and(&has_ended) {
                self.0.insert(hash);
                ended.insert(text(&it.value.name));
            }
        }
        for (hash, record) in decoded {
            let Record::Service(it) = record else {
                continue;
            };
            let backends = &it.value.backends;
            // The same record without backends could come again.
            let has_no_other = !backends.is_empty()
                && backends
                    .iter()
                    .all(|it| ended.contains(text(&it.value.endpoint)));
            let generation = it
                .value
                .generation
                .given()
                .map_or(0, |it| it.value.unsigned_abs());
            if has_no_other
                || earlier.contains(&hash)
                || is_obsolete(naming::first_label(text(&it.value.name)), generation)
            {
                self.0.insert(hash);
            }
        }
    }

    /// `None` if there are none. A body holds 8,192.
    #[must_use]
    pub fn encode(&self) -> Option<Body> {
        let bytes = self.0.iter().flat_map(|it| it.to_le_bytes());
        (!self.0.is_empty()).then(|| bytes.take(limits::BODY).collect())
    }

    /// The records of the objects that are not void.
    #[must_use]
    pub fn filter(&self, records: &RecordMap) -> RecordMap {
        let is_void = |key: &str| {
            records
                .get(&*object(key))
                .is_some_and(|it| self.0.contains(&hash(it)))
        };
        records
            .clone()
            .into_iter()
            .filter(|(key, _)| !is_void(key))
            .collect()
    }
}

/// A body has its object's name.
pub(super) fn hash(body: &Body) -> u64 {
    xxh64(body, 0)
}
