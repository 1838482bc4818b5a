//! Guards of a takeover, by the labels of its journal. That is the newest config with [`JOURNAL_LABEL`].

use model::Id;
use model::spec::{IN_SWARM_LABEL, JOURNAL_LABEL, MOVED_LABEL, ServiceSpec, SwarmClaim};

use super::CommandError;
use crate::object::{Config, Service};
use crate::state::State;
use crate::volumes::claim::{mounts, named_mounts};
use crate::volumes::usage::may_name;

/// As [`check_swarm_claims`], with those in the journal. A volume that netd owns has been imported.
pub(super) fn check_claims(state: &State, spec: &ServiceSpec) -> Result<(), CommandError> {
    if !may_add_claims(state, spec) {
        return Ok(());
    }
    let mut taken = recorded_claims(state);
    taken
        .retain(|it| !matches!(it, SwarmClaim::Volume(name) if state.volume_owner(name).is_some()));
    check_swarm_claims(state, spec, &taken)
}

pub(super) fn recorded_claims(state: &State) -> Vec<SwarmClaim> {
    let label = takeover_journal(state).and_then(|it| it.spec.labels.get(IN_SWARM_LABEL));
    label
        .into_iter()
        .flat_map(|it| SwarmClaim::read_all(it))
        .collect()
}

/// Whether a spec has a new name, or other ports, mounts or constraints. The steps of a move do not count.
#[must_use]
pub fn may_add_claims(state: &State, spec: &ServiceSpec) -> bool {
    let now = state
        .named::<Service>(spec.name.as_str())
        .map(|it| &it.spec);
    spec.labels.get(MOVED_LABEL).is_none_or(|it| it == "true")
        && now.is_none_or(|it| {
            it.endpoint != spec.endpoint
                || it.task.placement != spec.task.placement
                || mounts(&it.task).ne(mounts(&spec.task))
        })
}

/// Checks that a service would take no clients from dockerd, and start beside none of its data.
///
/// # Errors
/// When one of the `taken` is new to it.
pub fn check_swarm_claims(
    state: &State,
    spec: &ServiceSpec,
    taken: &[SwarmClaim],
) -> Result<(), CommandError> {
    let (now, next) = (
        state.named::<Service>(spec.name.as_str()),
        state.service_with(spec),
    );
    let clash = taken
        .iter()
        .find(|claim| has(&next, claim) && !now.is_some_and(|it| has(it, claim)));
    match clash {
        None => Ok(()),
        Some(SwarmClaim::Node(id)) => Err(CommandError::SwarmNode(id.clone())),
        Some(other) => Err(CommandError::InSwarm(other.to_string())),
    }
}

/// Whether a spec is a step of a move, and no release to roll back to.
pub(super) fn is_step(spec: &ServiceSpec) -> bool {
    spec.labels.get(MOVED_LABEL).is_some_and(|it| it == "false")
}

/// Refuses the removal of a journal that a stack needs for its return.
pub(super) fn check_removal(state: &State, config: Id) -> Result<(), CommandError> {
    if takeover_journal(state)
        .is_some_and(|it| it.id == config && it.spec.labels[JOURNAL_LABEL] == "true")
    {
        return Err(CommandError::Journal);
    }
    Ok(())
}

fn has(service: &Service, claim: &SwarmClaim) -> bool {
    let spec = &service.spec;
    match claim {
        SwarmClaim::Service(name) => spec.name.as_str() == name,
        SwarmClaim::Port(number, protocol) => spec.endpoint.ports.iter().any(|it| {
            it.published.map(|it| it.get().into()) == Some(*number)
                && it.protocol.to_string() == *protocol
        }),
        SwarmClaim::Volume(name) => named_mounts(&spec.task).any(|it| may_name(&it, service, name)),
        SwarmClaim::Node(id) => spec
            .task
            .placement
            .constraints
            .iter()
            .any(|it| it.key.eq_ignore_ascii_case("node.id") && it.value == *id),
    }
}

/// The newest record of a takeover.
#[must_use]
pub fn takeover_journal(state: &State) -> Option<&Config> {
    let all = state
        .all::<Config>()
        .filter(|it| it.spec.labels.contains_key(JOURNAL_LABEL));
    all.max_by_key(|it| it.meta.version).map(AsRef::as_ref)
}
