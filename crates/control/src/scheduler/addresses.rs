//! Keeps a service within the reach of a floating address that follows its ports.

use model::PublishMode;
use model::spec::Constraint;

use super::constraint::meets;
use crate::object::{Edge, Endpoint, FloatingAddress, Node, Service, Task, is_placed};
use crate::state::State;

/// The constraints of an address, if no other task of the service is on a node that meets them. The task has to replace one that was,
/// or its service has to be the only one with ports of the address.
pub(super) fn preferred<'a>(state: &'a State, task: &Task) -> Option<&'a [Constraint]> {
    let all = state.all::<Edge>().flat_map(|it| it.addresses.values());
    let mut following = all.filter(|it| !it.constraints.is_empty() && follows(it, &task.endpoint));
    let found = following.find(|address| {
        let is_near = |it: &Task| {
            it.node
                .and_then(|it| state.get::<Node>(it))
                .is_some_and(|it| meets(it, &address.constraints))
        };
        let is_only = || {
            state
                .all::<Service>()
                .all(|it| it.id == task.service || !follows(address, &it.endpoint))
        };
        let mut others = state
            .tasks_of(task.service)
            .filter(|it| it.slot != task.slot && it.is_wanted() && is_placed(it));
        !others.any(|it| is_near(it))
            && (state
                .tasks_in(task.service, task.slot)
                .any(|it| is_near(it))
                || is_only())
    });
    Some(&found?.constraints)
}

fn follows(address: &FloatingAddress, endpoint: &Endpoint) -> bool {
    let mut ports = endpoint
        .ports
        .iter()
        .filter(|it| it.spec.mode == PublishMode::Host);
    ports.any(|it| address.ports.order.contains(&(it.port, it.spec.protocol)))
}
