//! Finds the waits of a spec's tasks that only a person can end.

use std::sync::Arc;

use model::spec::{Availability, MAX_REPLICAS, ServiceSpec};

use super::writers::has_tasks;
use crate::constraint::meets;
use crate::object::{Node, Service, Slot, Task, TaskState, Volume};
use crate::scheduler::Room;
use crate::state::State;
use crate::volumes::claim::{self, Claim, DataMount, data_mounts};
use crate::volumes::ties;

/// The reasons for which tasks by this spec would wait until a person acts, or stay where its constraints exclude.
#[must_use]
pub fn obstacles(state: &State, spec: &ServiceSpec) -> Vec<String> {
    let slots = spec.mode.tasks_at_a_time(0).min(MAX_REPLICAS);
    if slots == 0 {
        let before = state
            .named::<Service>(spec.name.as_str())
            .filter(|_| spec.mode.is_global());
        let runs = before.is_some_and(|it| state.tasks_of(it.id).any(|it| it.is_wanted()));
        return Vec::from_iter(runs.then(|| of_nodes(state, spec)).flatten());
    }
    let mut service = state.service_with(spec);
    if let Some(obstacle) = of_ties(state, &service) {
        return vec![obstacle];
    }
    let pins = Vec::from_iter(ties::holding(&service.ties, spec).map(|(_, tie)| tie.constraint()));
    service.spec.task.placement.constraints.extend(pins);
    let spec = &service.spec;
    let claims = |slot| claim::of(&service, &spec.task, Slot::Number(slot));
    let mut slots = (1..=slots).map(claims).take_while(|it| !it.is_empty());
    let of_constraints = of_nodes(state, spec)
        .or_else(|| of_availability(state, &service))
        .or_else(|| {
            claims(1)
                .iter()
                .find_map(|it| of_owner(state, &service, it))
        });
    let of_places = slots.find_map(|it| of_places(state, spec, &it));
    of_constraints.into_iter().chain(of_places).collect()
}

fn of_nodes(state: &State, spec: &ServiceSpec) -> Option<String> {
    let (name, constraints) = (&spec.name, &spec.task.placement.constraints);
    let allowed = || state.all::<Node>().filter(|it| meets(it, constraints));
    if allowed().next().is_none() {
        return Some(format!(
            "no node meets the constraints of {name}: see `netctl node ls` and `netctl node update --label-add`"
        ));
    }
    let fits = allowed().any(|it| Room::of(it).has(&spec.task.resources));
    (!fits).then(|| format!("no node is large enough for the reservations of {name}; lower --reserve-cpu or --reserve-memory, or add a larger node"))
}

/// A task that runs, and would be stopped although no node takes its successor.
fn of_availability(state: &State, service: &Service) -> Option<String> {
    let (spec, constraints) = (&service.spec, &service.spec.task.placement.constraints);
    let claims = claim::first(service);
    let takes_task = |node: &Node| {
        let is_owner = claims
            .iter()
            .any(|it| state.volume_owner(&it.name) == Some(node.id));
        meets(node, constraints)
            && !state.is_down(node.id)
            && (is_owner || node.spec.availability == Availability::Active)
    };
    if state.all::<Node>().any(|it| takes_task(it)) {
        return None;
    }
    let is_stopped = |task: &Arc<Task>| {
        let node = task
            .node
            .and_then(|it| state.get::<Node>(it))
            .filter(|it| !state.is_down(it.id));
        let runs = task.is_wanted() && task.status.state == TaskState::Running;
        node.is_some_and(|it| {
            runs && (!meets(it, constraints) || task.spec.process != spec.task.process)
        })
    };
    let mut allowed = state.all::<Node>().filter(|it| meets(it, constraints));
    let is_closed = allowed
        .all(|it| it.spec.availability != Availability::Active && !state.is_down(it.id))
        && service.meta.version == 0;
    (is_closed || state.tasks_of(service.id).any(is_stopped)).then(|| {
        format!("all nodes that meet the constraints of {} are paused, drained or down: see `netctl node ls`", spec.name)
    })
}

/// A volume whose owner the constraints exclude, and that will not move.
fn of_owner(state: &State, service: &Service, claim: &Claim) -> Option<String> {
    let (name, constraints) = (&service.spec.name, &service.spec.task.placement.constraints);
    let record = state.named::<Volume>(&claim.name)?;
    let owner = state
        .get::<Node>(record.owner?)
        .filter(|it| !meets(it, constraints))?;
    let (volume, node) = (&claim.name, &owner.description.hostname);
    let is_device = |it: DataMount<'_>| {
        !it.options.is_empty() && it.name_in(service, Slot::Number(1)).as_ref() == Some(volume)
    };
    if data_mounts(&service.spec.task).any(is_device) {
        return Some(format!(
            "volume {volume} is on a device of {node}, which the constraints of {name} exclude"
        ));
    }
    let others = record.services.iter().filter(|it| *it != name.as_str());
    let others = others.filter_map(|it| state.named::<Service>(it));
    let others: Vec<_> = others.filter(|it| has_tasks(&it.spec)).collect();
    let fits_others = |node: &Node| {
        others
            .iter()
            .all(|it| meets(node, &it.spec.task.placement.constraints))
    };
    if !state
        .all::<Node>()
        .any(|it| meets(it, constraints) && fits_others(it))
    {
        return Some(format!(
            "no node meets the constraints of {name} and of the other services with volume {volume}"
        ));
    }
    // Only the constraints of a writer move a volume.
    (!claim::writes_any(service) && fits_others(owner)).then(|| {
        format!("volume {volume} is on {node}, which the constraints of {name} exclude: see `netctl volume move`")
    })
}

/// The volumes of one slot, if no node has them all.
fn of_places(state: &State, spec: &ServiceSpec, claims: &[Claim]) -> Option<String> {
    let name = &spec.name;
    let owned = claims
        .iter()
        .filter_map(|it| Some((state.volume_owner(&it.name)?, &it.name)));
    let owned: Vec<_> = owned.collect();
    if let Some((_, volume)) = owned
        .iter()
        .find(|(owner, _)| state.get::<Node>(*owner).is_none())
    {
        return Some(format!(
            "volume {volume} of {name} is on a removed node: see `netctl volume recover --help`"
        ));
    }
    owned
        .iter()
        .any(|(owner, _)| *owner != owned[0].0)
        .then(|| {
            let places = owned
                .iter()
                .map(|(owner, volume)| format!("{volume} on {}", state.node_name(*owner)));
            let places = Vec::from_iter(places).join(", ");
            format!(
                "the volumes of {name} are on different nodes ({places}): see `netctl volume move`"
            )
        })
}

/// The obstacles that an update from `state` to `after` adds, for a service with an owned volume or a tied directory.
pub(in crate::command) fn new_obstacles(
    state: &State,
    after: &State,
    spec: &ServiceSpec,
) -> Vec<String> {
    let has_data = |service: &Service| {
        let claims = claim::first(service);
        claims
            .iter()
            .any(|claim| state.volume_owner(&claim.name).is_some())
            || !service.holding_ties().is_empty()
    };
    let before = state.named::<Service>(spec.name.as_str());
    let Some(before) = before.filter(|before| has_tasks(&before.spec) && has_data(before)) else {
        return Vec::new();
    };
    let (known, mut new) = (obstacles(state, &before.spec), obstacles(after, spec));
    new.retain(|obstacle| !known.contains(obstacle));
    new
}

/// A directory on a node that has left the cluster.
fn of_ties(state: &State, service: &Service) -> Option<String> {
    let mut ties = service.holding_ties().into_iter();
    let tie = ties.find(|tie| state.all::<Node>().all(|node| !tie.is_on(node)))?;
    Some(format!(
        "service {} has its directory {} on {}, which is not in the cluster; to start on another node without these files, deploy or update with --force-data",
        service.spec.name, tie.source, tie.node
    ))
}
