//! Decides which records of lost nodes are void. Only a node itself can withdraw its records from gossip.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::policy::TaskPolicy;
use model::spec::{Availability, NetworkSpec, PublishSpec, ServiceSpec};
use model::{Id, PublishMode};

use crate::object::{Edge, Kind, Network, Node, NodeState, Object, Service, Slot, Task, TaskState};
use crate::state::{Key, State};
use crate::time::Time;

/// A node that returns within this time drains its tasks itself, which resets no connection.
const GRACE: Duration = Duration::from_secs(10);

/// Whether a node has been down for too long to wait for it.
#[must_use]
pub fn is_lost(node: &Node, now: Time) -> bool {
    node.status.state == NodeState::Down && now.since(node.status.since) >= GRACE
}

/// Whether a task gets a tombstone. One that waits for its successor does not: it may be the last backend.
#[must_use]
pub fn has_ended(state: &State, task: Id, now: Time) -> bool {
    let task = state.get::<Task>(task);
    let Some((task, node)) = task.and_then(|it| Some((it, state.get::<Node>(it.node?)?))) else {
        return true;
    };
    let is_replaced = || {
        let mut others = state.tasks_in(task.service, task.slot);
        !task.is_wanted()
            && others.any(|it| {
                it.is_wanted() && it.status.state == TaskState::Running && !state.is_stranded(it)
            })
    };
    let is_drained = !task.is_wanted() && node.spec.availability == Availability::Drain;
    is_lost(node, now)
        && match task.slot {
            Slot::Number(_) | Slot::Node(_) if is_drained => true,
            Slot::Canary(_) => !task.is_wanted(),
            Slot::Number(_) => task.desired == TaskState::Remove || is_replaced(),
            Slot::Node(_) => {
                task.desired == TaskState::Remove || state.get::<Service>(task.service).is_none()
            }
            Slot::Attachment | Slot::Container => false,
        }
}

/// The new version of each object that a decision changes; `None` if it is removed.
type Changes = BTreeMap<(Kind, Id), Option<Object>>;

/// Sets [`Service::restricted_after`] where a decision takes access away.
pub(crate) fn note_restrictions(base: &State, changes: &mut Changes) {
    let changed = |kind| changes.keys().filter(move |it| it.0 == kind).map(|it| it.1);
    let has_other_spec = |id| {
        base.get::<Network>(id)
            .is_some_and(|it| network(base, changes, id) != Some(&it.spec))
    };
    let networks = changed(Kind::Network).filter(|id| has_other_spec(*id));
    let members = networks.flat_map(|id| base.candidates::<Service>(Key::Network(id)));
    let ids = BTreeSet::from_iter(
        members
            .map(|member| member.id)
            .chain(changed(Kind::Service)),
    );
    let services = ids.into_iter().filter_map(|id| base.get::<Service>(id));
    for old in services {
        let key = (Kind::Service, old.id);
        let new = match changes.get(&key) {
            None => old,
            Some(Some(Object::Service(new))) => new,
            Some(_) => continue,
        };
        // Ports follow the spec in a later transaction, which counts again.
        if new != old && loses_ports(base, old, &new.spec)
            || crate::routes::are_narrowed(&old.spec, &new.spec)
            || loses_clients(base, changes, &old.spec, &new.spec)
        {
            let noted = Service {
                restricted_after: old.meta.version,
                ..Service::clone(new)
            };
            changes.insert(key, Some(Object::Service(noted.into())));
        }
    }
}

fn network<'a>(base: &'a State, changes: &'a Changes, id: Id) -> Option<&'a NetworkSpec> {
    if let Some(Some(Object::Network(it))) = changes.get(&(Kind::Network, id)) {
        return Some(&it.spec);
    }
    Some(&base.get::<Network>(id)?.spec)
}

/// Whether another spec takes access away.
pub(crate) fn restricts(state: &State, old: &Service, new: &ServiceSpec) -> bool {
    loses_ports(state, old, new)
        || crate::routes::are_narrowed(&old.spec, new)
        || loses_clients(state, &Changes::new(), &old.spec, new)
}

/// Whether a spec lacks an allocated port that other nodes forward, or some of its clients.
fn loses_ports(state: &State, old: &Service, new: &ServiceSpec) -> bool {
    let key = |number, it: &PublishSpec| (number, it.protocol, it.target, it.mode);
    let ports = BTreeMap::from_iter(
        new.endpoint
            .ports
            .iter()
            .map(|it| (key(it.published, it), new.clients(it))),
    );
    let mut meshed = old.endpoint.ports.iter().filter(|port| {
        let mut addresses = state.all::<Edge>().flat_map(|edge| &edge.addresses);
        port.spec.mode == PublishMode::Ingress
            || addresses.any(|(address, floating)| {
                port.spec.addresses.contains(address)
                    || floating.may_forward(old.spec.name.as_str(), (port.port, port.spec.protocol))
            })
    });
    meshed.any(|it| {
        let kept = [Some(it.port), it.spec.published]
            .into_iter()
            .find_map(|number| ports.get(&key(number, &it.spec)));
        kept.is_none_or(|from| !from.covers(&old.spec.clients(&it.spec)))
    })
}

/// Whether a service leaves a network, or allows fewer clients on one.
fn loses_clients(base: &State, changes: &Changes, old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let (joined, kept) = (&old.task.networks, &new.task.networks);
    if joined
        .iter()
        .any(|old| kept.iter().all(|it| it.network != old.network))
    {
        return true;
    }
    let [old, new] = [(&Changes::new(), old), (changes, new)].map(|(changes, spec)| {
        let networks = Vec::from_iter(
            joined
                .iter()
                .filter_map(|it| network(base, changes, it.network)),
        );
        let policy = TaskPolicy::new(String::new(), Some(spec), &networks);
        policy
            .filter(|it| !it.is_audit)
            .map(|it| it.from)
            .unwrap_or_default()
    });
    new.iter().any(|(network, kept)| {
        old.get(network).is_none_or(|all| {
            all.iter()
                .any(|rule| !kept.iter().any(|it| it.covers(rule)))
        })
    })
}

#[cfg(test)]
mod tests {
    use model::spec::{Labels, NetworkUse};

    use super::*;
    use crate::object::Published;
    use crate::testing::{World, port, service, task};

    /// The task `10 + node`, in the first slot.
    fn running(node: u128) -> Task {
        let mut task = task(10 + node, &service(9, "web", 1), 1);
        (task.node, task.status.state) = (Some(Id::new(node)), TaskState::Running);
        task
    }

    /// A service whose task is on node 1, which has just gone down.
    fn world() -> World {
        let mut world = World::with_nodes(2);
        world.decide(|draft| {
            draft.change(Id::new(1), |it: &mut Node| {
                it.status.state = NodeState::Down
            })
        });
        world.put(service(9, "web", 1));
        world.put(Task {
            desired: TaskState::Shutdown,
            ..running(1)
        });
        world
    }

    #[test]
    fn a_task_ends_after_the_grace_period_and_only_with_a_successor() {
        let mut world = world();
        let (task, later) = (running(1).id, world.time.after(GRACE));
        assert!(!has_ended(&world.state, task, later));
        world.put(running(2));
        assert!(!has_ended(&world.state, task, world.time));
        assert!(has_ended(&world.state, task, later));
    }

    #[test]
    fn a_global_task_ends_with_the_drain_of_its_lost_node() {
        let (mut world, task, node) = (world(), running(1).id, Id::new(1));
        let later = world.time.after(GRACE);
        world.decide(|draft| draft.change(task, |it: &mut Task| it.slot = Slot::Node(node)));
        assert!(!has_ended(&world.state, task, later));
        world.decide(|draft| {
            draft.change(node, |it: &mut Node| {
                it.spec.availability = Availability::Drain
            })
        });
        assert!(has_ended(&world.state, task, later));
    }

    #[test]
    fn only_changes_that_take_access_away_are_noted() {
        let (mut world, id) = (world(), Id::new(9));
        let spec = NetworkSpec {
            name: "app".parse().unwrap(),
            labels: Labels::new(),
            subnets: Vec::new(),
            ipv6: false,
            internal: false,
            attachable: false,
            ingress: false,
            mtu: None,
            vni: None,
            driver_options: Labels::new(),
        };
        let network = world
            .ask(|draft| crate::command::create_network(draft, spec))
            .unwrap();
        let mut is_noted = |change: &dyn Fn(&mut ServiceSpec)| {
            let version = world.state.get::<Service>(id).unwrap().meta.version;
            world.decide(|draft| draft.change(id, |it: &mut Service| change(&mut it.spec)));
            world.decide(|draft| {
                draft.change(id, |it: &mut Service| {
                    let allocate = |spec: &PublishSpec| Published {
                        port: spec.target,
                        spec: spec.clone(),
                    };
                    it.endpoint.ports = it.spec.endpoint.ports.iter().map(allocate).collect();
                })
            });
            world.state.get::<Service>(id).unwrap().restricted_after >= version
        };
        assert!(!is_noted(&|it| it.endpoint.ports.push(port(80))));
        for (from, expected) in [
            ("10.0.0.0/24", true),
            ("10.0.0.0/8", false),
            ("10.1.0.0/16", true),
        ] {
            assert_eq!(
                is_noted(&|it| it.endpoint.ports[0].from = from.parse().unwrap()),
                expected,
                "{from}"
            );
        }
        assert!(!is_noted(&|it| it.task.networks.push(NetworkUse {
            network,
            aliases: Vec::new()
        })));
        let policy = model::spec::policy::FROM;
        for (key, value, expected) in [
            ("team", "a", false),
            (policy, "a", true),
            (policy, "a, b", false),
            (policy, "b", true),
            (policy, "b:80", true),
            (policy, "*", false),
        ] {
            assert_eq!(
                is_noted(&|it| drop(it.labels.insert(key.to_owned(), value.to_owned()))),
                expected,
                "{key}={value}"
            );
        }
        assert!(is_noted(&|it| it.endpoint.ports.clear()));
        let joined = NetworkUse {
            network,
            aliases: Vec::new(),
        };
        assert!(is_noted(&|it| it.task.networks.clear()));
        assert!(!is_noted(&|it| it.labels.clear()));
        assert!(!is_noted(&|it| it.task.networks.push(joined.clone())));

        let version = world.state.get::<Service>(id).unwrap().meta.version;
        world.decide(|draft| {
            draft.change(network, |it: &mut Network| {
                it.spec.labels.insert(policy.to_owned(), "none".to_owned());
            })
        });
        assert_eq!(
            world.state.get::<Service>(id).unwrap().restricted_after,
            version
        );
    }
}
