//! Recently applied transactions: a repeated one is ignored.

use imbl::{OrdSet, Vector};
use model::Id;

/// More than clients can be waiting for.
const MOST: usize = 4096;

#[derive(Clone, Debug, Default)]
pub(super) struct Recent {
    /// The newest one is at the end.
    order: Vector<Id>,
    all: OrdSet<Id>,
}

impl Recent {
    pub(super) fn has(&self, transaction: Id) -> bool {
        self.all.contains(&transaction)
    }

    pub(super) fn note(&mut self, transaction: Id) {
        self.all.insert(transaction);
        self.order.push_back(transaction);
        if self.order.len() > MOST
            && let Some(oldest) = self.order.pop_front()
        {
            self.all.remove(&oldest);
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Id> {
        self.order.iter().copied()
    }
}
