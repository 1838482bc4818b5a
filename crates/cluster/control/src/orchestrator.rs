//! Creates and removes tasks until each service has those that its mode requires.
//!
//! A service has slots, each for one running task. This module fills and removes slots. [`crate::restart`] handles
//! tasks that end, and the updater tasks of an older spec.

mod global;
mod jobs;
mod replicated;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::Id;
use model::spec::Mode;

use crate::draft::Draft;
use crate::object::{Kind, Node, Service, Slot, Task, TaskState};
use crate::restart;
use crate::state::Key;

/// Maximum number of a service's tasks that wait for addresses or a node. Further slots are filled as those are placed,
/// which bounds the work of a decision, and the state of a service that the cluster has no room for.
const MAX_WAITING: usize = 1000;

/// Fills empty slots of changed services, and removes surplus ones.
pub(crate) fn decide(draft: &mut Draft) {
    for (id, nodes) in concerned(draft) {
        let Some(service) = draft.get::<Service>(id).cloned() else {
            let tasks: Vec<_> = draft.all_tasks_of(id).cloned().collect();
            tasks.iter().for_each(|task| dismiss(draft, task));
            continue;
        };
        match service.spec.mode {
            _ if service.is_idle() => {}
            Mode::Replicated { replicas } => replicated::decide(draft, &service, replicas),
            Mode::Global => global::decide(draft, &service, &nodes),
            Mode::ReplicatedJob { concurrent, total } => {
                jobs::decide_replicated(draft, &service, (concurrent, total));
            }
            Mode::GlobalJob => jobs::decide_global(draft, &service, &nodes),
        }
    }
}

/// The changed services; of global ones, with their changed nodes.
fn concerned(draft: &Draft) -> BTreeMap<Id, BTreeSet<Id>> {
    let mut services: BTreeMap<Id, BTreeSet<Id>> = BTreeMap::new();
    for id in draft.changed(Kind::Service) {
        let nodes = services.entry(id).or_default();
        if draft.get(id).is_some_and(is_global) {
            nodes.extend(draft.all::<Node>().map(|node| node.id));
        }
    }
    let nodes = draft.changed(Kind::Node);
    if !nodes.is_empty() {
        for service in draft
            .candidates(Key::Global)
            .filter(|service| is_global(service))
        {
            services.entry(service.id).or_default().extend(&nodes);
        }
    }
    let tasks = draft.changed(Kind::Task).into_iter();
    for task in tasks.filter_map(|id| draft.get::<Task>(id)) {
        match task.slot {
            Slot::Node(node) => {
                services.entry(task.service).or_default().insert(node);
            }
            Slot::Attachment | Slot::Container | Slot::Canary(_) => {}
            Slot::Number(_) if is_settled(draft, task) => {}
            Slot::Number(_) => {
                services.entry(task.service).or_default();
            }
        }
    }
    services
}

fn is_global(service: &Arc<Service>) -> bool {
    service.spec.mode.is_global()
}

/// Whether a changed task of a replicated service has no consequence here, as most of them.
fn is_settled(draft: &Draft, task: &Task) -> bool {
    let Some(service) = draft.get::<Service>(task.service) else {
        return task.desired == TaskState::Remove;
    };
    if service.spec.mode.tasks_at_a_time(0) > MAX_WAITING as u64 {
        return false;
    }
    let is_under_way = task.is_wanted() && !task.status.state.has_ended();
    let is_filled = || is_filled(service, &tasks_in(draft, service, task.slot));
    is_under_way || !service.spec.mode.is_job() && is_filled()
}

/// Whether a slot needs no task: a task is desired to run there, or the last one has ended for good.
pub(crate) fn is_filled(service: &Service, slot: &[Arc<Task>]) -> bool {
    let has_ended_for_good = || {
        let last = slot.iter().max_by_key(|task| task.age());
        last.is_some_and(|last| !restart::is_followed(service, last, slot))
    };
    slot.iter().any(|task| task.is_wanted()) || has_ended_for_good()
}

/// Number of tasks that may be added to these of a service.
fn room(tasks: &[Arc<Task>]) -> usize {
    let waits = |task: &&Arc<Task>| task.is_wanted() && task.status.state < TaskState::Assigned;
    MAX_WAITING.saturating_sub(tasks.iter().filter(waits).count())
}

/// Stops a task and has it removed.
fn dismiss(draft: &mut Draft, task: &Task) {
    if task.desired != TaskState::Remove {
        draft.change(task.id, |task: &mut Task| task.desired = TaskState::Remove);
    }
}

/// The tasks of a slot, without those that are being removed.
fn tasks_in(draft: &Draft, service: &Service, slot: Slot) -> Vec<Arc<Task>> {
    let tasks = draft.tasks_in(service.id, slot);
    let tasks = tasks.filter(|task| task.desired != TaskState::Remove);
    tasks.cloned().collect()
}
