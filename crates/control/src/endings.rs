//! Counts the failures and restarts of each service, before the reaper removes their tasks.

use crate::draft::Draft;
use crate::object::{Kind, Meta, Service, Task, TaskEndings, TaskState};

/// Failures whose time is kept.
const MAX_TIMES: usize = 100;

pub(crate) fn decide(draft: &mut Draft) {
    for id in [Kind::Service, Kind::TaskEndings]
        .map(|it| draft.changed(it))
        .concat()
    {
        if draft.get::<Service>(id).is_none() && draft.get::<TaskEndings>(id).is_some() {
            draft.remove::<TaskEndings>(id);
        }
    }
    let tasks = Vec::from_iter(
        draft
            .changed(Kind::Task)
            .into_iter()
            .filter_map(|it| draft.get::<Task>(it).cloned()),
    );
    for task in &tasks {
        if ends_now(draft, task) && draft.get::<Service>(task.service).is_some() {
            note_ending(draft, task);
        }
    }
    for task in tasks.iter().filter(|it| it.meta.version == 0) {
        let slot = draft.tasks_in(task.service, task.slot);
        let before = slot.filter(|it| it.id != task.id).max_by_key(|it| it.age());
        if before.is_some_and(|it| {
            it.status.has_ended_by_itself()
                && it.desired == TaskState::Shutdown
                && it.spec == task.spec
                && it.iteration == task.iteration
        }) {
            draft.change(task.service, |it: &mut TaskEndings| it.restarts += 1);
        }
    }
}

/// Whether a task that was to run ends by itself in this decision.
pub(crate) fn ends_now(draft: &Draft, task: &Task) -> bool {
    task.status.has_ended_by_itself()
        && draft
            .base()
            .get::<Task>(task.id)
            .is_some_and(|it| it.is_wanted() && !it.status.state.has_ended())
}

fn note_ending(draft: &mut Draft, task: &Task) {
    let (id, last, generation) = (task.service, task.status.clone(), task.generation);
    let mut endings = match draft.get::<TaskEndings>(id) {
        Some(known) => TaskEndings {
            last,
            generation,
            ..TaskEndings::clone(known)
        },
        None => TaskEndings {
            id,
            meta: Meta::default(),
            failures: 0,
            restarts: 0,
            failed_at: Vec::new(),
            last,
            generation,
        },
    };
    if task.status.state != TaskState::Complete {
        endings.failures += 1;
        endings.failed_at.push(task.status.since);
        endings
            .failed_at
            .drain(..endings.failed_at.len().saturating_sub(MAX_TIMES));
    }
    draft.put(endings);
}
