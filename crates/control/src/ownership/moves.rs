//! Moves of volumes, by a command or off a drained node.
//!
//! ```text
//! Copying ─► Copied ─► Stopping ─► Verifying ─► Verified ─► the target is the owner
//!       target    all copied   no users    target      all verified
//! ```
//!
//! Until the last step the owner's files are untouched. A failure only ends the move, and the tasks go on there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::Id;
use model::spec::Availability;

use super::all;
use crate::draft::Draft;
use crate::object::{
    Move, MoveFailure, MoveProgress, MoveState, Node, NodeState, Service, Task, TaskState, Volume,
    is_wanted,
};
use crate::orchestrator::NewTasks;
use crate::scheduler::node_for_all;
use crate::state::State;
use crate::time::Time;
use crate::volumes::{claim, claimants};

/// Delay before a drain tries again. It doubles with each failure, up to about an hour.
const RETRY: Duration = Duration::from_secs(60);
const MAX_DOUBLINGS: u32 = 6;

/// Takes the steps that are possible; returns the time of the next attempt for a drained node.
pub(super) fn decide(draft: &mut Draft) -> Option<Time> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for volume in draft.all::<Volume>() {
        if let Some(moving) = &volume.moving {
            let group = groups.entry((moving.id, moving.to)).or_default();
            group.push(volume.clone());
        }
    }
    for (moving, group) in groups {
        advance(draft, moving, &group);
    }
    let ids: Vec<_> = all(draft).iter().map(|it| it.id).collect();
    ids.into_iter().filter_map(|it| evacuate(draft, it)).min()
}

fn advance(draft: &mut Draft, (id, to): (Id, Id), group: &[Arc<Volume>]) {
    let mut nodes = group.iter().filter_map(|it| it.owner).chain([to]);
    if let Some(node) = nodes.find(|it| draft.is_down(*it)) {
        let reason = format!("node {} is down", draft.node_name(node));
        return end(draft, id, Some(&reason));
    }
    let states = group
        .iter()
        .filter_map(|it| Some(it.moving.as_ref()?.state));
    let users = users(draft, group);
    let is_job = |task: &Arc<Task>| {
        let service = draft.get::<Service>(task.service);
        service.is_some_and(|it| it.spec.mode.is_job())
    };
    let next = match states.min() {
        // A job is not interrupted.
        Some(MoveState::Copied) if !users.iter().any(is_job) => MoveState::Stopping,
        Some(MoveState::Stopping) if users.is_empty() => MoveState::Verifying,
        Some(MoveState::Stopping) => return replace(draft, &users),
        Some(MoveState::Verified) => {
            for volume in group {
                draft.change(volume.id, |it: &mut Volume| {
                    (it.owner, it.copy, it.moving) = (Some(to), id, None);
                    it.failure = None;
                });
            }
            return;
        }
        _ => return,
    };
    replace(draft, &users);
    for volume in group {
        draft.change(volume.id, |it: &mut Volume| {
            it.moving.iter_mut().for_each(|it| it.state = next);
        });
    }
}

fn users(state: &State, group: &[Arc<Volume>]) -> Vec<Arc<Task>> {
    let ids: BTreeSet<_> = group.iter().flat_map(|it| it.users.keys()).collect();
    let tasks = ids.into_iter().filter_map(|id| state.get::<Task>(*id));
    tasks.cloned().collect()
}

/// Stops tasks, and creates their successors whatever the restart policy says.
pub(super) fn replace(draft: &mut Draft, tasks: &[Arc<Task>]) {
    for task in tasks.iter().filter(|it| it.is_wanted()) {
        draft.change(task.id, |it: &mut Task| it.desired = TaskState::Shutdown);
        let service = draft.get::<Service>(task.service);
        let is_filled = draft
            .tasks_in(task.service, task.slot)
            .any(|it| it.is_wanted());
        if let Some(new) = service.filter(|_| !is_filled).map(|it| NewTasks::of(it)) {
            let next = new.task(draft, task.slot);
            draft.put(next);
        }
    }
}

/// Ends a move without a change of owners: for the reason of a failure, or on a command.
pub(crate) fn end(draft: &mut Draft, id: Id, reason: Option<&str>) {
    for volume in all(draft) {
        if let Some(moving) = volume.moving.as_ref().filter(|it| it.id == id) {
            let to = draft.node_name(moving.to);
            let reason = reason.unwrap_or("cancelled");
            fail(draft, volume.id, format!("not moved to {to}: {reason}"));
        }
    }
}

fn fail(draft: &mut Draft, volume: Id, reason: String) {
    let time = draft.time();
    draft.change(volume, |it: &mut Volume| {
        let count = it.failure.as_ref().map_or(0, |it| it.count);
        it.moving = None;
        it.failure = Some(MoveFailure {
            reason,
            time,
            count: count.saturating_add(1),
        });
    });
}

/// Moves a volume that is in use off its drained owner; returns the time of the next attempt.
fn evacuate(draft: &mut Draft, id: Id) -> Option<Time> {
    const NO_NODE: &str = "not moved: no suitable node";
    let volume = draft.get::<Volume>(id)?.clone();
    let owner = draft.get::<Node>(volume.owner?)?;
    let is_drained =
        owner.spec.availability == Availability::Drain && owner.status.state == NodeState::Ready;
    let is_used = |id: &Id| draft.get::<Task>(*id).is_some_and(|it| is_wanted(it));
    if !is_drained || volume.moving.is_some() || !volume.users.keys().any(is_used) {
        return None;
    }
    let failure = volume.failure.as_ref();
    let lacked_node = failure.is_some_and(|it| it.reason.starts_with(NO_NODE));
    let due = failure.filter(|_| !lacked_node).map(|it| {
        let doublings = it.count.saturating_sub(1).min(MAX_DOUBLINGS);
        it.time.after(RETRY * 2_u32.pow(doublings))
    });
    if due.is_some_and(|it| it > draft.time()) {
        return due;
    }
    let group = group(draft, &volume);
    if group.iter().any(|it| it.moving.is_some()) {
        return None;
    }
    match target(draft, &group, None) {
        Ok(to) => begin(draft, &group, to),
        Err(_) if lacked_node => {}
        Err(reason) => fail(draft, id, format!("{NO_NODE} ({reason})")),
    }
    None
}

/// A volume with all that share a task with it, or with one of those.
pub(crate) fn group(state: &State, volume: &Arc<Volume>) -> Vec<Arc<Volume>> {
    let claimants = claimants(state);
    let mut group = vec![volume.clone()];
    let mut next = 0;
    while let Some(member) = group.get(next).cloned() {
        let tasks = claimants.get(&member.name).into_iter().flatten();
        for (task, _) in tasks.filter(|(it, _)| is_wanted(it)) {
            for claim in claim::claims(state, task) {
                let other = state.named::<Volume>(&claim.name);
                let is_new = |it: &&Arc<Volume>| group.iter().all(|known| known.id != it.id);
                let other = other.filter(|it| it.owner.is_some()).filter(is_new);
                group.extend(other.cloned());
            }
        }
        next += 1;
    }
    group
}

/// The node for the users of these volumes: `wanted`, or the best one. The error says why none fits.
pub(crate) fn target(
    state: &State,
    group: &[Arc<Volume>],
    wanted: Option<Id>,
) -> Result<Id, String> {
    let mut tasks = successors(state, group);
    tasks.retain(|it| it.node != wanted);
    let mut arriving = BTreeMap::new();
    for volume in state.all::<Volume>() {
        if let Some(moving) = &volume.moving {
            let tasks = successors(state, std::slice::from_ref(volume)).into_iter();
            arriving.extend(tasks.map(|it| (it.id, (moving.to, it))));
        }
    }
    node_for_all(
        state,
        &tasks,
        wanted,
        &Vec::from_iter(arriving.into_values()),
    )
}

/// The tasks that are to run with these volumes, as the present specs of their services would have them.
fn successors(state: &State, group: &[Arc<Volume>]) -> Vec<Task> {
    let is_member = |claim: &claim::Claim| group.iter().any(|it| it.name == claim.name);
    let services = state.all::<Service>().filter(|it| claim::has_any(it));
    let mut all = Vec::new();
    for service in services {
        let mut tasks: Vec<_> = state
            .tasks_of(service.id)
            .filter(|it| is_wanted(it))
            .collect();
        tasks.dedup_by_key(|it| it.slot);
        tasks.retain(|it| claim::claims(state, it).iter().any(is_member));
        all.extend(tasks.into_iter().map(|it| Task {
            spec: Arc::new(service.spec.task.clone()),
            ..Task::clone(it)
        }));
    }
    all
}

pub(crate) fn begin(draft: &mut Draft, group: &[Arc<Volume>], to: Id) {
    let id = draft.new_id();
    for volume in group {
        let owner = volume.owner.and_then(|it| draft.get::<Node>(it));
        let moving = owner.filter(|it| it.id != to).map(|owner| Move {
            id,
            to,
            source: owner.status.address,
            state: MoveState::Copying,
            progress: MoveProgress::default(),
        });
        draft.change(volume.id, |it: &mut Volume| it.moving = moving);
    }
}
