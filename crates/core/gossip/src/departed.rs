//! Owners that have left.
//!
//! A deleted table would return from the next member that still has it. So the node remembers the life of a deleted
//! table, and reports its end to every member that offers it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use model::NodeName;

use crate::message::Position;

/// Owners that have left, and owners that may return.
#[derive(Debug, Default)]
pub(crate) struct Departed {
    /// The last life of owners without a table, and the time of its end.
    ended: BTreeMap<NodeName, (u64, Instant)>,
    /// Owners with a table that are not members, and since when.
    absent: BTreeMap<NodeName, Instant>,
}

impl Departed {
    /// Handles an owner that is a member.
    pub(crate) fn is_back(&mut self, owner: &NodeName) {
        self.ended.remove(owner);
        self.absent.remove(owner);
    }

    /// Handles an owner that has a table and is not a member.
    pub(crate) fn is_absent(&mut self, owner: &NodeName, now: Instant) {
        self.ended.remove(owner);
        self.absent.entry(owner.clone()).or_insert(now);
    }

    /// Records the end of an owner's life; its table is deleted.
    pub(crate) fn has_ended(&mut self, owner: &NodeName, life: u64, now: Instant) {
        self.absent.remove(owner);
        let last = self.ended.entry(owner.clone()).or_insert((life, now));
        *last = (*last).max((life, now));
    }

    /// The position to send to members that still have the table of an ended life.
    pub(crate) fn end_of(&self, owner: &NodeName, life: u64) -> Option<Position> {
        let (last, _) = self.ended.get(owner).filter(|(last, _)| *last >= life)?;
        Some(Position::ended(*last))
    }

    /// Removes ended lives after a time, and returns the owners that have been absent for as long.
    pub(crate) fn take(&mut self, time: Duration, now: Instant) -> Vec<NodeName> {
        let over = |since: Instant| now.saturating_duration_since(since) >= time;
        self.ended.retain(|_, (_, since)| !over(*since));
        let absent = self.absent.iter().filter(|(_, since)| over(**since));
        absent.map(|(owner, _)| owner.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_is_absent_for_long_is_gone_and_who_is_gone_for_long_is_forgotten() {
        #[expect(clippy::disallowed_methods, reason = "a test has to begin somewhere")]
        let now = Instant::now();
        let time = Duration::from_secs(60);
        let owner = "n1".parse().unwrap();
        let mut departed = Departed::default();
        departed.is_absent(&owner, now);
        departed.is_absent(&owner, now + time / 2);
        assert_eq!(departed.take(time, now + time / 2), []);
        assert_eq!(departed.take(time, now + time).first(), Some(&owner));
        departed.has_ended(&owner, 7, now + time);
        assert_eq!(departed.take(time, now + time), []);
        assert_eq!(departed.end_of(&owner, 7), Some(Position::ended(7)));
        assert_eq!(departed.end_of(&owner, 8), None);
        departed.take(time, now + 2 * time);
        assert_eq!(departed.end_of(&owner, 7), None);
    }
}
