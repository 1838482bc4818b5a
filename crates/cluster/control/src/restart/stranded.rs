//! Tasks on silent nodes. Such a task may still run, and its node may return: it is stopped only when its replacement
//! runs, and a replacement that does not run yet is dropped when the node returns.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use model::spec::{Availability, Source};

use super::is_lost;
use crate::draft::Draft;
use crate::object::{Node, Service, Slot, Task, TaskState};
use crate::replacement::{is_outdated, stops_first};
use crate::state::State;
use crate::time::Time;

/// Delay before a task with a volume is replaced: its replacement has other data, or has to wait for this node.
const VOLUME_DELAY: Duration = Duration::from_secs(15);

impl State {
    /// Whether a task is desired to run on a node that has fallen silent. It does not count as running.
    #[must_use]
    pub fn is_stranded(&self, task: &Task) -> bool {
        let is_silent = |node: &Arc<Node>| {
            node.is_silent() && (node.spec.availability != Availability::Drain || self.is_run(task))
        };
        task.desired == TaskState::Running
            && !task.status.state.has_ended()
            && task.node.and_then(|id| self.get(id)).is_some_and(is_silent)
    }
}

/// The time from which a stranded task is replaced.
pub(super) fn replaceable(state: &State, task: &Task) -> Time {
    let containers = task.spec.process.container.iter();
    let has_volume = containers
        .flat_map(|it| &it.mounts)
        .any(|it| !it.is_read_only && matches!(it.source, Source::Volume { name: Some(_), .. }));
    let node = task.node.and_then(|id| state.get::<Node>(id));
    let node = node.filter(|_| has_volume);
    node.map_or(Time(0), |it| it.status.since.after(VOLUME_DELAY))
}

/// Ends the tasks of a slot whose work another one does.
pub(super) fn end_redundant(draft: &mut Draft, service: &Service, slot: Slot) {
    let wanted = draft.tasks_in(service.id, slot).filter(|it| it.is_wanted());
    let (stranded, others): (Vec<_>, Vec<_>) =
        wanted.cloned().partition(|it| draft.is_stranded(it));
    for task in &stranded {
        let replaces = |next: &Arc<Task>| {
            matches!(next.status.state, TaskState::Running | TaskState::Complete)
                && next.generation >= task.generation
        };
        if others.iter().any(replaces) {
            draft.change(task.id, |it: &mut Task| it.desired = TaskState::Shutdown);
        }
    }
    if others.iter().any(|task| {
        service
            .moves()
            .iter()
            .any(|it| it.successor == Some(task.id))
    }) {
        return;
    }
    let live: Vec<_> = others.iter().filter(|it| !is_lost(draft, it)).collect();
    let runs = |task: &Task| task.status.state == TaskState::Running;
    let rank = |task: &Task| (runs(task), Reverse(task.age()));
    for task in &live {
        // Tasks of different specs are the updater's concern.
        let is_current = |it: &Task| !is_outdated(draft, service, it);
        let is_equal =
            |it: &Task| it.generation == task.generation || is_current(it) && is_current(task);
        // The updater would stop a running task before it starts the next.
        let is_early = stops_first(service) && task.desired == TaskState::Running && !runs(task);
        let is_rival = |it: &Task| is_equal(it) || is_early && runs(it);
        if live.iter().any(|it| rank(it) > rank(task) && is_rival(it)) {
            let desired = if runs(task) {
                TaskState::Shutdown
            } else {
                TaskState::Remove
            };
            draft.change(task.id, |it: &mut Task| it.desired = desired);
        }
    }
}
