//! Fresh changes, which are sent at once and repeated a few times.
//!
//! Every node forwards the changes that are new to it to random members: the rumour mongering of Demers et al.,
//! "Epidemic algorithms for replicated database maintenance" (1987).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Instant;

use model::NodeName;

/// Fresh changes of all tables.
#[derive(Debug, Default)]
pub(crate) struct Rumours {
    topics: BTreeMap<NodeName, Topic>,
    /// Topics by the time at which they are sent next.
    due: BTreeSet<(Instant, NodeName)>,
}

/// The fresh changes of one table.
#[derive(Debug)]
struct Topic {
    due: Instant,
    changes: VecDeque<Change>,
}

/// All changes above a version.
#[derive(Debug)]
struct Change {
    above: u64,
    /// Number of repetitions left.
    left: u32,
    /// Whether they have never been sent.
    is_fresh: bool,
}

impl Rumours {
    /// Queues the changes of a table above a version for `times` messages, the first one now.
    pub(crate) fn add(&mut self, owner: &NodeName, above: u64, times: u32, now: Instant) {
        let topic = self.topics.entry(owner.clone()).or_insert_with(|| Topic {
            due: now,
            changes: VecDeque::new(),
        });
        self.due.remove(&(topic.due, owner.clone()));
        topic.due = now.min(topic.due);
        topic.changes.push_back(Change {
            above,
            left: times,
            is_fresh: true,
        });
        self.due.insert((topic.due, owner.clone()));
    }

    /// When to send the next changes.
    pub(crate) fn next(&self) -> Option<Instant> {
        self.due.first().map(|(due, _)| *due)
    }

    /// The changes to send now, the oldest first. Each table comes with the version above which changes have never been
    /// sent, if there are any.
    pub(crate) fn due(&self, now: Instant) -> impl Iterator<Item = (&NodeName, Option<u64>)> {
        let due = self.due.iter().take_while(move |(due, _)| *due <= now);
        due.map(|(_, owner)| {
            let changes = self.topics.get(owner).into_iter();
            let changes = changes.flat_map(|topic| &topic.changes);
            let fresh = changes.filter(|change| change.is_fresh);
            (owner, fresh.map(|change| change.above).min())
        })
    }

    /// Records that a table's changes have been sent.
    pub(crate) fn mark_sent(&mut self, owner: &NodeName, next: Instant) {
        let Some(topic) = self.topics.get_mut(owner) else {
            return;
        };
        self.due.remove(&(topic.due, owner.clone()));
        for change in &mut topic.changes {
            change.left -= 1;
            change.is_fresh = false;
        }
        topic.changes.retain(|change| change.left > 0);
        if topic.changes.is_empty() {
            self.topics.remove(owner);
        } else {
            topic.due = next;
            self.due.insert((next, owner.clone()));
        }
    }

    /// Removes the changes of a table.
    pub(crate) fn remove(&mut self, owner: &NodeName) {
        if let Some(topic) = self.topics.remove(owner) {
            self.due.remove(&(topic.due, owner.clone()));
        }
    }

    /// Removes all changes, without members to send them to.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_change_is_told_once_and_mentioned_a_few_times_more() {
        #[expect(clippy::disallowed_methods, reason = "a test has to begin somewhere")]
        let now = Instant::now();
        let later = now + Duration::from_secs(1);
        let (one, other) = ("n1".parse().unwrap(), "n2".parse().unwrap());
        let mut rumours = Rumours::default();
        rumours.add(&one, 7, 2, now);
        rumours.mark_sent(&one, later);
        assert_eq!((rumours.due(now).count(), rumours.next()), (0, Some(later)));
        // Fresh changes are due at once, without repetitions of older ones.
        rumours.add(&one, 9, 2, now);
        rumours.add(&other, 3, 1, now);
        assert_eq!(
            rumours.due(now).collect::<Vec<_>>(),
            [(&one, Some(9)), (&other, Some(3))]
        );
        rumours.mark_sent(&one, later);
        rumours.mark_sent(&other, later);
        assert_eq!(rumours.due(later).collect::<Vec<_>>(), [(&one, None)]);
        rumours.mark_sent(&one, later);
        assert_eq!(rumours.next(), None);
    }
}
