//! Guards of a takeover, by the labels of its journal. That is the newest config with [`JOURNAL_LABEL`].

use model::Id;
use model::spec::{IN_SWARM_LABEL, JOURNAL_LABEL, MOVED_LABEL, ServiceSpec};

use super::CommandError;
use crate::object::{Config, Service};
use crate::state::State;
use crate::volumes::claim::mounts;

/// Refuses a name, port or volume that is new to a service, and still dockerd's: it would take the clients, without the data. A
/// constraint with the ID of a node in the swarm would exclude nothing.
pub(super) fn check_claims(state: &State, id: Id, spec: &ServiceSpec) -> Result<(), CommandError> {
    let taken = journal(state).and_then(|it| it.spec.labels.get(IN_SWARM_LABEL));
    let Some(taken) = taken.filter(|_| spec.labels.get(MOVED_LABEL).is_none_or(|it| it == "true"))
    else {
        return Ok(());
    };
    let had = state
        .get::<Service>(id)
        .map(|it| claims(state, &it.spec))
        .unwrap_or_default();
    let mut new = claims(state, spec)
        .into_iter()
        .filter(|it| !had.contains(it));
    let clash = new.find(|claim| taken.split(',').any(|it| it == claim));
    clash.map_or(Ok(()), |it| {
        Err(match it.strip_prefix("node ") {
            Some(id) => CommandError::SwarmNode(id.to_owned()),
            None => CommandError::InSwarm(it),
        })
    })
}

/// Whether a spec is a step of a move, and no release to roll back to.
pub(super) fn is_step(spec: &ServiceSpec) -> bool {
    spec.labels.get(MOVED_LABEL).is_some_and(|it| it == "false")
}

/// Refuses the removal of a journal that a stack needs for its return.
pub(super) fn check_removal(state: &State, config: Id) -> Result<(), CommandError> {
    if journal(state).is_some_and(|it| it.id == config && it.spec.labels[JOURNAL_LABEL] == "true") {
        return Err(CommandError::Journal);
    }
    Ok(())
}

fn claims(state: &State, spec: &ServiceSpec) -> Vec<String> {
    let ports = spec
        .endpoint
        .ports
        .iter()
        .filter_map(|it| Some(format!("port {}/{}", it.published?, it.protocol)));
    let volumes = mounts(&spec.task)
        .filter_map(|it| it.volume_name())
        .filter(|it| state.volume_owner(it).is_none());
    let nodes = spec.task.placement.constraints.iter().filter_map(|it| {
        let text = it.to_string();
        Some(format!(
            "node {}",
            text.strip_prefix("node.id")?
                .trim_start_matches([' ', '!', '='])
        ))
    });
    let all = [format!("service {}", spec.name)]
        .into_iter()
        .chain(ports)
        .chain(nodes);
    all.chain(volumes.map(|it| format!("volume {it}")))
        .collect()
}

fn journal(state: &State) -> Option<&Config> {
    let all = state
        .all::<Config>()
        .filter(|it| it.spec.labels.contains_key(JOURNAL_LABEL));
    all.max_by_key(|it| it.meta.version).map(AsRef::as_ref)
}
