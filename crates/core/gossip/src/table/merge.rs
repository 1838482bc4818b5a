//! Merges records of other nodes into a table.

use model::persistent::Persistent as _;

use super::{Slot, Table};
use crate::limits;
use crate::message::{Delta, Position, Record};
use crate::versions::Versions;
use crate::violation::ViolationKind;

/// How far a life may be ahead of the last known one: a million restarts. Otherwise a peer could use up all numbers.
const LIVES: u64 = 1 << 52;

impl Table {
    /// The part of another node's versions that counts here: none if its life is not related to this one, or if it is
    /// from before forgotten removals.
    pub(crate) fn valid(&self, theirs: &Position) -> Versions {
        let continued = theirs.life == self.life.parent && theirs.held.last() < self.life.born;
        let whole = theirs.floor == self.floor || theirs.held.complete() >= self.floor;
        if (theirs.life == self.life.id || continued) && whole {
            theirs.held.clone()
        } else {
            Versions::default()
        }
    }

    /// Whether a delta follows the protocol.
    pub(crate) fn check(&self, delta: &Delta<'_>) -> Result<(), ViolationKind> {
        let told = |record: &Record<'_>| {
            record.version > delta.above && delta.held.contains(record.version)
        };
        let is_ahead = delta.floor.max(delta.asked) > delta.held.last();
        if delta.life.id == 0 || is_ahead || !delta.records.iter().all(told) {
            return Err(ViolationKind::Malformed);
        }
        self.check_reach(delta.life.id, delta.held.last())?;
        if !self.has_room(delta.records.iter().map(|record| record.key)) {
            return Err(ViolationKind::Limit);
        }
        let conflicts = |record: &Record<'_>| {
            let slot = self.slots.get(record.key);
            let same = slot.filter(|slot| slot.version == record.version);
            same.is_some_and(|slot| slot.body.as_deref() != record.body)
        };
        if delta.life.id == self.life.id && delta.records.iter().any(conflicts) {
            return Err(ViolationKind::Conflict);
        }
        Ok(())
    }

    /// Whether an owner can have reached a life and a version since the last message.
    pub(crate) fn check_reach(&self, life: u64, version: u64) -> Result<(), ViolationKind> {
        let lives = life.saturating_sub(self.life.id);
        let versions = version.saturating_sub(self.held.last());
        if lives > LIVES || versions > limits::JUMP {
            return Err(ViolationKind::Jump);
        }
        Ok(())
    }

    /// The table's versions with the delta; `None` if the delta is useless.
    pub(crate) fn with(&self, delta: &Delta<'_>) -> Option<Versions> {
        // A node that knows of a floor or a life has a later version.
        if delta.life.id < self.life.id || delta.held.last() <= delta.above {
            return None;
        }
        let overtaken = self.is_overtaken(delta);
        let mine = if overtaken {
            &Versions::default()
        } else {
            &self.held
        };
        // An owner that rebuilds its table must not get it from nodes that still have what was removed before.
        let stale = !overtaken && delta.floor < self.floor && self.version() < self.floor;
        if stale || !mine.covers(&delta.omitted) {
            return None;
        }
        let held = mine.with(&delta.held, delta.above);
        let nothing_new = delta.life.id == self.life.id
            && delta.floor <= self.floor
            && delta.asked <= self.asked
            && held == self.held;
        (!nothing_new && !held.is_excessive()).then_some(held)
    }

    /// Adds a delta, after which the table has the versions of [`Table::with`]; returns whether a record has changed.
    pub(crate) fn merge(&mut self, delta: &Delta<'_>, held: Versions) -> bool {
        if self.is_overtaken(delta) {
            self.forget();
        }
        let mut changed = false;
        // Records arrive sorted, and insertions in that order leave the map's nodes half empty. The second pass fills them.
        let every_second = |first| delta.records.iter().skip(first).step_by(2);
        for record in every_second(0).chain(every_second(1)) {
            changed |= !self.held.contains(record.version) && self.put(record);
        }
        self.held = held;
        if delta.life.id > self.life.id {
            self.asked = 0;
        }
        self.asked = self.asked.max(delta.asked);
        self.life = delta.life;
        self.raise_floor(delta.floor);
        changed | self.sweep()
    }

    /// Forgets removals up to a version.
    pub(super) fn raise_floor(&mut self, floor: u64) {
        if floor > self.floor {
            self.floor = floor;
            self.slots
                .retain(|_, slot| slot.body.is_some() || slot.version > floor);
        }
    }

    /// Whether the delta's table makes the present one obsolete.
    fn is_overtaken(&self, delta: &Delta<'_>) -> bool {
        let continued = delta.life.id == self.life.id
            || delta.life.parent == self.life.id && self.held.last() < delta.life.born;
        !continued || delta.floor > self.floor && self.version() < delta.floor
    }

    /// Resets everything but the records, which stay until the table is complete again.
    fn forget(&mut self) {
        self.floor = 0;
        self.asked = 0;
        self.held = Versions::default();
        self.slots.retain(|_, slot| slot.body.is_some());
        self.slots.for_each_mut(|slot| slot.version = 0);
        self.has_leftovers = !self.slots.is_empty();
    }

    /// Removes leftovers once the table is complete; returns whether there were any.
    fn sweep(&mut self) -> bool {
        if !self.has_leftovers || self.held.has_gaps() {
            return false;
        }
        self.has_leftovers = false;
        let before = self.slots.len();
        self.slots.retain(|_, slot| slot.version > 0);
        self.slots.len() < before
    }

    /// Sets a record unless a newer one is known; returns whether its body has changed.
    fn put(&mut self, record: &Record<'_>) -> bool {
        let Some(slot) = self.slots.get_mut(record.key) else {
            let slot = Slot {
                version: record.version,
                body: record.body.map(Into::into),
            };
            self.slots.insert(record.key.into(), slot);
            return record.body.is_some();
        };
        if slot.version > record.version {
            return false;
        }
        slot.version = record.version;
        let differs = slot.body.as_deref() != record.body;
        if differs {
            slot.body = record.body.map(Into::into);
        }
        differs
    }
}
