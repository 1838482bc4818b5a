//! Creates and removes the tasks of canaries.
//!
//! A canary is a record beside the unchanged spec of its service, and its tasks have slots of their own. The orchestrators and the
//! updater do not see those slots. [`crate::restart`] replaces their tasks when a node is lost or drained.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::spec::{Mode, TaskSpec};
use model::{EndpointMode, Id, PublishMode};

use crate::draft::Draft;
use crate::endings::ends_now;
use crate::new_tasks::NewTasks;
use crate::object::{CanaryState, Kind, Service, Slot, Task, TaskState, UpdateState};
use crate::volumes::claim::written_paths;
use crate::volumes::ties::{follows_reports, has_one_writer};

pub(crate) fn decide(draft: &mut Draft) {
    let tasks = draft.changed(Kind::Task).into_iter();
    let tasks = tasks.filter_map(|id| draft.get::<Task>(id));
    let of_tasks = tasks.filter(|task| task.slot.is_canary());
    let mut services = BTreeSet::from_iter(of_tasks.map(|task| task.service));
    services.extend(draft.changed(Kind::Service));
    for id in services {
        follow_record(draft, id);
        if let Some(service) = draft.get::<Service>(id).cloned() {
            fill_slots(draft, &service);
        }
    }
}

/// Notes that a service gets another task spec.
pub(crate) fn close(service: &mut Service) {
    service.canary.take_if(|canary| !canary.has_tasks());
    if let Some(canary) = &mut service.canary {
        canary.state = CanaryState::Closing;
    }
}

pub(crate) fn abort(draft: &mut Draft, service: Id, reason: String) {
    draft.change(service, |service: &mut Service| {
        if let Some(canary) = &mut service.canary {
            canary.state = CanaryState::Aborted(reason);
        }
    });
}

/// The reason why a service can have no canary with this task spec.
pub(crate) fn obstacle(service: &Service, task: &TaskSpec) -> Option<&'static str> {
    let (spec, mut tried) = (&service.spec, service.clone());
    tried.spec.task.clone_from(task);
    let either = |holds: fn(&TaskSpec) -> bool| holds(task) || holds(&spec.task);
    let has_host_port = (spec.endpoint.ports.iter()).any(|port| port.mode == PublishMode::Host);
    let cases = [
        (spec.mode.is_job(), "it is a job"),
        (spec.mode == Mode::Global, "it is global"),
        (spec.mode.tasks_at_a_time(0) == 0, "it has no replicas"),
        (
            spec.endpoint.mode == EndpointMode::RoundRobin,
            "its clients pick the tasks, by the endpoint mode dnsrr",
        ),
        (has_host_port, "it has a port in host mode"),
        (
            either(|task| task.fixed_addresses().is_some_and(|all| !all.is_empty())),
            "it has a fixed address",
        ),
        (
            either(TaskSpec::lacks_own_network),
            "it has no network namespace of its own",
        ),
        (
            task.networks != spec.task.networks,
            "a canary has to have the networks of its service",
        ),
        (
            has_one_writer(service)
                || has_one_writer(&tried)
                || follows_reports(spec) && either(|task| written_paths(task).next().is_some()),
            "it has a volume or a directory with one writer",
        ),
    ];
    cases.into_iter().find(|case| case.0).map(|case| case.1)
}

/// Aborts a canary that has failed, and ends one whose service has finished its update.
fn follow_record(draft: &mut Draft, id: Id) {
    let Some(service) = draft.get::<Service>(id).cloned() else {
        return;
    };
    let Some(canary) = service.live_canary() else {
        return;
    };
    let is_updating =
        (service.update.as_ref()).is_some_and(|update| update.state == UpdateState::Updating);
    let obstacle = obstacle(&service, &canary.task);
    if canary.state == CanaryState::Closing && (!is_updating || obstacle.is_some()) {
        return draft.change(id, |service: &mut Service| service.canary = None);
    }
    // A node that returns reports the task that it has lost, which has had a successor since.
    let failed = draft.canary_tasks(id).find(|task| ends_now(draft, task));
    let failure = failed.map(|task| {
        let failure = Some(task.status.failure()).filter(|failure| !failure.is_empty());
        let failure = failure.unwrap_or_else(|| "its command has ended".to_owned());
        format!(
            "task {}.{} has failed: {failure}",
            service.spec.name, task.slot
        )
    });
    let change = obstacle.map(|reason| format!("the service can have no canary: {reason}"));
    if let Some(reason) = failure.or(change) {
        abort(draft, id, reason);
    }
}

/// Gives each slot of a live canary a task, and stops all other tasks. Those of an aborted canary keep their logs.
fn fill_slots(draft: &mut Draft, service: &Service) {
    let canary = service.live_canary();
    let replicas = canary.map_or(0, |canary| canary.settings.replicas);
    let is_aborted = canary.is_none() && service.canary.is_some();
    let is_surplus = |task: &&Arc<Task>| task.slot > Slot::Canary(replicas);
    let surplus = draft.canary_tasks(service.id).filter(is_surplus);
    for task in Vec::from_iter(surplus.cloned()) {
        let has_log = is_aborted && task.status.state >= TaskState::Assigned;
        let desired = if has_log {
            TaskState::Shutdown
        } else {
            TaskState::Remove
        };
        if task.desired < desired {
            draft.change(task.id, |task: &mut Task| task.desired = desired);
        }
    }
    let is_empty = |slot: &Slot| {
        !draft
            .tasks_in(service.id, *slot)
            .any(|task| task.is_wanted())
    };
    let empty = Vec::from_iter((1..=replicas).map(Slot::Canary).filter(is_empty));
    if !empty.is_empty() {
        let new = NewTasks::of(service);
        for slot in empty {
            let task = new.task(draft, slot);
            draft.put(task);
        }
    }
}
