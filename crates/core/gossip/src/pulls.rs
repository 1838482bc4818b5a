//! Requests for missing records.

use std::collections::BTreeMap;
use std::time::Instant;

use model::NodeName;

use crate::limits;
use crate::message::Position;

/// Maximum number of members that get a request for the same records, one after the other. After that the next
/// comparison finds the difference again.
const TRIES: u32 = 5;

/// Maximum number of tables whose requests are on their way. A joining node lacks thousands.
const WINDOW: usize = 512;
/// Number of unanswered requests that go to the same other member, in one message.
const TOGETHER: usize = 32;

/// Tables with missing records. Each is requested from one member at a time, so that nothing large arrives twice.
#[derive(Debug, Default)]
pub(crate) struct Pulls {
    owners: BTreeMap<NodeName, Pull>,
    /// No pull is due before that.
    next: Option<Instant>,
    /// Number of pulls whose requests are on their way.
    asked: usize,
    /// The time at which due pulls were left for later, because too many were on their way.
    postponed: Option<Instant>,
}

/// A table of which something is missing.
#[derive(Clone, Debug)]
pub(crate) struct Pull {
    /// Position of the other node.
    pub(crate) target: Position,
    /// The member that gets the request.
    pub(crate) from: NodeName,
    /// Time of the request, or of the next one to another member.
    pub(crate) due: Instant,
    /// Whether other members may lack the records, too.
    pub(crate) is_fresh: bool,
    /// Number of members that had a request.
    pub(crate) tries: u32,
}

impl Pull {
    /// Requests records from a member that has reported more than others may have.
    pub(crate) fn new(from: &NodeName, target: &Position, due: Instant) -> Self {
        Self {
            target: target.clone(),
            from: from.clone(),
            due,
            is_fresh: true,
            tries: 0,
        }
    }
}

impl Pulls {
    /// Adds missing records. They are requested after a delay, unless a request is on its way.
    pub(crate) fn add(&mut self, owner: &NodeName, pull: Pull) {
        let known = self.owners.get(owner);
        let asked = known.is_some_and(|known| known.tries > 0 || known.due <= pull.due);
        if asked || self.owners.len() == limits::TABLES {
            return;
        }
        self.next = Some(self.next.map_or(pull.due, |next| next.min(pull.due)));
        self.owners.insert(owner.clone(), pull);
    }

    /// Handles records of a table; `is_missing` is true if there are more. The member with the request gets the
    /// next one at once. Returns whether other members may lack the records, if the table was requested.
    pub(crate) fn answered(
        &mut self,
        owner: &NodeName,
        by: &NodeName,
        is_missing: bool,
        now: Instant,
    ) -> Option<bool> {
        if !is_missing {
            return self.remove(owner).map(|pull| pull.is_fresh);
        }
        let pull = self.owners.get_mut(owner)?;
        if pull.tries > 0 && pull.from == *by {
            self.asked -= 1;
            pull.tries = 0;
            pull.due = now;
            self.next = Some(now);
        }
        Some(pull.is_fresh)
    }

    /// Removes the request for a table.
    pub(crate) fn remove(&mut self, owner: &NodeName) -> Option<Pull> {
        let pull = self.owners.remove(owner)?;
        self.asked -= usize::from(pull.tries > 0);
        Some(pull)
    }

    /// When the next request is due, or earlier.
    pub(crate) fn next(&self) -> Option<Instant> {
        let postponed = self.postponed.filter(|_| self.asked <= WINDOW / 2);
        self.next.into_iter().chain(postponed).min()
    }

    /// Takes the requests that are due. Members that do not answer until `again` are replaced.
    pub(crate) fn take(
        &mut self,
        now: Instant,
        again: Instant,
        mut other: impl FnMut() -> Option<NodeName>,
    ) -> Vec<(NodeName, Pull)> {
        if self.next().is_none_or(|next| now < next) {
            return Vec::new();
        }
        self.owners
            .retain(|_, pull| now < pull.due || pull.tries < TRIES);
        self.asked = self.owners.values().filter(|pull| pull.tries > 0).count();
        self.postponed = None;
        let (mut due, mut repeated, mut next_member) = (Vec::new(), 0, None);
        for (owner, pull) in &mut self.owners {
            if pull.due > now {
                continue;
            }
            if pull.tries > 0 {
                if repeated % TOGETHER == 0 {
                    next_member = other();
                }
                repeated += 1;
                pull.from = next_member.clone().unwrap_or_else(|| pull.from.clone());
            } else if self.asked < WINDOW {
                self.asked += 1;
            } else {
                self.postponed = Some(now);
                continue;
            }
            pull.tries += 1;
            pull.due = again;
            due.push((owner.clone(), pull.clone()));
        }
        let times = self.owners.values().map(|pull| pull.due);
        self.next = times.filter(|due| *due > now).min();
        due
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const WAIT: Duration = Duration::from_secs(1);

    fn name(name: &str) -> NodeName {
        name.parse().unwrap()
    }

    /// Members with a request.
    fn asked(pulls: &mut Pulls, now: Instant) -> Vec<NodeName> {
        let pulls = pulls.take(now, now + WAIT, || Some(name("other")));
        pulls.into_iter().map(|(_, pull)| pull.from).collect()
    }

    #[test]
    fn one_member_is_asked_at_a_time_and_others_if_it_does_not_answer() {
        #[expect(clippy::disallowed_methods, reason = "a test has to begin somewhere")]
        let now = Instant::now();
        let pull = |from, due| Pull::new(&name(from), &Position::default(), due);
        let mut pulls = Pulls::default();
        pulls.add(&name("owner"), pull("late", now + WAIT));
        pulls.add(&name("owner"), pull("soon", now));
        assert_eq!(asked(&mut pulls, now), [name("soon")]);
        pulls.add(&name("owner"), pull("late", now));
        assert_eq!(asked(&mut pulls, now), []);
        let tries = (1..10).map(|tries| asked(&mut pulls, now + tries * WAIT));
        assert_eq!(tries.flatten().collect::<Vec<_>>(), vec![name("other"); 4]);
        assert_eq!(pulls.next(), None);
    }

    #[test]
    fn many_unanswered_requests_go_to_a_few_other_members() {
        #[expect(clippy::disallowed_methods, reason = "a test has to begin somewhere")]
        let now = Instant::now();
        let mut pulls = Pulls::default();
        for owner in 0..5_000 {
            let pull = Pull::new(&name("first"), &Position::default(), now);
            pulls.add(&name(&format!("n{owner}")), pull);
        }
        assert_eq!(asked(&mut pulls, now).len(), WINDOW);
        assert_eq!(pulls.next(), Some(now + WAIT));
        let mut members = 0;
        let other = || {
            members += 1;
            Some(name("other"))
        };
        assert_eq!(pulls.take(now + WAIT, now + 2 * WAIT, other).len(), WINDOW);
        assert_eq!(members, 16);
    }

    #[test]
    fn a_member_that_has_answered_gets_the_next_request_at_once() {
        #[expect(clippy::disallowed_methods, reason = "a test has to begin somewhere")]
        let now = Instant::now();
        let owner = name("owner");
        let mut pulls = Pulls::default();
        let pull = Pull {
            is_fresh: false,
            ..Pull::new(&name("one"), &Position::default(), now)
        };
        pulls.add(&owner, pull);
        asked(&mut pulls, now);
        pulls.answered(&owner, &name("two"), true, now);
        assert_eq!(asked(&mut pulls, now), []);
        assert_eq!(pulls.answered(&owner, &name("one"), true, now), Some(false));
        assert_eq!(asked(&mut pulls, now), [name("one")]);
        assert_eq!(
            pulls.answered(&owner, &name("one"), false, now),
            Some(false)
        );
        assert_eq!(pulls.answered(&owner, &name("one"), false, now), None);
    }
}
