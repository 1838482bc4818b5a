//! Waiting tasks whose constraints no node meets. No other task's end makes room for them, so only a node that comes,
//! goes or changes its verdict on a constraint has them tried again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::Id;
use model::persistent::changes;
use model::spec::{Constraint, TaskSpec};

use crate::constraint::meets;
use crate::object::{Node, Table, Task};
use crate::state::State;
use crate::volumes::claim::{claims, mounts};

/// A service and a generation of its specification.
type GroupKey = (Id, u64);

#[derive(Debug, Default)]
pub(super) struct Unmatched {
    groups: BTreeMap<GroupKey, (Arc<TaskSpec>, BTreeSet<Id>)>,
    tasks: BTreeMap<Id, GroupKey>,
    /// The nodes as of the last decision.
    nodes: Table<Node>,
}

impl Unmatched {
    /// Whether a task's constraints alone decide where it may run. Data or another task's network may override them.
    pub(super) fn can_hold(state: &State, task: &Task) -> bool {
        // The unnamed volumes of an image are claimed without a mount.
        mounts(&task.spec).next().is_none()
            && claims(state, task).is_empty()
            && task.spec.network_provider().is_none()
    }

    pub(super) fn insert(&mut self, task: &Task) {
        let key = (task.service, task.generation);
        let group = self.groups.entry(key);
        let (_, tasks) = group.or_insert_with(|| (task.spec.clone(), BTreeSet::new()));
        tasks.insert(task.id);
        self.tasks.insert(task.id, key);
    }

    pub(super) fn remove(&mut self, task: Id) {
        if let Some(key) = self.tasks.remove(&task)
            && let Some((_, tasks)) = self.groups.get_mut(&key)
            && tasks.remove(&task)
            && tasks.is_empty()
        {
            self.groups.remove(&key);
        }
    }

    /// Removes and returns the tasks that the changes of nodes since the last call concern.
    pub(super) fn take_due(&mut self, state: &State) -> Vec<Id> {
        let known = std::mem::replace(&mut self.nodes, state.tables.nodes.clone());
        let changed =
            Vec::from_iter(changes(&known, &self.nodes).map(|(_, old, new)| old.zip(new)));
        if changed.is_empty() {
            return Vec::new();
        }
        let is_concerned = |constraint: &Constraint| {
            let verdict = |node| meets(node, std::slice::from_ref(constraint));
            let mut nodes = changed.iter();
            nodes.any(|both| both.is_none_or(|(old, new)| verdict(old) != verdict(new)))
        };
        let groups = self.groups.extract_if(.., |_, (spec, _)| {
            spec.placement.constraints.iter().any(is_concerned)
        });
        let due = Vec::from_iter(groups.flat_map(|(_, (_, tasks))| tasks));
        for task in &due {
            self.tasks.remove(task);
        }
        due
    }
}
