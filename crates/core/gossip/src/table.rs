//! The records of one owner.
//!
//! Invariant: **a node that has a version has its key as of that version or later**. So equal versions mean equal
//! records, two nodes only need to exchange the difference of their versions, and a version that was replaced before it
//! was sent leaves no gap. Versions per owner, and the exchange of newer ones, are from van Renesse, Dumitriu, Gough
//! and Thomas: "Efficient reconciliation and flow control for anti-entropy protocols" (2008).

mod merge;

use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

use model::NodeName;
use model::persistent::{OrdMap, changes};

use crate::limits;
use crate::message::{Delta, Life, Position, Record};
use crate::versions::{Run, Versions};

/// Content of a record, which this crate does not interpret.
pub type Body = Arc<[u8]>;

/// Key of the record that says which members are to confirm. It is the engine's own, and readers do not see it.
const CONFIRMERS: &str = "~confirmers";

/// The records of one owner.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    life: Life,
    /// Removals up to this version are forgotten.
    floor: u64,
    /// The version for which the owner requests confirmations; 0 if none.
    asked: u64,
    held: Versions,
    slots: OrdMap<Arc<str>, Slot>,
    /// Whether some slots have version 0: they are from before the table was reset, and are removed when it is complete
    /// again, unless it contains them.
    has_leftovers: bool,
}

/// The last change of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Slot {
    version: u64,
    /// `None` if it was removed.
    body: Option<Body>,
}

impl Table {
    /// The version up to which everything is known. Each change of a record has its own.
    #[must_use]
    pub const fn version(&self) -> u64 {
        self.held.complete()
    }

    /// Identifies the run of the owner whose versions these are, once there is no gap among them. Later runs have higher
    /// numbers, unless no member remembers the earlier ones.
    #[must_use]
    pub fn whole_life(&self) -> Option<u64> {
        (!self.held.has_gaps()).then_some(self.life.id)
    }

    /// The records by key, each with the version of its last change.
    pub fn entries(&self) -> impl Iterator<Item = (&str, &Body, u64)> {
        self.slots
            .iter()
            .filter(|(key, _)| is_public(key))
            .filter_map(|(key, slot)| Some((&**key, slot.body.as_ref()?, slot.version)))
    }

    /// The records whose keys have a prefix.
    pub fn with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a Body)> {
        let slots = self.slots.range::<_, str>((Included(prefix), Unbounded));
        let slots = slots.take_while(move |(key, _)| key.starts_with(prefix));
        let slots = slots.filter(|(key, _)| is_public(key));
        slots.filter_map(|(key, slot)| Some((&**key, slot.body.as_ref()?)))
    }

    /// The keys whose records may differ from those of an earlier snapshot.
    pub fn changed_since<'a>(&'a self, earlier: &'a Self) -> impl Iterator<Item = &'a Arc<str>> {
        let keys = changes(&earlier.slots, &self.slots).map(|(key, ..)| key);
        keys.filter(|key| is_public(key))
    }

    /// The record of a key.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Body> {
        self.slots.get(key)?.body.as_ref()
    }

    /// Number of remembered removals.
    #[must_use]
    pub fn removed(&self) -> usize {
        self.slots
            .values()
            .filter(|slot| slot.body.is_none())
            .count()
    }

    /// This node's position in the table; empty until the owner publishes it.
    pub(crate) fn position(&self) -> Position {
        if self.life.id == 0 || self.held.last() == 0 {
            return Position::default();
        }
        Position {
            life: self.life.id,
            floor: self.floor,
            held: self.held.clone(),
        }
    }

    pub(crate) const fn life(&self) -> Life {
        self.life
    }

    pub(crate) const fn asked(&self) -> u64 {
        self.asked
    }

    /// The record that says which members are to confirm.
    pub(crate) fn confirmers(&self) -> Option<&Body> {
        self.get(CONFIRMERS)
    }

    /// Whether records with these keys fit.
    pub(crate) fn has_room<K: AsRef<str>>(&self, keys: impl ExactSizeIterator<Item = K>) -> bool {
        let room = limits::RECORDS.saturating_sub(self.slots.len());
        let is_new = |key: &K| !self.slots.contains_key(key.as_ref());
        keys.len() <= room || keys.filter(is_new).count() <= room
    }

    /// Starts a life of the owner. It continues the table that other members know, if that is complete. Returns the
    /// version above which changes have to be sent.
    ///
    /// Only for the owner, as all methods that follow.
    pub(crate) fn begin(&mut self, id: u64, known: Self) -> u64 {
        let was_known = known.life.id > 0;
        let whole = !known.held.has_gaps() && !known.has_leftovers;
        let mut next = if whole { known } else { Self::default() };
        let above = next.version();
        next.life = Life {
            id,
            parent: next.life.id,
            born: above + 1,
        };
        next.asked = 0;
        if was_known {
            next.pass();
        }
        let known: Vec<Arc<str>> = next.slots.keys().cloned().collect();
        for key in known {
            next.write(&key, self.get(&key));
        }
        for (key, body, _) in self.entries() {
            next.write(key, Some(body));
        }
        *self = next;
        above
    }

    /// Sets or removes a record with the next version; returns false if it is unchanged.
    pub(crate) fn write(&mut self, key: &str, body: Option<&Body>) -> bool {
        if self.get(key) == body {
            return false;
        }
        self.pass();
        let slot = Slot {
            version: self.version(),
            body: body.cloned(),
        };
        self.slots.insert(key.into(), slot);
        true
    }

    /// Requests confirmations of the present table; returns its version.
    pub(crate) fn ask(&mut self) -> u64 {
        self.pass();
        self.asked = self.version();
        self.asked
    }

    /// Says which members are to confirm, if the table has room for that. Otherwise all do.
    pub(crate) fn select(&mut self, confirmers: Option<&Body>) {
        if self.has_room([CONFIRMERS].into_iter()) {
            self.write(CONFIRMERS, confirmers);
        }
    }

    /// Whether there are removals up to a version.
    pub(crate) fn has_removed(&self, until: u64) -> bool {
        let removed = |slot: &Slot| slot.body.is_none() && slot.version <= until;
        self.slots.values().any(removed)
    }

    /// Forgets removals up to a version.
    pub(crate) fn forget_removed(&mut self, until: u64) {
        self.raise_floor(until);
        self.pass();
    }

    /// Adds a version without a change of records, so that members notice other changes.
    fn pass(&mut self) {
        let next = self.held.last() + 1;
        self.held.insert(Run {
            first: next,
            last: next,
        });
    }

    /// Everything that this node has and the other lacks, as far as it fits, the newest first: replaced records were
    /// replaced by newer ones.
    pub(crate) fn since(&self, owner: &NodeName, other: &Versions, room: usize) -> Delta<'_> {
        let lacking = |slot: &Slot| slot.version > 0 && !other.contains(slot.version);
        let all = self.slots.iter().filter(|(_, slot)| lacking(slot));
        let mut records: Vec<_> = all.map(|(key, slot)| slot.record(key)).collect();
        let mut above = other.complete();
        if records.iter().map(Record::size).sum::<usize>() > room {
            records.sort_unstable_by_key(|record| std::cmp::Reverse(record.version));
            let mut size = 0;
            let fitting = records.iter().take_while(|record| {
                size += record.size();
                size <= room
            });
            let fitting = fitting.count().max(1);
            above = records.get(fitting).map_or(above, |next| next.version);
            records.truncate(fitting);
        }
        Delta {
            owner: owner.clone(),
            life: self.life,
            floor: self.floor,
            asked: self.asked,
            held: self.held.clone(),
            above,
            omitted: Versions::default().with(other, above),
            records,
        }
    }
}

/// Whether a key is for the users of the engine.
pub(crate) fn is_public(key: &str) -> bool {
    key != CONFIRMERS
}

impl Slot {
    fn record<'a>(&'a self, key: &'a str) -> Record<'a> {
        Record {
            key,
            version: self.version,
            body: self.body.as_deref(),
        }
    }
}

impl Record<'_> {
    /// Maximum size in a message, in bytes.
    fn size(&self) -> usize {
        const HEAD: usize = 16;
        HEAD + self.key.len() + self.body.map_or(0, <[u8]>::len)
    }
}

#[cfg(test)]
mod tests;
