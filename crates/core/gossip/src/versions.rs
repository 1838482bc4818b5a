//! Sets of version numbers.

use crate::limits;

/// The versions of a table that a node has: all up to one, and runs of later ones.
///
/// Versions count from 1.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Versions {
    complete: u64,
    /// Ascending, with a gap before each.
    beyond: Vec<Run>,
}

/// Consecutive versions, both ends included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) first: u64,
    pub(crate) last: u64,
}

impl Versions {
    /// All versions up to `last`.
    pub(crate) const fn up_to(last: u64) -> Self {
        Self {
            complete: last,
            beyond: Vec::new(),
        }
    }

    /// The last version before the first gap.
    pub(crate) const fn complete(&self) -> u64 {
        self.complete
    }

    /// The runs beyond the first gap.
    pub(crate) fn beyond(&self) -> &[Run] {
        &self.beyond
    }

    /// The highest version; 0 if there is none.
    pub(crate) fn last(&self) -> u64 {
        self.beyond.last().map_or(self.complete, |run| run.last)
    }

    pub(crate) const fn has_gaps(&self) -> bool {
        !self.beyond.is_empty()
    }

    /// Whether there are more gaps than a node stores.
    pub(crate) const fn is_excessive(&self) -> bool {
        self.beyond.len() > limits::RUNS
    }

    pub(crate) fn contains(&self, version: u64) -> bool {
        self.runs_above(0)
            .any(|run| run.first <= version && version <= run.last)
    }

    /// Whether all `others` are included.
    pub(crate) fn covers(&self, others: &Self) -> bool {
        self.first_missing(others, 0).is_none()
    }

    /// The lowest of the others above a version that is missing here.
    pub(crate) fn first_missing(&self, others: &Self, above: u64) -> Option<u64> {
        others.runs_above(above).find_map(|run| {
            let holds = |held: &Run| held.first <= run.first && run.first <= held.last;
            let next = self
                .runs_above(0)
                .find(holds)
                .map_or(run.first, |held| held.last + 1);
            (next <= run.last).then_some(next)
        })
    }

    /// These and the others above a version.
    pub(crate) fn with(&self, others: &Self, above: u64) -> Self {
        let mut all = self.clone();
        others.runs_above(above).for_each(|run| all.insert(run));
        all
    }

    /// Adds a run.
    pub(crate) fn insert(&mut self, run: Run) {
        let joined = self.beyond.iter().filter(|held| held.touches(run));
        let joined = joined.fold(run, |all, held| all.join(*held));
        self.beyond.retain(|held| !held.touches(run));
        if joined.first <= self.complete.saturating_add(1) {
            self.complete = self.complete.max(joined.last);
        } else {
            let place = self
                .beyond
                .partition_point(|held| held.first < joined.first);
            self.beyond.insert(place, joined);
        }
    }

    /// The runs above a version.
    pub(crate) fn runs_above(&self, above: u64) -> impl Iterator<Item = Run> {
        let complete = Run {
            first: 1,
            last: self.complete,
        };
        std::iter::once(complete)
            .chain(self.beyond.iter().copied())
            .map(move |run| Run {
                first: run.first.max(above.saturating_add(1)),
                last: run.last,
            })
            .filter(|run| run.first <= run.last)
    }
}

impl Run {
    /// Whether two runs overlap or are adjacent.
    const fn touches(self, other: Self) -> bool {
        self.first <= other.last.saturating_add(1) && other.first <= self.last.saturating_add(1)
    }

    fn join(self, other: Self) -> Self {
        Self {
            first: self.first.min(other.first),
            last: self.last.max(other.last),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn versions(runs: &[(u64, u64)]) -> Versions {
        let mut versions = Versions::default();
        for &(first, last) in runs {
            versions.insert(Run { first, last });
        }
        versions
    }

    #[test]
    fn a_gap_is_closed_by_what_was_missing() {
        let mut held = versions(&[(1, 3), (5, 6), (9, 9)]);
        assert_eq!((held.complete(), held.last()), (3, 9));
        held.insert(Run { first: 4, last: 4 });
        assert_eq!((held.complete(), held.has_gaps()), (6, true));
        held.insert(Run { first: 7, last: 8 });
        assert_eq!(held, Versions::up_to(9));
    }

    proptest! {
        #[test]
        fn it_is_a_set(runs in proptest::collection::vec((1..40_u64, 0..8_u64), 0..12), above in 0..40_u64) {
            let runs: Vec<_> = runs.into_iter().map(|(first, more)| (first, first + more)).collect();
            let held = versions(&runs);
            let set: BTreeSet<u64> = runs.iter().flat_map(|&(first, last)| first..=last).collect();
            for version in 1..60 {
                prop_assert_eq!(held.contains(version), set.contains(&version));
            }
            prop_assert_eq!(held.last(), set.last().copied().unwrap_or(0));
            let high: Vec<_> = held.runs_above(above).flat_map(|run| run.first..=run.last).collect();
            prop_assert_eq!(high, set.into_iter().filter(|version| *version > above).collect::<Vec<_>>());
            prop_assert!(held.covers(&versions(&runs[..runs.len() / 2])));
        }
    }
}
