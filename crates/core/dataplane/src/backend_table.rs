//! Builds the backend tables, from which the programs select a backend for each new flow.
//!
//! A table depends only on the set of backends and on its length limit, so that every node builds
//! the same one.

mod allocator;
mod limits;
mod maglev;
mod weighted;

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use abi::Algorithm;

pub(crate) use allocator::RangeAllocator;
pub(crate) use limits::{Demand, Limits, limits};

/// Minimum length of a table for source or destination hashing, as in IPVS (`IP_VS_SH_TAB_SIZE`).
const HASH_LENGTH: usize = 256;

/// Maximum total share of one round in such a table.
const HASH_SHARES: u32 = 256;

/// The entries of a backend table, shared between frontends and compared by their digest.
#[derive(Clone, Debug)]
pub(crate) struct BackendTable {
    digest: u64,
    entries: Arc<[u32]>,
}

impl From<Vec<u32>> for BackendTable {
    fn from(entries: Vec<u32>) -> Self {
        Self {
            digest: BuildHasherDefault::<DefaultHasher>::default().hash_one(&entries),
            entries: entries.into(),
        }
    }
}

impl std::ops::Deref for BackendTable {
    type Target = [u32];

    fn deref(&self) -> &[u32] {
        &self.entries
    }
}

impl PartialEq for BackendTable {
    fn eq(&self, other: &Self) -> bool {
        self.digest == other.digest
    }
}

impl Eq for BackendTable {}

impl std::hash::Hash for BackendTable {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.digest.hash(state);
    }
}

/// A backend that can be selected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Candidate {
    /// The backend's number.
    pub(crate) id: u32,
    /// Its weight; 0 for no new flows.
    pub(crate) weight: u16,
}

/// Builds the table for `algorithm`; empty if no backend has a weight. Algorithms that compare
/// loads get pairs of backend number and weight. Hashing algorithms get at most `limit` entries, or
/// a plain list of the backends.
pub(crate) fn build(algorithm: Algorithm, backends: &[Candidate], limit: usize) -> Vec<u32> {
    let mut candidates: Vec<Candidate> = backends
        .iter()
        .copied()
        .filter(|candidate| candidate.weight > 0)
        .collect();
    candidates.sort_unstable();
    candidates.dedup_by_key(|candidate| candidate.id);
    if candidates.is_empty() {
        return Vec::new();
    }
    // A longer table would contain the same value everywhere.
    if let [only] = candidates[..]
        && !algorithm.uses_load()
    {
        return vec![only.id];
    }
    match algorithm {
        Algorithm::RoundRobin => candidates.iter().map(|candidate| candidate.id).collect(),
        Algorithm::WeightedRoundRobin => weighted::round_robin(&candidates),
        Algorithm::SourceHash | Algorithm::DestinationHash => {
            let length = hash_length(candidates.len());
            if length > limit {
                return list(&candidates);
            }
            list(&candidates).into_iter().cycle().take(length).collect()
        }
        Algorithm::Maglev => {
            maglev::within(&candidates, limit).unwrap_or_else(|| list(&candidates))
        }
        Algorithm::LeastConnection
        | Algorithm::WeightedLeastConnection
        | Algorithm::Locality
        | Algorithm::ReplicatedLocality
        | Algorithm::ShortestDelay
        | Algorithm::NeverQueue
        | Algorithm::TwoChoices => candidates
            .iter()
            .flat_map(|candidate| [candidate.id, u32::from(candidate.weight)])
            .collect(),
    }
}

/// One round of buckets, for each backend as many as its share (like `ip_vs_sh_reassign` in
/// net/netfilter/ipvs/ip_vs_sh.c, which does not reduce weights and may therefore assign all
/// buckets to the first heavy backend).
fn list(candidates: &[Candidate]) -> Vec<u32> {
    candidates
        .iter()
        .zip(weighted::shares(candidates, HASH_SHARES))
        .flat_map(|(candidate, share)| std::iter::repeat_n(candidate.id, share as usize))
        .collect()
}

/// Length of a table for source or destination hashing: at least four buckets for each backend.
fn hash_length(count: usize) -> usize {
    HASH_LENGTH.max((count * 4).next_power_of_two())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn build(algorithm: Algorithm, backends: &[Candidate]) -> Vec<u32> {
        super::build(algorithm, backends, usize::MAX)
    }

    fn candidates(ids: &[u32]) -> Vec<Candidate> {
        ids.iter()
            .map(|id| Candidate { id: *id, weight: 1 })
            .collect()
    }

    #[test]
    fn no_backends_give_an_empty_table() {
        for algorithm in Algorithm::ALL {
            assert!(build(algorithm, &[]).is_empty());
            assert!(build(algorithm, &[Candidate { id: 1, weight: 0 }]).is_empty());
        }
    }

    #[test]
    fn single_backend_needs_one_entry() {
        let only = [
            Candidate { id: 7, weight: 3 },
            Candidate { id: 8, weight: 0 },
        ];
        for algorithm in Algorithm::ALL {
            let wanted: &[u32] = if algorithm.uses_load() { &[7, 3] } else { &[7] };
            assert_eq!(build(algorithm, &only), wanted, "{algorithm:?}");
        }
    }

    #[test]
    fn source_hash_assigns_buckets_by_weight() {
        let table = build(
            Algorithm::SourceHash,
            &[
                Candidate { id: 5, weight: 3 },
                Candidate { id: 6, weight: 1 },
            ],
        );
        assert_eq!(table.len(), 256);
        assert_eq!(table[..5], [5, 5, 5, 6, 5]);
    }

    #[test]
    fn heavy_weights_still_share_the_buckets() {
        let pair = |weight| [5, 6].map(|id| Candidate { id, weight });
        let table = build(Algorithm::DestinationHash, &pair(65_535));
        assert_eq!(table.iter().filter(|id| **id == 5).count(), 128);
    }

    #[test]
    fn load_based_algorithms_get_the_weights() {
        let backends = [
            Candidate { id: 7, weight: 3 },
            Candidate { id: 5, weight: 0 },
            Candidate { id: 6, weight: 1 },
        ];
        assert_eq!(build(Algorithm::NeverQueue, &backends), [6, 1, 7, 3]);
    }

    #[test]
    fn limited_tables_keep_every_backend() {
        let ten = candidates(&Vec::from_iter(1..=10));
        for (algorithm, limit, length) in [
            (Algorithm::Maglev, 12_809, 12_809),
            (Algorithm::Maglev, 256, 251),
            (Algorithm::Maglev, 64, 10),
            (Algorithm::SourceHash, 64, 10),
        ] {
            let table = super::build(algorithm, &ten, limit);
            assert_eq!(table.len(), length);
            for backend in &ten {
                let count = table.iter().filter(|id| **id == backend.id).count();
                assert!(count >= length / 10, "{algorithm:?} within {limit}");
            }
        }
    }

    proptest! {
        #[test]
        fn tables_are_independent_of_the_order_of_backends(mut ids in proptest::collection::vec(1u32.., 1..20)) {
            for algorithm in Algorithm::ALL {
                let forward = build(algorithm, &candidates(&ids));
                ids.reverse();
                prop_assert_eq!(&forward, &build(algorithm, &candidates(&ids)));
                prop_assert!(ids.iter().all(|id| forward.contains(id)));
            }
        }
    }
}
