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
use crate::state::State;
use crate::time::Time;
use crate::volumes::claim::{self, claims};
use crate::volumes::{add_user, claimants, create, last_writers, predecessors};

/// Records volumes and their users.
#[derive(Debug, Default)]
pub(crate) struct Ownership {
    /// The services that had claims when all were last checked for volumes without a record. Changes of others cost no
    /// such check.
    claiming: Option<BTreeSet<Id>>,
    pauses: moves::Pauses,
    /// The end of a pause or a move, or the next attempt to move a volume off its owner.
    due: Option<Time>,
}

impl Ownership {
    /// The decisions before tasks are replaced and placed.
    pub(crate) fn decide(&mut self, draft: &mut Draft) {
        let has_claims = |id: &Id| {
            draft
                .get::<Service>(*id)
                .is_some_and(|it| claim::has_any(it))
        };
        let is_outdated = self.claiming.as_ref().is_none_or(|claiming| {
            let changed = draft.changed(Kind::Service);
            changed
                .iter()
                .any(|it| claiming.contains(it) || has_claims(it))
        });
        let is_new = |id| {
            draft
                .get::<Volume>(id)
                .is_some_and(|it| it.services.is_empty())
        };
        if is_outdated || draft.changed(Kind::Volume).into_iter().any(is_new) {
            adopt(draft);
            note_services(draft);
            let services = draft.all::<Service>().filter(|it| claim::has_any(it));
            self.claiming = Some(services.map(|it| it.id).collect());
        }
        for volume in all(draft) {
            crate::volumes::returns::decide(draft, &volume);
        }
        // Before the users that have failed to start are released.
        let arrival = arrivals::decide(draft);
        for volume in all(draft) {
            release(draft, &volume);
        }
        let pause = moves::decide(draft, &mut self.pauses);
        self.due = [arrival, pause, evacuation::decide(draft)]
            .into_iter()
            .flatten()
            .min();
    }

    pub(crate) const fn due(&self) -> Option<Time> {
        self.due
    }
}

fn all(state: &State) -> Vec<Arc<Volume>> {
    state.all::<Volume>().cloned().collect()
}

fn note_services(draft: &mut Draft) {
    let mut names = BTreeMap::<_, Vec<_>>::new();
    for service in draft.all::<Service>() {
        for claim in claim::of_all_slots(service) {
            names
                .entry(claim.name)
                .or_default()
                .push(service.spec.name.to_string());
        }
    }
    for volume in all(draft) {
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
fn adopt(draft: &mut Draft) {
    let claimants = claimants(draft);
    for volume in all(draft) {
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
    fence_removed_replicas(draft);
}

/// A replica that is being removed still writes, while the last one may be about to start.
fn fence_removed_replicas(draft: &mut Draft) {
    let services = draft.all::<Service>().filter(|it| claim::has_any(it));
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
    for volume in all(draft) {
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
