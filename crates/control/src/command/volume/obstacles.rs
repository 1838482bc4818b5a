//! Finds the waits of a spec's tasks that only a person can end.

use model::spec::ServiceSpec;

use super::VolumeRefusal;
use super::writers::has_tasks;
use crate::command::CommandError;
use crate::object::{Node, Service, Slot, Volume};
use crate::scheduler::{Room, meets};
use crate::state::State;
use crate::volumes::claim::{self, data_mounts};

/// The reasons for which tasks by this spec would wait until a person acts.
#[must_use]
pub fn obstacles(state: &State, spec: &ServiceSpec) -> Vec<String> {
    if spec.mode.tasks_at_a_time(0) == 0 {
        return Vec::new();
    }
    let (name, constraints) = (&spec.name, &spec.task.placement.constraints);
    let mut all = Vec::new();
    if !state.all::<Node>().any(|it| meets(it, constraints)) {
        all.push(format!("no node meets the constraints of {name}: see `netctl node ls` and `netctl node update --label-add`"));
    }
    if all.is_empty()
        && !state
            .all::<Node>()
            .any(|it| meets(it, constraints) && Room::of(it).has(&spec.task.resources))
    {
        all.push(format!(
            "no node is large enough for the reservations of {name}"
        ));
    }
    let service = state.service_with(spec);
    for device in
        data_mounts(&spec.task).filter(|it| !it.options.is_empty() && it.is_claimed(&service))
    {
        let volume = device
            .name_in(&service, Slot::Number(1))
            .unwrap_or_default();
        let owner = state
            .volume_owner(&volume)
            .and_then(|it| state.get::<Node>(it));
        if let Some(owner) = owner.filter(|it| !meets(it, constraints)) {
            let owner = &owner.description.hostname;
            all.push(format!(
                "volume {volume} is on a device of {owner}, which the constraints of {name} exclude"
            ));
        }
    }
    for volume in claim::first(&service)
        .iter()
        .filter_map(|it| state.named::<Volume>(&it.name))
        .filter(|it| it.owner.is_some())
    {
        let others = volume.services.iter().filter(|it| *it != name.as_str());
        let others: Vec<_> = others
            .filter_map(|it| state.named::<Service>(it))
            .filter(|it| has_tasks(&it.spec))
            .collect();
        let fits_all = |node: &Node| {
            meets(node, constraints)
                && others
                    .iter()
                    .all(|it| meets(node, &it.spec.task.placement.constraints))
        };
        if all.is_empty() && !state.all::<Node>().any(|it| fits_all(it)) {
            all.push(format!(
                "no node meets the constraints of {name} and of the other services with volume {}",
                volume.name
            ));
        }
    }
    let claims = claim::first(&service).into_iter();
    let owned: Vec<_> = claims
        .filter_map(|it| Some((state.volume_owner(&it.name)?, it.name)))
        .collect();
    if let Some((_, volume)) = owned
        .iter()
        .find(|(owner, _)| state.get::<Node>(*owner).is_none())
    {
        all.push(format!(
            "volume {volume} of {name} is on a removed node: see `netctl volume recover --help`"
        ));
    } else if owned.iter().any(|(owner, _)| *owner != owned[0].0) {
        let places: Vec<_> = owned
            .iter()
            .map(|(owner, volume)| format!("{volume} on {}", state.node_name(*owner)))
            .collect();
        all.push(format!(
            "the volumes of {name} are on different nodes ({}): see `netctl volume move`",
            places.join(", ")
        ));
    }
    all
}

/// Refuses an update after which a service with an owned volume would wait until a person acts.
///
/// # Errors
/// With the reasons.
pub fn check_obstacles(state: &State, spec: &ServiceSpec) -> Result<(), CommandError> {
    let before = state.named::<Service>(spec.name.as_str());
    let Some(before) = before.filter(|it| {
        claim::first(it)
            .iter()
            .any(|it| state.volume_owner(&it.name).is_some())
    }) else {
        return Ok(());
    };
    let (known, mut new) = (obstacles(state, &before.spec), obstacles(state, spec));
    new.retain(|it| !known.contains(it) && has_tasks(&before.spec));
    if new.is_empty() {
        Ok(())
    } else {
        Err(VolumeRefusal::Obstacles(new).into())
    }
}
