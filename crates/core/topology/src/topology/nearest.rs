//! The backends that are nearest to a node.

use model::PublishMode;
use model::{BackendId, BackendState, EndpointName, NodeName, ServiceName};

use super::{Frontend, FrontendKind, Topology, naming};

impl Topology {
    /// The backends to which a node sends the new connections of a service's frontend, among which the ready ones
    /// come first.
    #[must_use]
    pub fn nearest(
        &self,
        service: &ServiceName,
        frontend: &Frontend,
        node: &NodeName,
    ) -> Vec<BackendId> {
        let all = || frontend.backends.iter().copied();
        let on = |is_near: &dyn Fn(&NodeName) -> bool| -> Vec<_> {
            let home = |id: &BackendId| self.node_of(&self.backends[id].endpoint);
            all().filter(|id| home(id).is_some_and(is_near)).collect()
        };
        let own = || on(&|it| it == node);
        let is_ready = |id: &BackendId| {
            let backend = &self.backends[id];
            backend.weight > 0 && backend.state == BackendState::Ready
        };
        if matches!(frontend.kind, FrontendKind::Published(_))
            && frontend.scope.mode == PublishMode::Host
        {
            // The service's number goes on answering when the task that had it is gone.
            let holders = Vec::from_iter(
                own()
                    .into_iter()
                    .filter(|it| !self.has_own_ports(&self.backends[it].endpoint)),
            );
            return if holders.iter().any(is_ready) {
                holders
            } else {
                own()
            };
        }
        let (prefer, zones) = (self.steering.prefer(service), &self.steering.zones);
        let zone = zones.get(node).filter(|_| prefer.zone);
        let in_zone = zone.map(|zone| on(&|it| zones.get(it) == Some(zone)));
        let mut tiers = prefer.node.then(own).into_iter().chain(in_zone);
        let nearest = tiers.find(|tier| tier.iter().any(is_ready));
        nearest.unwrap_or_else(|| all().collect())
    }

    /// Whether an endpoint's task has other numbers for its ports in host mode than its service.
    fn has_own_ports(&self, name: &EndpointName) -> bool {
        let Some(endpoint) = self.endpoints.get(name) else {
            return false;
        };
        let own = naming::first_endpoint(name, &endpoint.task)
            .filter(|_| self.task_of(endpoint).slot.is_some());
        own.and_then(|it| it.parse::<ServiceName>().ok())
            .is_some_and(|it| self.services.contains_key(&it))
    }
}
