//! The backends that are nearest to a node.

use model::PublishMode;
use model::{BackendId, BackendState, NodeName, ServiceName};

use super::{Frontend, FrontendKind, Topology};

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
            let home = |id: &BackendId| &self.endpoints[&self.backends[id].endpoint].task.node;
            all().filter(|id| is_near(home(id))).collect()
        };
        let own = || on(&|it| it == node);
        if matches!(frontend.kind, FrontendKind::Published(_))
            && frontend.scope.mode == PublishMode::Host
        {
            return own();
        }
        let (prefer, zones) = (self.steering.prefer(service), &self.steering.zones);
        let zone = zones.get(node).filter(|_| prefer.zone);
        let in_zone = zone.map(|zone| on(&|it| zones.get(it) == Some(zone)));
        let is_ready = |id: &BackendId| {
            let backend = &self.backends[id];
            backend.weight > 0 && backend.state == BackendState::Ready
        };
        let mut tiers = prefer.node.then(own).into_iter().chain(in_zone);
        let nearest = tiers.find(|tier| tier.iter().any(is_ready));
        nearest.unwrap_or_else(|| all().collect())
    }
}
