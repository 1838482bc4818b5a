//! The numbers of services and backends, for finding collisions between the parts of a join.
//!
//! A number is the hash of a name, or the next free one. All nodes must resolve a collision alike, or their Maglev
//! tables would differ; 40,000 backends have one with a probability of 17 %.

use std::collections::{BTreeMap, BTreeSet};

use model::ServiceName;

use crate::Topology;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Service,
    Backend,
}

type Number = (Kind, u32);

#[derive(Debug, Default)]
pub(super) struct NumberIndex {
    by_service: BTreeMap<ServiceName, Vec<Number>>,
    holders: BTreeMap<Number, ServiceName>,
}

impl NumberIndex {
    pub(super) fn of(topology: &Topology) -> Self {
        let mut index = Self::default();
        for (name, service) in &topology.services {
            let backends = service
                .backends()
                .into_iter()
                .map(|it| (Kind::Backend, it.get()));
            let numbers = Vec::from_iter(backends.chain([(Kind::Service, service.id.get())]));
            index
                .holders
                .extend(numbers.iter().map(|it| (*it, name.clone())));
            index.by_service.insert(name.clone(), numbers);
        }
        index
    }

    /// The other services whose numbers may change when `services` get the `new` ones: those that have one of them, and
    /// those that may have been pushed aside by an old one.
    pub(super) fn rivals(&self, services: &BTreeSet<ServiceName>, new: &Self) -> Vec<&ServiceName> {
        let old = services
            .iter()
            .filter_map(|it| self.by_service.get(it))
            .flatten();
        let successors = old.map(|(kind, number)| (*kind, number.wrapping_add(1).max(1)));
        let numbers = new.holders.keys().copied().chain(successors);
        numbers
            .filter_map(|it| self.holders.get(&it))
            .filter(|it| !services.contains(it))
            .collect()
    }

    pub(super) fn replace(&mut self, services: &BTreeSet<ServiceName>, new: Self) {
        for number in services
            .iter()
            .filter_map(|it| self.by_service.remove(it))
            .flatten()
        {
            self.holders.remove(&number);
        }
        self.by_service.extend(new.by_service);
        self.holders.extend(new.holders);
    }
}
