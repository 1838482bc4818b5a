//! Keeps a service within the reach of a floating address that forwards its ports.

use model::spec::Constraint;

use super::constraint::meets;
use crate::object::{Edge, Node, Service, Task, is_placed};
use crate::state::State;

/// The constraints of an address, if no other task of the service is on a node that meets them. A slot that has only been elsewhere is left alone.
pub(super) fn preferred<'a>(state: &'a State, task: &Task) -> Option<&'a [Constraint]> {
    let service = state.get::<Service>(task.service)?;
    let all = state.all::<Edge>().flat_map(|it| it.addresses.values());
    let mut forwarding = all.filter(|it| !it.constraints.is_empty() && it.forwards(&service.spec));
    let found = forwarding.find(|address| {
        let is_near = |it: &Task| Some(meets(state.get::<Node>(it.node?)?, &address.constraints));
        let mut others = state
            .tasks_of(task.service)
            .filter(|it| it.slot != task.slot && it.is_wanted() && is_placed(it));
        let earlier = state
            .tasks_in(task.service, task.slot)
            .filter_map(|it| is_near(it));
        !others.any(|it| is_near(it) == Some(true)) && earlier.max() != Some(false)
    });
    Some(&found?.constraints)
}
