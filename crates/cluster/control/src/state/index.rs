//! Finds objects by their [`Key`]s, and keeps running [`Sum`]s, so that a command costs what it touches.
//!
//! The index follows from the objects. It is in no snapshot, and a change of an object changes only the entries that differ.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use model::persistent::Persistent as _;
use model::{Id, Port, Protocol};

use super::State;
use super::keys::{self, Key, Sum};
use crate::object::{
    Kind, Network, Object, STACK_LABEL, Service, StackHistory, Stored, Task, stack_of,
};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Index {
    /// The digest of a kind and a key, and an object.
    entries: OrdSet<(u64, Id)>,
    /// Without those that are 0.
    sums: OrdMap<Sum, u128>,
    /// The services without a serving task, and their networks.
    unserved: OrdMap<(Kind, Id), Object>,
    /// The histories of stacks without services.
    abandoned: OrdSet<Id>,
}

impl Index {
    fn add(&mut self, sum: Sum, value: i128) {
        let total = self
            .sums
            .get(&sum)
            .copied()
            .unwrap_or(0)
            .saturating_add_signed(value);
        self.sums.set(sum, (total > 0).then_some(total));
    }
}

impl State {
    /// The objects of a kind that may have a key, by identifier. The caller applies its own rule to them: keys are wider than
    /// most rules, and two keys may have one digest.
    pub fn candidates<T: Stored + 'static>(
        &self,
        key: Key<'_>,
    ) -> impl Iterator<Item = &Arc<T>> + use<'_, T> {
        let digest = key.digest(T::KIND);
        let entries = self
            .index
            .entries
            .range((digest, Id::new(0))..=(digest, Id::new(u128::MAX)));
        let ids = entries.map(|(_, id)| id);
        #[cfg(test)]
        let ids = super::probe::widen(ids, T::table(&self.tables).keys());
        ids.filter_map(|id| self.get(*id))
    }

    /// The same for any of several keys, each object once.
    pub fn candidates_of<'k, T: Stored + 'static, I: IntoIterator<Item = Key<'k>>>(
        &self,
        keys: I,
    ) -> Vec<&Arc<T>> {
        let mut all = Vec::from_iter(keys.into_iter().flat_map(|key| self.candidates::<T>(key)));
        all.sort_by_key(|object| object.id());
        all.dedup_by_key(|object| object.id());
        all
    }

    /// The candidates for the members of a stack.
    pub fn stack_candidates<T: Stored + 'static>(
        &self,
        stack: &str,
    ) -> impl Iterator<Item = &Arc<T>> + use<'_, T> {
        self.candidates(Key::Label(STACK_LABEL, stack))
    }

    /// The services that may publish one of these numbers, also by a single task.
    pub fn port_candidates(
        &self,
        numbers: impl IntoIterator<Item = (Port, Protocol)>,
    ) -> Vec<&Arc<Service>> {
        self.with_tasks(&Vec::from_iter(
            numbers
                .into_iter()
                .map(|(port, protocol)| Key::Port(port, protocol)),
        ))
    }

    /// The services that may have one of these volumes: by their spec, their previous one, or that of a task.
    pub(crate) fn volume_candidates<'k, I: IntoIterator<Item = &'k str>>(
        &self,
        names: I,
    ) -> Vec<&Arc<Service>> {
        let (mut keys, mut starts) = (Vec::new(), BTreeSet::new());
        for name in names {
            keys.push(Key::Volume(name));
            starts.extend((0..=name.len()).filter_map(|end| name.get(..end)));
        }
        keys.extend(starts.into_iter().map(Key::VolumeTemplate));
        self.with_tasks(&keys)
    }

    /// The services that may have one of the keys, themselves or by a task.
    pub(crate) fn with_tasks(&self, keys: &[Key<'_>]) -> Vec<&Arc<Service>> {
        let mut ids = BTreeSet::new();
        for key in keys {
            ids.extend(self.candidates::<Service>(*key).map(|service| service.id));
            ids.extend(self.candidates::<Task>(*key).map(|task| task.service));
        }
        ids.into_iter().filter_map(|id| self.get(id)).collect()
    }

    #[must_use]
    pub fn sum(&self, sum: Sum) -> u64 {
        let total = self.index.sums.get(&sum).copied().unwrap_or(0);
        u64::try_from(total).unwrap_or(u64::MAX)
    }

    /// The use of a limit of the cluster by all services.
    pub(crate) fn quota_use(&self, quota: usize) -> u64 {
        let of_nodes = self
            .sum(Sum::QuotaPerNode(quota))
            .saturating_mul(self.tables.nodes.len() as u64);
        self.sum(Sum::Quota(quota)).saturating_add(of_nodes)
    }

    /// The services without a serving task, and their networks.
    pub(crate) const fn unserved(&self) -> &OrdMap<(Kind, Id), Object> {
        &self.index.unserved
    }

    /// The histories of the stacks without services.
    pub(crate) fn abandoned_stacks(&self) -> impl Iterator<Item = &Arc<StackHistory>> {
        self.index.abandoned.iter().filter_map(|id| self.get(*id))
    }

    /// Follows the change of an object, which the tables have already.
    pub(super) fn reindex(&mut self, before: Option<&Object>, after: Option<&Object>) {
        let Some(object) = after.or(before) else {
            return;
        };
        let (id, index) = (object.id(), &mut self.index);
        let [old, new] =
            [before, after].map(|object| object.map(keys::digests).unwrap_or_default());
        for gone in old
            .iter()
            .filter(|digest| new.binary_search(digest).is_err())
        {
            index.entries.remove(&(*gone, id));
        }
        for added in new
            .iter()
            .filter(|digest| old.binary_search(digest).is_err())
        {
            index.entries.insert((*added, id));
        }
        let [old, new] = [before, after].map(|object| object.map(keys::terms).unwrap_or_default());
        for (terms, others, sign) in [(&old, &new, -1), (&new, &old, 1)] {
            for (sum, value) in terms.iter().filter(|term| !others.contains(term)) {
                self.index.add(*sum, sign * i128::from(*value));
                if let Sum::Serving(service) = sum {
                    self.note_unserved(*service);
                }
            }
        }
        if let Object::Service(_) = object {
            self.note_unserved(id);
        } else if let Object::Network(_) = object {
            self.note_unserved_network(id);
        } else if let Object::StackHistory(history) = object {
            self.index.abandoned.remove(&id);
            self.note_abandoned(&history.name);
        }
        let services = before.into_iter().chain(after).filter_map(Service::unwrap);
        for stack in services.filter_map(|service| stack_of(&service.spec.labels)) {
            self.note_abandoned(stack);
        }
    }

    fn note_unserved(&mut self, id: Id) {
        let key = (Kind::Service, id);
        let new = self
            .get::<Service>(id)
            .filter(|_| self.sum(Sum::Serving(id)) == 0)
            .cloned();
        // Even the removal of a missing key would copy a shared path.
        if new.is_none() && !self.index.unserved.contains_key(&key) {
            return;
        }
        let old = self
            .index
            .unserved
            .set(key, new.clone().map(Object::Service));
        let [old, new] = [old.as_ref().and_then(Service::unwrap), new.as_ref()].map(|service| {
            Vec::from_iter(
                service
                    .into_iter()
                    .flat_map(|service| keys::networks(&service.spec)),
            )
        });
        for (networks, others, sign) in [(&old, &new, -1), (&new, &old, 1)] {
            for network in networks.iter().filter(|network| !others.contains(network)) {
                self.index.add(Sum::Unserved(*network), sign);
                self.note_unserved_network(*network);
            }
        }
    }

    fn note_unserved_network(&mut self, id: Id) {
        let network = self
            .get::<Network>(id)
            .filter(|_| self.sum(Sum::Unserved(id)) > 0)
            .cloned();
        self.index
            .unserved
            .set((Kind::Network, id), network.map(Object::Network));
    }

    fn note_abandoned(&mut self, stack: &str) {
        let Some(id) = self.named::<StackHistory>(stack).map(|history| history.id) else {
            return;
        };
        let is_member = |service: &Arc<Service>| stack_of(&service.spec.labels) == Some(stack);
        if self.stack_candidates(stack).any(is_member) {
            self.index.abandoned.remove(&id);
        } else {
            self.index.abandoned.insert(id);
        }
    }
}
