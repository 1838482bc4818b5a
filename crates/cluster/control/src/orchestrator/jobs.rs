//! Tasks that run to completion. A slot is done when one of its tasks has succeeded, and fails with the last attempt of
//! its restart policy; no other slot replaces it.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use model::Id;
use model::spec::MAX_REPLICAS;

use super::{dismiss, is_filled, room, tasks_in};
use crate::draft::Draft;
use crate::new_tasks::{NewTasks, takes_task};
use crate::object::{Node, Service, Slot, Task, TaskState};

pub(super) fn decide_replicated(
    draft: &mut Draft,
    service: &Service,
    (concurrent, total): (u64, u64),
) {
    let tasks: Vec<_> = draft.tasks_of(service.id).cloned().collect();
    let outdated = tasks.iter().filter(|it| is_outdated(service, it));
    outdated.for_each(|task| end_run(draft, task));
    let tasks = tasks.into_iter();
    let tasks: Vec<_> = tasks.filter(|it| is_current(service, it)).collect();
    if tasks.iter().any(|task| task.status.has_timed_out()) {
        return;
    }
    let slots = tasks.chunk_by(|one, next| one.slot == next.slot);
    let slots: Vec<_> = slots.filter(|slot| is_filled(service, slot)).collect();
    let under_way = slots
        .iter()
        .filter(|slot| slot.iter().any(|it| is_under_way(it)));
    let concurrent = usize::try_from(concurrent.min(MAX_REPLICAS)).unwrap_or(usize::MAX);
    let more = concurrent.saturating_sub(under_way.count());
    let more = more.min(room(&tasks));
    let is_free = |slot: &Slot| slots.binary_search_by_key(slot, |it| it[0].slot).is_err();
    let free = (1..=total).map(Slot::Number).filter(is_free).take(more);
    let new = LazyCell::new(|| NewTasks::of(service));
    for slot in free {
        let task = new.task(draft, slot);
        draft.put(task);
    }
}

pub(super) fn decide_global(draft: &mut Draft, service: &Service, nodes: &BTreeSet<Id>) {
    let new = LazyCell::new(|| NewTasks::of(service));
    for id in nodes {
        let slot = Slot::Node(*id);
        let mut tasks = tasks_in(draft, service, slot);
        let Some(node) = draft.get::<Node>(*id).cloned() else {
            tasks.iter().for_each(|task| dismiss(draft, task));
            continue;
        };
        // The other nodes have gone on while this one was silent.
        if tasks
            .iter()
            .any(|it| it.desired == TaskState::Running && service.awaits_end_of(it))
        {
            continue;
        }
        let outdated = tasks.iter().filter(|it| is_outdated(service, it));
        outdated.for_each(|task| end_run(draft, task));
        tasks.retain(|it| is_current(service, it));
        if !is_filled(service, &tasks) && takes_task(&node, service) {
            let task = new.task(draft, slot);
            draft.put(task);
        }
    }
}

/// Stops a task of an earlier run. One that has started stays listed, with its log.
fn end_run(draft: &mut Draft, task: &Task) {
    if task.status.state < TaskState::Starting {
        dismiss(draft, task);
    } else if task.is_wanted() {
        draft.change(task.id, |task: &mut Task| {
            task.desired = TaskState::Shutdown
        });
    }
}

/// Whether a task belongs to the present run. An update of a scheduled job replaces only those that wait for a node.
fn is_current(service: &Service, task: &Task) -> bool {
    task.iteration == service.iteration
        && (service.runs.is_none()
            || task.generation == service.generation
            || task.status.state >= TaskState::Assigned)
}

/// Whether a running task is from an earlier run of the job.
fn is_outdated(service: &Service, task: &Task) -> bool {
    !is_current(service, task) && (task.is_wanted() || !task.status.state.has_ended())
}

fn is_under_way(task: &Task) -> bool {
    task.is_wanted() && task.status.state != TaskState::Complete
}

#[cfg(test)]
mod tests {
    use model::spec::{Mode, RestartCondition};

    use super::*;
    use crate::orchestrator;
    use crate::testing::{World, node, service};

    const JOB: Id = Id::new(100);

    /// A job without restarts.
    fn world(mode: Mode) -> World {
        let mut world = World::with_nodes(2);
        let mut job = service(100, "job", 0);
        job.spec.mode = mode;
        job.spec.task.restart.condition = RestartCondition::None;
        world.put(job);
        world.decide(orchestrator::decide);
        world
    }

    /// Ends the first running task, and decides.
    fn end(world: &mut World, state: TaskState) {
        let tasks = under_way(world);
        world.decide(|draft| {
            draft.change(tasks[0], |task: &mut Task| {
                task.status.state = state;
                task.desired = TaskState::Shutdown;
            });
        });
        world.decide(orchestrator::decide);
    }

    fn under_way(world: &World) -> Vec<Id> {
        let tasks = world.wanted(JOB);
        let tasks = tasks.iter().filter(|task| is_under_way(task));
        tasks.map(|task| task.id).collect()
    }

    #[test]
    fn so_many_tasks_run_at_a_time_until_all_have_succeeded() {
        let (concurrent, total) = (2, 3);
        let mut world = world(Mode::ReplicatedJob { concurrent, total });
        assert_eq!(under_way(&world).len(), 2);
        end(&mut world, TaskState::Complete);
        assert_eq!(under_way(&world).len(), 2);
        end(&mut world, TaskState::Complete);
        assert_eq!(under_way(&world).len(), 1);
        end(&mut world, TaskState::Complete);
        assert_eq!(under_way(&world).len(), 0);
        let slots = world.state.tasks_of(JOB).map(|task| task.slot);
        assert!(slots.eq([1, 2, 3].map(Slot::Number)));
    }

    #[test]
    fn a_slot_that_was_given_up_is_not_made_good_by_another() {
        let (concurrent, total) = (1, 2);
        let mut world = world(Mode::ReplicatedJob { concurrent, total });
        end(&mut world, TaskState::Failed);
        end(&mut world, TaskState::Complete);
        assert_eq!(world.state.tasks_of(JOB).count(), 2);
    }

    #[test]
    fn a_job_on_all_nodes_runs_once_on_each_and_on_those_that_join() {
        let mut world = world(Mode::GlobalJob);
        assert_eq!(under_way(&world).len(), 2);
        end(&mut world, TaskState::Complete);
        assert_eq!(under_way(&world).len(), 1);
        world.put(node(3));
        world.decide(orchestrator::decide);
        assert_eq!(under_way(&world).len(), 2);
    }

    #[test]
    fn a_job_that_is_started_again_does_everything_again() {
        let (concurrent, total) = (2, 2);
        for mode in [Mode::ReplicatedJob { concurrent, total }, Mode::GlobalJob] {
            let mut world = world(mode);
            end(&mut world, TaskState::Complete);
            let unfinished = under_way(&world)[0];
            world.decide(|draft| {
                draft.change(JOB, |job: &mut Service| job.iteration += 1);
                orchestrator::decide(draft);
            });
            let tasks = world.wanted(JOB);
            assert_eq!(tasks.len(), 2);
            assert!(tasks.iter().all(|task| task.iteration == 1));
            let unfinished = world.state.get::<Task>(unfinished).unwrap();
            assert_eq!(unfinished.desired, TaskState::Remove);
        }
    }
}
