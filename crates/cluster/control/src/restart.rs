//! Replaces tasks that have ended, or have lost their node, as the restart policy allows.
//!
//! The new task is created at once, so that its node can prepare it. It starts when the old one has ended and the
//! restart delay is over. That applies to every task whose desired state is [`TaskState::Ready`].

mod stranded;

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::Id;
use model::spec::{Availability, RestartCondition};

use crate::draft::Draft;
use crate::new_tasks::{NewTasks, takes_task};
use crate::object::{Kind, Node, NodeState, Service, Slot, Task, TaskState};
use crate::replacement::{is_preceded, stops_first};
use crate::shared_network::has_lost_provider;
use crate::state::State;
use crate::time::Time;

/// How long a new task waits for the end of the old one, which may be longer for its grace period: see [`ending_since`].
pub(crate) const END_TIMEOUT: Duration = Duration::from_secs(60);
/// The part of a grace period for which that leaves time.
const SHORT_GRACE: Duration = Duration::from_secs(30);

/// The time from which [`END_TIMEOUT`] counts for a task that is to end. One with routes has a grace period for its requests, and
/// another after its stop signal.
pub(crate) fn ending_since(state: &State, task: &Task) -> Time {
    let service = state.get::<Service>(task.service);
    let periods = 1 + u32::from(service.is_some_and(|service| service.spec.has_routes()));
    let grace = task.spec.process.stop_grace.saturating_mul(periods);
    task.meta.updated.after(grace.saturating_sub(SHORT_GRACE))
}

/// Replaces ended tasks.
#[derive(Debug, Default)]
pub(crate) struct Restarts {
    /// Slots with a prepared task, by the time at which it may start.
    waiting: BTreeSet<(Time, Id, Slot)>,
}

impl Restarts {
    pub(crate) fn decide(&mut self, draft: &mut Draft) {
        let mut slots = concerned(draft);
        while let Some((time, service, slot)) = self.waiting.first().copied()
            && time <= draft.time()
        {
            self.waiting.pop_first();
            slots.entry(service).or_default().insert(slot);
        }
        for (id, slots) in slots {
            let Some(service) = draft.get::<Service>(id).cloned() else {
                continue;
            };
            let new = LazyCell::new(|| NewTasks::of(&service));
            for slot in slots {
                stranded::end_redundant(draft, &service, slot);
                match end_lost(draft, &service, slot) {
                    Next::None => {}
                    Next::Now => {
                        let mut next = new.task(draft, slot);
                        next.desired = TaskState::Ready;
                        // The update has yet to see a task of its spec run.
                        // The generation comes first, because the leader's clock may have gone back.
                        let tasks = draft.tasks_in(id, slot);
                        let last = tasks.max_by_key(|task| (task.generation, task.age()));
                        let untried = last.filter(|it| {
                            it.status.running.is_none() && !it.status.has_ended_by_itself()
                        });
                        next.update = untried
                            .and_then(|it| it.update)
                            .filter(|it| *it == service.generation);
                        draft.put(next);
                    }
                    Next::Later(time) => {
                        self.waiting.insert((time, id, slot));
                    }
                }
                self.start_prepared(draft, &service, slot);
            }
        }
    }

    /// The time at which the next prepared task may start.
    pub(crate) fn due(&self) -> Option<Time> {
        self.waiting.first().map(|(time, ..)| *time)
    }

    fn start_prepared(&mut self, draft: &mut Draft, service: &Service, slot: Slot) {
        let tasks = draft.tasks_in(service.id, slot);
        let tasks: Vec<_> = tasks.filter(|it| !draft.is_stranded(it)).cloned().collect();
        let prepared = tasks.iter().filter(|it| it.desired == TaskState::Ready);
        let waits = |it: &&Arc<Task>| stops_first(service) && is_preceded(it, &tasks);
        for task in prepared.filter(|it| !waits(it)) {
            let time = start(draft, task, &tasks);
            if time <= draft.time() {
                draft.change(task.id, |task: &mut Task| task.desired = TaskState::Running);
            } else {
                self.waiting.insert((time, service.id, slot));
            }
        }
    }
}

/// Whether a task is replaced when it ends. `slot` has all tasks of its slot.
pub(crate) fn is_followed(service: &Service, task: &Task, slot: &[Arc<Task>]) -> bool {
    if task.status.has_timed_out() {
        return false;
    }
    if task.status.message == crate::object::TaskStatus::IMPORTING {
        return true;
    }
    let policy = &task.spec.restart;
    // A scheduled job has its next run, and two of its tasks must not overlap.
    if service.runs.is_some()
        && task.status.state >= TaskState::Assigned
        && (policy.max_attempts == 0
            || service.is_idle()
            || !task.status.state.has_ended() && task.desired != TaskState::Ready)
    {
        return false;
    }
    let has_succeeded = task.status.state == TaskState::Complete;
    let is_due = match policy.condition {
        RestartCondition::None => false,
        RestartCondition::OnFailure => !has_succeeded,
        RestartCondition::Any => !has_succeeded || !service.spec.mode.is_job(),
    };
    is_due && (policy.max_attempts == 0 || attempts(service, task, slot) < policy.max_attempts)
}

/// Number of earlier tasks in the slot that have ended by themselves and count for the policy.
fn attempts(service: &Service, task: &Task, slot: &[Arc<Task>]) -> u64 {
    let window = task.spec.restart.window;
    let counts = |before: &&Arc<Task>| {
        before.age() < task.age()
            && (before.generation == task.generation || service.runs.is_some())
            && before.iteration == task.iteration
            && before.status.has_ended_by_itself()
            && (window.is_zero() || before.status.since.after(window) > task.status.since)
    };
    if task.status.has_ended_by_itself() {
        slot.iter().filter(counts).count() as u64
    } else {
        0
    }
}

/// Slots of each service that may need a replacement.
fn concerned(draft: &Draft) -> BTreeMap<Id, BTreeSet<Slot>> {
    let tasks = draft.changed(Kind::Task).into_iter();
    let tasks = tasks.filter_map(|id| draft.get::<Task>(id));
    let nodes = draft.changed(Kind::Node).into_iter();
    let on_nodes = nodes.flat_map(|node| draft.tasks_on(node));
    let ending = tasks
        .clone()
        .filter(|task| !task.is_wanted() || task.status.state.has_ended());
    let beside = BTreeSet::from_iter(ending.filter_map(|task| task.node)).into_iter();
    let guests = beside
        .flat_map(|node| draft.tasks_on(node))
        .filter(|task| task.network_of.is_some());
    let mut slots: BTreeMap<Id, BTreeSet<Slot>> = BTreeMap::new();
    for task in tasks.chain(on_nodes).chain(guests) {
        let has_rival = || {
            let mut others = draft.tasks_in(task.service, task.slot);
            others.any(|it| it.id != task.id && it.is_wanted())
        };
        let is_gone = is_lost(draft, task) || draft.is_stranded(task);
        if task.desired != TaskState::Running || is_gone || has_rival() {
            slots.entry(task.service).or_default().insert(task.slot);
        }
    }
    slots
}

/// Whether a task has ended, has lost the network that it shares, or its node is down or drained. A stranded task is not lost yet, and one whose volume has
/// an owner leaves a drained node with that volume. A scheduled run is not interrupted.
fn is_lost(draft: &Draft, task: &Task) -> bool {
    let keeps = |id| {
        let node = draft.get::<Node>(id);
        node.is_some_and(|node| {
            node.status.state != NodeState::Down
                && (node.spec.availability != Availability::Drain
                    || draft.is_pinned(task.id)
                    || draft.is_run(task))
        })
    };
    task.status.state.has_ended()
        || has_lost_provider(draft, task) && !draft.is_stranded(task)
        || task
            .node
            .is_some_and(|node| !keeps(node) && !draft.is_stranded(task))
}

/// The replacement of lost tasks.
enum Next {
    None,
    Now,
    /// A new task, to be considered at this time.
    Later(Time),
}

/// Stops the lost tasks of a slot; returns the replacement of those and of stranded ones.
fn end_lost(draft: &mut Draft, service: &Service, slot: Slot) -> Next {
    let tasks: Vec<_> = draft.tasks_in(service.id, slot).cloned().collect();
    let wanted = tasks.iter().filter(|task| task.is_wanted());
    let (lost, kept): (Vec<_>, Vec<_>) = wanted.partition(|task| is_lost(draft, task));
    // Nodes reject tasks before they start: an equal one would be rejected at once.
    let refused = lost
        .iter()
        .filter(|task| task.status.state == TaskState::Rejected && *task.spec == service.spec.task);
    let due = refused.map(|task| task.status.since.after(task.spec.restart.delay));
    if let Some(due) = due.max().filter(|due| *due > draft.time()) {
        return Next::Later(due);
    }
    for task in &lost {
        let is_done = service.spec.mode.is_job() && task.status.state == TaskState::Complete;
        let aim = if is_done {
            TaskState::Complete
        } else {
            TaskState::Shutdown
        };
        draft.change(task.id, |task: &mut Task| task.desired = aim);
    }
    let (stranded, kept): (Vec<_>, Vec<_>) = kept.into_iter().partition(|it| draft.is_stranded(it));
    let Some(last) = lost.iter().chain(&stranded).max_by_key(|task| task.age()) else {
        return Next::None;
    };
    let has_next = kept.iter().any(|task| task.generation >= last.generation);
    let mut last = *last;
    let due = stranded
        .iter()
        .map(|it| stranded::replaceable(draft, it))
        .max();
    if let Some(due) = due.filter(|due| *due > draft.time()) {
        return Next::Later(due);
    }
    if lost.is_empty() {
        // Earlier replacements may have used up the attempts.
        let all = tasks.iter().filter(|it| it.desired != TaskState::Remove);
        last = all.max_by_key(|task| task.age()).unwrap_or(last);
    }
    let has_node = match slot {
        Slot::Number(_) | Slot::Canary(_) | Slot::Attachment | Slot::Container => true,
        Slot::Node(id) => draft.get(id).is_some_and(|node| takes_task(node, service)),
    };
    // A guest follows its provider, whatever its restart policy.
    let follows_provider = last.network_of.is_some()
        && !service.spec.mode.is_job()
        && (has_lost_provider(draft, last) || !last.status.has_ended_by_itself());
    if !has_next && has_node && (follows_provider || is_followed(service, last, &tasks)) {
        Next::Now
    } else {
        Next::None
    }
}

/// The time at which a prepared task may start: after the end of all other tasks in its slot.
fn start(draft: &Draft, task: &Task, slot: &[Arc<Task>]) -> Time {
    let ending = slot.iter().filter(|before| !before.is_wanted());
    let times = ending.map(|before| end(draft, before, task));
    times.max().unwrap_or_default()
}

/// The time at which an ending task is out of the way, including the restart delay.
fn end(draft: &Draft, task: &Task, next: &Task) -> Time {
    let node = task.node.and_then(|node| draft.get::<Node>(node));
    let is_there = node.is_some_and(|node| node.status.state != NodeState::Down);
    let state = task.status.state;
    if is_there && state >= TaskState::Assigned && !state.has_ended() {
        let is_new = next.meta.version == 0;
        let made = if is_new {
            draft.time()
        } else {
            next.meta.created
        };
        return made.max(ending_since(draft, task)).after(END_TIMEOUT);
    }
    let is_drained = node.is_some_and(|node| node.spec.availability == Availability::Drain);
    // The delay applies to tasks that end by themselves. A task that has lost its node is replaced at once.
    if is_drained || !state.has_ended() || state == TaskState::Shutdown || task.spec != next.spec {
        return Time::default();
    }
    task.status.since.after(task.spec.restart.delay)
}

#[cfg(test)]
mod tests;
