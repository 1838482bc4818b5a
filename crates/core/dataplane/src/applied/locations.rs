//! The places of all backend tables in their array.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::backend_table::RangeAllocator;
use crate::plan::{Change, TableChange};
use crate::tables::{FrontendKey, TableLocation};

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Locations {
    pub(crate) by_frontend: BTreeMap<FrontendKey, TableLocation>,
    /// The number of references to each range: frontends with equal tables share one.
    references: BTreeMap<(u32, u32), usize>,
    ranges: RangeAllocator,
}

impl Locations {
    pub(super) fn new(all: BTreeMap<FrontendKey, TableLocation>) -> Self {
        let mut locations = Self {
            by_frontend: BTreeMap::new(),
            references: BTreeMap::new(),
            ranges: RangeAllocator::new(u32::MAX),
        };
        for (key, location) in all {
            locations.set(key, Some(location));
        }
        locations
    }

    /// The ranges in use, merged.
    pub(crate) fn taken(&self) -> impl Iterator<Item = Range<u32>> {
        self.ranges.taken()
    }

    pub(crate) fn follow(&mut self, changes: &[Change]) {
        for change in changes {
            if let Change::Table(TableChange::PutFrontends(frontends)) = change {
                for (key, value) in frontends {
                    self.set(*key, Some(TableLocation::of(value)));
                }
            } else if let Change::Table(TableChange::RemoveFrontends(keys)) = change {
                keys.iter().for_each(|key| self.set(*key, None));
            }
        }
    }

    fn set(&mut self, key: FrontendKey, new: Option<TableLocation>) {
        let ranges = |it: Option<TableLocation>| {
            it.into_iter()
                .flat_map(|it| [it.range(), it.previous_range()])
                .filter(|it| !it.is_empty())
        };
        for range in ranges(self.by_frontend.remove(&key)) {
            let id = (range.start, range.end);
            match self.references.remove(&id) {
                Some(count @ 2..) => drop(self.references.insert(id, count - 1)),
                _ => self.ranges.free(range),
            }
        }
        for range in ranges(new) {
            *self.references.entry((range.start, range.end)).or_default() += 1;
            self.ranges.take(range);
        }
        self.by_frontend.extend(new.map(|it| (key, it)));
    }
}
