//! Progress of an update in one slot.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::Id;
use model::spec::Availability;

use crate::draft::Draft;
use crate::object::{Node, NodeState, Service, Slot, Task, TaskState, is_placed};
use crate::replacement::{awaits_move, is_outdated, is_preceded, stops_first};
use crate::restart::{END_TIMEOUT, ending_since};
use crate::scheduler::fits_in_place;
use crate::time::Time;

/// A slot and the progress of an update in it.
#[derive(Debug)]
pub(super) struct SlotUpdate {
    pub(super) slot: Slot,
    /// The task that stays: it matches the spec.
    pub(super) keeper: Option<Arc<Task>>,
    /// Other tasks that are desired to run.
    pub(super) surplus: Vec<Arc<Task>>,
    /// The task that this update has created here, in any state.
    pub(super) replacement: Option<Arc<Task>>,
    /// Shutdown request time of a task that still runs.
    occupied: Option<Time>,
    /// Whether the old task goes on until the new one is prepared.
    stops_first: bool,
    /// Whether it is empty because an outdated task has ended for good.
    is_finished: bool,
    /// Whether a new task can be created.
    takes_task: bool,
}

impl SlotUpdate {
    pub(super) fn all(draft: &Draft, service: &Service) -> Vec<Self> {
        let mut slots: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for task in draft.tasks_of(service.id) {
            if task.desired != TaskState::Remove {
                slots.entry(task.slot).or_default().push(task.clone());
            }
        }
        let slots = slots.into_iter();
        slots
            .map(|(slot, tasks)| Self::new(draft, service, (slot, tasks)))
            .collect()
    }

    fn new(draft: &Draft, service: &Service, (slot, tasks): (Slot, Vec<Arc<Task>>)) -> Self {
        let is_down = |id: Id| {
            let node = draft.get::<Node>(id);
            node.is_none_or(|node| node.status.state == NodeState::Down)
        };
        let marked = tasks
            .iter()
            .filter(|task| task.update == Some(service.generation));
        let replacement = marked.max_by_key(|task| task.age()).cloned();
        let (wanted, past): (Vec<_>, Vec<_>) = tasks
            .into_iter()
            .partition(|task| task.desired <= TaskState::Running);
        let last = past.iter().max_by_key(|task| (task.meta.created, task.id));
        let has_finished = |task: &Arc<Task>| {
            let state = task.status.state;
            // The slot of a node may be empty because that is drained or down.
            let is_over = matches!(slot, Slot::Number(_))
                || state.has_ended() && state != TaskState::Shutdown;
            is_over && is_outdated(draft, service, task)
        };
        let is_finished = wanted.is_empty() && last.is_some_and(has_finished);
        let is_ending = |task: &Arc<Task>| {
            let may_run = TaskState::Assigned..=TaskState::Running;
            may_run.contains(&task.status.state) && !task.node.is_none_or(is_down)
        };
        // The move replaces the task, or fails while that still runs.
        let is_leaving = wanted.iter().any(|task| {
            awaits_move(draft, service, task)
                && draft.volumes_of(task.id).any(|it| draft.has_to_leave(it))
        });
        let (mut surplus, mut right): (Vec<_>, Vec<_>) = wanted
            .into_iter()
            .partition(|task| is_outdated(draft, service, task));
        if right.len() + surplus.len() > 1 {
            // A stranded task ends when its replacement runs.
            right.retain(|task| !draft.is_stranded(task));
        }
        right.sort_by_key(|task| (task.desired, task.status.state == TaskState::Running));
        let keeper = right.pop();
        surplus.append(&mut right);
        // One that has lost its node before it ran, or while the old task stays, has replaced nothing.
        let is_void = |task: &Arc<Task>| {
            let is_lost = !task.status.has_ended_by_itself()
                && (!task.is_wanted() || draft.is_stranded(task));
            is_lost && (task.status.running.is_none() || keeper.is_none() && !surplus.is_empty())
        };
        let replacement = replacement.filter(|it| !is_void(it));
        Self {
            slot,
            keeper,
            surplus,
            replacement,
            occupied: past
                .iter()
                .filter(|task| is_ending(task))
                .map(|task| ending_since(draft, task))
                .max(),
            stops_first: stops_first(service),
            is_finished,
            takes_task: match slot {
                Slot::Number(_) | Slot::Canary(_) | Slot::Attachment | Slot::Container => {
                    !is_leaving
                }
                Slot::Node(node) => draft.get(node).is_some_and(|node| takes_task(node)),
            },
        }
    }

    /// Whether it has a task that does not match the spec.
    pub(super) fn is_dirty(&self) -> bool {
        self.is_finished || !self.surplus.is_empty()
    }

    /// Whether the update has not reached it yet.
    pub(super) fn is_waiting(&self) -> bool {
        self.replacement.is_none() && self.is_dirty() && self.takes_task
    }

    /// Whether a move is to replace its outdated task.
    pub(super) fn awaits_move(&self) -> bool {
        matches!(self.slot, Slot::Number(_)) && !self.takes_task && self.is_dirty()
    }

    /// A prepared task that waits for the end of the previous one, and the latest time of its start, if the previous
    /// one still runs.
    pub(super) fn prepared(&self) -> Option<(Id, Option<Time>)> {
        let mut tasks = self.keeper.iter().chain(&self.surplus);
        let task = tasks.find(|task| task.update.is_some() && task.desired < TaskState::Running)?;
        let all: Vec<_> = self.keeper.iter().chain(&self.surplus).cloned().collect();
        // The previous one is stopped first.
        if self.stops_first && is_preceded(task, &all) {
            return None;
        }
        let room = self.occupied.map(|since| latest_start(task, since));
        Some((task.id, room))
    }

    /// The new task, while the old one runs and is to be stopped first.
    fn successor(&self) -> Option<&Arc<Task>> {
        let next = self
            .keeper
            .as_ref()
            .filter(|it| it.desired == TaskState::Ready);
        next.filter(|_| self.stops_first && !self.surplus.is_empty())
    }

    /// Whether that finds no node.
    pub(super) fn lacks_node(&self) -> bool {
        let status = self.successor().map(|it| &it.status);
        status.is_some_and(|it| it.state < TaskState::Assigned && !it.error.is_empty())
    }

    /// Whether it cannot get any further beside the old one: it has its image, or needs the addresses of that. An old one
    /// without a node is of no use.
    pub(super) fn needs_room(&self) -> bool {
        self.successor().is_some_and(|task| {
            let state = task.status.state;
            state >= TaskState::Ready && !state.has_ended()
                || self.lacks_node()
                    && (state == TaskState::New || !self.surplus.iter().any(|it| is_placed(it)))
        })
    }

    /// Whether it would find a node without the old one. This looks at all tasks of the cluster.
    pub(super) fn would_fit(&self, draft: &Draft) -> bool {
        self.successor().is_some_and(|it| fits_in_place(draft, it))
    }

    /// The time at which the replacement was running, or had failed with the previous task gone; `None` before that.
    pub(super) fn settled(&self) -> Option<Time> {
        let task = self.replacement.as_ref()?;
        let status = &task.status;
        let failed = || {
            let room = self.occupied.map(|since| latest_start(task, since));
            room.map_or(status.since, |room| status.since.max(room))
        };
        status
            .running
            .or_else(|| status.state.has_ended().then(failed))
    }
}

/// The latest start of a task whose predecessor was asked to shut down at `since`.
fn latest_start(task: &Task, since: Time) -> Time {
    task.meta.created.max(since).after(END_TIMEOUT)
}

fn takes_task(node: &Node) -> bool {
    node.status.state == NodeState::Ready && node.spec.availability == Availability::Active
}
