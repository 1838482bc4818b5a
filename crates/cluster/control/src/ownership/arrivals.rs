//! The end of a move: its tasks start on the new owner, or the volumes return.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::Id;
use model::spec::RestartCondition;

use super::moves;
use crate::draft::Draft;
use crate::object::{Arrival, MoveState, Service, Task, TaskState, Volume};
use crate::state::{Key, State};
use crate::time::Time;

/// Most time for which tasks have to run on the new owner. The monitor period of their updates may be shorter.
const MONITOR: Duration = Duration::from_secs(5);
/// A service that has failed on the former owner within this time, and not recovered, does not fail because of the move.
const RECENT: Duration = Duration::from_secs(300);

/// Returns the time at which the next move is complete, if its tasks keep running.
pub(super) fn decide(draft: &mut Draft) -> Option<Time> {
    let mut due = None;
    // Volumes that have moved together have the move's identifier as their copy.
    let mut groups = BTreeMap::<_, (Arrival, Vec<_>)>::new();
    for volume in draft.candidates::<Volume>(Key::Unsettled) {
        if let Some(arrival) = volume.arrival {
            let (_, group) = groups.entry(volume.copy).or_insert((arrival, Vec::new()));
            group.push(volume.clone());
        }
    }
    for (arrival, group) in groups.into_values() {
        let (users, successors) = (
            moves::users(draft, &group),
            moves::successors(draft, &group),
        );
        let is_up = group[0].owner.is_some_and(|it| !draft.is_down(it));
        // A task that keeps failing tries the return again at the pace of its restarts.
        let unfit = successors
            .iter()
            .filter(|_| is_up && !group[0].has_failed_here());
        let mut unfit = unfit.filter(|it| {
            it.node.is_none()
                && !it.status.error.is_empty()
                && !crate::shared_network::is_waiting(it)
        });
        let mut failed = users
            .iter()
            .map(AsRef::as_ref)
            .filter(|it| has_failed_to_start(draft, it, arrival.from));
        if let Some(task) = failed.next().or_else(|| unfit.next()) {
            give_up(draft, &group, arrival, task);
            continue;
        }
        let ends: Option<Vec<_>> = successors
            .iter()
            .map(|it| watched_until(draft, it))
            .collect();
        match ends.map(|all| all.into_iter().max()) {
            None => {}
            Some(Some(end)) if end > draft.time() => due = due.into_iter().chain([end]).min(),
            Some(_) => {
                for volume in &group {
                    draft.change(volume.id, |it: &mut Volume| {
                        (it.arrival, it.failure) = (None, None)
                    });
                }
            }
        }
    }
    due
}

/// `None` if it has not started.
fn watched_until(state: &State, task: &Task) -> Option<Time> {
    if task.status.state.has_ended() {
        return Some(task.status.since);
    }
    let monitor = state
        .get::<Service>(task.service)
        .map_or(MONITOR, |it| it.spec.update.monitor);
    Some(task.status.running?.after(monitor.min(MONITOR)))
}

fn has_failed_to_start(draft: &Draft, task: &Task, from: Id) -> bool {
    let is_endless = draft.get::<Service>(task.service).is_some_and(|it| {
        !it.spec.mode.is_job() && it.spec.task.restart.condition == RestartCondition::Any
    });
    let has_crashed = |it: &Task| {
        it.status.state == TaskState::Failed || is_endless && it.status.state == TaskState::Complete
    };
    let has_crashed_before = |it: &Arc<Task>| {
        it.node == Some(from) && has_crashed(it) && draft.time().since(it.status.since) < RECENT
    };
    let slot = || draft.tasks_in(task.service, task.slot);
    let last = slot()
        .filter(|it| it.node == Some(from))
        .max_by_key(|it| it.age());
    let had_recovered = last.is_some_and(|it| {
        !has_crashed(it)
            && it
                .status
                .running
                .is_some_and(|start| it.status.since.since(start) >= MONITOR)
    });
    // Its predecessor has shown that it is a server.
    let has_quit = task.status.state == TaskState::Complete
        && had_recovered
        && last.is_some_and(|it| {
            it.status.state == TaskState::Shutdown && it.spec.process == task.spec.process
        })
        && draft
            .get::<Service>(task.service)
            .is_some_and(|it| !it.spec.mode.is_job());
    task.status.state == TaskState::Rejected
        || has_quit
        || has_crashed(task) && (had_recovered || !slot().any(has_crashed_before))
}

fn give_up(draft: &mut Draft, group: &[Arc<Volume>], arrival: Arrival, task: &Task) {
    let owner = group[0].owner;
    let node = owner.map(|it| draft.node_name(it)).unwrap_or_default();
    let reason = format!("a task has not started on {node}: {}", task.status.error);
    for volume in group {
        moves::fail(draft, volume.id, owner, reason.clone());
        draft.change(volume.id, |it: &mut Volume| it.arrival = None);
    }
    if draft.is_down(arrival.from) {
        return;
    }
    // Other tasks may have written meanwhile, so the files travel back. The service is down already: one pass is quickest.
    moves::begin(draft, group, arrival.from);
    for volume in group {
        draft.change(volume.id, |it: &mut Volume| {
            if let Some(moving) = &mut it.moving {
                (moving.state, moving.is_return) = (MoveState::Stopping, true);
                moving.progress = volume.arrival.map(|it| it.progress).unwrap_or_default();
                moving.processes.clear();
            }
        });
    }
    moves::replace(draft, &moves::users(draft, group));
}
