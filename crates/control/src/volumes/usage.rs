//! Which services name a volume, and which volumes they join.

use std::collections::{BTreeMap, BTreeSet};

use model::Id;
use model::spec::Mode;

use super::claim::{self, Claim, DataMount, data_mounts};
use super::unnamed;
use crate::object::{Node, Service, Slot, StackHistory, Volume};
use crate::state::State;

/// The services that keep data in volumes, or would at another scale or after a rollback.
#[derive(Debug, Default)]
pub struct VolumeUsers<'a> {
    by_name: BTreeMap<String, Vec<&'a Service>>,
    by_template: Vec<(DataMount<'a>, &'a Service)>,
    /// Services without tasks, whose replicas may have left unnamed volumes.
    stopped: Vec<&'a Service>,
}

impl<'a> VolumeUsers<'a> {
    #[must_use]
    pub fn of(state: &'a State) -> Self {
        let mut users = Self::default();
        for service in state.all::<Service>() {
            let specs = [&service.spec]
                .into_iter()
                .chain(service.previous.as_deref());
            let mounts = specs.flat_map(|it| claim::named_mounts(&it.task));
            if service.spec.mode == (Mode::Replicated { replicas: 0 }) {
                users.stopped.push(service);
            }
            let (templates, plain): (Vec<_>, Vec<_>) =
                mounts.partition(|it| it.name.contains("{{"));
            users
                .by_template
                .extend(templates.into_iter().map(|it| (it, &**service)));
            let names = plain.iter().map(|it| it.name.to_owned());
            for name in names.chain(unnamed::all(service)) {
                users.by_name.entry(name).or_default().push(service);
            }
        }
        users
    }

    /// The nodes of the tasks that have a volume with this name, if each node has its own: no service claims it.
    #[must_use]
    pub fn replica_nodes(state: &State, volume: &str) -> BTreeSet<Id> {
        let record = state.named::<Volume>(volume);
        if record.is_some_and(|it| !it.services.is_empty() || it.owner.is_none()) {
            return BTreeSet::new();
        }
        let services = state
            .all::<Service>()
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
        let templated = self
            .by_template
            .iter()
            .filter(|(it, service)| may_name(it, service, volume));
        let all = self
            .by_name
            .get(volume)
            .into_iter()
            .flatten()
            .chain(templated.map(|(_, it)| it))
            .chain(
                self.stopped
                    .iter()
                    .filter(|it| unnamed::may_have(it, volume)),
            );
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
    let of_stacks = state
        .all::<StackHistory>()
        .flat_map(|it| it.volume_groups.clone());
    let mut groups: Vec<_> = state
        .all::<Service>()
        .filter_map(|it| joined_by(it))
        .chain(of_stacks)
        .collect();
    let mut names: Vec<_> = claims.iter().map(|it| it.name.clone()).collect();
    while let Some(index) = groups
        .iter()
        .position(|group| group.iter().any(|it| names.contains(it)))
    {
        names.extend(groups.swap_remove(index));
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
