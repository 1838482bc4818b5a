//! Messages for the changes of a task that an operator cares about: it runs, waits, is stopped or ends, and why.

use api::Event;
use control::{Node, NodeState, Service, State, Task, TaskState, stack_of};
use model::spec::Availability;

/// Completes the event of a task. The tasks of a removed service are routine.
pub fn describe_task(state: &State, before: Option<&Task>, task: &Task, event: &mut Event) {
    let Some(service) = state.get::<Service>(task.service) else {
        return;
    };
    event.service = service.spec.name.to_string();
    event.stack = stack_of(&service.spec.labels)
        .unwrap_or_default()
        .to_owned();
    event.node = task.node.map(|it| state.node_name(it)).unwrap_or_default();
    let Some((text, is_warning)) = change(state, service, before, task) else {
        return;
    };
    let place = task.node.map(|_| format!(" on {}", event.node));
    let (service, slot) = (&event.service, task.slot);
    event.message = format!("task {service}.{slot}{} {text}", place.unwrap_or_default());
    event.is_warning = is_warning;
}

/// The predicate of the message, and whether it is a warning.
fn change(
    state: &State,
    service: &Service,
    before: Option<&Task>,
    task: &Task,
) -> Option<(String, bool)> {
    let status = &task.status;
    let has_moved = before.is_none_or(|it| it.status.state != status.state);
    let has_new_error =
        !status.error.is_empty() && before.is_none_or(|it| it.status.error != status.error);
    let is_dismissed = |it: &Task| it.desired > TaskState::Complete;
    if status.state.has_ended() {
        return ending(task).filter(|_| has_moved);
    }
    if is_dismissed(task) {
        let is_new = before.is_some_and(|it| !is_dismissed(it)) && task.node.is_some();
        return is_new.then(|| dismissal(state, service, task));
    }
    match (status.state == TaskState::Running, has_new_error) {
        (true, true) => Some((format!("runs, but: {}", status.error), true)),
        (false, true) => Some((format!("waits: {}", status.error), true)),
        (true, false) => has_moved.then(|| ("runs".to_owned(), false)),
        (false, false) => None,
    }
}

fn ending(task: &Task) -> Option<(String, bool)> {
    let status = &task.status;
    let (error, message) = (&status.error, &status.message);
    let text = match status.state {
        TaskState::Complete => return Some(("has finished".to_owned(), false)),
        TaskState::Failed => format!("has failed: {}", status.failure()),
        TaskState::Rejected => format!("cannot start: {error}"),
        TaskState::Orphaned => format!("is given up: {message}"),
        // Its dismissal has an event.
        TaskState::New
        | TaskState::Pending
        | TaskState::Assigned
        | TaskState::Accepted
        | TaskState::Preparing
        | TaskState::Ready
        | TaskState::Starting
        | TaskState::Running
        | TaskState::Shutdown
        | TaskState::Remove => return None,
    };
    Some((text, true))
}

/// Managers do not store why they stop a task, but the state that made them do it is still there.
fn dismissal(state: &State, service: &Service, task: &Task) -> (String, bool) {
    let node = task.node.and_then(|it| state.get::<Node>(it));
    let reason = match node {
        None => return ("is given up: its node was removed".to_owned(), true),
        Some(it) if it.status.state == NodeState::Down => {
            return ("is given up: its node is down".to_owned(), true);
        }
        Some(it) if it.spec.availability == Availability::Drain => "its node is drained",
        Some(_) if !task.status.error.is_empty() => &task.status.error,
        Some(_) if task.slot.is_canary() && task.desired == TaskState::Remove => {
            "its canary has ended, or is scaled down"
        }
        Some(_) if task.desired == TaskState::Remove => "its service is scaled down",
        Some(_) if control::is_outdated(state, service, task) => "its service is updated",
        Some(_) => return ("is stopped".to_owned(), false),
    };
    (format!("is stopped: {reason}"), false)
}
