//! Writes the record of a takeover, and keeps services from taking what the swarm still has.

use std::collections::BTreeSet;

use model::spec::{MOVED_LABEL, Returned, ServiceSpec, SwarmClaim, TakeoverRecord};

use super::{CommandError, VolumeRefusal};
use crate::draft::Draft;
use crate::object::{Meta, Network, Node, Service, Takeover, TaskState, Volume};
use crate::state::State;
use crate::volumes::claim::{mounts, named_mounts};
use crate::volumes::usage::may_name;

/// Replaces the record. Returns `false`, and changes nothing, unless the new one has the next number.
///
/// # Errors
/// When a move would begin for a name that a service has.
pub fn write_takeover(draft: &mut Draft, mut record: TakeoverRecord) -> Result<bool, CommandError> {
    let before = draft.takeover().cloned().unwrap_or_default();
    if record.number != before.number + 1 {
        return Ok(false);
    }
    for (name, moved) in &mut record.services {
        let earlier = before.services.get(name).cloned().unwrap_or_default();
        let service = draft.named::<Service>(name).map(|service| service.id);
        match (earlier.is_moving, moved.is_moving, service) {
            (false, true, Some(_)) => return Err(CommandError::NotFromSwarm(name.clone())),
            // A rollback must not lead to one of the steps.
            (true, false, Some(id)) => {
                draft.change(id, |service: &mut Service| service.previous = None)
            }
            // An operator may have ended either since netctl has read the record.
            (false, false, _) => {
                moved.nodes.retain(|node| earlier.nodes.contains(node));
                moved.follows_tag &= earlier.follows_tag;
            }
            (true, true, _) | (_, _, None) => {}
        }
    }
    store(draft, record);
    Ok(true)
}

fn store(draft: &mut Draft, record: TakeoverRecord) {
    let known = draft
        .all::<Takeover>()
        .next()
        .map(|takeover| (takeover.id, takeover.meta));
    let (id, meta) = known.unwrap_or_else(|| (draft.new_id(), Meta::default()));
    draft.put(Takeover { id, meta, record });
}

/// Removes the record.
pub fn forget_takeover(draft: &mut Draft) {
    for id in Vec::from_iter(draft.all::<Takeover>().map(|takeover| takeover.id)) {
        draft.remove::<Takeover>(id);
    }
}

/// Checks that an operator's service would take no clients from dockerd, and start beside none of its data: neither what the record
/// has, nor the `live` claims. A volume that netd owns has been imported.
pub(super) fn check_claims(
    state: &State,
    spec: &ServiceSpec,
    live: &[SwarmClaim],
) -> Result<(), CommandError> {
    let Some(record) = state.takeover() else {
        return Ok(());
    };
    let name = spec.name.as_str();
    // The next step, or an undo, would drop the change. A deploy would also take the ports from the swarm's tasks.
    if record
        .services
        .get(name)
        .is_some_and(|moved| moved.is_moving)
        || record.leaving.contains(name) && state.named::<Service>(name).is_some()
    {
        return Err(CommandError::HalfMoved(name.to_owned()));
    }
    let returning = BTreeSet::from_iter(record.returning.iter().cloned().map(SwarmClaim::Volume));
    if let Some(volume) = new_claim(state, spec, &returning) {
        return Err(CommandError::Returning(volume.to_string()));
    }
    if !may_add_claims(state, spec) {
        return Ok(());
    }
    let mut taken = record.claims.clone();
    taken.retain(
        |claim| !matches!(claim, SwarmClaim::Volume(name) if state.volume_owner(name).is_some()),
    );
    taken.extend(live.iter().cloned());
    match new_claim(state, spec, &taken) {
        None => Ok(()),
        Some(SwarmClaim::Node(id)) => Err(CommandError::SwarmNode(id.clone())),
        Some(other) => Err(CommandError::InSwarm(other.to_string())),
    }
}

/// Whether a spec has a new name, or other ports, networks, mounts or constraints, and no label exempts it.
#[must_use]
pub fn may_add_claims(state: &State, spec: &ServiceSpec) -> bool {
    let now = state
        .named::<Service>(spec.name.as_str())
        .map(|it| &it.spec);
    spec.labels
        .get(MOVED_LABEL)
        .is_none_or(|value| value != "no")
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
    all: &'a BTreeSet<SwarmClaim>,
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

/// Refuses a new `spec`, or a `changed` node, that leaves a running service none of the nodes to which it is pinned.
pub(super) fn check_pin(
    state: &State,
    spec: &ServiceSpec,
    changed: Option<&Node>,
) -> Result<(), CommandError> {
    let pin = state.pin(spec).filter(|_| spec.mode.tasks_at_a_time(1) > 0);
    let Some((pin, now)) = pin.zip(state.named::<Service>(spec.name.as_str())) else {
        return Ok(());
    };
    let nodes = || state.all::<Node>().map(AsRef::as_ref);
    let next = nodes().map(|node| changed.filter(|next| next.id == node.id).unwrap_or(node));
    if state
        .tasks_of(now.id)
        .any(|task| task.status.state == TaskState::Running)
        && pin.leaves_any(nodes(), &now.spec)
        && !pin.leaves_any(next, spec)
    {
        return Err(VolumeRefusal::Stranded {
            service: spec.name.to_string(),
            pin: pin.names(),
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
    let Some(mut record) = draft.takeover().cloned() else {
        return;
    };
    record
        .services
        .retain(|name, _| !returned.services.contains(name));
    record
        .claims
        .extend(returned.services.into_iter().map(SwarmClaim::Service));
    record
        .claims
        .extend(returned.volumes.into_iter().map(SwarmClaim::Volume));
    (record.leaving, record.returning, record.journal) = ([].into(), [].into(), returned.journal);
    store(draft, record);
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
