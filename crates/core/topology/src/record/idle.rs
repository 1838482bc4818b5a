//! The services of an assignment that have no backend on the node. A manager announces every service without a serving
//! task, so their records are kept from one assignment to the next.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::persistent::OrdMap;

use super::assigned::service;
use super::{RecordMap, cut_service};
use crate::{PartService, raw};

#[derive(Clone, Debug, Default)]
pub(super) struct IdleServices {
    by_name: OrdMap<Arc<str>, Arc<PartService>>,
    pub(super) records: RecordMap,
}

impl IdleServices {
    /// These services with the records that they had, as far as they are unchanged.
    pub(super) fn updated(&self, services: &[&Arc<PartService>]) -> Self {
        let named = services.iter().map(|new| (new.name.as_str(), *new));
        let (mut next, services) = (self.clone(), BTreeMap::from_iter(named));
        for (&name, &new) in &services {
            if self.by_name.get(name) != Some(new) {
                next.remove(name);
                next.records.extend(cut_service(service(new).into()));
                next.by_name.insert(name.into(), new.clone());
            }
        }
        if next.by_name.len() > services.len() {
            let names = self.by_name.keys();
            for name in names.filter(|name| !services.contains_key(&***name)) {
                next.remove(name);
            }
        }
        next
    }

    /// Removes a service; returns it as a part of a file.
    pub(super) fn remove(&mut self, name: &str) -> Option<raw::Located<raw::Service>> {
        let removed = raw::Located::from(service(&*self.by_name.remove(name)?));
        for (key, _) in cut_service(removed.clone()) {
            self.records.remove(key.as_str());
        }
        Some(removed)
    }

    /// All of them as parts of a file.
    pub(super) fn described(&self) -> impl Iterator<Item = raw::Located<raw::Service>> {
        self.by_name.values().map(|idle| service(idle).into())
    }
}
