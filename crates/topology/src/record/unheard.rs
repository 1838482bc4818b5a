//! Asks the leader about nodes that are known from saved records only.
//!
//! If all daemons restart and one stays down, gossip has no table of that node, while its tasks may still run. Each node
//! that has saved its records publishes a question, and the leader answers with the tasks that have not ended.

use std::collections::{BTreeMap, BTreeSet};

use gossip::{Body, Table};
use model::{Id, NodeName};

use super::own::text;
use super::tombstones::Tombstones;
use super::{Record, RecordMap, read};
use crate::topology::naming::first_label;

/// Key prefix of a question, before the node's name. Its body is empty.
pub const QUESTION: &str = "unheard/";
/// Key prefix of an answer.
pub const ANSWER: &str = "remaining/";

/// The nodes for which a table has records with a prefix.
pub fn names<'a>(table: &'a Table, prefix: &'a str) -> impl Iterator<Item = NodeName> {
    table
        .with_prefix(prefix)
        .filter_map(move |(key, _)| key.strip_prefix(prefix)?.parse().ok())
}

/// The changes after which a table has exactly these records with a prefix.
pub fn changes(
    table: Option<&Table>,
    prefix: &str,
    records: impl Iterator<Item = (NodeName, Body)>,
) -> Vec<(String, Option<Body>)> {
    let present = table.into_iter().flat_map(|it| it.with_prefix(prefix));
    let mut changes = BTreeMap::from_iter(present.map(|(key, _)| (key.to_owned(), None)));
    changes.extend(records.map(|(name, body)| ([prefix, name.as_str()].concat(), Some(body))));
    changes.retain(|key, body| table.and_then(|it| it.get(key)) != body.as_ref());
    changes.into_iter().collect()
}

/// The tasks of a node that have not ended.
#[derive(Debug)]
pub struct Remaining(pub BTreeSet<Id>);

impl Remaining {
    /// A table's answer about a node.
    #[must_use]
    pub fn published(node: &NodeName, table: &Table) -> Option<Self> {
        postcard::from_bytes(table.get(&[ANSWER, node.as_str()].concat())?)
            .ok()
            .map(Self)
    }

    /// `None` if they exceed a record: without an answer nodes keep all.
    #[must_use]
    pub fn encode(&self) -> Option<Body> {
        postcard::to_allocvec(&self.0)
            .ok()
            .filter(|it| it.len() <= gossip::limits::BODY)
            .map(Body::from)
    }

    /// The node's records without those of other tasks; none if it has no task.
    #[must_use]
    pub fn filter(&self, records: &RecordMap) -> RecordMap {
        if self.0.is_empty() {
            return RecordMap::new();
        }
        // A service without backends may have been removed, and is of no use otherwise.
        let decoded = read(records.iter().map(|(key, body)| (&**key, body)));
        let services = decoded.values().flatten().filter_map(|it| {
            let Record::Service(it) = it else {
                return None;
            };
            (!it.value.backends.is_empty()).then(|| first_label(text(&it.value.name)))
        });
        let served = BTreeSet::from_iter(services);
        let mut tombstones = Tombstones::default();
        tombstones.update(
            records,
            |task| !self.0.contains(&task),
            |service| !served.contains(service),
        );
        tombstones.filter(records)
    }
}
