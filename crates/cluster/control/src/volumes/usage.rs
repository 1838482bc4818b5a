//! Which services name a volume, and which volumes they join.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::Id;
use model::spec::Mode;

use super::claim::{self, Claim, DataMount, data_mounts};
use super::unnamed;
use crate::object::{Node, Service, Slot, StackHistory, Volume};
use crate::state::{Key, State};

/// The services that keep data in volumes, or would at another scale or after a rollback.
#[derive(Debug)]
pub struct VolumeUsers<'a>(&'a State);

impl<'a> VolumeUsers<'a> {
    #[must_use]
    pub const fn of(state: &'a State) -> Self {
        Self(state)
    }

    /// The nodes of the tasks that have a volume with this name, if each node has its own: no service claims it.
    #[must_use]
    pub fn replica_nodes(state: &State, volume: &str) -> BTreeSet<Id> {
        let record = state.named::<Volume>(volume);
        if record.is_some_and(|it| !it.services.is_empty() || it.owner.is_none()) {
            return BTreeSet::new();
        }
        let services = state
            .volume_candidates([volume])
            .into_iter()
            .filter(|it| data_mounts(&it.spec.task).any(|it| it.name == volume));
        let tasks = services.flat_map(|it| state.tasks_of(it.id));
        tasks
            .filter(|it| it.is_wanted())
            .filter_map(|it| it.node)
            .collect()
    }

    /// The names of those that name a volume.
    #[must_use]
    pub fn naming(&self, volume: &str) -> Vec<String> {
        let names_it = |service: &&Arc<Service>| {
            let specs = [&service.spec]
                .into_iter()
                .chain(service.previous.as_deref());
            let mut mounts = specs.flat_map(|spec| claim::named_mounts(&spec.task));
            mounts.any(|mount| {
                if mount.name.contains("{{") {
                    may_name(&mount, service, volume)
                } else {
                    mount.name == volume
                }
            }) || unnamed::all(service).any(|name| name == volume)
        };
        // The replicas of a service without tasks may have left unnamed volumes, whose names begin with the service's.
        let stopped = volume
            .match_indices('_')
            .filter_map(|(end, _)| self.0.named::<Service>(&volume[..end]));
        let stopped = stopped.filter(|service| {
            service.spec.mode == (Mode::Replicated { replicas: 0 })
                && unnamed::may_have(service, volume)
        });
        let all = self
            .0
            .volume_candidates([volume])
            .into_iter()
            .filter(names_it)
            .chain(stopped);
        Vec::from_iter(BTreeSet::from_iter(all.map(|it| it.spec.name.to_string())))
    }
}

pub(crate) fn may_name(mount: &DataMount<'_>, service: &Service, volume: &str) -> bool {
    if !volume.starts_with(mount.name.split_once("{{").map_or("", |(it, _)| it)) {
        return false;
    }
    let Some(first) = mount.name_in(service, Slot::Number(1)) else {
        // It has the name of a node, which stays, or of a task, which never returns.
        let suffix = mount.name.rsplit_once("}}").map_or("", |(_, it)| it);
        let is_of_task = [".Task.ID", ".Task.Name"]
            .iter()
            .any(|it| mount.name.contains(it));
        return !is_of_task && volume.ends_with(suffix);
    };
    // The slot's number begins where the names differ, or a few digits earlier: `data-1` and `data-12`.
    let common = first
        .bytes()
        .zip(volume.bytes())
        .take_while(|(a, b)| a == b)
        .count();
    let starts = common.saturating_sub(1)..=common;
    let numbers = starts.flat_map(|start| {
        (1..=MAX_DIGITS).filter_map(move |length| volume.get(start..start + length)?.parse().ok())
    });
    first == volume
        || numbers.into_iter().any(|slot| {
            mount
                .name_in(service, Slot::Number(slot))
                .is_some_and(|it| it == volume)
        })
}

/// Length of the highest slot's number.
const MAX_DIGITS: usize = 7;

/// The names of the volumes that a service needs on one node, if there are several.
pub(crate) fn joined_by(service: &Service) -> Option<Vec<String>> {
    let local = claim::first(service).into_iter().filter(|it| !it.is_device);
    Some(local.map(|it| it.name).collect::<Vec<_>>()).filter(|it| it.len() > 1)
}

/// The owners of the volumes that some service, also one that a deploy has yet to create, joins with these.
pub(crate) fn neighbours(state: &State, claims: &[Claim]) -> Vec<Id> {
    let mut names = Vec::from_iter(claims.iter().map(|claim| claim.name.clone()));
    let mut next = 0;
    while let Some(name) = names.get(next).cloned() {
        let of_services = state
            .volume_candidates([name.as_str()])
            .into_iter()
            .filter_map(|service| joined_by(service));
        let of_stacks = state
            .candidates::<StackHistory>(Key::Volume(&name))
            .flat_map(|history| history.volume_groups.clone());
        for other in of_services
            .chain(of_stacks)
            .filter(|group| group.contains(&name))
            .flatten()
        {
            if !names.contains(&other) {
                names.push(other);
            }
        }
        next += 1;
    }
    let owners = names
        .iter()
        .filter_map(|it| state.named::<Volume>(it)?.owner);
    owners
        .filter(|it| state.get::<Node>(*it).is_some())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{World, with_volumes};

    #[test]
    fn a_service_names_the_volumes_of_all_slots_at_any_scale() {
        let mut world = World::with_nodes(1);
        let names = [
            "data",
            "s1-{{.Task.Slot}}1",
            "{{.Node.Hostname}}-logs",
            "t{{.Task.ID}}",
        ];
        world.put(Service::new(Id::new(9), with_volumes("db", 0, &names)));
        for name in ["data", "s1-11", "s1-21", "s1-111", "s1-1231", "n7-logs"] {
            assert_eq!(VolumeUsers::of(&world.state).naming(name), ["db"], "{name}");
        }
        for name in ["data2", "s1-1", "s1-12", "s2-11", "tabc", "data.old-00ff00"] {
            assert!(
                VolumeUsers::of(&world.state).naming(name).is_empty(),
                "{name}"
            );
        }
    }
}
