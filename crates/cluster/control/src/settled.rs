//! Tells from the records whether the leader and the nodes have anything left to do for a service.

use std::sync::Arc;

use model::EndpointMode;

use crate::draft::Draft;
use crate::object::{Kind, Service, Task, is_placed, is_wanted};
use crate::orchestrator;
use crate::replacement::is_outdated;
use crate::state::State;

/// Whether a service has its addresses, its ports, and just the tasks that its spec calls for, and none of them is stopping.
#[must_use]
pub fn is_settled(state: &State, service: &Service) -> bool {
    let (spec, endpoint) = (&service.spec, &service.endpoint);
    let has_ports = endpoint
        .ports
        .iter()
        .map(|port| &port.spec)
        .eq(&spec.endpoint.ports);
    let has_vips = spec.endpoint.mode == EndpointMode::RoundRobin
        || spec
            .task
            .networks
            .iter()
            .all(|used| endpoint.vips.iter().any(|vip| vip.network == used.network));
    let is_leaving = |task: &Arc<Task>| {
        is_placed(task) && (!is_wanted(task) || is_outdated(state, service, task))
    };
    has_ports
        && has_vips
        && !state.tasks_of(service.id).any(is_leaving)
        && has_its_slots(state, service)
}

/// Whether the leader would neither add nor remove a task.
fn has_its_slots(state: &State, service: &Service) -> bool {
    let mut draft = Draft::with_changes(
        state,
        (state.time(), 0),
        [(Kind::Service, service.id)].into(),
    );
    orchestrator::decide(&mut draft);
    draft.finish().is_none()
}
