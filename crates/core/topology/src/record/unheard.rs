//! Asks the leader about nodes that are known from saved records only.
//!
//! If all daemons restart and one stays down, gossip has no table of that node, while its tasks may still run. Each node
//! that has saved its records publishes a question, and the leader answers with the tasks that have not ended.

use std::collections::{BTreeMap, BTreeSet};

use gossip::{Body, Table};
use model::{Id, NodeName};
use serde::{Deserialize, Serialize};

use super::own::text;
use super::tombstones::{Tombstones, hash};
use super::{Record, RecordMap, cut_service, object, read};
use crate::raw::Service;
use crate::topology::naming::first_label;

/// Key prefix of a question, before the node's name.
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

/// Describes the records that its writer has saved, so that other nodes can tell which of theirs are outdated.
#[derive(Debug, Serialize, Deserialize)]
pub struct Question {
    /// The life of their owner, and the version of its table.
    pub saved: (Option<u64>, u64),
    /// A digest of each service.
    services: BTreeSet<u64>,
}

impl Question {
    #[must_use]
    pub fn new(saved: (Option<u64>, u64), records: &BTreeMap<String, Body>) -> Self {
        Self {
            saved,
            services: service_digests(records).into_values().collect(),
        }
    }

    /// A table's question about a node.
    #[must_use]
    pub fn published(node: &NodeName, table: &Table) -> Option<Self> {
        postcard::from_bytes(table.get(&[QUESTION, node.as_str()].concat())?).ok()
    }

    /// Empty if it exceeds a record.
    #[must_use]
    pub fn encode(&self) -> Body {
        let bytes = postcard::to_allocvec(self).ok();
        bytes
            .filter(|it| it.len() <= gossip::limits::BODY)
            .unwrap_or_default()
            .into()
    }

    /// Removes the services whose ports have changed since earlier records were saved: they may have got a list of clients.
    pub fn remove_outdated(&self, earlier: &mut BTreeMap<String, Body>) {
        let digests = service_digests(earlier);
        earlier.retain(|key, _| {
            digests
                .get(&*object(key))
                .is_none_or(|it| self.services.contains(it))
        });
    }
}

/// The digest of each service's name and published ports, with their clients.
fn service_digests(records: &BTreeMap<String, Body>) -> BTreeMap<String, u64> {
    let decoded = read(records.iter().map(|(key, body)| (key.as_str(), body)));
    let digests = decoded.into_iter().filter_map(|(key, record)| {
        let Ok(Record::Service(mut service)) = record else {
            return None;
        };
        service.value = Service {
            name: service.value.name,
            publish: service.value.publish,
            ..Service::default()
        };
        Some((
            key.to_owned(),
            cut_service(service)
                .iter()
                .fold(0, |sum, (_, body)| sum ^ hash(body)),
        ))
    });
    digests.collect()
}

/// The part of a node's records that still counts.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Remaining {
    /// Its tasks that have not ended.
    pub tasks: BTreeSet<Id>,
    /// By name, the generation up to which a service's record is void.
    pub generations: BTreeMap<String, u64>,
}

impl Remaining {
    /// A table's answer about a node.
    #[must_use]
    pub fn published(node: &NodeName, table: &Table) -> Option<Self> {
        postcard::from_bytes(table.get(&[ANSWER, node.as_str()].concat())?).ok()
    }

    /// `None` if they exceed a record: without an answer nodes keep all.
    #[must_use]
    pub fn encode(&self) -> Option<Body> {
        postcard::to_allocvec(self)
            .ok()
            .filter(|it| it.len() <= gossip::limits::BODY)
            .map(Body::from)
    }

    /// The node's records without those of other tasks; none if it has no task.
    #[must_use]
    pub fn filter(&self, records: &RecordMap) -> RecordMap {
        if self.tasks.is_empty() {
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
            |task| !self.tasks.contains(&task),
            |service, generation| {
                !served.contains(service)
                    || self
                        .generations
                        .get(service)
                        .is_some_and(|it| (1..=*it).contains(&generation))
            },
        );
        tombstones.filter(records)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raw::{Port, Publish};

    #[test]
    fn only_other_ports_outdate_a_saved_service() {
        let records = |generation: i64, port: i64| {
            let publish = Publish {
                port: Port {
                    port: port.into(),
                    ..Port::default()
                },
                ..Publish::default()
            };
            let service = Service {
                name: "web".to_owned().into(),
                generation: generation.into(),
                publish: vec![publish.into()],
                ..Service::default()
            };
            BTreeMap::from_iter(cut_service(service.into()))
        };
        for (port, kept) in [(80, 1), (81, 0)] {
            let mut saved = records(1, 80);
            Question::new((None, 2), &records(2, port)).remove_outdated(&mut saved);
            assert_eq!(saved.len(), kept);
        }
    }
}
