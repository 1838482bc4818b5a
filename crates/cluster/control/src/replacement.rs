//! The rules for replacing a task, which updates and restarts share.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::spec::{PublishSpec, TaskSpec, UpdateOrder};

use crate::constraint::meets;
use crate::object::{Endpoint, Node, Published, Service, Task, TaskState, UpdateState};
use crate::state::State;
use crate::volumes::claim::scopes;
use crate::volumes::ties::has_one_writer;

/// Whether a task has to be replaced to match the spec. That of a canary never changes.
#[must_use]
pub fn is_outdated(state: &State, service: &Service, task: &Task) -> bool {
    if task.generation == service.generation || task.slot.is_canary() {
        return false;
    }
    // Without a network, only the VIPs of former ones come and go.
    let has_other_mode = !task.spec.networks.is_empty()
        && task.endpoint.vips.is_empty() != service.endpoint.vips.is_empty();
    if has_other_mode || !has_same_ports(&task.endpoint, &service.endpoint) {
        return true;
    }
    let (is, wanted) = (&*task.spec, &service.spec.task);
    if is.placement == wanted.placement {
        return differ(task, is, wanted);
    }
    let moved = TaskSpec {
        placement: wanted.placement.clone(),
        ..is.clone()
    };
    let node = task.node.and_then(|node| state.get::<Node>(node));
    let may_stay = node.is_some_and(|node| meets(node, &wanted.placement.constraints));
    // It leaves with its volume.
    differ(task, &moved, wanted) || !may_stay && !state.is_pinned(task.id)
}

impl Service {
    /// The targets that a task of the previous release keeps until its replacement, by the published port. One that would get more
    /// clients is left out, and a change of the target alone is a correction.
    pub fn kept_targets<'a>(
        &'a self,
        task: &'a Task,
    ) -> impl Iterator<Item = ((model::Port, model::Protocol), model::Port)> {
        let previous = self.previous.as_deref().filter(|_| {
            task.generation != self.generation
                && *task.spec != self.spec.task
                && task.endpoint.ports != self.endpoint.ports
        });
        task.endpoint.ports.iter().filter_map(move |own| {
            let (previous, key, target) =
                (previous?, (own.port, own.spec.protocol), own.spec.target);
            let new = self
                .endpoint
                .ports
                .iter()
                .find(|it| (it.port, it.spec.protocol) == key)
                .filter(|it| it.spec.target != target)?;
            let old = previous.endpoint.ports.iter().find(|it| {
                (it.published, it.protocol, it.target) == (own.spec.published, key.1, target)
            })?;
            previous
                .clients(old)
                .covers(&self.spec.clients(&new.spec))
                .then_some((key, target))
        })
    }
}

/// Whether another task of the slot is to run until this one can take its place.
pub(crate) fn is_preceded(task: &Task, slot: &[Arc<Task>]) -> bool {
    let mut others = slot.iter().filter(|other| other.id != task.id);
    others.any(|other| other.desired == TaskState::Running && !other.status.state.has_ended())
}

/// Whether tasks of a service are stopped before their successors start: a volume has one writer.
pub(crate) fn stops_first(service: &Service) -> bool {
    let state = service.update.as_ref().map(|update| update.state);
    let rule = match state {
        Some(UpdateState::RollbackStarted | UpdateState::RollbackPaused) => service.spec.rollback,
        _ => service.spec.update,
    };
    rule.order == UpdateOrder::StopFirst || has_one_writer(service)
}

/// Whether a task runs on a node that its service's constraints exclude, until its volume has moved.
#[must_use]
pub fn awaits_move(state: &State, service: &Service, task: &Task) -> bool {
    let node = task.node.and_then(|node| state.get::<Node>(node));
    node.is_some_and(|it| !meets(it, &service.spec.task.placement.constraints))
        && state.is_pinned(task.id)
}

/// Whether tasks by these specs differ. Another login for the registry changes nothing for a task that has its image, nor do other
/// labels for volumes that exist, but for their scope.
fn differ(task: &Task, is: &TaskSpec, wanted: &TaskSpec) -> bool {
    let without = |spec| essentials(spec, task.status.running.is_some());
    is != wanted && (without(is) != without(wanted) || scopes(is).ne(scopes(wanted)))
}

fn essentials(spec: &TaskSpec, has_run: bool) -> TaskSpec {
    let mut spec = spec.clone();
    if let Some(container) = &mut spec.process.container {
        container.login = None;
        container.clear_volume_labels();
    }
    if has_run {
        spec.process.normalise();
    }
    spec
}

/// Whether two specs differ only as the clients' spellings of one file do. Docker's clients add the platforms of the image.
pub(crate) fn are_alike(one: &TaskSpec, other: &TaskSpec) -> bool {
    let stated = |spec| {
        let mut spec = essentials(spec, true);
        spec.placement.platforms.clear();
        spec
    };
    stated(one) == stated(other)
}

/// Whether an update is forced, or gives running tasks another process.
#[must_use]
pub fn restarts_process(is: &TaskSpec, wanted: &TaskSpec) -> bool {
    is.force != wanted.force || essentials(is, true).process != essentials(wanted, true).process
}

/// Whether the ports of two endpoints are equal for the tasks behind them. Labels of the service determine the balancing, so a
/// change of it does not concern tasks.
fn has_same_ports(one: &Endpoint, other: &Endpoint) -> bool {
    let to_tasks = |it: &Published| {
        let PublishSpec {
            published,
            target,
            protocol,
            mode,
            ..
        } = &it.spec;
        (
            it.stands_for()
                .map_or((it.port, *published), |port| (port, None)),
            *target,
            *protocol,
            *mode,
        )
    };
    let ports = |endpoint: &Endpoint| BTreeSet::from_iter(endpoint.ports.iter().map(to_tasks));
    ports(one) == ports(other)
}
