//! Finds the tasks that need numbers of their own for their automatic ports in host mode.

use std::sync::Arc;

use model::Id;

use super::fit::misfit;
use super::node_info::NodeInfo;
use crate::object::{Service, Task, TaskState, is_placed};
use crate::state::State;

/// Those of a group of equal tasks that have found no node only because other tasks keep their numbers.
pub(super) fn crowded(state: &State, hosts: &[NodeInfo], group: &[Arc<Task>]) -> Vec<Id> {
    let first = group.first();
    let Some((first, port)) =
        first.and_then(|it| Some((it, it.endpoint.ports.iter().find(|it| it.is_per_task())?)))
    else {
        return Vec::new();
    };
    let left = Vec::from_iter(
        group
            .iter()
            .filter_map(|it| state.get::<Task>(it.id))
            .filter(|it| !is_placed(it)),
    );
    if left.is_empty() {
        return Vec::new();
    }
    let mut free = Task::clone(first);
    Arc::make_mut(&mut free.endpoint)
        .ports
        .retain(|it| !it.is_per_task());
    let fitting = hosts.iter().filter(|it| misfit(&free, it).is_none());
    let holders = fitting.flat_map(|it| state.tasks_on(it.node.id));
    let holders = Vec::from_iter(holders.filter(|it| {
        it.service == first.service
            && is_placed(it)
            && it.endpoint.ports.iter().any(|it| it.port == port.port)
    }));
    let is_crowded = |task: &&Arc<Task>| {
        let mut holders = holders
            .iter()
            .filter(|it| task.node.is_none() || it.node == task.node)
            .peekable();
        // A task that ends, or stops for this one, passes the service's number on.
        holders.peek().is_some()
            && holders.all(|it| {
                it.is_wanted() && (it.slot != task.slot || task.desired == TaskState::Running)
            })
    };
    let crowded = Vec::from_iter(left.into_iter().filter(is_crowded).map(|it| it.id));
    // Its node would still answer on the service's number, which only its holders reserve against other services.
    let has = |port| {
        first
            .endpoint
            .ports
            .iter()
            .any(|it| it.is_per_task() && Some(it.port) == port)
    };
    let mut others = state
        .all::<Service>()
        .filter(|it| it.id != first.service)
        .flat_map(|it| &it.spec.endpoint.ports);
    if crowded.is_empty() || others.any(|it| has(it.published)) {
        return Vec::new();
    }
    crowded
}
