//! Maglev hashing (Eisenbud et al., NSDI 2016, §3.4): backends take turns to claim the next free
//! entry in their own permutation of the table. This gives equal shares and moves few flows when
//! the set changes.

use abi::hash::murmur3_32;

use super::Candidate;
use super::weighted::gcd;

/// Tables do not grow beyond the length for this number of backends.
pub(super) const MOST_BACKENDS: usize = 512;

/// Minimum number of rounds in a shortened table: shares then differ by at most an eighth.
const LEAST_ROUNDS: usize = 8;

/// Builds a table of at most `limit` entries; `None` if those are too few for even shares.
/// `candidates` must be sorted by id, unique, at least two, with weights above 0.
pub(super) fn within(candidates: &[Candidate], limit: usize) -> Option<Vec<u32>> {
    let full = length(candidates.len().min(MOST_BACKENDS));
    if full <= limit && candidates.len() <= MOST_BACKENDS {
        return Some(table(candidates, full));
    }
    let round: usize = claims_per_round(candidates)
        .into_iter()
        .map(usize::from)
        .sum();
    let length = (round * LEAST_ROUNDS..=full.min(limit)).rfind(|it| is_prime(*it))?;
    Some(table(candidates, length))
}

/// `length` must be a prime.
fn table(candidates: &[Candidate], length: usize) -> Vec<u32> {
    let turns = claims_per_round(candidates);
    let mut walks: Vec<Permutation> = candidates
        .iter()
        .map(|candidate| Permutation::new(candidate.id, length))
        .collect();
    let mut table = vec![0; length];
    let mut free = length;
    loop {
        for (walk, turns) in walks.iter_mut().zip(&turns) {
            for _ in 0..*turns {
                let place = walk.next_free(&table);
                table[place] = walk.id;
                free -= 1;
                if free == 0 {
                    return table;
                }
            }
        }
    }
}

/// Length of the table for `count` backends: a prime, at least 200 entries per backend. Removing a
/// backend then moves about 1 % of the other backends' flows.
///
/// A table of another length shares hardly any entries with the old one, so the length must change
/// rarely. It is derived from the count rounded up to a power of eight: only the 9th, 65th, …
/// backend changes it.
pub(super) fn length(count: usize) -> usize {
    let mut rounded = 1;
    while rounded < count {
        rounded *= 8;
    }
    let mut candidate = rounded * 200;
    while !is_prime(candidate) {
        candidate += 1;
    }
    candidate
}

fn is_prime(number: usize) -> bool {
    number >= 2
        && (2..)
            .take_while(|d| d * d <= number)
            .all(|d| !number.is_multiple_of(d))
}

/// Entries that each backend claims per round: its weight over the common divisor, reduced so that
/// the heaviest claims at most 256 (like `ip_vs_mh_shift_weight`).
fn claims_per_round(candidates: &[Candidate]) -> Vec<u16> {
    let divisor = candidates
        .iter()
        .fold(0, |divisor, c| gcd(divisor, c.weight))
        .max(1);
    let heaviest = candidates
        .iter()
        .map(|c| c.weight / divisor)
        .max()
        .unwrap_or(1);
    let shift = (16 - heaviest.leading_zeros()).saturating_sub(8);
    candidates
        .iter()
        .map(|c| ((c.weight / divisor) >> shift).max(1))
        .collect()
}

/// A backend's permutation of the table.
struct Permutation {
    id: u32,
    place: usize,
    step: usize,
    length: usize,
}

impl Permutation {
    fn new(id: u32, length: usize) -> Self {
        let hash = |seed| murmur3_32(&id.to_le_bytes(), seed) as usize;
        Self {
            id,
            place: hash(0) % length,
            step: hash(1) % (length - 1) + 1,
            length,
        }
    }

    fn next_free(&mut self, table: &[u32]) -> usize {
        loop {
            let place = self.place;
            self.place += self.step;
            if self.place >= self.length {
                self.place -= self.length;
            }
            if table[place] == 0 {
                return place;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use proptest::prelude::*;

    fn table(candidates: &[Candidate]) -> Vec<u32> {
        within(candidates, usize::MAX).unwrap()
    }

    fn equal(ids: &[u32]) -> Vec<Candidate> {
        ids.iter()
            .map(|id| Candidate { id: *id, weight: 1 })
            .collect()
    }

    fn shares(table: &[u32]) -> BTreeMap<u32, usize> {
        table.iter().fold(BTreeMap::new(), |mut shares, id| {
            *shares.entry(*id).or_default() += 1;
            shares
        })
    }

    #[test]
    fn table_length_changes_rarely() {
        let lengths: Vec<usize> = [2, 8, 9, 64, 65, 512].map(length).to_vec();
        assert_eq!(lengths, [1601, 1601, 12809, 12809, 102_407, 102_407]);
    }

    #[test]
    fn shares_are_proportional_to_weights() {
        let table = table(&[
            Candidate { id: 1, weight: 100 },
            Candidate { id: 2, weight: 300 },
        ]);
        let shares = shares(&table);
        assert_eq!(shares[&1], table.len() / 4 + 1);
    }

    #[test]
    fn light_backends_keep_a_share() {
        let table = table(&[
            Candidate { id: 1, weight: 1 },
            Candidate {
                id: 2,
                weight: 65_535,
            },
        ]);
        assert!(shares(&table)[&1] >= 1);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(tier::quick_or_full(24, 256)))]

        #[test]
        fn shares_are_equal(ids in proptest::collection::btree_set(1u32.., 2..64)) {
            let ids: Vec<u32> = ids.into_iter().collect();
            let shares = shares(&table(&equal(&ids)));
            let (least, most) = (shares.values().min().unwrap(), shares.values().max().unwrap());
            prop_assert!(most - least <= 1, "{least} to {most}");
        }

        #[test]
        fn removal_moves_few_entries_of_other_backends(ids in proptest::collection::btree_set(1u32.., 3..17)) {
            let ids: Vec<u32> = ids.into_iter().collect();
            prop_assume!(length(ids.len()) == length(ids.len() - 1));
            // The permutations of two backends occasionally coincide; removing a third then moves
            // many of their entries.
            let share = 1.0 / ids.len() as f64;
            let disruption = disruption(&ids);
            prop_assert!(disruption <= 0.02 + share, "{disruption} beside {share}");
        }
    }

    /// Share of entries that move although their backend remains, averaged over the removal of each
    /// backend.
    fn disruption(ids: &[u32]) -> f64 {
        let before = table(&equal(ids));
        let mut moved = 0;
        for gone in ids {
            let rest: Vec<u32> = ids.iter().copied().filter(|id| id != gone).collect();
            let after = table(&equal(&rest));
            moved += before
                .iter()
                .zip(&after)
                .filter(|(b, a)| b != a && *b != gone)
                .count();
        }
        moved as f64 / (before.len() * ids.len()) as f64
    }

    #[test]
    fn removal_moves_two_per_cent_on_average() {
        for count in [3, 5, 8, 16, 64] {
            let set = |seed: u32| -> Vec<u32> {
                let ids = (0..count).map(|n: u32| murmur3_32(&n.to_le_bytes(), seed).max(1));
                ids.collect::<std::collections::BTreeSet<_>>()
                    .into_iter()
                    .collect()
            };
            let average = (2..6).map(|seed| disruption(&set(seed))).sum::<f64>() / 4.0;
            assert!(average <= 0.02, "{average} of {count} backends");
        }
    }
}
