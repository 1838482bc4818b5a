//! The label with the HTTP routes of a service.

use super::{BadService, ServiceSpec};
use crate::route::{PROXY_COMMAND, PROXY_SERVICE, Route, Routes};
use crate::spec::TaskSpec;

impl ServiceSpec {
    /// The label of [`Self::routes`].
    pub const HTTP: &str = "netd.http";

    /// Whether it has the label [`Self::HTTP`].
    #[must_use]
    pub fn has_routes(&self) -> bool {
        self.labels.contains_key(Self::HTTP)
    }

    /// Its routes; none without the label.
    #[must_use]
    pub fn routes(&self) -> Vec<Route> {
        let routes = self.labels.get(Self::HTTP);
        routes.map_or_else(Vec::new, |label| {
            Route::parse_all(label).unwrap_or_default()
        })
    }

    /// Its routes with their settings, if it has any.
    #[must_use]
    pub fn routing(&self) -> Option<Routes> {
        let all = Some(self.routes()).filter(|all| !all.is_empty())?;
        let from = self
            .label(Self::PORTS_FROM)
            .and_then(|text| text.parse().ok());
        Some(Routes {
            all,
            from: from.unwrap_or_default(),
            has_affinity: self.endpoint.balancing.affinity.seconds() > 0,
        })
    }

    /// Whether its tasks have to be on the ingress network: for a port of the routing mesh, or for a route.
    #[must_use]
    pub fn needs_ingress(&self) -> bool {
        self.endpoint.needs_ingress() || self.has_routes()
    }

    /// Whether a task of this service with that spec is the cluster's proxy.
    #[must_use]
    pub fn runs_proxy(&self, task: &TaskSpec) -> bool {
        self.name.as_str() == PROXY_SERVICE
            && task.process.container.is_none()
            && task.process.command == [PROXY_COMMAND]
    }

    pub(super) fn check_routes(&self) -> Result<(), BadService> {
        let label = self.labels.get(Self::HTTP);
        label.map(|label| Route::parse_all(label)).transpose()?;
        if label.is_some() && self.task.lacks_own_network() {
            return Err(BadService::RouteWithoutNetwork);
        }
        Ok(())
    }
}

impl TaskSpec {
    /// Whether its tasks are in the network namespace of the host, or in that of another service.
    #[must_use]
    pub fn lacks_own_network(&self) -> bool {
        let container = self.process.container.as_ref();
        container.is_some_and(|container| container.host_access.has_host_network)
            || self.network_provider().is_some()
    }
}
