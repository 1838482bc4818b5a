//! The findings about HTTP routes. A route counts as a published port.

use model::route::{PROXY_SERVICE, Route};
use model::spec::ServiceSpec;
use model::spec::policy::{ANY, FROM};

use super::proposal::Proposal;
use crate::command::finding::{Code, Finding};
use crate::draft::Draft;
use crate::object::{Service, stack_of};
use crate::routes;
use crate::state::State;

/// Takes the routes of a spec from the other services of its stack, if the stack's `files` no longer give them those.
pub(super) fn hand_over(draft: &mut Draft, spec: &ServiceSpec, files: Option<&[ServiceSpec]>) {
    let taken =
        routes::taken(draft, spec).filter(|(route, owner)| yields(owner, route, spec, files));
    for (route, owner) in Vec::from_iter(taken.map(|(route, owner)| (route, owner.id))) {
        draft.change(owner, |owner: &mut Service| {
            let kept = owner
                .spec
                .routes()
                .into_iter()
                .filter(|own| own.place() != route.place());
            let (kept, labels) = (
                Vec::from_iter(kept.map(|own| own.to_string())),
                &mut owner.spec.labels,
            );
            labels.remove(ServiceSpec::HTTP);
            labels.extend(
                (!kept.is_empty()).then(|| (ServiceSpec::HTTP.to_owned(), kept.join(", "))),
            );
        });
    }
}

fn yields(
    owner: &Service,
    route: &Route,
    spec: &ServiceSpec,
    files: Option<&[ServiceSpec]>,
) -> bool {
    let stack = stack_of(&spec.labels);
    let keeps = |listed: &ServiceSpec| listed.name == owner.spec.name && routes::has(listed, route);
    stack.is_some()
        && stack_of(&owner.spec.labels) == stack
        && files.is_some_and(|files| !files.iter().any(keeps))
}

pub(super) fn taken(
    state: &State,
    spec: &ServiceSpec,
    files: Option<&[ServiceSpec]>,
) -> Option<Finding> {
    let (route, owner) =
        routes::taken(state, spec).find(|(route, owner)| !yields(owner, route, spec, files))?;
    let owner = &owner.spec.name;
    Some(Code::RouteTaken.with(format!(
        "service {owner} has the route {} already: give {} another host or path, or first remove the route from {owner}",
        route.name(),
        spec.name
    )))
}

/// Rule 5: a new way to a restricted server has to say who may use it.
pub(super) fn open(proposal: &Proposal) -> Option<Finding> {
    let (spec, label) = (&proposal.spec, ServiceSpec::PORTS_FROM);
    let present = proposal.present.as_ref().map(|present| &present.spec);
    // The refusal of the dropped label says it better.
    let has_list =
        spec.has_default_clients() || present.is_some_and(ServiceSpec::has_default_clients);
    if has_list || proposal.lifted.contains(&label) {
        return None;
    }
    let has_policy = spec.any_label(FROM).is_some();
    let had_policy = present.is_some_and(|present| present.any_label(FROM).is_some());
    let earlier = present.map(ServiceSpec::routes).unwrap_or_default();
    let is_new_way = |route: &Route| {
        let was_open = earlier.iter().any(|earlier| earlier.port == route.port);
        let is_restricted = routes::has_restricted_port(spec, route);
        has_policy && !(had_policy && was_open) || is_restricted && !was_open
    };
    let route = spec.routes().into_iter().find(is_new_way)?;
    let restriction = if has_policy {
        FROM
    } else {
        "the rule of a published port"
    };
    Some(Code::OpenPort.with(format!(
        "the route {} of {} would be open to all, since {restriction} does not cover routes: list its clients in the label {label}, or state {label}={ANY}",
        route.name(),
        spec.name
    )))
}

/// The warning for routes that nothing serves.
pub(super) fn without_proxy(state: &State, spec: &ServiceSpec) -> Option<String> {
    (spec.has_routes() && state.named::<Service>(PROXY_SERVICE).is_none()).then(|| {
        format!(
            "the routes of {} have no effect, since the cluster has no proxy: run `netctl proxy create`",
            spec.name
        )
    })
}
