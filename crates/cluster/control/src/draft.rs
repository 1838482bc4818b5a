//! A state with proposed changes.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

use formats::Format;
use model::Id;

use crate::ca::UnlockKey;
use crate::object::{Kind, Object, StackHistory, Stored, Task};
use crate::state::{Change, State, Transaction};
use crate::time::Time;

/// The state after a decision: later decisions see the earlier ones. All changes are proposed as one transaction.
#[derive(Clone, Debug)]
pub struct Draft {
    base: State,
    /// The new version of each changed object; `None` if it is removed.
    changes: BTreeMap<(Kind, Id), Option<Object>>,
    /// `base` with `changes`. Built by the first query after a change: most commands end with their only change, and
    /// need not copy parts of the tables for it.
    state: OnceCell<State>,
    time: Time,
    random: u128,
    /// Objects that have changed since the last decision, including changes of this one.
    changed: BTreeSet<(Kind, Id)>,
    /// The new format, if it is raised.
    format: Option<Format>,
}

impl Draft {
    /// Starts with the present state; `random` is a random number that is used for nothing else.
    #[must_use]
    pub fn new(state: &State, time: Time, random: u128) -> Self {
        Self::with_changes(state, (time, random), BTreeSet::new())
    }

    /// The same, with objects that have changed since the last decision.
    pub(crate) fn with_changes(
        state: &State,
        (time, random): (Time, u128),
        changed: BTreeSet<(Kind, Id)>,
    ) -> Self {
        Self {
            base: state.clone(),
            changes: BTreeMap::new(),
            state: OnceCell::new(),
            time,
            random,
            changed,
            format: None,
        }
    }

    /// The time of the decision.
    #[must_use]
    pub const fn time(&self) -> Time {
        self.time
    }

    /// Objects of a kind that have changed since the last decision, including changes of this one. Some may have been
    /// removed.
    #[must_use]
    pub fn changed(&self, kind: Kind) -> Vec<Id> {
        let (first, last) = ((kind, Id::new(0)), (kind, Id::new(u128::MAX)));
        self.changed
            .range(first..=last)
            .map(|(_, id)| *id)
            .collect()
    }

    /// The services that have changed, or whose tasks or the nodes of those have.
    pub(crate) fn services_with_changes(&self) -> BTreeSet<Id> {
        let tasks = self
            .changed(Kind::Task)
            .into_iter()
            .filter_map(|it| self.get::<Task>(it));
        let on_nodes = self
            .changed(Kind::Node)
            .into_iter()
            .flat_map(|it| self.tasks_on(it));
        tasks
            .chain(on_nodes)
            .map(|it| it.service)
            .chain(self.changed(Kind::Service))
            .collect()
    }

    /// An unused identifier.
    pub fn new_id(&mut self) -> Id {
        /// Multiplier of the 128-bit generator in O'Neill, "PCG" (2014): with any odd increment it has the full period.
        const MULTIPLIER: u128 = 0x2360_ED05_1FC6_5DA4_4385_DF64_9FCC_F645;
        Id::draw(|| {
            self.random = self.random.wrapping_mul(MULTIPLIER).wrapping_add(1);
            self.random
        })
    }

    /// A new unlock key. It must not be published with an identifier of the same draft, from which it can be
    /// calculated.
    pub(crate) fn new_unlock_key(&mut self) -> UnlockKey {
        UnlockKey::new([self.new_id().get(), self.new_id().get()])
    }

    /// Adds or replaces an object.
    pub fn put<T: Stored>(&mut self, object: T) {
        let id = object.id();
        self.replace((T::KIND, id), Some(T::wrap(Arc::new(object))));
    }

    /// Changes an object if it exists.
    pub fn change<T: Stored>(&mut self, id: Id, change: impl FnOnce(&mut T)) {
        if let Some(object) = self.get::<T>(id) {
            let mut object = T::clone(object);
            change(&mut object);
            self.put(object);
        }
    }

    /// Removes an object if it exists.
    pub fn remove<T: Stored>(&mut self, id: Id) {
        self.replace((T::KIND, id), None);
    }

    /// The history of a stack, or a new one. The caller puts it.
    pub(crate) fn history_of(&mut self, stack: &str) -> StackHistory {
        let known = self.named::<StackHistory>(stack).cloned();
        known.map_or_else(
            || StackHistory::new(self.new_id(), stack),
            Arc::unwrap_or_clone,
        )
    }

    /// The state before this decision.
    pub(crate) const fn base(&self) -> &State {
        &self.base
    }

    /// Raises the format of stored and sent data.
    pub(crate) fn raise(&mut self, format: Format) {
        self.format = Some(format).filter(|format| *format > self.base.format());
    }

    fn replace(&mut self, (kind, id): (Kind, Id), after: Option<Object>) {
        if let Some(state) = self.state.get_mut() {
            state.replace(state.object(kind, id).as_ref(), after.as_ref());
        }
        self.changes.insert((kind, id), after);
        self.changed.insert((kind, id));
    }

    /// The changes as a transaction; `None` if there are none.
    #[must_use]
    pub fn finish(mut self) -> Option<Transaction> {
        let id = self.new_id();
        crate::lost::note_restrictions(&self.base, &mut self.changes);
        let change = |((kind, id), after): ((Kind, Id), Option<Object>)| {
            let before = self.base.object(kind, id);
            match (before, after) {
                (before, after) if before == after => None,
                (_, Some(object)) => Some(Change::Put(object)),
                (Some(object), None) => Some(Change::Remove(kind, id, object.meta().version)),
                (None, None) => None,
            }
        };
        let mut changes: Vec<_> = self.changes.into_iter().filter_map(change).collect();
        // A new object may take the name of one that is removed.
        changes.sort_by_key(|change| {
            let freed = [
                Kind::Service,
                Kind::PortRule,
                Kind::LeftTies,
                Kind::NodeData,
            ];
            !matches!(change, Change::Remove(kind, ..) if freed.contains(kind))
        });
        (!changes.is_empty() || self.format.is_some()).then_some(Transaction {
            id,
            time: self.time,
            changes,
            format: self.format,
        })
    }
}

/// Queries see the changed state.
impl Deref for Draft {
    type Target = State;

    fn deref(&self) -> &State {
        if self.changes.is_empty() {
            return &self.base;
        }
        self.state.get_or_init(|| {
            let mut state = self.base.clone();
            let old = Vec::from_iter(
                self.changes
                    .keys()
                    .map(|&(kind, id)| self.base.object(kind, id)),
            );
            let changes = old.iter().zip(self.changes.values());
            state.replace_all(&Vec::from_iter(
                changes.map(|(old, new)| (old.as_ref(), new.as_ref())),
            ));
            state
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::object::Service;
    use crate::testing::{World, service};

    #[test]
    fn queries_see_all_earlier_changes() {
        let mut world = World::with_nodes(0);
        world.put(service(20, "web", 1));
        let mut draft = Draft::new(&world.state, Time(0), 1);
        let web = |draft: &Draft| draft.named::<Service>("web").map(|it| it.id.get());
        assert_eq!(web(&draft), Some(20));
        draft.remove::<Service>(Id::new(20));
        draft.put(service(10, "web", 1));
        assert_eq!(web(&draft), Some(10));
        draft.remove::<Service>(Id::new(10));
        assert_eq!(web(&draft), None);
        let changes = draft.finish().unwrap().changes;
        assert!(matches!(changes[..], [Change::Remove(_, id, _)] if id.get() == 20));
    }
}
