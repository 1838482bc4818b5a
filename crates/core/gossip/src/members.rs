//! Live members.

use std::collections::BTreeMap;

use model::NodeName;

use crate::rng::Rng;

/// The other live members.
#[derive(Debug, Default)]
pub(crate) struct Members {
    /// The version of this node's table that each has confirmed.
    applied: BTreeMap<NodeName, u64>,
    /// All of them in random order: a walk along it meets each one before it meets one again.
    order: Vec<NodeName>,
    next: usize,
}

impl Members {
    pub(crate) fn len(&self) -> usize {
        self.applied.len()
    }

    pub(crate) fn contains(&self, member: &NodeName) -> bool {
        self.applied.contains_key(member)
    }

    /// Adds a member; returns false if it exists.
    pub(crate) fn add(&mut self, member: NodeName, rng: &mut Rng) -> bool {
        if self.contains(&member) {
            return false;
        }
        self.applied.insert(member.clone(), 0);
        self.order.push(member);
        let last = self.order.len() - 1;
        self.order
            .swap(last, self.next + rng.below(last + 1 - self.next));
        true
    }

    pub(crate) fn remove(&mut self, member: &NodeName) {
        if self.applied.remove(member).is_none() {
            return;
        }
        if let Some(place) = self.order.iter().position(|other| other == member) {
            self.order.remove(place);
            self.next -= usize::from(place < self.next);
        }
    }

    /// The next `count` members in random order, or all.
    pub(crate) fn choose(&mut self, count: usize, rng: &mut Rng) -> Vec<NodeName> {
        let count = count.min(self.order.len());
        if self.next + count > self.order.len() {
            self.next = 0;
            for place in (1..self.order.len()).rev() {
                self.order.swap(place, rng.below(place + 1));
            }
        }
        let chosen = self.order[self.next..self.next + count].to_vec();
        self.next += count;
        chosen
    }

    /// Records that a member has applied this node's table up to a version.
    pub(crate) fn applied(&mut self, member: &NodeName, version: u64) {
        if let Some(applied) = self.applied.get_mut(member) {
            *applied = version.max(*applied);
        }
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &NodeName> {
        self.applied.keys()
    }

    /// The version of this node's table that a member has confirmed.
    pub(crate) fn applied_by(&self, member: &NodeName) -> Option<u64> {
        self.applied.get(member).copied()
    }

    /// All members, each with the version of this node's table that it has confirmed.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&NodeName, u64)> {
        let all = self.applied.iter();
        all.map(|(member, applied)| (member, *applied))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn name(index: usize) -> NodeName {
        format!("n{index}").parse().unwrap()
    }

    fn members(count: usize, rng: &mut Rng) -> Members {
        let mut members = Members::default();
        for index in 0..count {
            assert!(members.add(name(index), rng));
        }
        members
    }

    #[test]
    fn all_members_are_chosen_before_one_is_chosen_again() {
        let rng = &mut Rng::new(1);
        let mut members = members(12, rng);
        for _ in 0..3 {
            let chosen: BTreeSet<_> = (0..4).flat_map(|_| members.choose(3, rng)).collect();
            assert_eq!(chosen.len(), 12);
        }
        assert_eq!(members.choose(100, rng).len(), 12);
    }

    #[test]
    fn removed_members_are_not_chosen() {
        let rng = &mut Rng::new(1);
        let mut members = members(3, rng);
        members.choose(2, rng);
        members.remove(&name(0));
        members.remove(&name(0));
        assert_eq!(members.choose(3, rng).len(), 2);
        assert!(!members.contains(&name(0)) && !members.choose(3, rng).contains(&name(0)));
    }

    #[test]
    fn a_confirmation_is_never_taken_back() {
        let mut members = members(2, &mut Rng::new(1));
        members.applied(&name(0), 5);
        members.applied(&name(0), 3);
        assert_eq!(members.applied_by(&name(0)), Some(5));
        assert_eq!(members.applied_by(&name(1)), Some(0));
    }
}
