//! Checks of a network policy that need the state of the cluster.

use formats::Format;
use model::policy::Destination;
use model::spec::policy::{FROM, Policy};
use model::spec::{NetworkSpec, ServiceSpec};

use super::CommandError;
use crate::object::{Network, Service};
use crate::state::{Refusal, State};

/// The first format whose nodes all enforce policies.
const POLICY_SINCE: Format = Format::new(8);

pub(super) fn check_service(state: &State, spec: &ServiceSpec) -> Result<(), CommandError> {
    let policy = Policy::of_service(spec).unwrap_or_default();
    check_format(state, policy.is_some())?;
    for rule in policy.to.into_iter().flatten() {
        let Destination::Prefix(prefix) = rule.peer else {
            continue;
        };
        let has_it = |network: &&std::sync::Arc<Network>| {
            let mut subnets = network.subnets.iter();
            subnets.any(|it| it.contains(prefix.network()) && it.prefix() <= prefix.prefix())
        };
        if let Some(network) = state.all::<Network>().find(has_it) {
            let (rule, network) = (rule.text, network.spec.name.to_string());
            return Err(CommandError::OverlayPrefix { rule, network });
        }
    }
    Ok(())
}

pub(super) fn check_network(state: &State, spec: &NetworkSpec) -> Result<(), CommandError> {
    check_format(state, matches!(Policy::of_network(spec), Ok(Some(_))))
}

fn check_format(state: &State, has_policy: bool) -> Result<(), CommandError> {
    if has_policy && state.format() < POLICY_SINCE {
        let what = "network policy".to_owned();
        return Err(Refusal::Format { what }.into());
    }
    Ok(())
}

/// A warning for each rule of a service that names no service of the cluster, and none of those that are `coming`.
pub(super) fn warnings(state: &State, spec: &ServiceSpec, coming: &[ServiceSpec]) -> Vec<String> {
    let mut rules = Policy::of_service(spec)
        .ok()
        .and_then(|it| it.from)
        .unwrap_or_default();
    rules.retain(|it| !it.peer.is_any() && !it.peer.are_containers());
    rules.retain(|rule| {
        let mut all = state.all::<Service>().map(|it| &it.spec).chain(coming);
        !all.any(|it| rule.peer.matches(&it.name.as_str().to_ascii_lowercase()))
    });
    let warnings = rules.into_iter().map(|rule| {
        format!(
            "rule `{}` in {FROM} of {} names no service yet; from a stack, one outside of stacks is service:NAME",
            rule.text, spec.name
        )
    });
    warnings.collect()
}
