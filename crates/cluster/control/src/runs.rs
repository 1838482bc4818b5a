//! Starts and ends the runs of scheduled jobs.
//!
//! One transaction takes a due time and starts its run, so no change of the leader loses or repeats one.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::draft::Draft;
use crate::new_tasks::is_meant_for;
use crate::object::{EndedRun, Kind, Node, Service, Slot, Task, TaskState, is_placed};
use crate::state::State;
use crate::timers::Timers;

impl State {
    /// Whether a task is part of a scheduled run, which no change of its node interrupts.
    pub(crate) fn is_run(&self, task: &Task) -> bool {
        task.status.state >= TaskState::Assigned
            && self
                .get::<Service>(task.service)
                .is_some_and(|it| it.runs.is_some())
    }
}

impl Service {
    /// Whether a task of an earlier run may still be at work. Only a restart of the job gives that up.
    pub(crate) fn awaits_end_of(&self, task: &Task) -> bool {
        self.runs.is_some()
            && task.iteration < self.iteration
            && task.spec.force == self.spec.task.force
            && is_placed(task)
    }
}

/// Starts the runs that are due; before the orchestrator.
pub(crate) fn start(draft: &mut Draft, timers: &mut Timers) {
    let now = draft.time();
    for id in BTreeSet::from_iter(timers.expired(now).chain(draft.changed(Kind::Service))) {
        timers.set(id, None);
        let Some(job) = draft.get::<Service>(id).filter(|it| it.is_idle()).cloned() else {
            continue;
        };
        let Some(mut runs) = job.runs.clone() else {
            continue;
        };
        let is_due = runs.schedule.take_due(now) && job.spec.mode.tasks_at_a_time(1) > 0;
        timers.set(id, runs.schedule.next);
        if job.runs.as_ref() != Some(&runs) {
            draft.change(id, |it: &mut Service| {
                it.runs = Some(runs);
                if is_due {
                    it.start_run(now);
                }
            });
        }
    }
}

/// Ends the runs for which the orchestrator has no further task.
pub(crate) fn end(draft: &mut Draft) {
    for id in draft.services_with_changes() {
        let job = draft
            .get::<Service>(id)
            .filter(|job| job.runs.is_some() && (!job.is_idle() || has_late_success(draft, job)));
        if let Some(result) = job.and_then(|it| result(draft, it)) {
            draft.change(id, |it: &mut Service| {
                if let Some(runs) = &mut it.runs {
                    (runs.started, runs.last) = (None, Some(result));
                }
            });
        }
    }
}

/// Whether this decision learns of a success in the last run, which has failed at its time limit while the node was away.
fn has_late_success(draft: &Draft, job: &Service) -> bool {
    let last = job.runs.as_ref().and_then(|runs| runs.last.as_ref());
    last.is_some_and(|last| last.iteration == job.iteration)
        && draft.tasks_of(job.id).any(|task| {
            let before = draft.base().get::<Task>(task.id);
            task.iteration == job.iteration
                && task.status.state == TaskState::Complete
                && before.is_some_and(|before| before.status.has_timed_out())
        })
}

/// Skips the due times since a backup, and ends the runs in it: the lost cluster may have completed them.
pub(crate) fn skip_past(draft: &mut Draft) {
    let now = draft.time();
    for job in Vec::from_iter(draft.all::<Service>().cloned()) {
        let Some(mut runs) = job.runs.clone() else {
            continue;
        };
        runs.schedule.take_due(now);
        if runs.started.take().is_some() {
            let error =
                "the cluster was restored from a backup that was made during this run".to_owned();
            runs.last = Some(EndedRun {
                iteration: job.iteration,
                ended: now,
                exit: None,
                error,
            });
        }
        for id in Vec::from_iter(
            draft
                .tasks_of(job.id)
                .filter(|it| it.is_wanted() || is_placed(it))
                .map(|it| it.id),
        ) {
            draft.change(id, |it: &mut Task| {
                (it.desired, it.status.state) = (TaskState::Shutdown, TaskState::Orphaned)
            });
        }
        draft.change(job.id, |it: &mut Service| it.runs = Some(runs));
    }
}

/// `None` while a task may run. One on a silent node holds up no other node of a global job.
fn result(draft: &Draft, job: &Service) -> Option<EndedRun> {
    let tasks = Vec::from_iter(
        draft
            .tasks_of(job.id)
            .filter(|it| it.iteration == job.iteration),
    );
    let lost_node = |it: &Task| it.node.filter(|it| draft.is_down(*it));
    let may_run = |it: &&Arc<Task>| match lost_node(it) {
        Some(_) => it.is_wanted() && !job.spec.mode.is_global(),
        None => it.is_wanted() || is_placed(it),
    };
    if tasks.iter().any(may_run) {
        return None;
    }
    let mut slots = tasks.chunk_by(|one, next| one.slot == next.slot);
    let failed = slots.find(|slot| {
        slot.iter()
            .all(|it| it.status.state != TaskState::Complete || it.desired != TaskState::Complete)
    });
    let failed = failed.and_then(|slot| slot.iter().max_by_key(|it| it.age()));
    let timed_out = tasks.iter().find(|task| task.status.has_timed_out());
    let failed = timed_out.or(failed);
    let nodes = job
        .spec
        .mode
        .is_global()
        .then(|| draft.all::<Node>())
        .into_iter()
        .flatten();
    let left_out = nodes.filter(|node| {
        is_meant_for(node, job)
            && draft
                .tasks_in(job.id, Slot::Node(node.id))
                .all(|it| it.iteration != job.iteration)
    });
    let left_out = Vec::from_iter(left_out.map(|it| draft.node_name(it.id))).join(", ");
    let error = match (failed, failed.and_then(|it| lost_node(it))) {
        (Some(task), _) if task.status.has_timed_out() => task.status.error.clone(),
        (Some(task), _) if task.status.has_ended_by_itself() && !task.status.error.is_empty() => {
            task.status.failure()
        }
        (Some(_), Some(node)) => format!("node {} is down", draft.node_name(node)),
        (Some(task), None) => format!("its task has ended as {}", task.status.state.as_str()),
        (None, _) if !left_out.is_empty() => format!(
            "it has left out nodes that were not ready, or still in an earlier run: {left_out}"
        ),
        (None, _) if tasks.is_empty() && job.spec.mode.is_global() => {
            "no node is eligible".to_owned()
        }
        (None, _) if tasks.is_empty() => "it was stopped".to_owned(),
        (None, _) => String::new(),
    };
    Some(EndedRun {
        iteration: job.iteration,
        ended: draft.time(),
        exit: failed.and_then(|it| it.status.exit),
        error,
    })
}
