//! Asks each dockerd of a takeover for the names, ports and volumes that it has got since the journal was written.

use std::collections::BTreeSet;
use std::time::Duration;

use control::{Node, State, Volume, command};
use migrate::LiveClaims;
use model::spec::{ServiceSpec, SwarmClaim};

use crate::ThisNode;
use crate::refusal::Refusal;

const TIMEOUT: Duration = Duration::from_secs(3);

/// The claims of the dockerds, if one of the specs may take any of them, and a warning if a dockerd does not answer.
pub(super) async fn observe(
    agent: &ThisNode,
    state: &State,
    specs: &[&ServiceSpec],
) -> (Vec<SwarmClaim>, Option<String>) {
    if !specs
        .iter()
        .any(|spec| command::may_add_claims(state, spec))
    {
        return (Vec::new(), None);
    }
    let mut live = ask(agent, state).await;
    live.used
        .extend(live.volumes.into_iter().map(SwarmClaim::Volume));
    let silent = live
        .silent
        .iter()
        .filter_map(|it| state.find::<Node>(it).ok());
    let silent = Vec::from_iter(silent.map(|it| state.node_name(it.id))).join(", ");
    (live.used, (!silent.is_empty()).then(|| format!("dockerd on {silent} does not answer, and may have got the same names, ports or volumes since the last `netctl migrate`")))
}

pub(crate) async fn unmoved_volumes(
    agent: &ThisNode,
    asked: &api::VolumeNames,
) -> Result<Vec<String>, Refusal> {
    let all = volumes(agent, &agent.manager()?.state()).await;
    Ok(all
        .into_iter()
        .filter(|it| asked.names.contains(it))
        .collect())
}

/// The volumes whose files are in dockerd, and that have not been imported.
pub(super) async fn volumes(agent: &ThisNode, state: &State) -> BTreeSet<String> {
    let mut names = BTreeSet::from_iter(ask(agent, state).await.volumes);
    for claim in state.swarm_claims() {
        if let SwarmClaim::Volume(name) = claim
            && state.named::<Volume>(&name).is_none()
        {
            names.insert(name);
        }
    }
    names
}

async fn ask(agent: &ThisNode, state: &State) -> LiveClaims {
    let Some(record) = state.takeover() else {
        return LiveClaims::default();
    };
    let mut live = migrate::live_claims(agent, &record.journal, TIMEOUT).await;
    live.volumes
        .retain(|it| state.named::<Volume>(it).is_none());
    live
}
