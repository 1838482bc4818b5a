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

pub(crate) fn limits(desired: &Desired) -> Limits {
    let frontends = desired.services.values().chain(desired.published.values());
    let mut tables = BTreeSet::new();
    // Number and total length of the tables of each service.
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
    let used = |share: usize| -> usize { demands.values().map(|(_, it)| share.min(*it)).sum() };
    let mut share = BUDGET / 2;
    while used(share) > BUDGET {
        share /= 2;
    }
    let shortened = demands.into_iter().filter(|(_, (_, total))| *total > share);
    shortened
        .map(|(id, (number, _))| (id, share / number))
        .collect()
}
