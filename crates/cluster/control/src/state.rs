//! The replicated state.

use std::sync::Arc;

use formats::Format;
use imbl::{OrdMap, OrdSet};
use model::Id;
use serde::{Deserialize, Serialize};

use crate::object::{Cluster, Kind, Meta, Network, Object, ObjectTables, Slot, Stored, Task};
use crate::time::Time;

mod find;
mod index;
mod keys;
mod moment;
mod nodes;
#[cfg(test)]
pub(crate) mod probe;
mod recent;

pub use find::FindError;
use index::Index;
pub use keys::{Key, Sum};
use recent::Recent;

/// All objects of the cluster. Clones share unchanged objects, so that decisions and snapshots can work on a copy.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(from = "Contents", into = "Contents")]
pub struct State {
    pub(crate) tables: ObjectTables,
    names: OrdMap<(Kind, Arc<str>), Id>,
    tasks_of_services: OrdSet<(Id, Slot, Id)>,
    tasks_on_nodes: OrdSet<(Id, Id)>,
    index: Index,
    recent: Recent,
    nodes: nodes::NodeIndex,
    time: Time,
    format: Format,
}

/// Changes that are applied together or not at all.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Transaction {
    /// A repeated proposal after a lost answer has the same identifier, and is applied once.
    pub id: Id,
    /// Time of the proposal.
    pub time: Time,
    /// At most one for each object.
    pub changes: Vec<Change>,
    /// The new format of stored and sent data, if it is raised.
    #[serde(default)]
    pub format: Option<Format>,
}

/// A change of one object.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Change {
    /// Adds or replaces the object if the version in [`Meta`] is that of the present one, or 0 if there is none.
    Put(Object),
    /// Removes the object if this is its version.
    Remove(Kind, Id, u64),
}

/// A committed change of one object.
#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    /// `None` if the object is new.
    pub before: Option<Object>,
    /// `None` if the object was removed.
    pub after: Option<Object>,
    /// Time of its transaction.
    pub time: Time,
}

/// The reason why a transaction was not applied. The state is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum Refusal {
    /// The object has changed meanwhile. Clients look for this text.
    #[error("update out of sequence")]
    Stale { kind: Kind, id: Id },
    /// Another object has the name. Clients look for this text.
    #[error("{} {name} already exists", named(*kind))]
    NameTaken { kind: Kind, name: String },
    /// The cluster's format does not have a field or a variant of this name yet.
    #[error("`{what}` needs every node of the cluster to run a newer release of netd")]
    Format { what: String },
}

impl State {
    #[must_use]
    pub fn get<T: Stored>(&self, id: Id) -> Option<&Arc<T>> {
        T::table(&self.tables).get(&id)
    }

    /// All objects of a kind, by identifier.
    pub fn all<T: Stored + 'static>(&self) -> impl Iterator<Item = &Arc<T>> {
        T::table(&self.tables).values().inspect(|_| {
            #[cfg(test)]
            probe::visit();
            #[cfg(test)]
            if T::KIND == Kind::Node {
                crate::testing::visit_node();
            }
        })
    }

    /// The old and the new versions of the objects of a kind that differ from an earlier state.
    pub fn changed_since<'a, T: Stored + PartialEq + 'static>(
        &'a self,
        earlier: &'a Self,
    ) -> impl Iterator<Item = &'a Arc<T>> {
        model::persistent::changes(T::table(&earlier.tables), T::table(&self.tables))
            .flat_map(|(_, old, new)| old.into_iter().chain(new))
    }

    /// The object of a kind with this name.
    #[must_use]
    pub fn named<T: Stored>(&self, name: &str) -> Option<&Arc<T>> {
        let object = self.get::<T>(*self.names.get(&name_key(T::KIND, name))?)?;
        (object.name() == Some(name)).then_some(object)
    }

    /// The time of the last transaction.
    #[must_use]
    pub const fn time(&self) -> Time {
        self.time
    }

    /// Whether a transaction is among the recently applied ones.
    #[must_use]
    pub fn has_applied(&self, transaction: Id) -> bool {
        self.recent.has(transaction)
    }

    /// The format of stored and sent data. It is raised when no node needs the present one.
    #[must_use]
    pub const fn format(&self) -> Format {
        self.format
    }

    /// Declares the format of data that a test has built.
    #[cfg(test)]
    pub(crate) const fn set_format(&mut self, format: Format) {
        self.format = format;
    }

    /// Kind and identifier of all objects.
    pub(crate) fn keys(&self) -> impl Iterator<Item = (Kind, Id)> {
        self.tables.all().map(|object| object.key())
    }

    /// The cluster's settings, once it is created.
    #[must_use]
    pub fn cluster(&self) -> Option<&Arc<Cluster>> {
        self.tables.clusters.values().next()
    }

    /// The network of the routing mesh, unless it has been removed.
    #[must_use]
    pub fn ingress(&self) -> Option<&Arc<Network>> {
        self.candidates::<Network>(Key::Ingress)
            .find(|network| network.spec.ingress)
    }

    /// Tasks of a service in the order of their slots, including ended ones, but not those of its canary.
    pub fn tasks_of(&self, service: Id) -> impl Iterator<Item = &Arc<Task>> {
        let (first, last) = (Slot::Number(0), Slot::Node(Id::new(u128::MAX)));
        self.tasks_between((service, first), (service, last))
    }

    /// The same for the tasks of its canary.
    pub fn canary_tasks(&self, service: Id) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks_between(
            (service, Slot::Canary(0)),
            (service, Slot::Canary(u64::MAX)),
        )
    }

    /// The same for both kinds of tasks.
    pub fn all_tasks_of(&self, service: Id) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks_of(service).chain(self.canary_tasks(service))
    }

    /// Tasks in a slot of a service, including ended ones.
    pub fn tasks_in(&self, service: Id, slot: Slot) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks_between((service, slot), (service, slot))
    }

    fn tasks_between(
        &self,
        first: (Id, Slot),
        last: (Id, Slot),
    ) -> impl Iterator<Item = &Arc<Task>> {
        let (first, last) = (
            (first.0, first.1, Id::new(0)),
            (last.0, last.1, Id::new(u128::MAX)),
        );
        let range = self.tasks_of_services.range(first..=last);
        range.filter_map(|(_, _, task)| self.tables.tasks.get(task))
    }

    /// Tasks of a node, including ended ones.
    pub fn tasks_on(&self, node: Id) -> impl Iterator<Item = &Arc<Task>> {
        let (first, last) = ((node, Id::new(0)), (node, Id::new(u128::MAX)));
        let range = self.tasks_on_nodes.range(first..=last);
        range.filter_map(|(_, task)| self.tables.tasks.get(task))
    }

    /// Applies the transaction at `index`, with the same result on every manager; returns the changes. A recently
    /// applied transaction is ignored.
    ///
    /// # Errors
    /// When a change conflicts with the state, which is unchanged then.
    pub fn apply(&mut self, transaction: Transaction, index: u64) -> Result<Vec<Event>, Refusal> {
        let Transaction {
            id,
            time,
            changes,
            format,
        } = transaction;
        if self.recent.has(id) {
            return Ok(Vec::new());
        }
        // A single change is checked before it has any effect. Without a clone, tables are changed in place.
        let before = (changes.len() > 1).then(|| self.clone());
        let changes = changes.into_iter();
        let events: Result<_, _> = changes
            .map(|change| self.take(change, (index, time)))
            .collect();
        if let (Err(_), Some(before)) = (&events, before) {
            *self = before;
        }
        let events = events?;
        self.recent.note(id);
        self.time = time;
        self.format = self.format.max(format.unwrap_or_default());
        Ok(events)
    }

    fn take(&mut self, change: Change, (index, time): (u64, Time)) -> Result<Event, Refusal> {
        let (kind, id, expected) = match &change {
            Change::Put(object) => (object.kind(), object.id(), object.meta().version),
            Change::Remove(kind, id, version) => (*kind, *id, *version),
        };
        let before = self.object(kind, id);
        if before.as_ref().map_or(0, |it| it.meta().version) != expected {
            return Err(Refusal::Stale { kind, id });
        }
        let after = match change {
            Change::Remove(..) => None,
            Change::Put(mut object) => {
                if let Some(name) = object.name() {
                    self.check_name((kind, id), name)?;
                }
                object.set_meta(Meta {
                    version: index,
                    created: before.as_ref().map_or(time, |it| it.meta().created),
                    updated: time,
                    same_spec_since: self.same_spec_since(before.as_ref(), &object),
                });
                Some(object)
            }
        };
        self.replace(before.as_ref(), after.as_ref());
        Ok(Event {
            before,
            after,
            time,
        })
    }

    /// The value of [`Meta::same_spec_since`] after a change.
    fn same_spec_since(&self, before: Option<&Object>, after: &Object) -> u64 {
        // Format 9 lacks the field, and a replay of its log must give the same state as its snapshot.
        let is_recorded = self.format >= Format::new(10);
        before
            .filter(|before| is_recorded && before.has_spec_of(after))
            .map_or(0, |before| *before.meta().versions_of_spec().start())
    }

    /// Makes sure that no other object of the kind has the name. The comparison ignores case.
    pub(crate) fn check_name(&self, (kind, id): (Kind, Id), name: &str) -> Result<(), Refusal> {
        match self.names.get(&name_key(kind, name)) {
            Some(other) if *other != id => {
                let name = name.to_owned();
                Err(Refusal::NameTaken { kind, name })
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn object(&self, kind: Kind, id: Id) -> Option<Object> {
        self.tables.get(kind, id)
    }

    /// Replaces an object, and updates the indexes.
    pub(crate) fn replace(&mut self, before: Option<&Object>, after: Option<&Object>) {
        self.replace_all(&[(before, after)]);
    }

    /// The same for several objects, of which one may take the name of another.
    pub(crate) fn replace_all(&mut self, changes: &[(Option<&Object>, Option<&Object>)]) {
        for object in changes.iter().filter_map(|(before, _)| *before) {
            self.forget(object);
        }
        for object in changes.iter().filter_map(|(_, after)| *after) {
            self.note(object);
        }
        for (before, after) in changes {
            self.reindex(*before, *after);
        }
    }

    fn forget(&mut self, object: &Object) {
        let id = object.id();
        if let Some(name) = object.name() {
            self.names.remove(&name_key(object.kind(), name));
        }
        self.tables.remove(object);
        if let Object::Node(node) = object {
            self.nodes.remove(node);
        } else if let Object::Task(task) = object {
            self.tasks_of_services
                .remove(&(task.service, task.slot, id));
            if let Some(node) = task.node {
                self.tasks_on_nodes.remove(&(node, id));
            }
        }
    }

    fn note(&mut self, object: &Object) {
        let id = object.id();
        if let Some(name) = object.name() {
            self.names.insert(name_key(object.kind(), name), id);
        }
        self.tables.insert(object);
        if let Object::Node(node) = object {
            self.nodes.insert(node);
        } else if let Object::Task(task) = object {
            self.tasks_of_services.insert((task.service, task.slot, id));
            if let Some(node) = task.node {
                self.tasks_on_nodes.insert((node, id));
            }
        }
    }
}

const fn named(kind: Kind) -> &'static str {
    if matches!(kind, Kind::Network) {
        "network with name"
    } else {
        kind.as_str()
    }
}

/// DNS ignores case; the directories of volumes and the labels of stacks do not.
fn name_key(kind: Kind, name: &str) -> (Kind, Arc<str>) {
    if matches!(kind, Kind::Volume | Kind::StackHistory) {
        return (kind, name.into());
    }
    (kind, name.to_ascii_lowercase().into())
}

/// Content of a snapshot. The indexes are rebuilt from it.
#[derive(Serialize, Deserialize)]
struct Contents {
    objects: Vec<Object>,
    recent: Vec<Id>,
    time: Time,
    /// Absent in format 1.
    #[serde(default)]
    format: Option<Format>,
}

impl From<Contents> for State {
    fn from(contents: Contents) -> Self {
        let mut state = Self {
            time: contents.time,
            format: contents.format.unwrap_or_default(),
            ..Self::default()
        };
        let recent = contents.recent.into_iter();
        recent.for_each(|id| state.recent.note(id));
        let objects = contents.objects.iter();
        objects.for_each(|object| state.replace(None, Some(object)));
        state
    }
}

impl From<State> for Contents {
    fn from(state: State) -> Self {
        Self {
            objects: state.tables.all().collect(),
            recent: state.recent.iter().collect(),
            time: state.time,
            format: Some(state.format).filter(|it| *it != Format::FIRST),
        }
    }
}

#[cfg(test)]
mod tests;
