//! A fixed number of tasks on any nodes.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use model::Id;
use model::spec::MAX_REPLICAS;

use super::{dismiss, is_filled, room};
use crate::draft::Draft;
use crate::new_tasks::NewTasks;
use crate::object::{Service, Slot, Task, TaskState, Volume};
use crate::volumes::claim::{self, Claim};

pub(super) fn decide(draft: &mut Draft, service: &Service, replicas: u64) {
    // Releases before 0.8.0 have stored any number.
    let replicas = usize::try_from(replicas.min(MAX_REPLICAS)).unwrap_or(usize::MAX);
    let tasks = draft.tasks_of(service.id);
    let tasks = tasks.filter(|task| task.desired != TaskState::Remove);
    let tasks: Vec<_> = tasks.cloned().collect();
    let slots = tasks.chunk_by(|one, next| one.slot == next.slot);
    let slots: Vec<_> = slots.filter(|slot| is_filled(service, slot)).collect();
    if slots.len() > replicas {
        let surplus = if claim::has_any(service) {
            surplus_with_volumes(draft, &slots, replicas)
        } else {
            surplus(draft, &slots, replicas)
        };
        let surplus = surplus.into_iter().flatten();
        surplus.for_each(|task| dismiss(draft, task));
        return;
    }
    let is_free = |slot: &Slot| slots.binary_search_by_key(slot, |it| it[0].slot).is_err();
    let free = (1..).map(Slot::Number).filter(is_free);
    let new = LazyCell::new(|| NewTasks::of(service));
    for slot in free.take(room(&tasks).min(replicas - slots.len())) {
        let task = new.task(draft, slot);
        draft.put(task);
    }
}

/// The highest slots, since a slot's number may name its volume. Of replicas with one volume, that on the owner stays.
fn surplus_with_volumes<'a>(
    draft: &Draft,
    slots: &[&'a [Arc<Task>]],
    replicas: usize,
) -> Vec<&'a [Arc<Task>]> {
    let names = |slot: &[Arc<Task>]| claim::claims(draft, &slot[0]);
    let is_at_home = |task: &Arc<Task>| {
        let owner = |it: &Claim| draft.named::<Volume>(&it.name)?.owner;
        runs(task)
            && claim::claims(draft, task)
                .iter()
                .any(|it| owner(it) == task.node)
    };
    let mut slots = slots.to_vec();
    if slots.len() > 1 && names(slots[0]) == names(slots[1]) {
        slots.sort_by_key(|slot| {
            (
                !slot.iter().any(is_at_home),
                !slot.iter().any(|it| runs(it)),
            )
        });
    }
    slots.split_off(replicas)
}

/// The surplus slots. Slots without a node come first, then those on the nodes with most tasks of the service, then
/// those whose task does not run.
fn surplus<'a>(draft: &Draft, slots: &[&'a [Arc<Task>]], replicas: usize) -> Vec<&'a [Arc<Task>]> {
    let of_slot = |(index, tasks): (usize, &&[Arc<Task>])| {
        let tasks = tasks.iter().filter(|task| !draft.is_stranded(task));
        let task = tasks.max_by_key(|task| (runs(task), task.age()));
        let node = task.and_then(|task| task.node);
        (!task.is_some_and(|task| runs(task)), index, node)
    };
    let mut order: Vec<_> = slots.iter().enumerate().map(of_slot).collect();
    order.sort_unstable();
    let mut on_nodes = BTreeMap::new();
    let rank = |(is_idle, index, node): (bool, usize, Option<Id>)| {
        let place = on_nodes.entry(node).or_insert(0_u64);
        *place += 1;
        (node.is_none(), *place, is_idle, index)
    };
    let mut ranks: Vec<_> = order.into_iter().map(rank).collect();
    ranks.sort_unstable();
    let surplus = ranks.into_iter().skip(replicas);
    surplus.map(|(.., index)| slots[index]).collect()
}

fn runs(task: &Task) -> bool {
    task.is_wanted() && task.status.state == TaskState::Running
}

#[cfg(test)]
mod tests {
    use model::spec::{Mode, RestartCondition};

    use super::*;
    use crate::orchestrator;
    use crate::testing::{World, service, task};

    const WEB: Id = Id::new(100);

    fn scale(world: &mut World, replicas: u64) {
        world.decide(|draft| {
            draft.change(WEB, |it: &mut Service| {
                it.spec.mode = Mode::Replicated { replicas };
            });
            orchestrator::decide(draft);
        });
    }

    /// A service with tasks on these nodes in these states, from slot 1.
    fn world(tasks: &[(u128, TaskState)]) -> World {
        let mut world = World::with_nodes(3);
        let web = service(100, "web", tasks.len() as u64);
        world.put(web.clone());
        for (number, (node, state)) in (1..).zip(tasks) {
            let mut task = task(200 + number, &web, u64::try_from(number).unwrap());
            task.node = Some(Id::new(*node));
            task.status.state = *state;
            world.put(task);
        }
        world
    }

    fn slots(world: &World) -> Vec<Slot> {
        world.wanted(WEB).iter().map(|task| task.slot).collect()
    }

    #[test]
    fn a_new_service_has_as_many_tasks_as_it_wants_and_they_share_their_spec() {
        let mut world = World::with_nodes(1);
        world.put(service(100, "web", 3));
        world.decide(orchestrator::decide);
        let tasks = world.wanted(WEB);
        assert_eq!(slots(&world), [1, 2, 3].map(Slot::Number));
        assert!(Arc::ptr_eq(&tasks[0].spec, &tasks[2].spec));
        let first = &tasks[0];
        assert_eq!((first.generation, first.node), (1, None));
        assert_eq!(first.status.state, TaskState::New);
        assert_eq!(first.status.message, "created");
        assert_eq!(world.decide(orchestrator::decide), []);
    }

    #[test]
    fn more_tasks_take_the_lowest_slots_that_are_free() {
        let mut world = world(&[(1, TaskState::Running); 3]);
        world.decide(|draft| draft.remove::<Task>(Id::new(202)));
        scale(&mut world, 4);
        assert_eq!(slots(&world), [1, 2, 3, 4].map(Slot::Number));
        assert_eq!(world.state.tasks_of(WEB).count(), 4);
    }

    #[test]
    fn fewer_tasks_are_taken_from_nodes_that_have_most() {
        let running = TaskState::Running;
        let mut world = world(&[(1, running), (1, running), (1, running), (2, running)]);
        scale(&mut world, 2);
        assert_eq!(slots(&world), [1, 4].map(Slot::Number));
        let removed = world.state.get::<Task>(Id::new(202)).unwrap();
        assert_eq!(removed.desired, TaskState::Remove);
    }

    #[test]
    fn on_equal_nodes_tasks_that_do_not_run_go_first() {
        let (running, starting) = (TaskState::Running, TaskState::Starting);
        let mut world = world(&[(1, starting), (1, running), (2, starting), (3, running)]);
        scale(&mut world, 2);
        assert_eq!(slots(&world), [2, 4].map(Slot::Number));
    }

    #[test]
    fn a_slot_whose_task_has_ended_for_good_stays_as_it_is() {
        let mut world = world(&[(1, TaskState::Complete), (2, TaskState::Running)]);
        world.decide(|draft| {
            draft.change(Id::new(201), |task: &mut Task| {
                Arc::make_mut(&mut task.spec).restart.condition = RestartCondition::None;
                task.desired = TaskState::Shutdown;
            });
        });
        assert_eq!(world.decide(orchestrator::decide), []);
    }

    #[test]
    fn tasks_of_another_spec_are_not_replaced_here() {
        let mut world = world(&[(1, TaskState::Running)]);
        world.decide(|draft| {
            draft.change(WEB, |it: &mut Service| {
                it.spec.task.force += 1;
                it.generation += 1;
            });
        });
        assert_eq!(world.decide(orchestrator::decide), []);
    }

    #[test]
    fn the_tasks_of_a_removed_service_are_to_be_forgotten() {
        let mut world = world(&[(1, TaskState::Running), (2, TaskState::Failed)]);
        world.decide(|draft| {
            draft.remove::<Service>(WEB);
        });
        world.decide(orchestrator::decide);
        let mut tasks = world.state.tasks_of(WEB);
        assert!(tasks.all(|task| task.desired == TaskState::Remove));
    }
}
