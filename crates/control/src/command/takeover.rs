//! Guards of a takeover, by the labels of its journal. That is the newest config with [`JOURNAL_LABEL`].

use model::Id;
use model::spec::{IN_SWARM_LABEL, JOURNAL_LABEL, MOVED_LABEL, ServiceSpec};

use super::CommandError;
use crate::object::Config;
use crate::state::State;

/// Refuses a twin of a service of the swarm: it would take its ports, without its data.
pub(super) fn check_name(state: &State, spec: &ServiceSpec) -> Result<(), CommandError> {
    let names = journal(state).and_then(|it| it.spec.labels.get(IN_SWARM_LABEL));
    if names.is_some_and(|it| it.split(',').any(|it| it == spec.name.as_str()))
        && !spec.labels.contains_key(MOVED_LABEL)
    {
        return Err(CommandError::InSwarm(spec.name.to_string()));
    }
    Ok(())
}

/// Refuses the removal of a journal that a stack needs for its return.
pub(super) fn check_removal(state: &State, config: Id) -> Result<(), CommandError> {
    if journal(state).is_some_and(|it| it.id == config && it.spec.labels[JOURNAL_LABEL] == "true") {
        return Err(CommandError::Journal);
    }
    Ok(())
}

fn journal(state: &State) -> Option<&Config> {
    let all = state
        .all::<Config>()
        .filter(|it| it.spec.labels.contains_key(JOURNAL_LABEL));
    all.max_by_key(|it| it.meta.version).map(AsRef::as_ref)
}
