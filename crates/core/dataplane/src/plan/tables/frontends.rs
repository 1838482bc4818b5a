//! Plans updates of frontends and their backend tables.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;

use abi::{Algorithm, Service};

use super::super::Observed;
use super::{Steps, TableChange, push};
use crate::backend_table::{BackendTable, RangeAllocator};
use crate::tables::{Balancer, TableLocation, Tables};

/// A new table is written to a free range, and the old one stays until no program can be reading
/// it: a program that has read a frontend's value finds the table that it refers to.
pub(super) fn plan(wanted: &Tables, observed: &Observed, steps: &mut Steps) {
    let present = &observed.kernel_state.tables.frontends;
    let mut array = Array::of(observed);
    let (mut new, mut changed) = (Vec::new(), Vec::new());
    for (key, balance) in &wanted.frontends {
        let before = present.get(key);
        let old = observed
            .table_locations
            .get(key)
            .copied()
            .unwrap_or_default();
        if before == Some(balance) {
            if observed.expired_tables.contains(key) {
                let place = TableLocation {
                    previous_offset: 0,
                    previous_length: 0,
                    ..old
                };
                changed.push((*key, value(balance, place)));
            }
            continue;
        }
        let (balance, range) = array.fit(balance);
        let is_maglev = |balance: &Balancer| balance.algorithm == Algorithm::Maglev;
        let before = before.filter(|before| is_maglev(&balance) && is_maglev(before));
        let previous = before.map_or(0..0, |before| array.previous_table(before, old));
        let place = TableLocation {
            offset: range.start,
            length: range.end - range.start,
            generation: old.generation.wrapping_add(1),
            previous_offset: previous.start,
            previous_length: previous.end - previous.start,
        };
        let services = if observed.table_locations.contains_key(key) {
            &mut changed
        } else {
            &mut new
        };
        services.push((*key, value(&balance, place)));
    }
    let writes = array.writes;
    push(&mut steps.put, writes, TableChange::WriteBackendTables);
    push(&mut steps.put, new, TableChange::PutFrontends);
    push(&mut steps.publish, changed, TableChange::PutFrontends);
}

/// The array of backend tables. Frontends with equal tables share one range.
struct Array {
    ranges: RangeAllocator,
    stored: HashMap<BackendTable, Range<u32>>,
    /// The backends of each table for which there was no room, once each.
    lists: HashMap<BackendTable, BackendTable>,
    writes: Vec<(u32, Vec<u32>)>,
}

impl Array {
    fn of(observed: &Observed) -> Self {
        let mut ranges = RangeAllocator::new(observed.table_capacity);
        observed
            .table_locations
            .values()
            .flat_map(|place| [place.range(), place.previous_range()])
            .for_each(|range| ranges.take(range));
        observed
            .quarantine
            .iter()
            .cloned()
            .for_each(|range| ranges.take(range));
        let present = observed.kernel_state.tables.frontends.iter();
        let stored = present.filter_map(|(key, balance)| {
            let range = observed.table_locations.get(key)?.range();
            let is_whole = !range.is_empty() && range.len() == balance.backend_table.len();
            is_whole.then(|| (balance.backend_table.clone(), range))
        });
        Self {
            ranges,
            stored: stored.collect(),
            lists: HashMap::new(),
            writes: Vec::new(),
        }
    }

    /// Stores the table of a frontend; one that is stored inline gets a range from 0. Without room
    /// the frontend gets a list of its backends, or the first ones inline: its old table may name
    /// backends that are about to be removed.
    fn fit(&mut self, balance: &Balancer) -> (Balancer, Range<u32>) {
        let mut balance = balance.clone();
        let mut range = self.place(&balance.backend_table);
        if range.is_none() && !balance.algorithm.uses_load() {
            let list = self.lists.entry(balance.backend_table.clone());
            let list = list.or_insert_with(|| {
                Vec::from_iter(balance.backends().collect::<BTreeSet<_>>()).into()
            });
            balance.backend_table = list.clone();
            range = self.place(&balance.backend_table);
        }
        (balance, range.unwrap_or(0..Service::INLINE))
    }

    fn place(&mut self, table: &BackendTable) -> Option<Range<u32>> {
        match u32::try_from(table.len()).ok()? {
            length @ ..=Service::INLINE => Some(0..length),
            _ => self.store(table),
        }
    }

    /// Location of the previous table: its present range or, if it was stored inline, a new one.
    /// Without a free range, the previous table is dropped.
    fn previous_table(&mut self, before: &Balancer, old: TableLocation) -> Range<u32> {
        if old.length == 0 || !old.range().is_empty() {
            return old.range();
        }
        self.store(&before.backend_table).unwrap_or_default()
    }

    fn store(&mut self, table: &BackendTable) -> Option<Range<u32>> {
        if let Some(range) = self.stored.get(table) {
            return Some(range.clone());
        }
        let range = self.ranges.allocate(u32::try_from(table.len()).ok()?)?;
        self.stored.insert(table.clone(), range.clone());
        self.writes.push((range.start, table.to_vec()));
        Some(range)
    }
}

fn value(balance: &Balancer, place: TableLocation) -> Service {
    let mut inline = [0; Service::INLINE as usize];
    if place.range().is_empty() {
        for (slot, id) in inline.iter_mut().zip(balance.backend_table.iter()) {
            *slot = *id;
        }
    }
    Service {
        id: balance.service,
        table_offset: place.offset,
        table_length: place.length,
        generation: place.generation,
        algorithm: balance.algorithm as u32,
        flags: balance.flags,
        affinity_seconds: balance.affinity_seconds,
        previous_offset: place.previous_offset,
        previous_length: place.previous_length,
        inline,
    }
}
