//! Confirmations that this node sends to owners when their changes are applied here.

use std::collections::{BTreeMap, BTreeSet};

use model::NodeName;

use crate::effect::Mark;
use crate::table::Table;

/// How far the tables are applied, and the pending confirmations.
#[derive(Debug, Default)]
pub(crate) struct Confirmations {
    /// Counts the changes of records.
    heard: Mark,
    applied: Mark,
    owners: BTreeMap<NodeName, Confirmation>,
    /// The owners that wait for a confirmation.
    waiting: BTreeSet<NodeName>,
    /// Whether there may be something to confirm.
    is_due: bool,
}

/// Confirmations for one owner.
#[derive(Debug, Default)]
struct Confirmation {
    life: u64,
    /// The last confirmed version.
    confirmed: u64,
    /// The version to confirm next. It stays until then: otherwise an owner that requests confirmations all the time
    /// would never get one.
    next: Option<Reached>,
    /// The latest version since then.
    latest: Option<Reached>,
}

/// A version that is known here since a mark.
#[derive(Clone, Copy, Debug)]
struct Reached {
    version: u64,
    since: Mark,
}

impl Confirmations {
    /// A mark for everything that was received until now.
    pub(crate) const fn mark(&self) -> Mark {
        self.heard
    }

    /// Counts a change of records.
    pub(crate) const fn changed(&mut self) {
        self.heard.0 += 1;
    }

    /// Marks everything up to `mark` as applied.
    pub(crate) fn applied(&mut self, mark: Mark) {
        self.applied = self.applied.max(mark.min(self.heard));
        self.is_due = true;
    }

    /// Checks whether a table has reached the version that its owner wants confirmed.
    pub(crate) fn reached(&mut self, owner: &NodeName, table: &Table) {
        let (life, version) = (table.life().id, table.version());
        if table.asked() == 0 || version < table.asked() {
            return;
        }
        let confirmation = self.owners.entry(owner.clone()).or_default();
        if confirmation.life != life {
            *confirmation = Confirmation {
                life,
                ..Confirmation::default()
            };
        }
        let known = confirmation
            .latest
            .or(confirmation.next)
            .map_or(confirmation.confirmed, |reached| reached.version);
        if known >= table.asked() {
            return;
        }
        let reached = Some(Reached {
            version,
            since: self.heard,
        });
        if confirmation.next.is_none() {
            confirmation.next = reached;
        } else {
            confirmation.latest = reached;
        }
        self.waiting.insert(owner.clone());
        self.is_due = true;
    }

    /// Takes the confirmations that are due: owner, life and version.
    pub(crate) fn take(&mut self) -> Vec<(NodeName, u64, u64)> {
        let mut due = Vec::new();
        if !std::mem::take(&mut self.is_due) {
            return due;
        }
        self.waiting.retain(|owner| {
            let Some(confirmation) = self.owners.get_mut(owner) else {
                return false;
            };
            let before = confirmation.confirmed;
            while let Some(next) = confirmation.next.filter(|next| next.since <= self.applied) {
                confirmation.confirmed = next.version;
                confirmation.next = confirmation.latest.take();
            }
            if confirmation.confirmed > before {
                due.push((owner.clone(), confirmation.life, confirmation.confirmed));
            }
            confirmation.next.is_some()
        });
        due
    }

    /// The confirmed version of an owner's life; 0 if there is none.
    pub(crate) fn confirmed(&self, owner: &NodeName, life: u64) -> u64 {
        let confirmation = self
            .owners
            .get(owner)
            .filter(|confirmation| confirmation.life == life);
        confirmation.map_or(0, |confirmation| confirmation.confirmed)
    }

    /// Removes an owner.
    pub(crate) fn remove(&mut self, owner: &NodeName) {
        self.owners.remove(owner);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_owner_who_asks_all_the_time_is_answered() {
        let owner: NodeName = "n1".parse().unwrap();
        let mut table = Table::default();
        table.begin(1, Table::default());
        let mut confirmations = Confirmations::default();
        let mut change = |confirmations: &mut Confirmations| {
            confirmations.changed();
            let version = table.ask();
            confirmations.reached(&owner, &table);
            version
        };
        let first = change(&mut confirmations);
        let mark = confirmations.mark();
        change(&mut confirmations);
        let last = change(&mut confirmations);
        assert_eq!(confirmations.take(), []);
        confirmations.applied(mark);
        assert_eq!(confirmations.take(), [(owner.clone(), 1, first)]);
        assert_eq!(confirmations.take(), []);
        confirmations.applied(confirmations.mark());
        assert_eq!(confirmations.take(), [(owner.clone(), 1, last)]);
        assert_eq!(confirmations.confirmed(&owner, 1), last);
        assert_eq!(confirmations.confirmed(&owner, 2), 0);
    }
}
