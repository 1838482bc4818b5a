//! Keeps the list of problems current, by the differences between states.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::Id;

use super::{
    Observations, Problem, certificates, data, nodes, of_addresses, of_alert, open_records,
    services,
};
use crate::object::{
    Alert, Cluster, Network, Node, NodeData, NodeStatus, ProblemRecord, Service, Stored, Task,
    TaskEndings, Volume,
};
use crate::state::{Key, State};
use crate::time::Time;

/// The problems of the last state, by object.
#[derive(Debug, Default)]
pub struct Tracker {
    state: State,
    of_nodes: BTreeMap<Id, Vec<Problem>>,
    of_services: BTreeMap<Id, Problem>,
    /// The services that each list looks at: see [`services::is_volatile`].
    volatile: BTreeSet<Id>,
    of_certificates: Vec<Problem>,
    /// The time at which those change by time alone.
    certificates_due: Option<Time>,
    /// The problems of volumes, backups, addresses and alerts.
    of_others: Vec<Problem>,
    /// The recorded beginning of each problem, by key.
    beginnings: BTreeMap<String, Time>,
    /// `None` if one of the other fields has changed since.
    list: Option<Arc<[Problem]>>,
}

impl Tracker {
    /// All problems: the critical ones first, then the oldest, each followed by its effects.
    ///
    /// With a quorum, the result is the same allocation as long as no problem and no [`ProblemRecord`] changes.
    pub fn list(&mut self, state: &State, observed: &Observations, now: Time) -> Arc<[Problem]> {
        let state = match &observed.isolation {
            Some(isolation) => nodes::as_seen(state, isolation),
            None => state.clone(),
        };
        let old = std::mem::replace(&mut self.state, state);
        self.update_beginnings(&old);
        self.update_nodes(&old);
        self.update_services(&old, now);
        self.update_certificates(&old, now);
        self.update_others(observed, now);
        if let Some(isolation) = &observed.isolation {
            let mut all = self.ungrouped();
            nodes::add_lost_quorum(&self.state, isolation, &mut all);
            return group(all);
        }
        let list = self.list.take().unwrap_or_else(|| group(self.ungrouped()));
        self.list.insert(list).clone()
    }

    /// Whether the last list can change by time alone.
    #[must_use]
    pub fn depends_on_time(&self) -> bool {
        !self.volatile.is_empty()
            || self.certificates_due.is_some()
            || data::has_due_backup(&self.state)
    }

    fn has_changed<T: Stored + PartialEq + 'static>(&self, old: &State) -> bool {
        self.state.changed_since::<T>(old).next().is_some()
    }

    fn update_beginnings(&mut self, old: &State) {
        if self.has_changed::<ProblemRecord>(old) {
            let records = open_records(&self.state).into_values();
            let beginnings = records.map(|record| (record.key.clone(), record.since));
            (self.beginnings, self.list) = (beginnings.collect(), None);
        }
    }

    fn update_nodes(&mut self, old: &State) {
        let state = &self.state;
        let mut ids = BTreeSet::from_iter(self.of_nodes.keys().copied());
        ids.extend(state.changed_since::<Node>(old).map(|node| node.id));
        if self.has_changed::<Network>(old) || self.has_changed::<Cluster>(old) {
            ids.extend(state.all::<Node>().map(|node| node.id));
        }
        for id in ids {
            let problems = state.get(id).map(|node| nodes::of(state, node));
            if set(
                &mut self.of_nodes,
                id,
                problems.filter(|all| !all.is_empty()),
            ) {
                self.list = None;
            }
        }
    }

    fn update_services(&mut self, old: &State, now: Time) {
        for id in self.touched_services(old) {
            let (state, service) = (&self.state, self.state.get::<Service>(id));
            let problem = service.and_then(|service| services::of(state, service, now));
            if service.is_some_and(|service| services::is_volatile(state, service, now)) {
                self.volatile.insert(id);
            } else {
                self.volatile.remove(&id);
            }
            if set(&mut self.of_services, id, problem) {
                self.list = None;
            }
        }
    }

    /// The services whose problem may differ from that in the `old` state.
    fn touched_services(&self, old: &State) -> BTreeSet<Id> {
        let state = &self.state;
        let with_key = |key| state.candidates::<Service>(key).map(|service| service.id);
        let mut ids = self.volatile.clone();
        ids.extend(state.changed_since::<Service>(old).map(|new| new.id));
        ids.extend(state.changed_since::<TaskEndings>(old).map(|new| new.id));
        ids.extend(state.changed_since::<Task>(old).map(|task| task.service));
        // These wait for the tasks of other services.
        ids.extend(with_key(Key::Guest));
        let claimants = state
            .changed_since::<Volume>(old)
            .flat_map(|volume| &volume.services)
            .filter_map(|name| state.named::<Service>(name));
        ids.extend(claimants.map(|service| service.id));

        let nodes = BTreeSet::from_iter(state.changed_since::<Node>(old).map(|node| node.id));
        let on_nodes = nodes.iter().flat_map(|node| state.tasks_on(*node));
        ids.extend(on_nodes.map(|task| task.service));
        if !nodes.is_empty() {
            ids.extend(with_key(Key::Global));
        }
        // A problem may name the node that has the service's data, and the backup of that data.
        let has_other_status = |id: &Id| status(state, *id) != status(old, *id);
        if nodes.iter().any(has_other_status) || self.has_changed::<NodeData>(old) {
            ids.extend(self.of_services.keys());
        }
        ids
    }

    fn update_certificates(&mut self, old: &State, now: Time) {
        let is_due = self.certificates_due.is_some_and(|due| due <= now);
        if !is_due && !crate::certificates::have_changed(old, &self.state) {
            return;
        }
        let (all, due) = certificates::all(&self.state, now);
        self.certificates_due = due;
        if all != self.of_certificates {
            (self.of_certificates, self.list) = (all, None);
        }
    }

    fn update_others(&mut self, observed: &Observations, now: Time) {
        let state = &self.state;
        let all = data::of_volumes(state, now)
            .chain(data::of_backups(state, now))
            .chain(of_addresses(&observed.addresses, now))
            .chain(state.all::<Alert>().filter_map(|alert| of_alert(alert)));
        let all = Vec::from_iter(all.map(|problem| self.with_beginning(problem)));
        if all != self.of_others {
            (self.of_others, self.list) = (all, None);
        }
    }

    fn with_beginning(&self, problem: Problem) -> Problem {
        let recorded = self.beginnings.get(&problem.key).copied();
        Problem {
            since: recorded.unwrap_or(problem.since),
            ..problem
        }
    }

    fn ungrouped(&self) -> Vec<Problem> {
        let known = self.of_nodes.values().flatten();
        let known = known.chain(self.of_services.values());
        let known = known.chain(&self.of_certificates).cloned();
        let mut all = Vec::from_iter(known.map(|problem| self.with_beginning(problem)));
        all.extend_from_slice(&self.of_others);
        all
    }
}

/// The facts about a node that problems of services quote.
fn status(state: &State, node: Id) -> Option<(&NodeStatus, &String)> {
    let node = state.get::<Node>(node)?;
    Some((&node.status, &node.description.hostname))
}

/// Inserts or removes an entry. Returns whether that has changed the map.
fn set<V: PartialEq>(map: &mut BTreeMap<Id, V>, id: Id, value: Option<V>) -> bool {
    let is_new = map.get(&id) != value.as_ref();
    match value {
        Some(value) => map.insert(id, value),
        None => map.remove(&id),
    };
    is_new
}

/// Sorts the problems, and makes each effect name a first cause that is in the list.
fn group(mut all: Vec<Problem>) -> Arc<[Problem]> {
    let rank = |problem: &Problem| (!problem.is_critical, problem.since, problem.key.clone());
    let known = BTreeMap::from_iter(all.iter().map(|problem| {
        let entry = (problem.effect_of.clone(), rank(problem));
        (problem.key.clone(), entry)
    }));
    for problem in &mut all {
        let listed = |key: &Option<String>| key.clone().filter(|key| known.contains_key(key));
        let causes = std::iter::successors(listed(&problem.effect_of), |key| listed(&known[key].0));
        problem.effect_of = causes.last();
    }
    all.sort_by_cached_key(|problem| {
        let first = problem.effect_of.as_ref().unwrap_or(&problem.key);
        (&known[first].1, problem.effect_of.is_some(), rank(problem))
    });
    all.into()
}
