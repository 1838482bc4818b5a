//! A dependency runs as soon as its node has told the managers. Other nodes reach it a moment later, by gossip.

use std::sync::Arc;
use std::time::Duration;

use model::spec::ServiceSpec;
use model::{BackendState, ServiceName};
use tokio::sync::watch;
use tokio::time::timeout;

use agent::State;

/// Longest wait: a dependency may be down, and that is the task's own business.
const LIMIT: Duration = Duration::from_secs(3);

/// Returns when this node can reach the dependencies of a service.
pub(super) async fn wait(agent: Option<watch::Receiver<Arc<State>>>, service: &ServiceSpec) {
    let names: Vec<ServiceName> = service
        .dependencies()
        .filter_map(|it| it.parse().ok())
        .collect();
    let Some(mut agent) = agent.filter(|_| !names.is_empty()) else {
        return;
    };
    let reaches_all = |state: &Arc<State>| {
        state.topology.as_ref().is_some_and(|topology| {
            let has_backend = |name| {
                let endpoints = topology
                    .services
                    .get(name)
                    .into_iter()
                    .flat_map(|it| &it.endpoints);
                endpoints
                    .into_iter()
                    .any(|it| it.state == BackendState::Ready)
            };
            names.iter().all(has_backend)
        })
    };
    drop(timeout(LIMIT, agent.wait_for(reaches_all)).await);
}
