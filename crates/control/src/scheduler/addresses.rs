//! Keeps a service within the reach of a floating address that follows its ports.

use model::PublishMode;
use model::spec::Constraint;

use super::constraint::meets;
use crate::object::{Edge, Node, Task, is_placed};
use crate::state::State;

/// The constraints of an address, if a task replaces the last one of its service on a node that meets them.
pub(super) fn preferred<'a>(state: &'a State, task: &Task) -> Option<&'a [Constraint]> {
    let all = state.all::<Edge>().flat_map(|it| it.addresses.values());
    let following = all.filter(|address| {
        let mut ports = task
            .endpoint
            .ports
            .iter()
            .filter(|it| it.spec.mode == PublishMode::Host);
        !address.constraints.is_empty()
            && ports.any(|it| address.ports.order.contains(&(it.port, it.spec.protocol)))
    });
    following.map(|it| &it.constraints[..]).find(|constraints| {
        let is_near = |it: &Task| {
            it.node
                .and_then(|it| state.get::<Node>(it))
                .is_some_and(|it| meets(it, constraints))
        };
        let mut others = state
            .tasks_of(task.service)
            .filter(|it| it.slot != task.slot && it.is_wanted() && is_placed(it));
        state
            .tasks_in(task.service, task.slot)
            .any(|it| is_near(it))
            && !others.any(|it| is_near(it))
    })
}
