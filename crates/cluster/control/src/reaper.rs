//! Removes ended tasks from the state, and the records of nodes and stacks that are gone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::Id;

use crate::draft::Draft;
use crate::endings::ends_now;
use crate::object::{Kind, Node, NodeContainers, NodeState, Service, Slot, Task, TaskState};
use crate::releases::clear_history;
use crate::run_timeout;
use crate::time::Time;
use crate::volumes::is_only_trace;

/// Time after which the tasks of a node that is down count as lost.
const LOST: Duration = Duration::from_secs(24 * 3600);

/// Removes tasks.
#[derive(Debug, Default)]
pub(crate) struct Reaper {
    /// Nodes that are down, with the time at which their tasks are orphaned.
    down: BTreeMap<Id, Time>,
}

impl Reaper {
    pub(crate) fn decide(&mut self, draft: &mut Draft) {
        self.give_up_lost(draft);
        remove_containers(draft);
        remove_histories(draft);
        let mut slots = BTreeSet::new();
        for id in draft.changed(Kind::Task) {
            let Some(task) = draft.get::<Task>(id) else {
                continue;
            };
            let is_of_no_use = task.desired == TaskState::Remove
                || !task.slot.has_service() && task.status.state.has_ended();
            if is_of_no_use && !is_under_way(task) {
                draft.remove::<Task>(id);
            } else if !task.is_wanted() || has_waited(draft, task) {
                slots.insert((task.service, task.slot));
            }
        }
        for (service, slot) in slots {
            cut_history(draft, service, slot);
        }
    }

    /// The time at which the next tasks are orphaned.
    pub(crate) fn due(&self) -> Option<Time> {
        self.down.values().min().copied()
    }

    /// Sets tasks to orphaned whose nodes have been down for too long.
    fn give_up_lost(&mut self, draft: &mut Draft) {
        for id in draft.changed(Kind::Node) {
            let status = draft.get::<Node>(id).map(|node| &node.status);
            match status.map(|status| (status.state, status.since)) {
                Some((NodeState::Down, since)) => self.down.insert(id, since.after(LOST)),
                Some(_) => self.down.remove(&id),
                None => self.down.insert(id, draft.time()),
            };
        }
        let now = draft.time();
        let lost = self.down.extract_if(.., |_, time| *time <= now);
        let lost: Vec<_> = lost.map(|(node, _)| node).collect();
        let on_lost = lost.into_iter().flat_map(|node| draft.tasks_on(node));
        // A time-out is no proof that a writer has ended.
        let on_lost = on_lost.filter(|task| draft.volumes_of(task.id).next().is_none());
        let tasks = draft.changed(Kind::Task).into_iter();
        let tasks = tasks.filter_map(|id| draft.get::<Task>(id));
        let on_removed = tasks.filter(|task| {
            let node = task.node;
            node.is_some_and(|node| draft.get::<Node>(node).is_none())
        });
        let tasks: Vec<_> = on_lost.chain(on_removed).cloned().collect();
        for task in tasks.iter().filter(|task| !task.status.state.has_ended()) {
            draft.change(task.id, |task: &mut Task| {
                task.status.state = TaskState::Orphaned;
                task.status.since = now;
                "node is lost".clone_into(&mut task.status.message);
            });
        }
    }
}

/// Removes the containers of removed nodes.
fn remove_containers(draft: &mut Draft) {
    for id in [Kind::Node, Kind::NodeContainers]
        .map(|it| draft.changed(it))
        .concat()
    {
        if draft.get::<Node>(id).is_none() && draft.get::<NodeContainers>(id).is_some() {
            draft.remove::<NodeContainers>(id);
        }
    }
}

/// Removes the history of stacks without services: `docker stack rm` does not know it, and it holds secrets.
fn remove_histories(draft: &mut Draft) {
    let has_changed = |kind| !draft.changed(kind).is_empty();
    if draft.tables.stacks.is_empty()
        || !has_changed(Kind::Service) && !has_changed(Kind::StackHistory)
    {
        return;
    }
    let stale = draft
        .abandoned_stacks()
        .filter(|history| history.held_at(draft.time()).is_none());
    for history in stale.cloned().collect::<Vec<_>>() {
        clear_history(draft, &history);
    }
}

/// Whether a prepared task may start from this decision on.
fn has_waited(draft: &Draft, task: &Task) -> bool {
    task.desired == TaskState::Running
        && draft
            .base()
            .get::<Task>(task.id)
            .is_some_and(|it| it.desired == TaskState::Ready)
}

/// Whether a process of the task may still run.
fn is_under_way(task: &Task) -> bool {
    let state = task.status.state;
    state >= TaskState::Assigned && !state.has_ended()
}

/// Removes the oldest tasks of a slot, but never the last one: it determines whether the slot is filled again.
///
/// A slot keeps its newest `limit` tasks, and its newest `limit - 1` failed ones however old they are: as many as a crash
/// loop leaves beside the present task. So only later failures displace the log of a failure.
fn cut_history(draft: &mut Draft, service: Id, slot: Slot) {
    let mut tasks: Vec<Arc<Task>> = draft.tasks_in(service, slot).cloned().collect();
    if tasks.len() < 2 {
        return;
    }
    let Some(limit) = limit(draft, service) else {
        return;
    };
    // The updater needs the results of the tasks that it has created.
    let generation = draft.get::<Service>(service).map(|it| it.generation);
    let counts = |task: &Task| task.update.is_some() && task.update == generation;
    let surplus = tasks.len().saturating_sub(limit);
    tasks.sort_unstable_by_key(|task| task.age());
    // Rejected tasks have no output, and a deploy of a missing image makes many.
    let failed = tasks.iter().rev();
    let failed = failed.filter(|task| task.status.state == TaskState::Failed);
    let mut kept = BTreeSet::from_iter(failed.take(limit.saturating_sub(1)).map(|task| task.id));
    // Otherwise each restart would defer the deadline of a job.
    if let Some(job) = draft.get::<Service>(service) {
        let first = tasks
            .iter()
            .find(|task| run_timeout::counts_from(job, task));
        kept.extend(first.map(|task| task.id));
    }
    // The restart delay of a prepared task counts from the end of the one before it.
    if tasks.pop().is_some_and(|it| it.desired == TaskState::Ready) {
        tasks.pop();
    }
    let (lost, tasks): (Vec<_>, Vec<_>) = tasks
        .into_iter()
        .filter(|task| !task.is_wanted() && !is_under_way(task) && !counts(task))
        // An ending is committed first: the history is made from the log.
        .filter(|task| !is_only_trace(draft, task) && !ends_now(draft, task))
        .partition(|task| task.status.state == TaskState::Orphaned);
    let surplus = surplus.saturating_sub(lost.len());
    let oldest = tasks.iter().take(surplus);
    let oldest = oldest.filter(|task| !kept.contains(&task.id));
    for task in lost.iter().chain(oldest) {
        draft.remove::<Task>(task.id);
    }
}

/// Number of the newest tasks that a slot keeps; `None` for all.
fn limit(draft: &Draft, service: Id) -> Option<usize> {
    let service = draft.get::<Service>(service)?;
    let attempts = usize::try_from(service.spec.task.restart.max_attempts).ok()?;
    if attempts > 0 && service.runs.is_none() {
        return attempts.checked_add(1);
    }
    // The tasks of a scheduled job are also the history of its runs.
    let history = usize::try_from(draft.cluster()?.spec.task_history).ok()?;
    Some(if attempts > 0 {
        history.max(attempts.saturating_add(1))
    } else {
        history
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orchestrator;
    use crate::testing::{World, cluster, service, task};

    const WEB: Id = Id::new(100);

    /// A service on one node, with tasks of these desired and observed states in one slot, the oldest first.
    fn world(tasks: &[(TaskState, TaskState)]) -> World {
        let mut world = World::with_nodes(1);
        let web = service(100, "web", 1);
        world.put(web.clone());
        for (number, (desired, state)) in (1..).zip(tasks) {
            let mut task = task(number, &web, 1);
            task.node = Some(Id::new(1));
            (task.desired, task.status.state) = (*desired, *state);
            world.wait(Duration::from_secs(1));
            world.put(task);
        }
        world
    }

    fn reap(world: &mut World) -> Vec<u128> {
        world.decide(|draft| Reaper::default().decide(draft));
        left(world)
    }

    fn left(world: &World) -> Vec<u128> {
        let has = |number: &u128| world.state.get::<Task>(Id::new(*number)).is_some();
        (1..20).filter(has).collect()
    }

    const CURRENT: (TaskState, TaskState) = (TaskState::Running, TaskState::Running);
    const ENDED: (TaskState, TaskState) = (TaskState::Shutdown, TaskState::Failed);

    #[test]
    fn a_removed_task_is_forgotten_before_it_has_a_node_and_after_it_has_ended() {
        use TaskState::{Assigned, Complete, New, Pending, Remove, Running, Shutdown};
        let states = [New, Pending, Assigned, Running, Complete, Shutdown];
        let mut world = world(&states.map(|state| (Remove, state)));
        assert_eq!(reap(&mut world), [3, 4]);
    }

    #[test]
    fn the_newest_tasks_of_a_slot_are_kept_up_to_the_limit() {
        let mut world = world(&[ENDED, ENDED, ENDED, ENDED, ENDED, ENDED, CURRENT]);
        assert_eq!(reap(&mut world), [3, 4, 5, 6, 7]);
    }

    #[test]
    fn only_later_failures_displace_a_failed_task() {
        // Failed, replaced in order, rejected and complete tasks, and the one that runs.
        for (limit, attempts, tasks, expected) in [
            (5, 0, "Fsssssssr", "F...ssssr"),
            (5, 0, "sFsFsssssr", ".F.F.ssssr"),
            (3, 0, "FFFsssr", ".FF.ssr"),
            (3, 0, "FssFFr", "...FFr"),
            (3, 0, "FssFsr", "F..Fsr"),
            (3, 0, "FFFF", ".FFF"),
            (3, 0, "FjjjjR", "F..jjR"),
            (3, 0, "cFcccc", ".F.ccc"),
            (2, 0, "FFssr", ".F.sr"),
            (1, 0, "Fsr", "..r"),
            (0, 0, "Fsr", "..r"),
            (0, 2, "FFFsssr", ".FF.ssr"),
        ] {
            let states = tasks.chars().map(|letter| match letter {
                'F' => ENDED,
                's' => (TaskState::Shutdown, TaskState::Shutdown),
                'j' => (TaskState::Shutdown, TaskState::Rejected),
                'c' => (TaskState::Complete, TaskState::Complete),
                'R' => (TaskState::Ready, TaskState::Ready),
                _ => CURRENT,
            });
            let mut world = world(&Vec::from_iter(states));
            world.decide(|draft| {
                draft.change(cluster().id, |cluster: &mut crate::Cluster| {
                    cluster.spec.task_history = limit;
                });
                draft.change(WEB, |service: &mut Service| {
                    service.spec.task.restart.max_attempts = attempts;
                });
            });
            let left = reap(&mut world);
            let shown = (1..).zip(tasks.chars());
            let shown = shown.map(|(id, letter)| if left.contains(&id) { letter } else { '.' });
            assert_eq!(String::from_iter(shown), expected, "limit {limit}");
        }
    }

    #[test]
    fn what_still_runs_is_kept_however_old() {
        let stopping = (TaskState::Shutdown, TaskState::Running);
        let mut world = world(&[stopping, ENDED, ENDED, ENDED, ENDED, ENDED, CURRENT]);
        assert_eq!(reap(&mut world), [1, 3, 4, 5, 6, 7]);
    }

    #[test]
    fn below_zero_all_are_kept_and_at_zero_the_last() {
        for (limit, expected) in [(-1, vec![1, 2, 3]), (0, vec![3])] {
            let mut world = world(&[ENDED; 3]);
            world.decide(|draft| {
                draft.change(cluster().id, |it: &mut crate::Cluster| {
                    it.spec.task_history = limit;
                });
            });
            assert_eq!(reap(&mut world), expected);
        }
    }

    #[test]
    fn with_a_limit_of_attempts_one_task_more_is_kept() {
        let mut world = world(&[ENDED; 9]);
        world.decide(|draft| {
            draft.change(WEB, |it: &mut Service| {
                it.spec.task.restart.max_attempts = 6
            });
        });
        assert_eq!(reap(&mut world), [3, 4, 5, 6, 7, 8, 9]);
    }

    #[test]
    fn the_tasks_of_a_removed_service_are_forgotten_once_they_have_ended() {
        let mut world = world(&[ENDED, ENDED, CURRENT]);
        world.decide(|draft| draft.remove::<Service>(WEB));
        world.decide(orchestrator::decide);
        assert_eq!(reap(&mut world), [3]);
        world.decide(|draft| {
            draft.change(Id::new(3), |task: &mut Task| {
                task.status.state = TaskState::Shutdown;
            });
        });
        assert_eq!(reap(&mut world), [0_u128; 0]);
    }

    #[test]
    fn a_task_is_orphaned_when_its_node_has_been_down_for_a_day() {
        let replaced = (TaskState::Shutdown, TaskState::Running);
        let mut world = world(&[replaced, replaced]);
        let mut reaper = Reaper::default();
        world.decide(|draft| {
            let since = draft.time();
            draft.change(Id::new(1), |node: &mut Node| {
                (node.status.state, node.status.since) = (NodeState::Down, since);
            });
            reaper.decide(draft);
        });
        assert_eq!(reaper.due(), Some(world.time.after(LOST)));
        world.wait(LOST - Duration::from_secs(1));
        world.decide(|draft| reaper.decide(draft));
        assert_eq!(left(&world), [1, 2]);
        world.wait(Duration::from_secs(1));
        world.decide(|draft| reaper.decide(draft));
        assert_eq!(left(&world), [2]);
        let last = world.state.get::<Task>(Id::new(2)).unwrap();
        assert_eq!(last.status.state, TaskState::Orphaned);
    }

    #[test]
    fn a_task_is_orphaned_at_once_when_its_node_was_removed() {
        let mut world = world(&[(TaskState::Shutdown, TaskState::Running)]);
        world.decide(|draft| draft.remove::<Node>(Id::new(1)));
        reap(&mut world);
        let task = world.state.get::<Task>(Id::new(1)).unwrap();
        assert_eq!(task.status.state, TaskState::Orphaned);
    }

    #[test]
    fn tasks_on_a_node_that_came_back_are_not_given_up() {
        let mut world = world(&[CURRENT]);
        let mut reaper = Reaper::default();
        for state in [NodeState::Down, NodeState::Ready] {
            world.decide(|draft| {
                draft.change(Id::new(1), |node: &mut Node| node.status.state = state);
                reaper.decide(draft);
            });
        }
        assert_eq!(reaper.due(), None);
        world.wait(LOST * 2);
        world.decide(|draft| reaper.decide(draft));
        let task = world.state.get::<Task>(Id::new(1)).unwrap();
        assert_eq!(task.status.state, TaskState::Running);
    }
}
