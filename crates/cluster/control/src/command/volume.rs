//! Owners of volumes.

mod adoption;
mod obstacles;
mod warnings;
mod writers;

use std::sync::Arc;

use model::Id;
use model::spec::ServiceSpec;

use super::{CommandError, VolumeRefusal};
use crate::draft::Draft;
use crate::object::{
    MoveProgress, MoveState, Node, NodeCopy, Service, Task, TaskState, Volume, VolumeEvent,
    VolumeFiles, VolumeReport, is_placed,
};
use crate::ownership::moves;
use crate::state::Key;
use crate::state::{FindError, State};
use crate::volumes::claim::{self, ScopeLabel};
use crate::volumes::returns::{self, give_up};
use crate::volumes::{self, unnamed};

pub use adoption::{FoundCopy, report_volume_names};
pub use obstacles::obstacles;
pub use writers::has_many_writers;

pub(super) use self::adoption::adopt_volumes;
pub(super) use self::obstacles::new_obstacles;
pub(super) use self::warnings::volume_notes;
pub(super) use self::writers::{common_data, has_tasks, is_cache, rivals};

/// Maximum length of a node's reason in bytes; the rest is cut off.
const MAX_REASON: usize = 1024;
const MAX_SUPERSEDED: usize = 16;
/// Time in which a starting task finds that its node has lost its files. Until then it is not known to use them.
const FAILED_START: std::time::Duration = std::time::Duration::from_secs(5);

/// Begins to move a volume, with all that share a task with it. A move to the owner cancels the present one.
///
/// # Errors
/// When it has no owner that is up, is moving elsewhere, or its tasks cannot run on the node.
pub fn move_volume(draft: &mut Draft, name: &str, to: Id) -> Result<Id, CommandError> {
    draft.existing::<Node>(to)?;
    let volume = draft.named::<Volume>(name).filter(|it| it.owner.is_some());
    let volume = volume.cloned();
    let volume = volume.ok_or_else(|| VolumeRefusal::NoOwner(name.to_owned()))?;
    match &volume.moving {
        Some(moving) if moving.to == to => return Ok(volume.id),
        Some(moving) if volume.owner == Some(to) => {
            moves::end(draft, moving.id, None);
            return Ok(volume.id);
        }
        None | Some(_) => {}
    }
    let group = moves::group(draft, &volume);
    for member in &group {
        let name = member.name.clone();
        if let Some(moving) = &member.moving {
            let to = draft.node_name(moving.to);
            return Err(VolumeRefusal::Moving { name, to }.into());
        }
        if let Some(owner) = member.owner.filter(|it| draft.is_down(*it)) {
            let owner = draft.node_name(owner);
            return Err(VolumeRefusal::OwnerDown { name, owner }.into());
        }
    }
    if group.iter().any(|it| it.owner != Some(to)) {
        moves::target(draft, &group, |node| node == to).map_err(|reason| VolumeRefusal::Unfit {
            name: name.to_owned(),
            node: draft.node_name(to),
            reason,
        })?;
        for member in &group {
            draft.change(member.id, |it: &mut Volume| it.failure = None);
        }
        moves::begin(draft, &group, to);
    }
    Ok(volume.id)
}

/// Declares that the volume's tasks on nodes that are down have ended, and makes the files on `node` the valid copy.
///
/// # Errors
/// When it is in use on another node that is up, or `node` does not match its kind.
pub fn recover_volume(draft: &mut Draft, name: &str, node: Option<Id>) -> Result<Id, CommandError> {
    if let Some(node) = node {
        draft.existing::<Node>(node)?;
    }
    let text = name.to_owned();
    if node.is_some() && draft.named::<Volume>(name).is_none() {
        volumes::create(draft, name, node, VolumeFiles::Adopted);
    }
    let Some(volume) = draft.named::<Volume>(name).cloned() else {
        let kind = crate::Kind::Volume;
        return Err(FindError::NotFound { kind, text }.into());
    };
    match (volume.owner, node) {
        (Some(_), None) => return Err(VolumeRefusal::NoNode(text).into()),
        (None, Some(_)) => return Err(VolumeRefusal::OnDevice(text).into()),
        _ => {}
    }
    let others = volume.users.iter().filter(|(_, it)| Some(it.node) != node);
    let (lost, up): (Vec<_>, Vec<_>) = others.partition(|(_, it)| draft.is_down(it.node));
    let runs = |id: &Id| {
        draft.get::<Task>(*id).is_some_and(|it| {
            it.status.state == TaskState::Running
                || it.status.state == TaskState::Starting
                    && draft.time().since(it.status.since) > FAILED_START
        })
    };
    if let Some((_, user)) = up.iter().find(|(id, _)| node.is_some() && runs(id)) {
        let node = draft.node_name(user.node);
        return Err(VolumeRefusal::InUse { name: text, node }.into());
    }
    for (task, _) in lost {
        give_up(draft, *task, format!("volume {name} was recovered"));
    }
    if node.is_some() {
        for (task, _) in up {
            draft.change(*task, |it: &mut Task| it.desired = TaskState::Remove);
        }
        if let Some(moving) = &volume.moving {
            moves::end(draft, moving.id, None);
        }
        volumes::set_owner(draft, volume.id, node);
        if let Some(node) = volume.owner {
            let copy = volume.copy;
            draft.change(volume.id, |it: &mut Volume| {
                it.superseded.splice(
                    ..0,
                    [NodeCopy { node, copy }]
                        .into_iter()
                        .chain(volume.contender),
                );
                it.superseded.truncate(MAX_SUPERSEDED);
            });
        }
    }
    Ok(volume.id)
}

/// Forgets a volume whose owner was removed from the cluster; returns whether it was such a one.
pub fn forget_volume(draft: &mut Draft, name: &str) -> bool {
    let is_lost = |it: &&Arc<Volume>| {
        it.owner
            .is_some_and(|owner| draft.get::<Node>(owner).is_none())
    };
    let lost = draft.named::<Volume>(name).filter(is_lost).map(|it| it.id);
    lost.inspect(|id| draft.remove::<Volume>(*id)).is_some()
}

/// Notes that a node's copies are gone: all, or that of one volume.
pub fn forget_contender(draft: &mut Draft, node: Id, name: Option<&str>) {
    let all = draft.candidates::<Volume>(Key::Node(node)).filter(|it| {
        it.contender.is_some_and(|it| it.node == node) && name.is_none_or(|name| it.name == name)
    });
    for id in all.map(|it| it.id).collect::<Vec<_>>() {
        draft.change(id, |it: &mut Volume| it.contender = None);
    }
}

/// Makes the node that has imported a volume its owner, if a service claims it or a takeover has left it in dockerd, and no task writes it yet.
pub fn own_imported(draft: &mut Draft, name: &str, node: Id, is_in_dockerd: bool) {
    let is_awaited = |it: &Arc<Service>| unknown_volumes(draft, it).iter().any(|it| it == name);
    let tasks = volumes::claimants(draft, [name])
        .remove(name)
        .unwrap_or_default();
    let is_written = tasks
        .iter()
        .any(|(task, claim)| claim.writes && is_placed(task));
    let is_from_swarm = is_in_dockerd && draft.named::<Volume>(name).is_none();
    if !is_written && (is_from_swarm || draft.volume_candidates([name]).into_iter().any(is_awaited))
    {
        volumes::create(draft, name, Some(node), VolumeFiles::Adopted);
    }
}

/// Has the volumes of a node try their moves at once.
pub(super) fn forget_failures(draft: &mut Draft, node: Id) {
    let owned = draft
        .candidates::<Volume>(Key::Node(node))
        .filter(|it| it.owner == Some(node) && it.failure.is_some());
    for id in owned.map(|it| it.id).collect::<Vec<_>>() {
        draft.change(id, |it: &mut Volume| it.failure = None);
    }
}

/// The volumes without a record that a service claims, and that are on no device.
#[must_use]
pub fn unknown_volumes(state: &State, service: &Service) -> Vec<String> {
    let claims = claim::of_all_slots(service).into_iter();
    let new = claims.filter(|it| !it.is_device);
    let new = new.filter(|it| state.named::<Volume>(&it.name).is_none());
    new.map(|it| it.name).collect()
}

/// The volumes without a record whose tasks wait for one of several nodes. Nothing looks for copies when such a wait ends.
#[must_use]
pub fn awaited_volumes(state: &State) -> Vec<String> {
    let waits = |it: &&Arc<Service>| {
        state
            .tasks_of(it.id)
            .any(|it| it.is_wanted() && it.node.is_none())
    };
    let services = state
        .all::<Service>()
        .filter(|it| state.tables.nodes.len() > 1 && claim::writes_any(it));
    services
        .filter(waits)
        .flat_map(|it| unknown_volumes(state, it))
        .collect()
}

/// Gives a volume whose owner is down to the node that has its valid copy: the same machine has joined again.
fn take_back(draft: &mut Draft, node: Id, name: &str, copy: Id) {
    let Some(volume) = draft.named::<Volume>(name).cloned() else {
        // A backup may be from before the service's first task, or of an earlier service with its name.
        if draft.all::<Service>().any(|it| unnamed::may_have(it, name)) {
            volumes::create(draft, name, Some(node), VolumeFiles::Adopted);
            if let Some(id) = draft.named::<Volume>(name).map(|it| it.id) {
                draft.change(id, |it: &mut Volume| it.is_restored = true);
            }
        }
        return;
    };
    if volume.has_superseded(copy) {
        return draft.change(volume.id, |it: &mut Volume| {
            it.superseded
                .iter_mut()
                .filter(|it| it.copy == copy)
                .for_each(|it| it.node = node);
        });
    }
    let is_settled = volume.moving.is_none() && volume.contender.is_none();
    let Some(owner) = volume.owner.filter(|it| *it != node && is_settled) else {
        return;
    };
    // An owner that has left may not be down yet.
    if volume.copy == copy && !draft.is_down(owner) {
        return;
    }
    // The node may be a clone of an owner that still writes.
    let is_other =
        |it: &Arc<Node>| it.is_silent() && it.description.hostname != draft.node_name(node);
    if volume.copy != copy || draft.get::<Node>(owner).is_some_and(is_other) {
        return draft.change(volume.id, |it: &mut Volume| {
            it.contender = Some(NodeCopy { node, copy })
        });
    }
    returns::take(draft, &volume, node);
}

/// Takes a node's report. One that is late, or not that node's to make, changes nothing.
pub fn report_volume(draft: &mut Draft, node: Id, report: &VolumeReport) {
    if let VolumeEvent::Found(name) = &report.event {
        return take_back(draft, node, name, report.copy);
    }
    let Some(volume) = draft.get::<Volume>(report.volume).cloned() else {
        return;
    };
    let (id, is_current) = (volume.id, volume.copy == report.copy);
    let is_owner = is_current && volume.owner == Some(node);
    let is_only_user = !volume.users.is_empty() && volume.users.values().all(|it| it.node == node);
    let moving = volume.moving.as_ref();
    let pulled = moving.filter(|it| it.id == report.copy && it.to == node);
    let state = pulled.map(|it| it.state);
    let step = |draft: &mut Draft, state, progress: Option<MoveProgress>| {
        draft.change(id, |it: &mut Volume| {
            if let Some(moving) = &mut it.moving {
                moving.state = state;
                moving.progress = progress.unwrap_or(moving.progress);
            }
        });
    };
    match &report.event {
        VolumeEvent::Marked if is_owner => {
            draft.change(id, |it: &mut Volume| it.files = VolumeFiles::Marked)
        }
        VolumeEvent::Mounted | VolumeEvent::Removed if is_owner => {
            if let Some(moving) = moving {
                moves::end(draft, moving.id, None);
            }
            let is_removed = report.event == VolumeEvent::Removed;
            if is_removed && volume.users.is_empty() {
                draft.remove::<Volume>(id);
            } else {
                volumes::set_owner(draft, id, is_removed.then_some(node));
                if !is_removed {
                    draft.change(id, |it: &mut Volume| it.files = VolumeFiles::Marked);
                }
            }
        }
        VolumeEvent::Local if volume.owner.is_none() && is_only_user => {
            volumes::set_owner(draft, id, Some(node))
        }
        VolumeEvent::Copying(progress) if state == Some(MoveState::Copying) => {
            step(draft, MoveState::Copying, Some(*progress));
        }
        VolumeEvent::Copied(progress) if state == Some(MoveState::Copying) => {
            step(draft, MoveState::Copied, Some(*progress));
        }
        VolumeEvent::Verified if state == Some(MoveState::Verifying) => {
            step(draft, MoveState::Verified, None);
        }
        VolumeEvent::Failed(reason) if pulled.is_some() || volume.owner == Some(node) => {
            let reason = &reason[..reason.floor_char_boundary(MAX_REASON)];
            if moving.is_some_and(|it| it.id == report.copy) {
                moves::end(draft, report.copy, Some(reason));
            }
        }
        VolumeEvent::Marked
        | VolumeEvent::Mounted
        | VolumeEvent::Removed
        | VolumeEvent::Copying(_)
        | VolumeEvent::Copied(_)
        | VolumeEvent::Verified
        | VolumeEvent::Failed(_)
        | VolumeEvent::Local
        | VolumeEvent::Found(_) => {}
    }
}

/// Refuses the removal of a node that has data, or tasks that may still write.
pub(super) fn check_removal(state: &State, node: Id) -> Result<(), VolumeRefusal> {
    let volumes = state
        .candidates::<Volume>(Key::Node(node))
        .filter(|it| it.concerns(node));
    let names: Vec<_> = volumes.map(|it| it.name.clone()).collect();
    if names.is_empty() {
        return Ok(());
    }
    let node = state.node_name(node);
    Err(VolumeRefusal::NodeHas { node, names })
}

/// Refuses a misspelt scope, which would tie a task to a node without a word.
pub(super) fn check_scope(spec: &ServiceSpec) -> Result<(), VolumeRefusal> {
    let mut stated = claim::scopes(&spec.task)
        .chain([spec.labels.get(ScopeLabel::NAME)])
        .flatten();
    let wrong = stated.find(|it| !["node", "shared"].contains(&it.as_str()));
    wrong.map_or(Ok(()), |it| Err(VolumeRefusal::Scope(it.clone())))
}
