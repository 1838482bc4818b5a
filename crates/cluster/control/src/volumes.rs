//! The records of volumes, and the node that they tie a task to.
//!
//! A task with a [`claim`] on a volume is placed on the volume's owner, and becomes a user of the volume.
//! [`crate::ownership`] takes it from there.

pub(crate) mod claim;
pub(crate) mod returns;
pub(crate) mod ties;
pub(crate) mod unnamed;
pub(crate) mod usage;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::Id;
use model::spec::ServiceSpec;

use self::claim::{Claim, claims};
use crate::draft::Draft;
use crate::object::{
    Meta, MoveState, Node, NodeState, Service, Task, TaskState, Volume, VolumeFiles, VolumeUser,
    is_placed, is_wanted,
};
use crate::state::{Key, State};

/// The global services and those with replicas that mount a volume, each with whether it writes. No record lists them.
pub fn sharers<'a>(
    state: &'a State,
    volume: &'a Volume,
) -> impl Iterator<Item = (&'a Arc<Service>, bool)> {
    state
        .volume_candidates([volume.name.as_str()])
        .into_iter()
        .filter_map(|service| {
            let same = claim::shared(service)
                .into_iter()
                .filter(|it| it.name == volume.name);
            Some((service, same.map(|it| it.writes).max()?))
        })
}

/// The tasks that claim these volumes, including ended ones, with their claims, by the names of the volumes.
pub(crate) fn claimants<'a, I: IntoIterator<Item = &'a str>>(
    state: &State,
    names: I,
) -> BTreeMap<String, Vec<(Arc<Task>, Claim)>> {
    let (names, mut all) = (BTreeSet::from_iter(names), BTreeMap::<_, Vec<_>>::new());
    let services = state.volume_candidates(names.iter().copied()).into_iter();
    for service in services.filter(|service| claim::has_any(service)) {
        let tasks = state.tasks_of(service.id);
        for task in tasks.filter(|it| it.desired != TaskState::Remove) {
            for claim in claims(state, task)
                .into_iter()
                .filter(|claim| names.contains(claim.name.as_str()))
            {
                let same = all.entry(claim.name.clone()).or_default();
                same.push((task.clone(), claim));
            }
        }
    }
    all
}

/// The newest of these tasks that is on a node of the cluster, or has run there. One that runs counts as newer.
fn last<'a>(state: &State, tasks: impl Iterator<Item = &'a Arc<Task>>) -> Option<&'a Arc<Task>> {
    let has_node = |task: &Task| task.node.is_some_and(|it| state.get::<Node>(it).is_some());
    let has_run = |task: &Task| task.status.running.is_some();
    let tasks = tasks.filter(|it| has_node(it) && (has_run(it) || is_placed(it)));
    tasks.max_by_key(|it| (has_run(it), is_placed(it) && is_wanted(it), it.age()))
}

/// The last task of each slot that writes a volume.
pub(crate) fn last_writers<'a>(
    state: &State,
    tasks: &'a [(Arc<Task>, Claim)],
) -> Vec<&'a Arc<Task>> {
    let slots = tasks.chunk_by(|(a, _), (b, _)| (a.service, a.slot) == (b.service, b.slot));
    let writers = |slot: &'a [(Arc<Task>, Claim)]| {
        let writers = slot.iter().filter(|(_, claim)| claim.writes);
        last(state, writers.map(|(task, _)| task))
    };
    slots.filter_map(writers).collect()
}

pub(crate) fn create(draft: &mut Draft, name: &str, owner: Option<Id>, files: VolumeFiles) {
    let volume = Volume {
        id: draft.new_id(),
        meta: Meta::default(),
        name: name.to_owned(),
        owner,
        copy: draft.new_id(),
        files,
        services: Vec::new(),
        users: BTreeMap::new(),
        moving: None,
        failure: None,
        arrival: None,
        contender: None,
        superseded: Vec::new(),
        left_by: None,
        is_restored: false,
        backup: crate::object::BackupRecord::default(),
        returned: None,
    };
    draft.put(volume);
}

/// Makes the files that `owner` has the valid copy, whatever they are.
pub(crate) fn set_owner(draft: &mut Draft, volume: Id, owner: Option<Id>) {
    let copy = draft.new_id();
    draft.change(volume, |it: &mut Volume| {
        (it.owner, it.copy, it.files) = (owner, copy, VolumeFiles::Adopted);
        (it.failure, it.arrival, it.contender) = (None, None, None);
        it.returned = None;
        it.backup.end_wait();
    });
}

pub(crate) fn add_user(draft: &mut Draft, task: &Task, claim: &Claim) {
    let Some((volume, node)) = draft.named::<Volume>(&claim.name).zip(task.node) else {
        return;
    };
    if volume.owner.is_none_or(|it| it == node) && !volume.users.contains_key(&task.id) {
        let user = VolumeUser {
            node,
            writes: claim.writes,
            may_start: task.status.state >= TaskState::Starting,
        };
        let id = volume.id;
        draft.change(id, |it: &mut Volume| {
            it.users.insert(task.id, user);
        });
    }
}

/// Users that may still write: those of the task's service, of removed ones, and those that are giving the volume up.
pub(crate) fn predecessors<'a>(
    state: &'a State,
    volume: &'a Volume,
    task: &'a Task,
) -> impl Iterator<Item = &'a VolumeUser> {
    let precedes = move |other: &Arc<Task>| {
        let stays = |service: &Arc<Service>| {
            let claims = claim::of(service, &service.spec.task, other.slot);
            let mut slot = state.tasks_in(other.service, other.slot);
            let has_successor = slot.any(|it| it.id != other.id && is_wanted(it) && is_placed(it));
            is_wanted(other) && (claims.iter().any(|it| it.name == volume.name) || !has_successor)
                || other.node.is_some_and(|it| state.is_down(it))
        };
        other.id != task.id
            && (other.service == task.service || !state.get(other.service).is_some_and(stays))
    };
    let users = volume.users.iter();
    let users = users.filter(|(_, it)| it.writes && it.may_start);
    users.filter_map(move |(id, it)| state.get(*id).is_some_and(precedes).then_some(it))
}

/// The node that has the data of a task.
#[derive(Debug)]
pub(crate) struct Home {
    pub(crate) node: Id,
    /// Whether the node is the recorded owner. It then takes the task even if it is drained or paused.
    pub(crate) is_owner: bool,
    /// For a task that waits.
    pub(crate) text: String,
}

/// The node on which a task with these claims has to run, if any; the error is the reason to wait.
pub(crate) fn home(state: &State, task: &Task, claims: &[Claim]) -> Result<Option<Home>, String> {
    let mut homes = Vec::new();
    for claim in claims {
        homes.extend(home_of(state, task, claim)?);
    }
    if homes.iter().any(|it| it.node != homes[0].node) {
        let remedy = if homes.iter().any(|it| state.is_down(it.node)) {
            "recover"
        } else {
            "move"
        };
        let texts: Vec<_> = homes.into_iter().map(|it| it.text).collect();
        return Err(format!(
            "{}: see `netctl volume {remedy}`",
            texts.join("; ")
        ));
    }
    Ok(homes.into_iter().min_by_key(|it| it.is_owner))
}

fn home_of(state: &State, task: &Task, claim: &Claim) -> Result<Option<Home>, String> {
    let name = &claim.name;
    let home = |node, is_owner| Home {
        node,
        is_owner,
        text: format!("volume data is on {} ({name})", state.node_name(node)),
    };
    let Some(volume) = state.named::<Volume>(name) else {
        let last = last_in_slot(state, task, claim);
        return Ok(last.and_then(|it| it.node).map(|it| home(it, false)));
    };
    let Some(owner) = volume.owner else {
        let mut nodes = predecessors(state, volume, task).map(|it| it.node);
        return match nodes.find(|it| claim.writes && state.is_down(*it)) {
            Some(node) => Err(format!(
                "volume {name} may still be written on {}: the node is down, and its task may still run; if that node is off, run `netctl volume recover {name}`",
                state.node_name(node)
            )),
            None => Ok(None),
        };
    };
    if let Some(other) = volume.contender.filter(|_| state.is_down(owner)) {
        let [owner, other] = [owner, other.node].map(|it| state.node_name(it));
        return Err(format!(
            "volume data is on {owner} ({name}), which is down, and {other} has a copy that may be older or newer; start {owner}, or if the node is lost, see `netctl volume recover --help`"
        ));
    }
    if let Some(reason) = returns::reason_to_wait(state, volume) {
        return Err(reason);
    }
    match &volume.moving {
        _ if state.get::<Node>(owner).is_none() => Err(format!(
            "volume data is on a removed node ({name}): see `netctl volume recover --help`"
        )),
        Some(it) if it.state >= MoveState::Stopping => Err(format!(
            "volume data is moving to {} ({name})",
            state.node_name(it.to)
        )),
        None | Some(_) => Ok(Some(home(owner, true))),
    }
}

/// The last writer of a directory in a task's slot.
fn last_in_slot<'a>(state: &'a State, task: &Task, claim: &Claim) -> Option<&'a Arc<Task>> {
    let slot = state.tasks_in(task.service, task.slot);
    let same = slot.filter(|it| claims(state, it).contains(claim));
    last(state, same).filter(|_| claim.writes && !claim.is_device)
}

/// Whether only this task tells where a volume's data is: there is no record.
pub(crate) fn is_only_trace(state: &State, task: &Task) -> bool {
    let is_trace = |claim: &Claim| {
        state.named::<Volume>(&claim.name).is_none()
            && last_in_slot(state, task, claim).is_some_and(|it| it.id == task.id)
    };
    claims(state, task).iter().any(is_trace)
}

/// The nodes of tasks that already read a new volume: its writer has to see the same files.
pub(crate) fn readers(state: &State, claims: &[Claim]) -> Vec<Id> {
    let claimants = claimants(state, claims.iter().map(|claim| claim.name.as_str()));
    let new = claims.iter().filter(|it| it.writes && !it.is_device);
    let others = new.filter_map(|it| claimants.get(&it.name)).flatten();
    let readers = others.filter(|(it, claim)| !claim.writes && is_placed(it) && is_wanted(it));
    readers.filter_map(|(it, _)| it.node).collect()
}

/// Makes a task that has just been assigned a user of its volumes, and its node the owner of new ones.
pub(crate) fn take(draft: &mut Draft, task: Id, claims: &[Claim]) {
    let Some(task) = draft.get::<Task>(task).cloned() else {
        return;
    };
    for claim in claims {
        if claim.writes && draft.named::<Volume>(&claim.name).is_none() {
            let claimants = claimants(draft, [claim.name.as_str()])
                .remove(&claim.name)
                .unwrap_or_default();
            let writers = last_writers(draft, &claimants);
            if claim.is_device || writers.iter().all(|it| it.node == task.node) {
                let owner = task.node.filter(|_| !claim.is_device);
                create(draft, &claim.name, owner, VolumeFiles::New);
            }
            for (other, claim) in claimants.iter().filter(|(it, _)| is_placed(it)) {
                add_user(draft, other, claim);
            }
        }
        add_user(draft, &task, claim);
    }
}

impl State {
    /// The volumes of which a task is a user.
    pub fn volumes_of(&self, task: Id) -> impl Iterator<Item = &Arc<Volume>> {
        let all = self.candidates::<Volume>(Key::User(task));
        all.filter(move |it| it.users.contains_key(&task))
    }

    /// Whether a task uses a volume that has an owner.
    pub(crate) fn is_pinned(&self, task: Id) -> bool {
        self.volumes_of(task).any(|it| it.owner.is_some())
    }

    pub(crate) fn volume_owner(&self, name: &str) -> Option<Id> {
        self.named::<Volume>(name)?.owner
    }

    /// The service with the name in a spec, as it would be with that spec.
    pub(crate) fn service_with(&self, spec: &ServiceSpec) -> Service {
        let spec = spec.clone();
        match self.named::<Service>(spec.name.as_str()) {
            Some(now) => Service {
                spec,
                ..Service::clone(now)
            },
            None => Service::new(Id::new(0), spec),
        }
    }

    /// The host name of a node, for messages.
    #[must_use]
    pub fn node_name(&self, node: Id) -> String {
        let known = self.get::<Node>(node);
        known.map_or_else(|| node.to_string(), |it| it.description.hostname.clone())
    }

    /// The node with a host name. One that is up comes before an earlier record of the machine.
    #[must_use]
    pub fn node_named(&self, host: &str) -> Option<Id> {
        self.nodes_named(host)
            .min_by_key(|node| node.status.state == NodeState::Down)
            .map(|node| node.id)
    }

    /// Whether a node is down or removed.
    #[must_use]
    pub fn is_down(&self, node: Id) -> bool {
        let node = self.get::<Node>(node);
        node.is_none_or(|it| it.status.state == NodeState::Down)
    }
}
