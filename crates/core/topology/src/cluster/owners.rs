//! The input of the store: the records of all nodes, as a persistent map.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use model::persistent::{OrdMap, changed_keys};
use model::{NodeName, Port};

use super::{Owner, Resolution, resolve};
use crate::record;
pub use crate::record::RecordMap;

/// All nodes by name.
pub type Owners = OrdMap<NodeName, OwnerState>;
/// The keys of objects by their owner: see [`record::object`].
pub(super) type Selection = BTreeMap<NodeName, BTreeSet<Arc<str>>>;

/// Records and liveness of one node, as in [`Owner`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnerState {
    pub records: RecordMap,
    /// For this node, the records that the others have.
    pub published: Option<RecordMap>,
    pub dead_since: Option<Instant>,
    pub is_lost: bool,
}

impl OwnerState {
    pub(super) fn objects(&self) -> BTreeSet<Arc<str>> {
        self.records.keys().cloned().map(object).collect()
    }

    /// The objects that a join may treat otherwise than in an earlier state.
    pub(super) fn changed_since(&self, old: &Self) -> BTreeSet<Arc<str>> {
        let status = |it: &Self| (it.dead_since, it.is_lost, it.published.is_some());
        if status(old) != status(self) {
            return &old.objects() | &self.objects();
        }
        let published = old
            .published
            .iter()
            .zip(&self.published)
            .flat_map(|(old, new)| changed_keys(old, new));
        changed_keys(&old.records, &self.records)
            .chain(published)
            .map(object)
            .collect()
    }
}

/// Shares the key's memory where it can.
fn object(key: Arc<str>) -> Arc<str> {
    match record::object(&key) {
        same if *same == *key => key,
        other => other.into(),
    }
}

/// Joins some objects as if there were no others.
pub(super) fn join_selected(
    owners: &Owners,
    selection: &Selection,
    data_path_port: Port,
) -> Resolution {
    let selected = selection.iter().filter_map(|(name, keys)| {
        let state = owners.get(name)?;
        let select = |all| keys.iter().flat_map(move |key| record::of_object(all, key));
        let published = state.published.as_ref().map(|all| {
            select(all)
                .map(|(key, body)| (key.to_owned(), body.clone()))
                .collect()
        });
        let owner = Owner {
            name,
            dead_since: state.dead_since,
            is_lost: state.is_lost,
            records: select(&state.records).collect(),
            told: None,
        };
        Some((owner, published))
    });
    let (owners, published): (Vec<_>, Vec<Option<BTreeMap<_, _>>>) = selected.unzip();
    let owners = owners.into_iter().zip(&published).map(|(owner, it)| Owner {
        told: it.as_ref(),
        ..owner
    });
    resolve(&Vec::from_iter(owners), data_path_port)
}

pub(super) fn join_all(owners: &Owners, data_path_port: Port) -> Resolution {
    let all = owners.iter().map(|(name, it)| (name.clone(), it.objects()));
    join_selected(owners, &all.collect(), data_path_port)
}
