//! Ends tasks whose node no longer meets their constraints, or no longer has room for them.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::Id;
use model::spec::{Availability, TaskSpec};

use crate::constraint::meets;
use crate::draft::Draft;
use crate::object::{Kind, Node, Service, Task, TaskState, UpdateState, is_placed, is_wanted};
use crate::scheduler::Room;

/// Checks running tasks against their nodes.
#[derive(Debug, Default)]
pub(crate) struct Enforcer {
    /// The active nodes as this leader has last checked them.
    checked: BTreeMap<Id, Arc<Node>>,
}

impl Enforcer {
    pub(crate) fn decide(&mut self, draft: &mut Draft) {
        for id in draft.changed(Kind::Node) {
            let Some(node) = draft.get::<Node>(id).cloned() else {
                self.checked.remove(&id);
                continue;
            };
            // On other nodes, tasks stay anyway, or all of them end.
            if node.spec.availability != Availability::Active {
                continue;
            }
            let before = self.checked.insert(id, node.clone());
            for task in misplaced(draft, &node, before.as_deref().unwrap_or(&node)) {
                draft.change(task, |task: &mut Task| {
                    task.desired = TaskState::Shutdown;
                    "task rejected by constraint enforcer".clone_into(&mut task.status.message);
                    "assigned node no longer meets constraints".clone_into(&mut task.status.error);
                });
            }
        }
    }
}

/// The tasks to end. If there is too little room for all, the oldest ones stay.
fn misplaced(draft: &Draft, node: &Node, before: &Node) -> Vec<Id> {
    let tasks = draft.tasks_on(node.id);
    let mut tasks: Vec<_> = tasks.filter(|it| is_placed(it) && is_wanted(it)).collect();
    tasks.sort_by_key(|task| (task.meta.created, task.id));
    let mut room = Room::of(node);
    tasks.retain(|task| {
        // A service whose constraints alone have changed keeps its tasks.
        let service = draft.get::<Service>(task.service);
        let spec = service.map_or(&*task.spec, |service| service.task_spec(task.slot));
        // An unfinished update replaces the tasks that its constraints exclude, at its own pace, unless the node has changed.
        let is_updating = service.and_then(|it| it.update.as_ref()).is_some_and(|it| {
            !matches!(
                it.state,
                UpdateState::Completed | UpdateState::RollbackCompleted
            )
        });
        let previous = service
            .and_then(|it| it.previous.as_ref())
            .map(|it| &it.task);
        let is_lost = |it: &TaskSpec| {
            meets(before, &it.placement.constraints) && !meets(node, &it.placement.constraints)
        };
        let awaits_update =
            is_updating && !previous.into_iter().chain([spec, &*task.spec]).any(is_lost);
        // One whose volume has an owner leaves with that volume.
        let may_stay =
            meets(node, &spec.placement.constraints) || awaits_update || draft.is_pinned(task.id);
        let fits = may_stay && room.has(&task.spec.resources);
        if fits {
            room.take(&task.spec.resources);
        }
        !(fits || task.desired == TaskState::Running && draft.is_run(task))
    });
    tasks.into_iter().map(|task| task.id).collect()
}

#[cfg(test)]
mod tests {
    use model::spec::{Constraint, Operator};

    use super::*;
    use crate::testing::{World, service, task};

    const NODE: Id = Id::new(1);

    /// One node in the west, with two tasks that require the west and one CPU each.
    fn world() -> World {
        let mut world = World::with_nodes(1);
        label(&mut world, "west");
        let mut web = service(10, "web", 2);
        web.spec.task.resources.reserve_nano_cpus = 1_000_000_000;
        web.spec.task.placement.constraints = vec![Constraint {
            key: "node.labels.zone".to_owned(),
            operator: Operator::Equal,
            value: "west".to_owned(),
        }];
        for (slot, number) in [(1, 102), (2, 101)] {
            let mut task = task(number, &web, slot);
            task.node = Some(NODE);
            task.status.state = TaskState::Running;
            world.wait(std::time::Duration::from_secs(1));
            world.put(task);
        }
        world.put(web);
        world
    }

    fn label(world: &mut World, zone: &str) {
        change(world, |node| {
            let zone = ("zone".to_owned(), zone.to_owned());
            node.spec.labels = [zone].into();
        });
    }

    fn change(world: &mut World, change: impl FnOnce(&mut Node)) {
        world.decide(|draft| draft.change(NODE, change));
    }

    fn ended(world: &mut World) -> Vec<Id> {
        world.decide(|draft| Enforcer::default().decide(draft));
        let tasks = world.state.all::<Task>();
        let ended = tasks.filter(|task| task.desired == TaskState::Shutdown);
        ended.map(|task| task.id).collect()
    }

    #[test]
    fn tasks_stay_while_their_node_is_what_they_need() {
        assert_eq!(ended(&mut world()), []);
    }

    #[test]
    fn tasks_end_when_their_node_no_longer_meets_their_constraints() {
        let mut world = world();
        label(&mut world, "east");
        assert_eq!(ended(&mut world), [Id::new(101), Id::new(102)]);
        let status = &world.state.get::<Task>(Id::new(101)).unwrap().status;
        assert_eq!(status.state, TaskState::Running);
        assert_eq!(status.message, "task rejected by constraint enforcer");
        assert_eq!(status.error, "assigned node no longer meets constraints");
    }

    #[test]
    fn the_task_that_came_last_ends_when_its_node_shrinks() {
        let mut world = world();
        change(&mut world, |node| node.description.nano_cpus /= 2);
        assert_eq!(ended(&mut world), [Id::new(101)]);
    }

    #[test]
    fn nodes_that_take_no_tasks_keep_those_that_they_have() {
        let mut world = world();
        label(&mut world, "east");
        change(&mut world, |node| {
            node.spec.availability = Availability::Pause;
        });
        assert_eq!(ended(&mut world), []);
    }

    #[test]
    fn new_constraints_end_no_task_until_their_update_is_over() {
        for (state, count) in [(UpdateState::Updating, 0), (UpdateState::Completed, 2)] {
            let mut world = world();
            let update = crate::Update {
                state,
                started: world.time,
                ended: None,
                message: String::new(),
            };
            world.decide(|draft| {
                draft.change(Id::new(10), |it: &mut Service| {
                    (it.update, it.spec.task.placement.constraints[0].value) =
                        (Some(update), "east".to_owned());
                })
            });
            change(&mut world, |node| node.description.nano_cpus *= 2);
            assert_eq!(ended(&mut world).len(), count);
        }
    }

    #[test]
    fn during_an_update_only_a_change_of_the_node_ends_tasks() {
        let (mut world, mut enforcer) = (world(), Enforcer::default());
        let update = crate::Update {
            state: UpdateState::Updating,
            started: world.time,
            ended: None,
            message: String::new(),
        };
        world.decide(|draft| {
            draft.change(Id::new(10), |it: &mut Service| {
                it.spec.task.placement.constraints[0].value = "east".to_owned();
                (it.update, it.previous) = (Some(update), Some(it.spec.clone().into()));
            })
        });
        assert!(world.decide(|draft| enforcer.decide(draft)).is_empty());
        label(&mut world, "north");
        assert_eq!(world.decide(|draft| enforcer.decide(draft)).len(), 2);
    }

    #[test]
    fn what_the_service_asks_for_by_now_counts() {
        let mut world = world();
        world.decide(|draft| {
            draft.change(Id::new(10), |service: &mut Service| {
                service.spec.task.placement.constraints.clear();
            });
        });
        label(&mut world, "east");
        assert_eq!(ended(&mut world), []);
    }
}
