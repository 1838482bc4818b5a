//! Sets of numbers that consist of few ranges.

use std::collections::BTreeMap;

/// The first and the last number.
pub(super) type Range = (u128, u128);

/// A set of numbers: the last number of each range by its first. Adjacent ranges are merged.
#[derive(Debug, Default)]
pub(super) struct Ranges(BTreeMap<u128, u128>);

impl Ranges {
    /// Adds numbers that are not in the set.
    pub(super) fn insert(&mut self, (mut first, mut last): Range) {
        let below = self.0.range(..first).next_back();
        if let Some((start, _)) = below.filter(|(_, end)| **end + 1 == first) {
            first = *start;
        }
        let above = last.checked_add(1).and_then(|next| self.0.remove(&next));
        last = above.unwrap_or(last);
        self.0.insert(first, last);
    }

    /// Removes numbers; returns false, and does nothing, unless all of them are in the set.
    pub(super) fn remove(&mut self, (first, last): Range) -> bool {
        let piece = self.0.range(..=first).next_back();
        let Some((start, end)) = piece.map(|(start, end)| (*start, *end)) else {
            return false;
        };
        if end < last {
            return false;
        }
        self.0.remove(&start);
        if start < first {
            self.0.insert(start, first - 1);
        }
        if last < end {
            self.0.insert(last + 1, end);
        }
        true
    }

    /// The lowest block of `size` numbers within bounds that starts at a multiple of its size.
    pub(super) fn find(&self, (first, last): Range, size: u128) -> Option<Range> {
        if first > last {
            return None;
        }
        let piece = self.0.range(..=first).next_back();
        let start = piece.map_or(first, |(start, _)| *start);
        self.0.range(start..=last).find_map(|(start, end)| {
            let begin = (*start).max(first).checked_next_multiple_of(size)?;
            let stop = begin.checked_add(size - 1)?;
            (stop <= last.min(*end)).then_some((begin, stop))
        })
    }
}

/// The ranges that remain without `taken`, which may overlap. Those before `from` come last.
pub(super) fn left((first, last): Range, taken: &mut [Range], from: u128) -> Vec<Range> {
    taken.sort_unstable();
    let mut next = Some(first);
    let mut pieces = Vec::new();
    for (start, end) in taken.iter().copied() {
        let Some(begin) = next.filter(|begin| *begin <= last) else {
            break;
        };
        if start > begin {
            pieces.push((begin, last.min(start - 1)));
        }
        next = end.checked_add(1).map(|it| it.max(begin));
    }
    pieces.extend(next.filter(|it| *it <= last).map(|it| (it, last)));
    let ahead = pieces.iter().filter(|(_, end)| *end >= from);
    let ahead = ahead.map(|(start, end)| (from.max(*start), *end));
    let behind = pieces.iter().filter(|(start, _)| *start < from);
    let behind = behind.map(|(start, end)| (*start, (from - 1).min(*end)));
    ahead.chain(behind).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_left_begins_where_the_search_does() {
        let mut taken = [(25, 40), (5, 9), (7, 12), (90, 200)];
        assert_eq!(left((0, 99), &mut taken, 0), [(0, 4), (13, 24), (41, 89)]);
        let turned = [(20, 24), (41, 89), (0, 4), (13, 19)];
        assert_eq!(left((0, 99), &mut taken, 20), turned);
        assert_eq!(left((6, 8), &mut taken, 0), []);
        assert_eq!(left((0, 9), &mut [(0, u128::MAX)], 3), []);
    }

    #[test]
    fn pieces_are_cut_and_put_together_again() {
        let mut ranges = Ranges::default();
        ranges.insert((0, u128::MAX));
        assert!(ranges.remove((10, 19)) && ranges.remove((20, 20)));
        assert!(!ranges.remove((5, 10)) && !ranges.remove((20, 21)));
        assert_eq!(ranges.0.len(), 2);
        ranges.insert((20, 20));
        ranges.insert((10, 19));
        assert_eq!(ranges.0, BTreeMap::from([(0, u128::MAX)]));
    }

    #[test]
    fn a_block_begins_at_a_multiple_of_its_size() {
        let mut ranges = Ranges::default();
        ranges.insert((3, 20));
        assert_eq!(ranges.find((0, 99), 8), Some((8, 15)));
        assert_eq!(ranges.find((9, 99), 8), None);
        assert_eq!(ranges.find((0, 14), 8), None);
        assert_eq!(ranges.find((5, 4), 1), None);
    }
}
