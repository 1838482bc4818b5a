//! Length limits that keep the hash tables of all services within a fixed budget.
//!
//! Every service gets the same share of the budget, and only those that need more have their tables
//! shortened. The limits follow from the desired state alone, so that nodes agree on them. Shares are
//! powers of two: they change only when the demand has doubled or halved.

use std::collections::{BTreeMap, BTreeSet};

use abi::Algorithm;

use super::{hash_length, maglev};
use crate::desired::Desired;

/// Entries for the tables of all hashing algorithms. The rest of the array holds previous tables
/// and those of other algorithms. Nodes of one cluster must agree on this number.
const BUDGET: usize = 1 << 19;

/// Maximum length of each table by service number; only for services with shortened tables.
pub(crate) type Limits = BTreeMap<u32, usize>;

/// The entries that the tables of all services take with each share, by its logarithm.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Demand([usize; BUDGET.ilog2() as usize]);

impl Demand {
    pub(crate) fn of(desired: &Desired) -> Self {
        let demands = demands(desired);
        Self(std::array::from_fn(|power| {
            demands.values().map(|(_, it)| (1 << power).min(*it)).sum()
        }))
    }

    /// Replaces some whole services by their new versions.
    pub(crate) fn splice(&mut self, old: &Desired, new: &Desired) {
        let (old, new) = (Self::of(old), Self::of(new));
        self.0 = std::array::from_fn(|power| self.0[power] + new.0[power] - old.0[power]);
    }

    pub(crate) fn share(&self) -> usize {
        self.0
            .iter()
            .rposition(|used| *used <= BUDGET)
            .map_or(0, |power| 1 << power)
    }

    /// The limits of some of the services.
    pub(crate) fn limits(&self, part: &Desired) -> Limits {
        let share = self.share();
        let shortened = demands(part)
            .into_iter()
            .filter(|(_, (_, total))| *total > share);
        shortened
            .map(|(id, (number, _))| (id, share / number))
            .collect()
    }
}

pub(crate) fn limits(desired: &Desired) -> Limits {
    Demand::of(desired).limits(desired)
}

/// Number and total length of the tables of each service.
fn demands(desired: &Desired) -> BTreeMap<u32, (usize, usize)> {
    let frontends = desired.services.values().chain(desired.published.values());
    let mut tables = BTreeSet::new();
    let mut demands: BTreeMap<u32, (usize, usize)> = BTreeMap::new();
    for service in frontends.filter(|it| it.backends.len() > 1) {
        let (algorithm, count) = (service.algorithm, service.backends.len());
        let length = if algorithm == Algorithm::Maglev {
            maglev::length(count.min(maglev::MOST_BACKENDS))
        } else if matches!(
            algorithm,
            Algorithm::SourceHash | Algorithm::DestinationHash
        ) {
            hash_length(count)
        } else {
            continue;
        };
        if tables.insert((service.id, algorithm, &service.backends)) {
            let (number, total) = demands.entry(service.id).or_default();
            *number += 1;
            *total += length;
        }
    }
    demands
}
