//! Guards of a takeover, by the labels of its journal. That is the newest config with [`JOURNAL_LABEL`].

use model::Id;
use model::spec::{IN_SWARM_LABEL, JOURNAL_LABEL, MOVED_LABEL, ServiceSpec, SwarmClaim};

use super::CommandError;
use crate::object::{Config, Service};
use crate::state::State;
use crate::volumes::claim::mounts;

/// Refuses a name, port or volume that is new to a service, and dockerd's by the journal.
pub(super) fn check_claims(state: &State, spec: &ServiceSpec) -> Result<(), CommandError> {
    let new = new_swarm_claims(state, spec).into_iter();
    let mut taken = new.filter(|claim| {
        let all = takeover_journal(state).and_then(|it| it.spec.labels.get(IN_SWARM_LABEL));
        all.is_some_and(|all| all.split(',').any(|it| it == claim.to_string()))
    });
    taken.next().map_or(Ok(()), |it| Err(it.into()))
}

/// The claims that a spec adds to its service. The steps of a move have none.
#[must_use]
pub fn new_swarm_claims(state: &State, spec: &ServiceSpec) -> Vec<SwarmClaim> {
    if spec.labels.get(MOVED_LABEL).is_some_and(|it| it != "true") {
        return Vec::new();
    }
    let now = state.named::<Service>(spec.name.as_str());
    let (had, mut all) = (
        now.map(|it| claims(state, &it.spec)).unwrap_or_default(),
        claims(state, spec),
    );
    all.retain(|it| !had.contains(it));
    all
}

impl From<SwarmClaim> for CommandError {
    fn from(claim: SwarmClaim) -> Self {
        if let SwarmClaim::Node(id) = claim {
            Self::SwarmNode(id)
        } else {
            Self::InSwarm(claim.to_string())
        }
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

fn claims(state: &State, spec: &ServiceSpec) -> Vec<SwarmClaim> {
    let ports = spec.endpoint.ports.iter().filter_map(|it| {
        Some(SwarmClaim::Port(
            it.published?.get().into(),
            it.protocol.to_string(),
        ))
    });
    let volumes = mounts(&spec.task)
        .filter_map(|it| it.volume_name())
        .filter(|it| state.volume_owner(it).is_none());
    let constraints = spec.task.placement.constraints.iter();
    let nodes = constraints
        .filter(|it| it.key.eq_ignore_ascii_case("node.id"))
        .map(|it| SwarmClaim::Node(it.value.clone()));
    let all = [SwarmClaim::Service(spec.name.to_string())]
        .into_iter()
        .chain(ports)
        .chain(nodes);
    all.chain(volumes.map(|it| SwarmClaim::Volume(it.to_owned())))
        .collect()
}

/// The newest record of a takeover.
#[must_use]
pub fn takeover_journal(state: &State) -> Option<&Config> {
    let all = state
        .all::<Config>()
        .filter(|it| it.spec.labels.contains_key(JOURNAL_LABEL));
    all.max_by_key(|it| it.meta.version).map(AsRef::as_ref)
}
