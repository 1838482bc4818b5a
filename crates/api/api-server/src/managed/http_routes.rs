//! The HTTP routes of services, and the service that serves them.

use std::sync::Arc;

use api::{HttpRoute, HttpRoutes};
use control::certificates::covering;
use control::{Key, Service, State};
use model::route::{PROXY_SERVICE, Route};

use super::service::task_counts;
use super::timestamp;
use crate::ThisNode;
use crate::refusal::Refusal;

pub(crate) async fn list(agent: &ThisNode, service: Option<String>) -> Result<HttpRoutes, Refusal> {
    let state = agent.manager()?.latest().await?;
    let mut routes = Vec::new();
    for service in routed(&state, service.as_deref())? {
        let (ready, _) = task_counts(&state, &service);
        for route in service.spec.routes() {
            let row = HttpRoute {
                name: route.name(),
                service: service.spec.name.to_string(),
                port: route.port.get(),
                is_h2c: route.is_h2c,
                ready,
                expires: expiry(&state, &route),
            };
            routes.push((route, row));
        }
    }
    routes.sort_by(|one, other| one.0.cmp(&other.0));
    let mut warnings = Vec::new();
    if !routes.is_empty() && proxy_service(&state).is_none() {
        warnings
            .push("no proxy serves the routes: create it with `netctl proxy create`".to_owned());
    }
    let routes = routes.into_iter().map(|(_, row)| row).collect();
    Ok(HttpRoutes { routes, warnings })
}

/// The services with routes: all of them, or the one with this name if it has any.
pub(super) fn routed(state: &State, name: Option<&str>) -> Result<Vec<Arc<Service>>, Refusal> {
    let mut services = match name {
        Some(name) => vec![state.find::<Service>(name)?],
        None => state.candidates::<Service>(Key::Routed).cloned().collect(),
    };
    services.retain(|service| service.spec.labels.contains_key(api::ROUTES_LABEL));
    Ok(services)
}

pub(super) fn proxy_service(state: &State) -> Option<&Arc<Service>> {
    let named = state.named::<Service>(PROXY_SERVICE);
    named.filter(|service| service.spec.runs_proxy(&service.spec.task))
}

fn expiry(state: &State, route: &Route) -> Option<api::Timestamp> {
    let certificate = covering(state, &route.host).filter(|_| !route.is_plain)?;
    Some(timestamp(certificate.issued.as_ref()?.not_after))
}
