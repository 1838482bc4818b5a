//! Guards of a takeover, by the labels of its journal. That is the newest config with [`JOURNAL_LABEL`].

use model::Id;
use model::spec::{
    Availability, IN_SWARM_LABEL, JOURNAL_LABEL, LEAVING_LABEL, MOVED_LABEL, RETURNING_LABEL,
    Returned, STEP_LABEL, ServiceSpec, SwarmClaim,
};

use super::{CommandError, VolumeRefusal};
use crate::constraint::meets;
use crate::draft::Draft;
use crate::object::{Network, Node, Service, TaskState, Volume};
use crate::state::State;
use crate::volumes::claim::{mounts, named_mounts};
use crate::volumes::usage::may_name;

/// Checks that a service would take no clients from dockerd, and start beside none of its data: neither what the journal has, nor
/// the `live` claims. A volume that netd owns has been imported.
pub(super) fn check_claims(
    state: &State,
    spec: &ServiceSpec,
    live: &[SwarmClaim],
) -> Result<(), CommandError> {
    // The next step, or an undo, would drop the change. A deploy would also take the ports from the swarm's tasks.
    let is_half_moved = |now: &Service| {
        let is_step = |last: &String| {
            spec.labels.contains_key(MOVED_LABEL) && spec.labels.get(STEP_LABEL) != Some(last)
        };
        !now.spec.labels.get(STEP_LABEL).is_none_or(is_step) || state.is_leaving(spec.name.as_str())
    };
    if state
        .named::<Service>(spec.name.as_str())
        .is_some_and(|it| is_half_moved(it))
    {
        return Err(CommandError::HalfMoved(spec.name.to_string()));
    }
    let returning = state.returning_volumes();
    let returning = Vec::from_iter(returning.map(|it| SwarmClaim::Volume(it.to_owned())));
    if spec.labels.get(MOVED_LABEL).is_none_or(|it| it != "false")
        && let Some(volume) = new_claim(state, spec, &returning)
    {
        return Err(CommandError::Returning(volume.to_string()));
    }
    if !may_add_claims(state, spec) {
        return Ok(());
    }
    let mut taken = state.swarm_claims();
    taken
        .retain(|it| !matches!(it, SwarmClaim::Volume(name) if state.volume_owner(name).is_some()));
    taken.extend_from_slice(live);
    match new_claim(state, spec, &taken) {
        None => Ok(()),
        Some(SwarmClaim::Node(id)) => Err(CommandError::SwarmNode(id.clone())),
        Some(other) => Err(CommandError::InSwarm(other.to_string())),
    }
}

/// Whether a spec has a new name, or other ports, networks, mounts or constraints. The steps of a move do not count.
#[must_use]
pub fn may_add_claims(state: &State, spec: &ServiceSpec) -> bool {
    let now = state
        .named::<Service>(spec.name.as_str())
        .map(|it| &it.spec);
    spec.labels.get(MOVED_LABEL).is_none_or(|it| it == "true")
        && now.is_none_or(|it| {
            it.endpoint != spec.endpoint
                || it.task.networks != spec.task.networks
                || it.task.placement != spec.task.placement
                || mounts(&it.task).ne(mounts(&spec.task))
        })
}

/// The first of `all` that a spec adds to its service.
fn new_claim<'a>(
    state: &State,
    spec: &ServiceSpec,
    all: &'a [SwarmClaim],
) -> Option<&'a SwarmClaim> {
    if all.is_empty() {
        return None;
    }
    let (now, next) = (
        state.named::<Service>(spec.name.as_str()),
        state.service_with(spec),
    );
    all.iter()
        .find(|claim| has(state, &next, claim) && !now.is_some_and(|it| has(state, it, claim)))
}

/// Refuses a new `spec`, or a `changed` node, that leaves a running service no node within the constraints of its takeover.
pub(super) fn check_pins(
    state: &State,
    spec: &ServiceSpec,
    changed: Option<&Node>,
) -> Result<(), CommandError> {
    let added = spec
        .labels
        .get(ServiceSpec::ADDED_CONSTRAINTS)
        .filter(|_| !spec.is_step_of_move() && spec.mode.tasks_at_a_time(1) > 0);
    let pin = added.into_iter().flat_map(|it| it.split(',')).find(|it| {
        it.parse()
            .is_ok_and(|it| spec.task.placement.constraints.contains(&it))
    });
    let Some((pin, now)) = pin.zip(state.named::<Service>(spec.name.as_str())) else {
        return Ok(());
    };
    let has_node = |spec: &ServiceSpec, changed: Option<&Node>| {
        let mut all = state
            .all::<Node>()
            .map(|it| changed.filter(|next| next.id == it.id).unwrap_or(it));
        all.any(|it| {
            it.is_present()
                && it.spec.availability != Availability::Drain
                && meets(it, &spec.task.placement.constraints)
        })
    };
    if state
        .tasks_of(now.id)
        .any(|it| it.status.state == TaskState::Running)
        && has_node(&now.spec, None)
        && !has_node(spec, changed)
    {
        return Err(VolumeRefusal::Stranded {
            service: spec.name.to_string(),
            pin: pin.to_owned(),
        }
        .into());
    }
    Ok(())
}

/// Takes the stacks that the swarm runs again out of a restored state.
pub fn forget_returned(draft: &mut Draft, returned: Returned) {
    for name in &returned.services {
        if let Some(service) = draft.named::<Service>(name).cloned() {
            super::service::remove(draft, &service);
        }
    }
    for name in &returned.volumes {
        if let Some(id) = draft.named::<Volume>(name).map(|it| it.id) {
            draft.remove::<Volume>(id);
        }
    }
    if let Some(mut journal) = draft.takeover_journal().cloned() {
        let mut claims = draft.swarm_claims();
        claims.extend(returned.services.into_iter().map(SwarmClaim::Service));
        claims.extend(returned.volumes.into_iter().map(SwarmClaim::Volume));
        let claims = Vec::from_iter(claims.iter().map(ToString::to_string));
        let labels = &mut journal.spec.labels;
        labels.insert(IN_SWARM_LABEL.to_owned(), claims.join(","));
        labels.remove(LEAVING_LABEL);
        labels.remove(RETURNING_LABEL);
        journal.spec.data = returned.journal;
        draft.put(journal);
    }
}

/// Refuses the removal of a journal that a stack needs for its return, or that keeps twins out.
pub(super) fn check_removal(state: &State, config: Id) -> Result<(), CommandError> {
    let journal = state.takeover_journal().filter(|it| it.id == config);
    if journal.is_some_and(|it| {
        it.spec.labels[JOURNAL_LABEL] == "true" || !state.swarm_claims().is_empty()
    }) {
        return Err(CommandError::Journal);
    }
    Ok(())
}

fn has(state: &State, service: &Service, claim: &SwarmClaim) -> bool {
    let spec = &service.spec;
    match claim {
        SwarmClaim::Service(name) => spec.name.as_str() == name,
        SwarmClaim::Port(number, protocol) => spec.endpoint.ports.iter().any(|it| {
            it.published.map(|it| it.get().into()) == Some(*number)
                && it.protocol.to_string() == *protocol
        }),
        SwarmClaim::Volume(name) => named_mounts(&spec.task).any(|it| may_name(&it, service, name)),
        SwarmClaim::Network(name) => state
            .named::<Network>(name)
            .is_some_and(|network| spec.task.networks.iter().any(|it| it.network == network.id)),
        SwarmClaim::Node(id) => spec
            .task
            .placement
            .constraints
            .iter()
            .any(|it| it.key.eq_ignore_ascii_case("node.id") && it.value == *id),
    }
}
