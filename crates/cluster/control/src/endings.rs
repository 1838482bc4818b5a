//! Counts the failures and restarts of each service, before the reaper removes their tasks.

use std::time::Duration;

use model::spec::TaskSpec;

use crate::draft::Draft;
use crate::object::{EndingSeries, Kind, Meta, Service, Task, TaskEndings, TaskState, TaskStatus};
use crate::state::State;
use crate::time::Time;

/// Failures whose time is kept.
const MAX_TIMES: usize = 100;
/// Slots whose series of endings is kept.
pub(crate) const MAX_SERIES: usize = 32;
/// An ending after a longer time begins a new series.
const MAX_GAP: Duration = Duration::from_mins(10);

impl EndingSeries {
    /// The time until which the slot counts as failing: its next ending would have come by then. `None` for one or two endings.
    pub(crate) fn failing_until(&self) -> Option<Time> {
        let quiet = (self.longest_gap * 3).clamp(Duration::from_secs(30), MAX_GAP);
        (self.count >= 3).then(|| self.last.after(quiet))
    }
}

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
            .filter_map(|it| draft.get::<Task>(it).cloned())
            // The end of a canary's task is no failure of its service.
            .filter(|task| !task.slot.is_canary()),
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

/// Whether a task has ended by itself, and is no job that has done its work.
pub(crate) fn is_unexpected(service: &Service, status: &TaskStatus) -> bool {
    let is_success = status.state == TaskState::Complete && service.spec.mode.is_job();
    status.has_ended_by_itself() && !is_success
}

/// Whether the tasks of the last ending's generation have this spec. A scale, for one, changes only the generation.
pub(crate) fn has_spec(state: &State, endings: &TaskEndings, spec: &TaskSpec) -> bool {
    let mut tasks = state.tasks_of(endings.id);
    tasks.any(|task| task.generation == endings.generation && *task.spec == *spec)
}

fn note_ending(draft: &mut Draft, task: &Task) {
    let (id, last, generation) = (task.service, task.status.clone(), task.generation);
    let mut endings = match draft.get::<TaskEndings>(id) {
        Some(known) => TaskEndings {
            last,
            generation,
            series: if has_spec(draft, known, &task.spec) {
                known.series.clone()
            } else {
                Vec::new()
            },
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
            series: Vec::new(),
        },
    };
    let service = draft.get::<Service>(id);
    if service.is_some_and(|service| is_unexpected(service, &task.status)) {
        continue_series(&mut endings, task);
    }
    if task.status.state != TaskState::Complete {
        endings.failures += 1;
        endings.failed_at.push(task.status.since);
        endings
            .failed_at
            .drain(..endings.failed_at.len().saturating_sub(MAX_TIMES));
    }
    draft.put(endings);
}

fn continue_series(endings: &mut TaskEndings, task: &Task) {
    let (all, now) = (&mut endings.series, task.status.since);
    all.retain(|series| now.since(series.last) <= MAX_GAP);
    if let Some(series) = all.iter_mut().find(|series| series.slot == task.slot) {
        series.longest_gap = series.longest_gap.max(now.since(series.last));
        (series.count, series.last) = (series.count + 1, now);
    } else if all.len() < MAX_SERIES {
        all.push(EndingSeries {
            slot: task.slot,
            count: 1,
            first: now,
            last: now,
            longest_gap: Duration::ZERO,
        });
    }
}
