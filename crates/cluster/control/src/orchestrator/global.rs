//! One task on each eligible node.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use model::Id;

use super::{dismiss, is_filled, tasks_in};
use crate::constraint::meets;
use crate::draft::Draft;
use crate::new_tasks::{NewTasks, takes_task};
use crate::object::{Node, Service, Slot};

pub(super) fn decide(draft: &mut Draft, service: &Service, nodes: &BTreeSet<Id>) {
    let new = LazyCell::new(|| NewTasks::of(service));
    for id in nodes {
        let slot = Slot::Node(*id);
        let tasks = tasks_in(draft, service, slot);
        let node = draft.get::<Node>(*id);
        if !node.is_some_and(|node| meets(node, &service.spec.task.placement.constraints)) {
            tasks.iter().for_each(|task| dismiss(draft, task));
        } else if node.is_some_and(|node| takes_task(node, service)) && !is_filled(service, &tasks)
        {
            let task = new.task(draft, slot);
            draft.put(task);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::spec::{Availability, Constraint, Mode, Operator, RestartCondition};

    use super::*;
    use crate::object::{NodeState, Task, TaskState};
    use crate::orchestrator;
    use crate::testing::{World, node, service};

    const AGENT: Id = Id::new(100);

    fn world(nodes: u128) -> World {
        let mut world = World::with_nodes(nodes);
        let mut agent = service(100, "agent", 0);
        agent.spec.mode = Mode::Global;
        world.put(agent);
        world.decide(orchestrator::decide);
        world
    }

    fn change_node(world: &mut World, number: u128, change: impl FnOnce(&mut Node)) {
        world.decide(|draft| draft.change(Id::new(number), change));
        world.decide(orchestrator::decide);
    }

    fn nodes(world: &World) -> Vec<u128> {
        let tasks = world.wanted(AGENT);
        let number = |task: &Arc<Task>| (1..9).find(|it| task.node == Some(Id::new(*it))).unwrap();
        tasks.iter().map(number).collect()
    }

    #[test]
    fn each_node_has_one_task_and_so_have_later_ones() {
        let mut world = world(2);
        let task = &world.wanted(AGENT)[0];
        assert_eq!(task.slot, Slot::Node(Id::new(1)));
        assert_eq!(nodes(&world), [1, 2]);
        world.put(node(3));
        world.decide(orchestrator::decide);
        assert_eq!(nodes(&world), [1, 2, 3]);
    }

    #[test]
    fn a_node_that_is_not_ready_or_not_active_gets_none() {
        let mut world = World::with_nodes(4);
        change_node(&mut world, 1, |it| it.status.state = NodeState::Down);
        change_node(&mut world, 2, |it| {
            it.spec.availability = Availability::Drain
        });
        change_node(&mut world, 3, |it| {
            it.spec.availability = Availability::Pause
        });
        let mut agent = service(100, "agent", 0);
        agent.spec.mode = Mode::Global;
        world.put(agent);
        world.decide(orchestrator::decide);
        assert_eq!(nodes(&world), [4]);
        change_node(&mut world, 2, |it| {
            it.spec.availability = Availability::Active
        });
        assert_eq!(nodes(&world), [2, 4]);
    }

    #[test]
    fn a_paused_node_keeps_its_task() {
        let mut world = world(2);
        change_node(&mut world, 1, |it| {
            it.spec.availability = Availability::Pause
        });
        assert_eq!(nodes(&world), [1, 2]);
    }

    #[test]
    fn tasks_are_where_the_constraints_are_met() {
        let mut world = world(3);
        change_node(&mut world, 2, |it| {
            it.spec.labels.insert("disk".to_owned(), "SSD".to_owned());
        });
        let constraint = Constraint {
            key: "node.labels.disk".to_owned(),
            operator: Operator::Equal,
            value: "ssd".to_owned(),
        };
        world.decide(|draft| {
            draft.change(AGENT, |it: &mut Service| {
                it.spec.task.placement.constraints.push(constraint);
            });
            orchestrator::decide(draft);
        });
        assert_eq!(nodes(&world), [2]);
        change_node(&mut world, 2, |it| it.spec.labels.clear());
        assert_eq!(nodes(&world), [0_u128; 0]);
    }

    #[test]
    fn the_task_of_a_node_that_was_removed_is_to_be_forgotten() {
        let mut world = world(2);
        world.decide(|draft| draft.remove::<Node>(Id::new(1)));
        world.decide(orchestrator::decide);
        assert_eq!(nodes(&world), [2]);
    }

    #[test]
    fn a_task_that_has_ended_for_good_is_not_made_again() {
        let mut world = world(1);
        let task = world.wanted(AGENT)[0].id;
        world.decide(|draft| {
            draft.change(task, |task: &mut Task| {
                Arc::make_mut(&mut task.spec).restart.condition = RestartCondition::OnFailure;
                task.status.state = TaskState::Complete;
                task.desired = TaskState::Shutdown;
            });
        });
        assert_eq!(world.decide(orchestrator::decide), []);
    }
}
