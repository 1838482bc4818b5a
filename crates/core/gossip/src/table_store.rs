//! The tables of all owners.

use std::collections::VecDeque;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use model::NodeName;
use model::persistent::OrdMap;
use xxhash_rust::xxh64::Xxh64;

use crate::message::Position;
use crate::table::Table;

/// The tables of all owners at one moment. Cloning is cheap, and a clone does not change.
pub type Tables = OrdMap<NodeName, Arc<Table>>;

/// Number of latest changes that are remembered: about as many positions as fit into a datagram.
const LATEST: usize = 48;

/// Number of times that are remembered for each of them.
const MOMENTS: usize = 8;

/// The table of an unknown owner.
static NOTHING: LazyLock<Table> = LazyLock::new(Table::default);

/// The tables of all owners, with an incrementally updated summary.
#[derive(Debug, Default)]
pub(crate) struct TableStore {
    tables: Tables,
    /// The sum of [`term`] over all tables.
    summary: u64,
    /// Tables by their last change, the latest first.
    latest: VecDeque<Latest>,
}

/// Times of a table's changes.
#[derive(Debug)]
struct Latest {
    owner: NodeName,
    /// Versions with the time at which they became known here.
    moments: Vec<(u64, Instant)>,
}

impl TableStore {
    pub(crate) const fn all(&self) -> &Tables {
        &self.tables
    }

    /// The table of an owner; empty if there is none.
    pub(crate) fn get(&self, owner: &NodeName) -> &Table {
        self.tables.get(owner).map_or(&*NOTHING, |table| &**table)
    }

    pub(crate) fn has(&self, owner: &NodeName) -> bool {
        self.tables.contains_key(owner)
    }

    pub(crate) fn len(&self) -> usize {
        self.tables.len()
    }

    /// Equal summaries mean equal tables, with an error probability of 2^-64.
    pub(crate) const fn summary(&self) -> u64 {
        self.summary
    }

    /// This node's position in a table.
    pub(crate) fn position(&self, owner: &NodeName) -> Position {
        self.get(owner).position()
    }

    /// Positions of all published tables.
    pub(crate) fn positions(&self) -> Vec<(NodeName, Position)> {
        let all = self
            .tables
            .iter()
            .map(|(owner, table)| (owner.clone(), table.position()));
        all.filter(|(_, position)| position.life > 0).collect()
    }

    /// Positions of the tables that changed last, and the summary of all others.
    pub(crate) fn latest(&self) -> (Vec<(NodeName, Position)>, u64) {
        let latest = self.latest.iter().map(|latest| &latest.owner);
        let latest = latest.map(|owner| (owner.clone(), self.position(owner)));
        let latest: Vec<_> = latest.filter(|(_, position)| position.life > 0).collect();
        let rest = self.rest(&latest);
        (latest, rest)
    }

    /// Like [`TableStore::latest`], with the tables of another node's list added. `None` if that list was widened
    /// already, if nothing would be added to it, or if all positions are not many more.
    pub(crate) fn widen(
        &self,
        theirs: &[(NodeName, Position)],
    ) -> Option<(Vec<(NodeName, Position)>, u64)> {
        if theirs.len() > LATEST || self.len() <= 4 * LATEST {
            return None;
        }
        let (mut positions, _) = self.latest();
        for (owner, _) in theirs {
            if positions.iter().all(|(listed, _)| listed != owner) {
                positions.push((owner.clone(), self.position(owner)));
            }
        }
        let rest = self.rest(&positions);
        (positions.len() > LATEST).then_some((positions, rest))
    }

    /// Minimum time for which something has been known here that is missing in a table up to a version.
    pub(crate) fn lag(&self, owner: &NodeName, version: u64, now: Instant) -> Duration {
        let latest = self.latest.iter().find(|latest| latest.owner == *owner);
        let moments = latest.map_or([].as_slice(), |latest| &latest.moments);
        let missing = moments.iter().find(|(known, _)| *known > version);
        missing.map_or(Duration::ZERO, |(_, since)| {
            now.saturating_duration_since(*since)
        })
    }

    /// The summary of all tables without those of some owners.
    pub(crate) fn rest(&self, but: &[(NodeName, Position)]) -> u64 {
        but.iter().fold(self.summary, |rest, (owner, _)| {
            rest.wrapping_sub(term(owner, &self.position(owner)))
        })
    }

    /// Changes a table, which is created if necessary.
    pub(crate) fn change<T>(
        &mut self,
        owner: &NodeName,
        now: Instant,
        change: impl FnOnce(&mut Table) -> T,
    ) -> T {
        let table = self.tables.entry(owner.clone()).or_default();
        let before = term(owner, &table.position());
        let result = change(Arc::make_mut(table));
        let after = term(owner, &table.position());
        let version = table.version();
        self.summary = self.summary.wrapping_sub(before).wrapping_add(after);
        self.note(owner, version, now);
        result
    }

    /// Deletes a table; returns false if there is none.
    pub(crate) fn remove(&mut self, owner: &NodeName) -> bool {
        let Some(table) = self.tables.remove(owner) else {
            return false;
        };
        self.summary = self.summary.wrapping_sub(term(owner, &table.position()));
        self.latest.retain(|latest| latest.owner != *owner);
        true
    }

    /// Records the time of a table's change.
    fn note(&mut self, owner: &NodeName, version: u64, now: Instant) {
        let place = self.latest.iter().position(|latest| latest.owner == *owner);
        let mut latest = place
            .and_then(|place| self.latest.remove(place))
            .unwrap_or_else(|| Latest {
                owner: owner.clone(),
                moments: Vec::new(),
            });
        if latest.moments.len() == MOMENTS {
            // The first one measures the longest lag; the last ones matter to all other members.
            latest.moments.remove(MOMENTS / 2);
        }
        latest.moments.push((version, now));
        self.latest.truncate(LATEST - 1);
        self.latest.push_front(latest);
    }
}

/// A table's part of the summary; 0 for a table that is not published.
fn term(owner: &NodeName, position: &Position) -> u64 {
    if position.life == 0 {
        return 0;
    }
    let mut hash = Xxh64::new(0);
    let mut add = |number: u64| hash.update(&number.to_le_bytes());
    add(position.life);
    add(position.floor);
    for run in position.held.runs_above(0) {
        add(run.first);
        add(run.last);
    }
    hash.update(owner.as_str().as_bytes());
    hash.digest()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_tells_whether_tables_are_equal() {
        #[expect(clippy::disallowed_methods, reason = "a test has to begin somewhere")]
        let now = Instant::now();
        let (one, other) = ("n1".parse().unwrap(), "n2".parse().unwrap());
        let begin = |table: &mut Table| {
            table.begin(1, Table::default());
            table.ask();
        };
        let mut here = TableStore::default();
        let mut there = TableStore::default();
        here.change(&one, now, begin);
        here.change(&other, now, begin);
        there.change(&other, now, begin);
        assert_ne!(here.summary(), there.summary());
        assert_eq!(
            here.rest(&[(one.clone(), Position::default())]),
            there.summary()
        );
        there.change(&one, now, begin);
        assert_eq!(here.summary(), there.summary());
        assert!(here.remove(&one) && here.remove(&other) && !here.remove(&other));
        assert_eq!(here.summary(), TableStore::default().summary());
    }

    #[test]
    fn a_snapshot_does_not_change() {
        #[expect(clippy::disallowed_methods, reason = "a test has to begin somewhere")]
        let now = Instant::now();
        let owner = "n1".parse().unwrap();
        let mut tables = TableStore::default();
        tables.change(&owner, now, Table::ask);
        let before = tables.all().clone();
        tables.change(&owner, now, Table::ask);
        assert_eq!(
            (before[&owner].version(), tables.get(&owner).version()),
            (1, 2)
        );
    }
}
