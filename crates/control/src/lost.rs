//! Decides which records of lost nodes are void. Only a node itself can withdraw its records from gossip.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::Id;

use crate::object::{Node, NodeState, Service, Slot, Task, TaskState};
use crate::state::State;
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
        let mut others = state
            .tasks_of(task.service)
            .filter(|it| it.slot == task.slot);
        !task.is_wanted()
            && others.any(|it| {
                it.is_wanted() && it.status.state == TaskState::Running && !state.is_stranded(it)
            })
    };
    is_lost(node, now)
        && match task.slot {
            Slot::Number(_) => task.desired == TaskState::Remove || is_replaced(),
            Slot::Node(_) => {
                task.desired == TaskState::Remove || state.get::<Service>(task.service).is_none()
            }
            Slot::Attachment | Slot::Container => false,
        }
}

/// For each service with a task on a node that is down, the last version that has run elsewhere.
///
/// A lost node's record of an earlier version is void: its tasks have the policy of before, and it would open the ports of
/// before once no other node describes the service. The state cannot tell that later, since ended tasks are removed.
#[derive(Debug, Default)]
pub struct ServedVersions(BTreeMap<Id, u64>);

impl ServedVersions {
    /// Notes the versions that run now.
    pub fn update(&mut self, state: &State) {
        let down = state
            .all::<Node>()
            .filter(|it| it.status.state == NodeState::Down);
        let services = BTreeSet::from_iter(
            down.flat_map(|it| state.tasks_on(it.id))
                .map(|it| it.service),
        );
        self.0.retain(|it, _| services.contains(it));
        let serves = |task: &Task| {
            task.is_wanted()
                && task.status.state == TaskState::Running
                && task.node.is_some_and(|it| !state.is_down(it))
        };
        let served = services
            .into_iter()
            .filter(|it| state.tasks_of(*it).any(|task| serves(task)));
        self.0
            .extend(served.filter_map(|it| Some((it, state.get::<Service>(it)?.meta.version))));
    }

    /// 0 if none is known.
    #[must_use]
    pub fn of(&self, service: Id) -> u64 {
        self.0.get(&service).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{World, node, service, task};

    /// The task `10 + node`, in the first slot.
    fn running(node: u128) -> Task {
        let mut task = task(10 + node, &service(9, "web", 1), 1);
        (task.node, task.status.state) = (Some(Id::new(node)), TaskState::Running);
        task
    }

    /// A service whose task is on node 1, which has just gone down.
    fn world() -> World {
        let (mut world, mut down) = (World::with_nodes(2), node(1));
        down.status.state = NodeState::Down;
        world.put(down);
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
    fn a_served_version_outlasts_its_task_until_the_node_returns() {
        let (mut world, mut served, id) = (world(), ServedVersions::default(), Id::new(9));
        let version = world.state.get::<Service>(id).unwrap().meta.version;
        let mut noted = |world: &World| {
            served.update(&world.state);
            served.of(id)
        };
        assert_eq!(noted(&world), 0);
        world.put(running(2));
        assert_eq!(noted(&world), version);
        world.put(Task {
            desired: TaskState::Remove,
            ..running(2)
        });
        world.put(service(9, "web", 2));
        assert_eq!(noted(&world), version);
        world.put(node(1));
        assert_eq!(noted(&world), 0);
    }
}
