//! Keeps a node's part current by differences.
//!
//! The part is made of pieces, each of one task or one service. An update builds those again that a change can affect. A manager has
//! all services without a serving task, so an update must not even visit each service.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::replace;
use std::sync::Arc;

use control::{Assignment, Network, Node, Object, Service, Task, TaskState};
use model::steering::ServiceSteering;
use model::{Id, PublishMode};
use topology::NodePart;

use super::{View, network, outbound_addresses, own_steering, steering};
use crate::worker::{namespace_name, policy};

/// The inputs and the layout of one [`NodePart`], which only this builder may change.
#[derive(Debug, Default)]
pub(in crate::worker) struct Builder {
    assignment: Assignment,
    states: BTreeMap<Id, TaskState>,
    ingress: Option<Id>,
    /// The task of each endpoint, and the service of each of the part's services. Both are sorted.
    endpoint_owners: Vec<Id>,
    service_owners: Vec<Id>,
    /// Of two with one name, the later one counts.
    steering: BTreeMap<Owner, Vec<(String, ServiceSteering)>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Owner {
    Service(Id),
    Task(Id),
}

/// The pieces to build again.
#[derive(Debug, Default)]
struct Outdated {
    services: BTreeSet<Id>,
    tasks: BTreeSet<Id>,
    networks: BTreeSet<Id>,
    has_node: bool,
    has_edge: bool,
}

impl Builder {
    /// Brings the part to an assignment and the states of its tasks; returns whether the part has changed.
    pub(in crate::worker) fn update(
        &mut self,
        part: &mut NodePart,
        assignment: &Assignment,
        state: impl Fn(Id) -> TaskState,
        instance: &str,
    ) -> bool {
        let states = BTreeMap::from_iter(assignment.tasks().map(|task| (task.id, state(task.id))));
        let outdated = self.outdated(assignment, &states);
        (self.assignment, self.states) = (assignment.clone(), states);
        let mut is_changed = self.update_node(part, &outdated);
        let (mut starting, mut working) = (BTreeSet::new(), BTreeMap::<Id, Vec<&Task>>::new());
        for task in assignment
            .tasks()
            .filter(|task| outdated.services.contains(&task.service))
        {
            let service = assignment.get::<Service>(task.service);
            let is_reached_early = state(task.id) == TaskState::Starting
                && task.is_wanted()
                && service.is_some_and(|service| service.spec.is_reached_before_healthy());
            starting.extend(is_reached_early.then_some(task.id));
            if is_reached_early || state(task.id) == TaskState::Running {
                working.entry(task.service).or_default().push(task);
            }
        }
        let view = View {
            assignment,
            starting: &starting,
            ingress: self.ingress,
            instance,
        };
        let mut has_other_steering = false;
        for &id in &outdated.services {
            let service = assignment.get::<Service>(id);
            let new = service
                .map(|service| view.services(service, working.remove(&id).unwrap_or_default()));
            is_changed |= splice(
                (&mut part.services, &mut self.service_owners),
                id,
                new.into_iter().flatten().map(Arc::new).collect(),
            );
            let settings = service.map(|service| steering(assignment, service));
            has_other_steering |= set(
                &mut self.steering,
                Owner::Service(id),
                settings.filter(|all| !all.is_empty()),
            );
        }
        for &id in &outdated.tasks {
            is_changed |= self.update_task(part, view, id);
            let settings = assignment
                .get::<Task>(id)
                .and_then(|task| own_steering(assignment, task));
            has_other_steering |= set(
                &mut self.steering,
                Owner::Task(id),
                settings.map(|own| vec![own]),
            );
        }
        if has_other_steering {
            is_changed |= assign(
                &mut part.steering.services,
                self.steering.values().flatten().cloned().collect(),
            );
        }
        is_changed
    }

    /// Also notes the ingress network.
    fn outdated(&mut self, assignment: &Assignment, states: &BTreeMap<Id, TaskState>) -> Outdated {
        let (mut outdated, mut changed_services) = (Outdated::default(), BTreeSet::new());
        let changes = assignment.changes_since(&self.assignment);
        for object in changes.flat_map(|(old, new)| old.into_iter().chain(new)) {
            if let Object::Task(task) = object {
                outdated.tasks.insert(task.id);
                outdated.services.insert(task.service);
            }
            changed_services.extend(matches!(object, Object::Service(_)).then(|| object.id()));
            outdated
                .networks
                .extend(matches!(object, Object::Network(_)).then(|| object.id()));
            outdated.has_node |= matches!(object, Object::Node(_));
            outdated.has_edge |= matches!(object, Object::Edge(_));
        }
        if !outdated.networks.is_empty() {
            let ingress = assignment
                .all::<Network>()
                .find(|network| network.spec.ingress);
            let has_other_ingress = assign(&mut self.ingress, ingress.map(|network| network.id));
            let members = assignment.all::<Service>().filter(|service| {
                has_other_ingress
                    || service
                        .spec
                        .task
                        .networks
                        .iter()
                        .any(|used| outdated.networks.contains(&used.network))
            });
            outdated.services.extend(members.map(|service| service.id));
        }
        // Host names may have the node's, and a task may be on networks that its service has left.
        let concerns_all = outdated.has_node || !outdated.networks.is_empty();
        let has_other_objects = !outdated.tasks.is_empty() || !changed_services.is_empty();
        for task in assignment.tasks() {
            if concerns_all
                || changed_services.contains(&task.service)
                || self.states.get(&task.id) != states.get(&task.id)
            {
                outdated.tasks.insert(task.id);
                outdated.services.insert(task.service);
            }
            // A port in host mode may clash with that of any other service.
            let service = assignment
                .get::<Service>(task.service)
                .filter(|_| has_other_objects);
            if service.is_some_and(|service| {
                service
                    .endpoint
                    .ports
                    .iter()
                    .any(|port| port.spec.mode == PublishMode::Host)
            }) {
                outdated.services.insert(task.service);
            }
        }
        outdated.services.extend(changed_services);
        outdated
    }

    /// Updates all that belongs to no task or service.
    fn update_node(&self, part: &mut NodePart, outdated: &Outdated) -> bool {
        let (assignment, mut is_changed) = (&self.assignment, false);
        let node = assignment.all::<Node>().next();
        if !outdated.networks.is_empty() {
            let others = assignment
                .all::<Network>()
                .filter(|other| !other.spec.ingress && !other.subnets.is_empty());
            is_changed |= assign(&mut part.networks, others.map(network).collect());
            is_changed |= assign(
                &mut part.ingress,
                self.ingress.and_then(|id| assignment.get(id)).map(network),
            );
        }
        // The node keeps the addresses of a removed network until there is another.
        let own = node
            .and_then(|node| node.ingress.clone())
            .filter(|own| self.ingress == Some(own.network));
        is_changed |= assign(
            &mut part.ingress_addresses,
            own.map(|own| own.addresses).unwrap_or_default(),
        );
        is_changed |= assign(
            &mut part.steering.zone,
            node.and_then(|node| node.zone().cloned()),
        );
        if outdated.has_node || outdated.has_edge || part.edge.is_none() {
            is_changed |= assign(&mut part.edge, Some(assignment.edge()));
        }
        is_changed
    }

    fn update_task(&mut self, part: &mut NodePart, view: View<'_>, id: Id) -> bool {
        let has_namespace = self
            .states
            .get(&id)
            .is_some_and(|state| *state >= TaskState::Preparing && !state.has_ended());
        let task = view
            .assignment
            .get::<Task>(id)
            .filter(|task| has_namespace && task.network_of.is_none());
        let endpoints = task.map(|task| view.endpoints(task)).unwrap_or_default();
        let namespace = namespace_name(view.instance, id);
        let policy = task.and_then(|task| policy::of_task(view.assignment, task));
        let outbound = task.and_then(|task| outbound_addresses(view.assignment, task));
        splice(
            (&mut part.endpoints, &mut self.endpoint_owners),
            id,
            endpoints,
        ) | set(&mut part.policies, namespace.clone(), policy)
            | set(&mut part.outbound_addresses, namespace, outbound)
    }
}

/// Replaces the items of one owner; returns whether they differ.
fn splice<T: PartialEq>(
    (items, owners): (&mut Vec<T>, &mut Vec<Id>),
    owner: Id,
    new: Vec<T>,
) -> bool {
    let range = owners.partition_point(|other| *other < owner)
        ..owners.partition_point(|other| *other <= owner);
    let is_changed = items[range.clone()] != new[..];
    if is_changed {
        owners.splice(range.clone(), std::iter::repeat_n(owner, new.len()));
        items.splice(range, new);
    }
    is_changed
}

/// Inserts or removes an entry; returns whether it differs.
fn set<K: Ord, V: PartialEq>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) -> bool {
    let is_changed = map.get(&key) != value.as_ref();
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
    is_changed
}

/// Returns whether the value differs.
fn assign<T: PartialEq>(place: &mut T, value: T) -> bool {
    replace(place, value) != *place
}

#[cfg(test)]
mod tests;
