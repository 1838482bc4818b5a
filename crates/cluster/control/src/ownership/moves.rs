//! Moves of volumes, by a command or by [`super::evacuation`].
//!
//! ```text
//! Copying ─► Copied ─► Stopping ─► Verifying ─► Verified ─► the target is the owner
//!       target    all copied   no users    target      all verified
//! ```
//!
//! Until the last step the owner's files are untouched. A failure only ends the move, and the tasks go on there.
//! After the last step, [`super::arrivals`] waits for them to start.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::Id;
use model::spec::{Availability, Mode, Process};

use super::unsettled;
use crate::draft::Draft;
use crate::new_tasks::NewTasks;
use crate::object::{
    Arrival, Move, MoveFailure, MoveProgress, MoveState, Node, Service, Slot, Task, TaskState,
    Volume, is_wanted,
};
use crate::replacement::is_outdated;
use crate::scheduler::node_for_all;
use crate::state::{Key, State};
use crate::template::Facts;
use crate::time::Time;
use crate::volumes::{claim, claimants};

/// Time for [`MoveState::Verifying`], besides that for the files.
const PAUSE_MARGIN: Duration = Duration::from_secs(60);
/// That is so many times the estimate, and at least the time of a slow disk.
const PAUSE_FACTOR: u64 = 3;
const SLOWEST_BYTES_PER_MS: u64 = 20_000;

/// The times at which the moves that have stopped their tasks fail. A new leader grants them anew.
pub(super) type Pauses = BTreeMap<Id, Time>;

/// Takes the steps that are possible; returns the end of the next pause.
pub(super) fn decide(draft: &mut Draft, pauses: &mut Pauses) -> Option<Time> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for volume in draft.candidates::<Volume>(Key::Unsettled) {
        if let Some(moving) = &volume.moving {
            let group = groups.entry((moving.id, moving.to)).or_default();
            group.push(volume.clone());
        }
    }
    let before = std::mem::take(pauses);
    for ((id, to), group) in groups {
        advance(draft, (id, to), &group);
        let moves = group
            .iter()
            .filter_map(|it| draft.get::<Volume>(it.id)?.moving.as_ref());
        if moves.clone().map(|it| it.state).min() != Some(MoveState::Verifying) {
            continue;
        }
        let limit = pause_limit(moves.map(|it| it.progress));
        let deadline = before
            .get(&id)
            .copied()
            .unwrap_or(draft.time().after(limit));
        if deadline > draft.time() {
            pauses.insert(id, deadline);
        } else {
            let reason = format!("the last pass has not ended within {} s", limit.as_secs());
            end(draft, id, Some(&reason));
        }
    }
    pauses.values().min().copied()
}

fn pause_limit(group: impl Iterator<Item = MoveProgress>) -> Duration {
    let of_files = |it: MoveProgress| {
        it.pause_ms
            .saturating_mul(PAUSE_FACTOR)
            .max(it.total_bytes / SLOWEST_BYTES_PER_MS)
    };
    let millis = group.map(of_files).fold(0, u64::saturating_add);
    PAUSE_MARGIN.saturating_add(Duration::from_millis(millis))
}

fn advance(draft: &mut Draft, (id, to): (Id, Id), group: &[Arc<Volume>]) {
    let mut nodes = group.iter().filter_map(|it| it.owner).chain([to]);
    if let Some(node) = nodes.find(|it| draft.is_down(*it)) {
        let reason = format!("node {} is down", draft.node_name(node));
        return end(draft, id, Some(&reason));
    }
    let is_drained = draft
        .get::<Node>(to)
        .is_some_and(|it| it.spec.availability == Availability::Drain);
    if is_drained
        && !group
            .iter()
            .flat_map(|it| &it.moving)
            .any(|it| it.is_return)
    {
        return end(draft, id, Some("that node is drained"));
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
        Some(MoveState::Verified) => return hand_over(draft, group),
        _ => return,
    };
    replace(draft, &users);
    for volume in group {
        draft.change(volume.id, |it: &mut Volume| {
            it.moving.iter_mut().for_each(|it| it.state = next);
        });
    }
}

/// Makes the target the owner.
fn hand_over(draft: &mut Draft, group: &[Arc<Volume>]) {
    let sources: BTreeSet<_> = group.iter().filter_map(|it| it.owner).collect();
    let can_return = sources.len() == 1;
    let from = sources.first().copied().filter(|_| can_return);
    replace(draft, &readers(draft, group));
    for volume in group {
        draft.change(volume.id, |it: &mut Volume| {
            let Some(moving) = it.moving.take() else {
                return;
            };
            (it.owner, it.copy, it.contender) = (Some(moving.to), moving.id, None);
            let progress = moving.progress;
            it.arrival = from
                .filter(|_| !moving.is_return)
                .map(|from| Arrival { from, progress });
            // Failures count on until tasks run, or a drain would try without a delay.
            if it.arrival.is_none() && !moving.is_return {
                it.failure = None;
            }
        });
    }
}

/// The tasks of global services that have a copy at either end of a move. They would go on reading files that are set aside.
fn readers(state: &State, group: &[Arc<Volume>]) -> Vec<Arc<Task>> {
    let ends = |it: &Arc<Volume>| [it.owner, it.moving.as_ref().map(|it| it.to)];
    let nodes: BTreeSet<_> = group.iter().flat_map(ends).flatten().collect();
    let reads = |task: &&Arc<Task>| {
        let service = state.get::<Service>(task.service);
        service.is_some_and(|it| it.spec.mode == Mode::Global)
            && claim::data_mounts(&task.spec)
                .any(|mount| group.iter().any(|it| it.name == mount.name))
    };
    let tasks = nodes.into_iter().flat_map(|it| state.tasks_on(it));
    tasks.filter(reads).cloned().collect()
}

pub(super) fn users(state: &State, group: &[Arc<Volume>]) -> Vec<Arc<Task>> {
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
        if let Some(service) = service.filter(|_| !is_filled).cloned() {
            let mut next = NewTasks::of(&service).task(draft, task.slot);
            // The updater has left the slot to the move, and judges its result.
            if !service.spec.mode.is_job() && is_outdated(draft, &service, task) {
                next.update = Some(service.generation);
            }
            draft.put(next);
        }
    }
}

/// Ends a move without a change of owners: for the reason of a failure, or on a command.
pub(crate) fn end(draft: &mut Draft, id: Id, reason: Option<&str>) {
    for volume in unsettled(draft) {
        if let Some(moving) = volume.moving.as_ref().filter(|it| it.id == id) {
            let target = reason.map(|_| moving.to);
            let (to, reason) = (draft.node_name(moving.to), reason.unwrap_or("cancelled"));
            fail(
                draft,
                volume.id,
                target,
                format!("not moved to {to}: {reason}"),
            );
            if moving.is_return && target.is_some() {
                let (from, progress) = (moving.to, moving.progress);
                draft.change(volume.id, |it: &mut Volume| {
                    it.arrival = Some(Arrival { from, progress })
                });
            }
        }
    }
}

pub(super) fn fail(draft: &mut Draft, volume: Id, target: Option<Id>, reason: String) {
    let time = draft.time();
    draft.change(volume, |it: &mut Volume| {
        let (count, mut targets) = it
            .failure
            .take()
            .map(|it| (it.count, it.targets))
            .unwrap_or_default();
        match target {
            Some(node) if targets.contains(&node) => {}
            Some(node) => targets.push(node),
            None => targets.clear(),
        }
        it.moving = None;
        let count = count.saturating_add(1);
        it.failure = Some(MoveFailure {
            reason,
            time,
            count,
            targets,
        });
    });
}

/// A volume with all that share a task with it, or with one of those.
pub(crate) fn group(state: &State, volume: &Arc<Volume>) -> Vec<Arc<Volume>> {
    let mut group = vec![volume.clone()];
    let mut next = 0;
    while let Some(member) = group.get(next).cloned() {
        let claimants = claimants(state, [member.name.as_str()]);
        let tasks = claimants.get(&member.name).into_iter().flatten();
        let tasks = tasks.filter(|(it, _)| is_wanted(it));
        let of_tasks = tasks.map(|(it, _)| claim::claims(state, it));
        // Also those without a task just now.
        let services = member
            .services
            .iter()
            .filter_map(|it| state.named::<Service>(it));
        let of_services = services.map(|it| claim::first(it));
        let of_services = of_services.filter(|all| all.iter().any(|it| it.name == member.name));
        for claim in of_tasks.chain(of_services).flatten() {
            let other = state.named::<Volume>(&claim.name);
            let is_new = |it: &&Arc<Volume>| group.iter().all(|known| known.id != it.id);
            let other = other.filter(|it| it.owner.is_some()).filter(is_new);
            group.extend(other.cloned());
        }
        next += 1;
    }
    group
}

/// The best of the allowed nodes for the users of these volumes. The error says why none fits.
pub(crate) fn target(
    state: &State,
    group: &[Arc<Volume>],
    is_allowed: impl Fn(Id) -> bool,
) -> Result<Id, String> {
    let mut tasks = successors(state, group);
    tasks.extend(next_runs(state, group));
    // A task that is on the target already takes no more room there.
    tasks.retain(|it| !it.node.is_some_and(&is_allowed));
    let mut arriving = BTreeMap::new();
    for volume in state.candidates::<Volume>(Key::Unsettled) {
        if let Some(moving) = &volume.moving {
            let tasks = successors(state, std::slice::from_ref(volume)).into_iter();
            arriving.extend(tasks.map(|it| (it.id, (moving.to, it))));
        }
    }
    node_for_all(
        state,
        &tasks,
        is_allowed,
        &Vec::from_iter(arriving.into_values()),
    )
}

/// The tasks that are to run with these volumes, as the present specs of their services would have them.
pub(super) fn successors(state: &State, group: &[Arc<Volume>]) -> Vec<Task> {
    let is_member = |claim: &claim::Claim| group.iter().any(|it| it.name == claim.name);
    let services = state.volume_candidates(group.iter().map(|volume| volume.name.as_str()));
    let services = services
        .into_iter()
        .filter(|service| claim::has_any(service));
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

/// The tasks that idle scheduled jobs are going to run with these volumes.
pub(super) fn next_runs(state: &State, group: &[Arc<Volume>]) -> Vec<Task> {
    let names = BTreeSet::from_iter(group.iter().flat_map(|it| &it.services));
    let jobs = names
        .into_iter()
        .filter_map(|it| state.named::<Service>(it))
        .filter(|it| it.is_idle() && it.spec.mode.tasks_at_a_time(1) > 0);
    jobs.map(|it| NewTasks::of(it).with_id(it.id, Slot::Number(1), Time::default()))
        .collect()
}

pub(crate) fn begin(draft: &mut Draft, group: &[Arc<Volume>], to: Id) {
    let (id, processes) = (draft.new_id(), processes(draft, group, to));
    for volume in group {
        let owner = volume.owner.and_then(|it| draft.get::<Node>(it));
        let moving = owner.filter(|it| it.id != to).map(|owner| Move {
            id,
            to,
            source: owner.status.address,
            state: MoveState::Copying,
            progress: MoveProgress::default(),
            processes: processes.clone(),
            is_return: false,
        });
        draft.change(volume.id, |it: &mut Volume| {
            (it.moving, it.arrival) = (moving, None)
        });
    }
}

/// The processes of the volumes' tasks as they would be on a node, without their variables.
fn processes(state: &State, group: &[Arc<Volume>], node: Id) -> Vec<Process> {
    let on_node = |task: &Task| {
        let node = state.get::<Node>(node)?;
        let service = state.get::<Service>(task.service)?;
        let process = Facts {
            task,
            service,
            node,
        }
        .fill_process(&task.spec.process)
        .ok()?;
        Some(Process {
            environment: Vec::new(),
            ..process
        })
    };
    successors(state, group)
        .iter()
        .chain(&next_runs(state, group))
        .filter_map(on_node)
        .collect()
}
