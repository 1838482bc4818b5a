//! The records that are neither endpoints nor services: nodes, zones, networks and pools.

use std::sync::Arc;

use gossip::Body;
use model::NodeName;
use model::persistent::{OrdMap, Persistent as _};

use super::owners::Selection;
use crate::record::{ENDPOINT, NETWORK, SERVICE};

pub(super) fn is_base(key: &str) -> bool {
    !key.starts_with(ENDPOINT) && !key.starts_with(SERVICE)
}

/// Whether several nodes describe one thing by this key.
fn is_shared(key: &str) -> bool {
    matches!(key, "ingress" | "gateway") || key.starts_with(NETWORK)
}

/// These records, by key and owner.
#[derive(Clone, Debug, Default)]
pub(super) struct Base(OrdMap<Arc<str>, OrdMap<NodeName, Body>>);

impl Base {
    /// Sets or removes a record; returns whether that can change a base without conflicts. Each node with a task on a
    /// network publishes that network, so most records are copies.
    pub(super) fn set(&mut self, owner: &NodeName, key: &Arc<str>, new: Option<&Body>) -> bool {
        let mut copies = self.0.remove(key).unwrap_or_default();
        let old = copies.remove(owner);
        let other = copies.values().next().filter(|_| is_shared(key));
        let is_copy = old.iter().chain(new).all(|body| Some(body) == other);
        copies.set(owner.clone(), new.cloned());
        if !copies.is_empty() {
            self.0.insert(key.clone(), copies);
        }
        old.as_ref() != new && !is_copy
    }

    /// Selects all records, but only one of a shared thing about which all nodes agree.
    pub(super) fn select_distinct(&self, selection: &mut Selection) {
        for (key, copies) in &self.0 {
            let first = copies.values().next();
            let is_agreed = is_shared(key) && copies.values().all(|body| Some(body) == first);
            let count = if is_agreed { 1 } else { copies.len() };
            for owner in copies.keys().take(count) {
                select(selection, owner, key);
            }
        }
    }

    pub(super) fn select_all(&self, selection: &mut Selection) {
        for (key, copies) in &self.0 {
            for owner in copies.keys() {
                select(selection, owner, key);
            }
        }
    }

    /// Selects one copy of a shared record.
    pub(super) fn select_one(&self, selection: &mut Selection, key: &str) {
        if let Some((key, copies)) = self.0.get_key_value(key)
            && let Some(owner) = copies.keys().next()
        {
            select(selection, owner, key);
        }
    }
}

pub(super) fn select(selection: &mut Selection, owner: &NodeName, key: &Arc<str>) {
    let keys = selection.entry(owner.clone()).or_default();
    keys.insert(key.clone());
}
