//! The live members in an order that all nodes share.

use model::NodeName;
use xxhash_rust::xxh64::xxh64;

use crate::rng::Rng;

/// The order is that of the names' hashes, because neighbours by name often share a rack and fail together.
type Place = (u64, NodeName);

/// The other live members, around this node.
#[derive(Debug)]
pub(super) struct Ring {
    own: Place,
    /// Sorted.
    others: Vec<Place>,
}

impl Ring {
    pub(super) fn new(node: &NodeName) -> Self {
        Self {
            own: place(node),
            others: Vec::new(),
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.others.len()
    }

    pub(super) fn contains(&self, member: &NodeName) -> bool {
        self.others.binary_search(&place(member)).is_ok()
    }

    pub(super) fn insert(&mut self, member: &NodeName) {
        let place = place(member);
        if let Err(index) = self.others.binary_search(&place) {
            self.others.insert(index, place);
        }
    }

    pub(super) fn remove(&mut self, member: &NodeName) {
        if let Ok(index) = self.others.binary_search(&place(member)) {
            self.others.remove(index);
        }
    }

    /// All members, starting with the one after this node.
    pub(super) fn successors(&self) -> impl DoubleEndedIterator<Item = &NodeName> {
        self.starting_at(self.others.partition_point(|other| *other < self.own))
    }

    pub(super) fn predecessor(&self) -> Option<&NodeName> {
        self.successors().next_back()
    }

    /// All members, starting with a random one.
    pub(super) fn random(&self, rng: &mut Rng) -> impl Iterator<Item = &NodeName> + use<'_> {
        self.starting_at(rng.below(self.len()))
    }

    fn starting_at(&self, index: usize) -> impl DoubleEndedIterator<Item = &NodeName> {
        let (before, after) = self.others.split_at(index);
        after.iter().chain(before).map(|(_, member)| member)
    }
}

fn place(member: &NodeName) -> Place {
    (xxh64(member.as_str().as_bytes(), 0), member.clone())
}
