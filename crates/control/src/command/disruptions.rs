//! Warnings for changes of a service that nodes apply late, or at the cost of connections.

use model::spec::ServiceSpec;

use crate::object::{Node, NodeState, Service, Task, TaskState};
use crate::state::State;

/// Warnings for an update. `state` has the service as it was, and `spec` the identifiers of that state.
#[must_use]
pub fn disruption_warnings(state: &State, spec: &ServiceSpec) -> Vec<String> {
    let (name, mut warnings) = (&spec.name, Vec::new());
    let Some(old) = state.named::<Service>(name.as_str()) else {
        return warnings;
    };
    let running = Vec::from_iter(
        state
            .tasks_of(old.id)
            .filter(|it| it.status.state == TaskState::Running),
    );
    if running.is_empty() {
        return warnings;
    }
    // Only the nodes with its tasks describe a service to the others.
    let is_down = |task: &Task| {
        task.node
            .and_then(|it| state.get::<Node>(it))
            .is_some_and(|it| it.status.state == NodeState::Down)
    };
    if old.spec != *spec && running.iter().all(|it| is_down(it)) {
        warnings.push(format!(
            "all tasks of service {name} are on nodes that are down: its ports and their restrictions stay as they were \
             until a task runs on a ready node; to close them now, remove the service"
        ));
    }
    // The numbers of backends derive from that network, alike in all releases.
    let first = |it: &ServiceSpec| it.task.networks.first().map(|it| it.network);
    if first(&old.spec) != first(spec) && !old.endpoint.ports.is_empty() {
        warnings.push(format!("the first network of service {name} changes: open connections to its published ports are reset"));
    }
    warnings
}
