//! The owners of HTTP routes. A host and a path belong to one service.

use std::sync::Arc;

use model::route::Route;
use model::spec::ServiceSpec;

use crate::object::Service;
use crate::state::{Key, State};

/// The routes of the spec that other services have, each with that service.
pub(crate) fn taken<'a>(
    state: &'a State,
    spec: &ServiceSpec,
) -> impl Iterator<Item = (Route, &'a Arc<Service>)> {
    spec.routes().into_iter().filter_map(move |route| {
        let is_owner =
            |other: &&Arc<Service>| other.spec.name != spec.name && has(&other.spec, &route);
        let key = Key::Route(&route.host, &route.path);
        let owner = state.candidates::<Service>(key).find(is_owner)?;
        Some((route, owner))
    })
}

/// Whether a spec has a route with the host and the path of this one.
pub(crate) fn has(spec: &ServiceSpec, route: &Route) -> bool {
    spec.routes().iter().any(|own| own.place() == route.place())
}

/// Whether the `new` spec lacks a route of the `old` one, or some of its clients.
pub(crate) fn are_narrowed(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    old.routing().is_some_and(|old| {
        let new = new.routing().unwrap_or_default();
        let stays = |route: &Route| new.all.iter().any(|kept| kept.name() == route.name());
        !old.all.iter().all(stays) || !new.from.covers(&old.from)
    })
}

/// Whether a published port leads to the port of a route, for some clients or on some addresses only.
pub(crate) fn has_restricted_port(spec: &ServiceSpec, route: &Route) -> bool {
    let ports = spec.endpoint.ports.iter();
    let mut ways = ports.filter(|port| port.target == route.port);
    ways.any(|port| !port.from.is_empty() || !port.addresses.is_empty())
}
