//! Asks nodes what managers need to know about some specs before they admit them.

use control::State;
use control::command::{Observed, Origin};
use model::spec::ServiceSpec;

use super::swarm_claims;
use super::volume::existing;
use crate::ThisNode;

#[derive(Debug)]
pub(super) struct Observation {
    pub(super) observed: Observed,
    pub(super) warnings: Vec<String>,
    /// A sentence for each volume whose options a service changes, which has no effect.
    pub(super) other_options: Vec<String>,
}

pub(super) async fn observe(
    agent: &ThisNode,
    state: &State,
    specs: &[&ServiceSpec],
    origin: Origin,
) -> Observation {
    let claiming = if origin == Origin::Takeover {
        &[]
    } else {
        specs
    };
    let (swarm_claims, silent) = swarm_claims::observe(agent, state, claiming).await;
    let existing = existing::find(agent, state, specs).await;
    let mut warnings = existing.warnings;
    warnings.extend(silent);
    let closed = specs
        .iter()
        .filter(|spec| !spec.endpoint.ports.is_empty() && state.ingress().is_none());
    warnings.extend(closed.map(|spec| {
        format!(
            "the ports of {} stay closed until there is an ingress network",
            spec.name
        )
    }));
    Observation {
        observed: Observed {
            copies: existing.copies,
            swarm_claims,
        },
        warnings,
        other_options: existing.other_options,
    }
}
