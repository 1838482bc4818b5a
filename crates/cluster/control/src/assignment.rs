//! The part of the state that one node needs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use model::Id;
use model::edge::{self, Floating};
use model::persistent;
use model::spec::Availability;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::object::{
    Certificate, Config, Edge, Kind, Network, Node, NodeData, Object, Proxy, Secret, Service, Slot,
    Stored, Task, TaskState, Volume,
};
use crate::state::{Event, Key, State};

/// The node itself, the edge, and the tasks that it has to run or to end, with their services, networks, secrets, configs
/// and volumes. Ended tasks are not included. Only a node with a task of the proxy gets the certificates and their keys.
///
/// A node announces the services in its assignment by gossip. So that a name exists as long as its service does, managers also get
/// the services without a serving task. A node keeps the services of its ended tasks, which covers the moment until managers do.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Assignment(#[serde(serialize_with = "write", deserialize_with = "read")] Objects);

/// Persistent, so that the assignments of a manager share the services without a serving task, and differences skip those.
type Objects = OrdMap<(Kind, Id), Object>;

fn write<S: Serializer>(objects: &Objects, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(objects)
}

fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Objects, D::Error> {
    Ok(BTreeMap::<(Kind, Id), Object>::deserialize(deserializer)?
        .into_iter()
        .collect())
}

/// Difference between two assignments.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Difference {
    /// New and changed objects.
    pub put: Vec<Object>,
    /// Removed objects.
    pub gone: Vec<(Kind, Id)>,
}

impl Assignment {
    /// The present assignment of a node.
    #[must_use]
    pub fn of(state: &State, node: Id) -> Self {
        let mut all = Self::default();
        if state.get(node).is_some_and(is_manager) {
            all.0 = state.unserved().clone();
        }
        let mut needed = BTreeSet::from([(Node::KIND, node), (Edge::KIND, Edge::ID)]);
        let ingress = state.get::<Node>(node).and_then(|it| it.ingress.as_ref());
        needed.extend(ingress.map(|it| (Network::KIND, it.network)));
        for task in state.tasks_on(node) {
            if is_assigned(task) {
                needed.extend(needs(task));
                all.add(task);
            } else if task.status.state.has_ended() {
                needed.insert((Service::KIND, task.service));
            }
        }
        if proxy_service(state).is_some_and(|service| {
            let mut tasks = state.tasks_in(service.id, Slot::Node(node));
            tasks.any(|task| is_assigned(task) && service.spec.runs_proxy(&task.spec))
        }) {
            state.all::<Proxy>().for_each(|proxy| all.add(proxy));
            state
                .all::<Certificate>()
                .for_each(|certificate| all.add(certificate));
        }
        let had = |it: &Volume| it.superseded.iter().any(|it| it.node == node);
        let volumes = state
            .candidates::<Volume>(Key::Node(node))
            .filter(|it| it.concerns(node) || had(it));
        volumes.for_each(|it| all.add(it));
        let host = state.node_name(node);
        let own = state
            .candidates::<NodeData>(Key::Host(&host))
            .filter(|data| data.node == host);
        own.for_each(|data| all.add(data));
        // All nodes describe a service alike, also those whose tasks are still on its former networks.
        let services = needed.iter().filter(|(kind, _)| *kind == Service::KIND);
        let services = services.filter_map(|(_, id)| state.get::<Service>(*id));
        let uses = services.flat_map(|service| &service.spec.task.networks);
        needed.extend(Vec::from_iter(
            uses.map(|used| (Network::KIND, used.network)),
        ));
        for (kind, id) in needed {
            if !all.0.contains_key(&(kind, id)) {
                all.0
                    .extend(state.object(kind, id).map(|object| ((kind, id), object)));
            }
        }
        all
    }

    /// The nodes whose assignment, or whose history of tasks, an event may have changed; `None` for all. `state` is that
    /// after the event, or a later one.
    #[must_use]
    pub fn concerned(event: &Event, state: &State) -> Option<BTreeSet<Id>> {
        let serves = |object: &Option<Object>| matches!(object, Some(Object::Task(task)) if task.is_serving());
        let is_service = |object: &Object| matches!(object, Object::Service(_));
        let mut nodes = BTreeSet::new();
        if serves(&event.before) != serves(&event.after)
            || event.before.iter().chain(&event.after).any(is_service)
        {
            nodes.extend(
                state
                    .manager_nodes()
                    .filter(|node| is_manager(node))
                    .map(|node| node.id),
            );
        }
        let both = event.before.as_ref().zip(event.after.as_ref());
        if let Some((before @ Object::Task(old), after @ Object::Task(new))) = both
            && (old.node, is_assigned(old)) == (new.node, is_assigned(new))
            && tells_same(before, after)
        {
            return Some(nodes);
        }
        for object in event.before.iter().chain(&event.after) {
            match object {
                Object::Node(it) => nodes.extend([it.id]),
                Object::Task(it) => nodes.extend(it.node),
                Object::Service(it) => {
                    nodes.extend(state.all_tasks_of(it.id).filter_map(|it| it.node))
                }
                Object::Volume(it) => {
                    nodes.extend(
                        it.owner
                            .into_iter()
                            .chain(it.moving.as_ref().map(|it| it.to)),
                    );
                    nodes.extend(it.users.values().map(|it| it.node));
                    nodes.extend(it.superseded.iter().map(|it| it.node));
                }
                Object::NodeData(data) => nodes.extend(state.node_named(&data.node)),
                Object::Proxy(_) | Object::Certificate(_) => {
                    let tasks = proxy_service(state)
                        .into_iter()
                        .flat_map(|proxy| state.tasks_of(proxy.id));
                    nodes.extend(tasks.filter_map(|task| task.node));
                }
                // No task has a new one yet.
                Object::Secret(_) | Object::Config(_) if event.before.is_none() => {}
                Object::Cluster(_)
                | Object::Network(_)
                | Object::Edge(_)
                | Object::Secret(_)
                | Object::Config(_) => return None,
                Object::ApiToken(_)
                | Object::StackHistory(_)
                | Object::SavedRevision(_)
                | Object::PortRule(_)
                | Object::LeftTies(_)
                | Object::Alert(_)
                | Object::AcmeAccount(_)
                | Object::ProblemRecord(_)
                | Object::Takeover(_)
                | Object::NodeContainers(_)
                | Object::NodeVolumes(_)
                | Object::TaskEndings(_) => {}
            }
        }
        Some(nodes)
    }

    fn add<T: Stored>(&mut self, object: &Arc<T>) {
        let key = (T::KIND, object.id());
        self.0.insert(key, T::wrap(object.clone()));
    }

    /// The difference to `next`; `None` if they are equal.
    #[must_use]
    pub fn difference_to(&self, next: &Self) -> Option<Difference> {
        let mut difference = Difference::default();
        for (key, known, next) in persistent::changes(&self.0, &next.0) {
            match next {
                Some(next) if known.is_some_and(|known| tells_same(known, next)) => {}
                Some(next) => difference.put.push(next.clone()),
                None => difference.gone.push(*key),
            }
        }
        (difference != Difference::default()).then_some(difference)
    }

    /// The objects that differ from an earlier assignment, each with its old and its new version.
    pub fn changes_since<'a>(
        &'a self,
        earlier: &'a Self,
    ) -> impl Iterator<Item = (Option<&'a Object>, Option<&'a Object>)> {
        persistent::changes(&earlier.0, &self.0).map(|(_, old, new)| (old, new))
    }

    pub fn apply(&mut self, difference: Difference) {
        for key in &difference.gone {
            self.0.remove(key);
        }
        let put = difference.put.into_iter();
        self.0.extend(put.map(|object| (object.key(), object)));
    }

    pub fn tasks(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.all()
    }

    /// The volumes that the node has, is getting or may write. The others are those whose copy it has lost by a recovery.
    pub fn volumes(&self) -> impl Iterator<Item = &Arc<Volume>> {
        let node = self.all::<Node>().next().map(|it| it.id);
        self.all::<Volume>()
            .filter(move |it| node.is_some_and(|node| it.concerns(node)))
    }

    /// Whether the predecessors of a task have released its volumes.
    #[must_use]
    pub fn may_start(&self, task: Id) -> bool {
        let mut uses = self.all::<Volume>().filter_map(|it| it.users.get(&task));
        uses.all(|it| it.may_start)
    }

    /// Whether the cluster gives no rights to a client certificate without a role; `None` if no leader has sent the assignment.
    #[must_use]
    pub fn requires_certificate_roles(&self) -> Option<bool> {
        self.all::<Node>().next()?;
        let edge = self.get::<Edge>(Edge::ID);
        Some(edge.is_some_and(|edge| edge.requires_certificate_roles))
    }

    /// The node's part of the edge.
    #[must_use]
    pub fn edge(&self) -> edge::Edge {
        let Some(node) = self.all::<Node>().next() else {
            return edge::Edge::default();
        };
        // The first assignment may be without one.
        let empty = Edge::empty();
        let all = self.get::<Edge>(Edge::ID).map_or(&empty, AsRef::as_ref);
        let addresses = all.addresses.iter().map(|(address, it)| {
            let exclusion = if it.admits(node) {
                (node.spec.availability == Availability::Drain).then_some(Floating::DRAINED)
            } else if it.withheld.contains(&node.id) {
                Some(Floating::WITHHELD)
            } else {
                Some(Floating::UNMATCHED)
            };
            let moved = it.moved.filter(|(target, _)| *target == node.id);
            let floating = Floating {
                is_on_all: it.is_on_all,
                interface: it.interface.clone(),
                exclusion: exclusion.map(str::to_owned),
                move_term: moved.map_or(0, |(_, term)| term),
                forwards: it.forwards.clone(),
            };
            (*address, floating)
        });
        let blocks = all.blocks.iter();
        edge::Edge {
            routed: all.routed,
            bypasses: all.bypasses.clone(),
            addresses: addresses.collect(),
            blocks: blocks.map(|(it, end)| (*it, end.map(|it| it.0))).collect(),
        }
    }

    /// All objects of a kind, by identifier.
    pub fn all<T: Stored + 'static>(&self) -> impl Iterator<Item = &Arc<T>> {
        let range = (T::KIND, Id::new(0))..=(T::KIND, Id::new(u128::MAX));
        self.0.range(range).filter_map(|(_, it)| T::unwrap(it))
    }

    #[must_use]
    pub fn get<T: Stored>(&self, id: Id) -> Option<&Arc<T>> {
        T::unwrap(self.0.get(&(T::KIND, id))?)
    }
}

fn is_assigned(task: &Task) -> bool {
    task.status.state >= TaskState::Assigned && !task.status.state.has_ended()
}

fn proxy_service(state: &State) -> Option<&Arc<Service>> {
    state.named(model::route::PROXY_SERVICE)
}

fn is_manager(node: &Arc<Node>) -> bool {
    node.manager.is_some()
}

/// The objects that a node needs to run a task.
fn needs(task: &Task) -> Vec<(Kind, Id)> {
    let process = &task.spec.process;
    let networks = task.attachments.iter();
    let mut needed = vec![(Service::KIND, task.service)];
    needed.extend(networks.map(|it| (Network::KIND, it.network)));
    needed.extend(process.secrets.iter().map(|it| (Secret::KIND, it.id)));
    needed.extend(process.configs.iter().map(|it| (Config::KIND, it.id)));
    needed
}

/// Whether two versions of an object are equal for the node, which knows the status of its tasks.
fn tells_same(known: &Object, next: &Object) -> bool {
    match (known, next) {
        (Object::Task(known), Object::Task(next)) => {
            known.desired == next.desired && known.attachments == next.attachments
        }
        (Object::Node(known), Object::Node(next)) => {
            known.spec == next.spec
                && known.role == next.role
                && known.description == next.description
                && known.ingress == next.ingress
                && known.status.message == next.status.message
        }
        _ => known.meta().version == next.meta().version,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{World, service, task};

    fn world() -> World {
        let mut world = World::with_nodes(2);
        let web = service(10, "web", 1);
        for (number, slot, node) in [(20, 1, 1), (21, 2, 2)] {
            let mut task = task(number, &web, slot);
            task.node = Some(Id::new(node));
            task.status.state = TaskState::Assigned;
            world.put(task);
        }
        world.put(web);
        world
    }

    fn keys(assignment: &Assignment) -> Vec<(Kind, Id)> {
        assignment.0.keys().copied().collect()
    }

    #[test]
    fn a_node_knows_its_tasks_and_their_services_and_no_others() {
        let world = world();
        let assignment = Assignment::of(&world.state, Id::new(1));
        let expected = [
            (Kind::Node, Id::new(1)),
            (Kind::Service, Id::new(10)),
            (Kind::Task, Id::new(20)),
        ];
        assert_eq!(keys(&assignment), expected);
        assert_eq!(assignment.tasks().count(), 1);
    }

    #[test]
    fn what_a_node_has_said_itself_is_not_told_back() {
        let mut world = world();
        let before = Assignment::of(&world.state, Id::new(1));
        world.decide(|draft| {
            draft.change(Id::new(20), |task: &mut Task| {
                task.status.state = TaskState::Running;
            });
        });
        let after = Assignment::of(&world.state, Id::new(1));
        assert_eq!(before.difference_to(&after), None);
    }

    #[test]
    fn differences_lead_to_the_next_assignment() {
        let mut world = world();
        let mut known = Assignment::of(&world.state, Id::new(1));
        world.decide(|draft| {
            draft.change(Id::new(20), |task: &mut Task| {
                task.desired = TaskState::Shutdown;
            });
        });
        let next = Assignment::of(&world.state, Id::new(1));
        let difference = known.difference_to(&next).unwrap();
        assert_eq!((difference.put.len(), difference.gone.len()), (1, 0));
        known.apply(difference);
        assert_eq!(known, next);
        world.decide(|draft| {
            draft.change(Id::new(20), |task: &mut Task| {
                task.status.state = TaskState::Shutdown;
            });
        });
        known.apply(
            known
                .difference_to(&Assignment::of(&world.state, Id::new(1)))
                .unwrap(),
        );
        // The last node of a service without a serving task keeps that service.
        let expected = [(Kind::Node, Id::new(1)), (Kind::Service, Id::new(10))];
        assert_eq!(keys(&known), expected);
    }

    #[test]
    fn a_service_without_a_serving_task_is_known_to_managers_and_to_its_last_nodes() {
        let mut world = world();
        world.put(crate::testing::node(3));
        world.decide(|draft| {
            draft.raise(formats::Format::NEWEST);
            draft.change(Id::new(3), |node: &mut Node| {
                node.manager = Some(crate::Manager {
                    raft: 1,
                    address: String::new(),
                    reachability: crate::Reachability::Reachable,
                })
            });
        });
        let mut knowing = |state| {
            world.decide(|draft| {
                draft.change(Id::new(20), |task: &mut Task| task.status.state = state)
            });
            [1, 3].map(|node| {
                Assignment::of(&world.state, Id::new(node))
                    .all::<Service>()
                    .count()
            })
        };
        assert_eq!(knowing(TaskState::Starting), [1, 1]);
        assert_eq!(knowing(TaskState::Running), [1, 0]);
        assert_eq!(knowing(TaskState::Failed), [1, 1]);
    }
}
