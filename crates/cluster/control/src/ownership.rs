//! Gives each volume one writer, and keeps its record true.
//!
//! A task is a user of its volumes until it is known to have ended, and its node starts it when its predecessors are no
//! users any more. No time-out ends a use: only the task's node does, or a command. [`moves`] changes the owner.

mod arrivals;
mod evacuation;
pub(crate) mod moves;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::Id;

use crate::draft::Draft;
use crate::object::{
    Kind, Service, Task, TaskState, Volume, VolumeFiles, VolumeUser, is_placed, is_wanted,
};
use crate::state::{Key, State};
use crate::time::Time;
use crate::volumes::claim::{self, claims};
use crate::volumes::{add_user, claimants, create, last_writers, predecessors};

/// Records volumes and their users.
#[derive(Debug, Default)]
pub(crate) struct Ownership {
    /// The volumes that each service has claimed, as far as decisions have seen. A changed or removed service no longer says so.
    claimed: BTreeMap<Id, BTreeSet<String>>,
    /// The volumes that have to leave their owners.
    leaving: BTreeSet<Id>,
    pauses: moves::Pauses,
    /// The end of a pause or a move, or the next attempt to move a volume off its owner.
    due: Option<Time>,
}

impl Ownership {
    /// The decisions before tasks are replaced and placed.
    pub(crate) fn decide(&mut self, draft: &mut Draft) {
        let mut names = self.note_claims(draft);
        let changed = draft
            .changed(Kind::Volume)
            .into_iter()
            .filter_map(|id| draft.get::<Volume>(id));
        names.extend(
            changed
                .filter(|volume| volume.services.is_empty())
                .map(|volume| volume.name.clone()),
        );
        if !names.is_empty() {
            adopt(draft, &names);
            note_services(draft, &names);
        }
        for volume in unsettled(draft) {
            crate::volumes::returns::decide(draft, &volume);
        }
        // Before the users that have failed to start are released.
        let arrival = arrivals::decide(draft);
        for volume in touched(draft) {
            release(draft, &volume);
        }
        let pause = moves::decide(draft, &mut self.pauses);
        self.leaving
            .extend(touched(draft).iter().map(|volume| volume.id));
        self.due = [arrival, pause, evacuation::decide(draft, &mut self.leaving)]
            .into_iter()
            .flatten()
            .min();
    }

    /// Returns the volumes that the changed services claim, or have claimed.
    fn note_claims(&mut self, draft: &Draft) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for id in draft.changed(Kind::Service) {
            let before = self.claimed.remove(&id);
            let now = draft
                .get::<Service>(id)
                .map(|service| claimed_by(draft, service))
                .unwrap_or_default();
            if before.is_some() || !now.is_empty() {
                let used = draft
                    .tasks_of(id)
                    .flat_map(|task| draft.volumes_of(task.id));
                names.extend(used.map(|volume| volume.name.clone()));
            }
            names.extend(before.into_iter().flatten().chain(now.iter().cloned()));
            self.claimed.extend((!now.is_empty()).then_some((id, now)));
        }
        // A new leader has no memory of services that were removed before its term.
        let changed = draft
            .changed(Kind::Volume)
            .into_iter()
            .filter_map(|id| draft.get::<Volume>(id));
        let is_noted = |volume: &Volume, name: &String| {
            let claimed = draft
                .named::<Service>(name)
                .and_then(|service| self.claimed.get(&service.id));
            claimed.is_some_and(|claimed| claimed.contains(&volume.name))
        };
        let outdated =
            changed.filter(|volume| !volume.services.iter().all(|name| is_noted(volume, name)));
        names.extend(outdated.map(|volume| volume.name.clone()));
        names
    }

    pub(crate) const fn due(&self) -> Option<Time> {
        self.due
    }
}

/// The volumes that a service claims in any slot, and that its tasks of earlier specs claim.
fn claimed_by(state: &State, service: &Service) -> BTreeSet<String> {
    if !claim::has_any(service) {
        return BTreeSet::new();
    }
    let earlier = state
        .tasks_of(service.id)
        .filter(|task| task.generation != service.generation);
    let of_tasks = earlier.flat_map(|task| claims(state, task));
    claim::of_all_slots(service)
        .into_iter()
        .chain(of_tasks)
        .map(|claim| claim.name)
        .collect()
}

/// The volumes that may be moving, arriving or returning, or have a user that waits.
fn unsettled(state: &State) -> Vec<Arc<Volume>> {
    state
        .candidates::<Volume>(Key::Unsettled)
        .cloned()
        .collect()
}

/// The volumes that have changed, or whose nodes, users or claimants have.
fn touched(draft: &Draft) -> Vec<Arc<Volume>> {
    #[cfg(test)]
    if crate::state::probe::is_whole() {
        return draft.all().cloned().collect();
    }
    if draft.tables.volumes.is_empty() {
        return Vec::new();
    }
    let (mut keys, mut names) = (
        Vec::from_iter(draft.changed(Kind::Node).into_iter().map(Key::Node)),
        BTreeSet::new(),
    );
    for id in draft.changed(Kind::Task) {
        keys.push(Key::User(id));
        let claims = draft
            .get::<Task>(id)
            .into_iter()
            .flat_map(|task| claims(draft, task));
        names.extend(claims.map(|claim| claim.name));
    }
    for service in draft
        .changed(Kind::Service)
        .into_iter()
        .filter_map(|id| draft.get::<Service>(id))
    {
        names.extend(claimed_by(draft, service));
    }
    let mut ids = BTreeSet::from_iter(draft.changed(Kind::Volume));
    ids.extend(
        draft
            .candidates_of::<Volume, _>(keys)
            .iter()
            .map(|volume| volume.id),
    );
    ids.extend(named(draft, &names).iter().map(|volume| volume.id));
    ids.into_iter()
        .filter_map(|id| draft.get(id))
        .cloned()
        .collect()
}

fn named(state: &State, names: &BTreeSet<String>) -> Vec<Arc<Volume>> {
    names
        .iter()
        .filter_map(|name| state.named(name))
        .cloned()
        .collect()
}

fn note_services(draft: &mut Draft, volumes: &BTreeSet<String>) {
    let mut names = BTreeMap::<_, Vec<_>>::new();
    for service in draft.volume_candidates(volumes.iter().map(String::as_str)) {
        for claim in claim::of_all_slots(service) {
            names
                .entry(claim.name)
                .or_default()
                .push(service.spec.name.to_string());
        }
    }
    for volume in named(draft, volumes) {
        let mut services = names.remove(&volume.name).unwrap_or_default();
        services.sort();
        if services != volume.services {
            draft.change(volume.id, |it: &mut Volume| {
                (it.services, it.is_restored) = (services, false)
            });
        }
    }
}

/// Records the volumes of tasks that were placed without a claim: before the upgrade, or as one of several replicas.
/// Services that write copies on different nodes get no record, and each stays where it is. A last replica or a
/// reader that is not on the recorded owner is replaced.
fn adopt(draft: &mut Draft, names: &BTreeSet<String>) {
    let claimants = claimants(draft, names.iter().map(String::as_str));
    for volume in named(draft, names) {
        let tasks = claimants.get(&volume.name).map_or(&[][..], Vec::as_slice);
        // A task that has become one of several replicas needs no fence.
        let is_free = |id: &Id| {
            let task = draft.get::<Task>(*id).filter(|it| is_wanted(it));
            task.is_some_and(|it| claims(draft, it).is_empty())
        };
        let mut users = volume.users.clone();
        users.retain(|id, _| !is_free(id));
        if volume.owner.is_none() && users.is_empty() && tasks.is_empty() {
            draft.remove::<Volume>(volume.id);
        } else if users != volume.users {
            draft.change(volume.id, |it: &mut Volume| it.users = users);
        }
    }
    for (name, tasks) in &claimants {
        let writers = last_writers(draft, tasks);
        let nodes: BTreeSet<_> = writers.iter().filter_map(|it| it.node).collect();
        let is_device = tasks.iter().any(|(_, claim)| claim.is_device);
        let only = nodes.first().copied().filter(|_| nodes.len() == 1);
        match draft.named::<Volume>(name).cloned() {
            None if is_device && !nodes.is_empty() => {
                create(draft, name, None, VolumeFiles::Adopted)
            }
            None if only.is_some() => create(draft, name, only, VolumeFiles::Adopted),
            Some(volume) => {
                let is_misplaced = |it: &&Arc<Task>| {
                    is_placed(it) && volume.owner.is_some_and(|owner| it.node != Some(owner))
                };
                let readers = tasks
                    .iter()
                    .filter(|(_, it)| !it.writes)
                    .map(|(task, _)| task);
                let misplaced: Vec<_> = writers
                    .into_iter()
                    .chain(readers)
                    .filter(is_misplaced)
                    .cloned()
                    .collect();
                moves::replace(draft, &misplaced);
            }
            None => {}
        }
        for (task, claim) in tasks.iter().filter(|(task, _)| is_placed(task)) {
            add_user(draft, task, claim);
        }
    }
    fence_removed_replicas(draft, names);
}

/// A replica that is being removed still writes, while the last one may be about to start.
fn fence_removed_replicas(draft: &mut Draft, names: &BTreeSet<String>) {
    let services = draft.volume_candidates(names.iter().map(String::as_str));
    let services = services
        .into_iter()
        .filter(|service| claim::has_any(service));
    let tasks = services.flat_map(|it| draft.tasks_of(it.id));
    for task in Vec::from_iter(
        tasks
            .filter(|it| it.desired == TaskState::Remove && is_placed(it))
            .cloned(),
    ) {
        for claim in claims(draft, &task).iter().filter(|it| !it.is_device) {
            add_user(draft, &task, claim);
        }
    }
}

/// Removes the users that have ended. A volume whose only task was rejected has no files, and is forgotten.
fn release(draft: &mut Draft, volume: &Volume) {
    let task = |id: &Id| draft.get::<Task>(*id);
    let has_ended = |id: &Id| task(id).is_none_or(|it| !is_placed(it));
    if !volume.users.keys().any(has_ended) {
        return;
    }
    let is_rejected = |id| task(id).is_some_and(|it| it.status.state == TaskState::Rejected);
    let is_new = volume.files == VolumeFiles::New && volume.moving.is_none();
    if is_new && volume.users.keys().all(is_rejected) {
        return draft.remove::<Volume>(volume.id);
    }
    let mut users = volume.users.clone();
    users.retain(|id, _| !has_ended(id));
    draft.change(volume.id, |it: &mut Volume| it.users = users);
}

/// Lets the users start whose predecessors have ended. It is the last decision.
pub(crate) fn grant(draft: &mut Draft) {
    for volume in unsettled(draft) {
        for (id, user) in volume.users.iter().filter(|(_, it)| !it.may_start) {
            let Some((now, task)) = draft.get::<Volume>(volume.id).zip(draft.get::<Task>(*id))
            else {
                continue;
            };
            let nodes: Vec<_> = predecessors(draft, now, task).map(|it| it.node).collect();
            if user.writes && now.owner.is_none() && nodes.iter().any(|it| draft.is_down(*it)) {
                // Its successor is pending, and says why.
                let task = task.clone();
                moves::replace(draft, &[task]);
            } else if !user.writes || nodes.is_empty() {
                let user = VolumeUser {
                    may_start: true,
                    ..*user
                };
                draft.change(volume.id, |it: &mut Volume| {
                    it.users.insert(*id, user);
                });
            }
        }
    }
}
