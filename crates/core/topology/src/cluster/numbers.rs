//! The numbers of services and backends, for finding collisions between the parts of a join.
//!
//! A number is the hash of a name, or the next free one. All nodes must resolve a collision alike, or their Maglev
//! tables would differ; 40,000 backends have one with a probability of 17 %. So the index also has the numbers that the
//! services outside a node's view would prefer, and such a service is joined if one of these collides.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::Family;
use model::persistent::OrdMap;

use super::claims::{Claim, Relations};
use crate::validate::{Numbers, backend_label, service_label};
use crate::{BackendKind, Topology};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Service,
    Backend,
}

type Number = (Kind, u32);

/// The numbers of the services in one join. A service is known by the digest of its [`Claim::Service`].
#[derive(Debug, Default)]
pub(super) struct ServiceNumbers(BTreeMap<u64, Vec<Number>>);

impl ServiceNumbers {
    pub(super) fn of(topology: &Topology) -> Self {
        let mut all = Self::default();
        for (name, service) in &topology.services {
            let backends = service.backends().into_iter();
            let backends = backends.map(|backend| (Kind::Backend, backend.get()));
            all.add(
                name.as_str(),
                backends.chain([(Kind::Service, service.id.get())]),
            );
        }
        all
    }

    /// Adds every number that a service without ports can prefer, whichever of its `descriptions` applies.
    pub(super) fn add_preferred(&mut self, service: &str, descriptions: &[&Relations]) {
        let all = descriptions.iter();
        let networks = BTreeSet::from_iter(all.clone().map(|record| record.network.as_deref()));
        let endpoints = BTreeSet::from_iter(all.flat_map(|record| &record.backends));
        for network in networks {
            let label = service_label(network, service);
            let of_family = |family| {
                let (label, side) = (&label, (BackendKind::Vip, None, family));
                let endpoints = endpoints.iter();
                endpoints.map(move |endpoint| backend_label(label, endpoint, side))
            };
            let backends = [Family::V4, Family::V6].into_iter().flat_map(of_family);
            let backends = backends.map(|label| (Kind::Backend, Numbers::preferred(&label)));
            self.add(
                service,
                backends.chain([(Kind::Service, Numbers::preferred(&label))]),
            );
        }
    }

    fn add(&mut self, service: &str, numbers: impl Iterator<Item = Number>) {
        let claim = Claim::Service(service).digest();
        self.0.entry(claim).or_default().extend(numbers);
    }

    pub(super) fn has_collision(&self) -> bool {
        let mut seen = BTreeSet::new();
        !self.0.values().flatten().all(|number| seen.insert(number))
    }
}

/// The numbers of all services.
#[derive(Clone, Debug, Default)]
pub(super) struct NumberIndex {
    by_service: OrdMap<u64, Arc<[Number]>>,
    holders: OrdMap<Number, u64>,
}

impl NumberIndex {
    /// The claims of the services whose numbers may change when `services` get the `new` ones: those that have one of
    /// them, and those that may have been pushed aside by an old one.
    pub(super) fn rivals(&self, services: &BTreeSet<u64>, new: &ServiceNumbers) -> Vec<u64> {
        let old = services
            .iter()
            .filter_map(|claim| self.by_service.get(claim));
        let old = old.flat_map(|numbers| numbers.iter());
        let successors = old.map(|(kind, number)| (*kind, number.wrapping_add(1).max(1)));
        let numbers = new.0.values().flatten().copied().chain(successors);
        numbers
            .filter_map(|number| self.holders.get(&number).copied())
            .filter(|holder| !services.contains(holder))
            .collect()
    }

    pub(super) fn replace(&mut self, services: &BTreeSet<u64>, new: ServiceNumbers) {
        for old in services
            .iter()
            .filter_map(|claim| self.by_service.remove(claim))
        {
            for number in old.iter() {
                self.holders.remove(number);
            }
        }
        for (claim, numbers) in new.0 {
            self.holders
                .extend(numbers.iter().map(|number| (*number, claim)));
            self.by_service.insert(claim, numbers.into());
        }
    }
}
