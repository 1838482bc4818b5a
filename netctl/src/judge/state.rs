//! The meaning of the states of services and tasks, which the API gives as text.

use api::cluster::{Mode, RestartCondition, Service, Task};

/// A task's state with its reason: `shop_web.1 on n1 is pending: no suitable node`.
pub(crate) fn describe(task: &Task) -> String {
    let place = if task.node.is_empty() {
        String::new()
    } else {
        format!(" on {}", task.node)
    };
    let state = match task.state.as_str() {
        "complete" => "has exited with status 0".to_owned(),
        "failed" => "has failed".to_owned(),
        state => format!("is {state}"),
    };
    let colon = if task.error.is_empty() { "" } else { ": " };
    format!("{}{place} {state}{colon}{}", task.name, task.error)
}

/// A warning if a task of the present specification runs without a limit or a volume, or beside another writer.
pub(super) fn shortfall(service: &Service, tasks: &[Task]) -> Option<String> {
    let mut running = tasks
        .iter()
        .filter(|it| is_current(service, it) && it.state == "running");
    let task = running.find(|it| {
        it.service == service.name && it.message.starts_with(Task::STARTED_WITH_REMARK)
    })?;
    Some(format!("{} has {}", task.name, task.message))
}

/// A task that runs on, and does not match its service.
pub(super) fn behind<'a>(tasks: impl IntoIterator<Item = &'a Task>) -> Option<&'a Task> {
    tasks
        .into_iter()
        .find(|it| is_wanted(it) && it.state == "running" && !it.up_to_date)
}

/// A warning of such a task, once all others are up to date.
pub(super) fn left_out(service: &Service, tasks: &[Task]) -> Option<String> {
    let task = behind(
        tasks
            .iter()
            .filter(|it| it.service == service.name && !is_job(service)),
    )?;
    Some(format!(
        "{} keeps an earlier release on {}, which is paused or down",
        service.name, task.node
    ))
}

/// The reason why such a task is not replaced, as when its volume cannot move. The next look may find that it is.
pub(super) fn held_back(service: &Service, tasks: &[Task]) -> Option<String> {
    let is_updated = matches!(update_state(service), "updating" | "rollback_started");
    behind(
        tasks
            .iter()
            .filter(|it| it.service == service.name && !it.error.is_empty() && !is_updated),
    )
    .map(describe)
}

pub(crate) const fn is_job(service: &Service) -> bool {
    matches!(
        service.spec.mode,
        Mode::ReplicatedJob { .. } | Mode::GlobalJob
    )
}

pub(crate) const fn is_current(service: &Service, task: &Task) -> bool {
    if is_job(service) {
        task.iteration == service.iteration
    } else {
        task.up_to_date
    }
}

pub(super) fn is_wanted(task: &Task) -> bool {
    matches!(task.desired_state.as_str(), "ready" | "running")
}

pub(super) fn has_failed(task: &Task) -> bool {
    matches!(task.state.as_str(), "failed" | "rejected")
}

/// Whether managers have stopped a task of a job's present run for its time limit. No other task follows it.
pub(super) fn has_timed_out(service: &Service, task: &Task) -> bool {
    task.service == service.name
        && is_current(service, task)
        && task.error.starts_with(api::RUN_TIMED_OUT)
}

pub(crate) fn has_ended(task: &Task) -> bool {
    matches!(
        task.state.as_str(),
        "complete" | "failed" | "rejected" | "shutdown" | "orphaned"
    )
}

/// Whether a task of the present specification has failed, or has ended although it is to run for ever.
pub(super) fn has_crashed(service: &Service, task: &Task) -> bool {
    let is_endless =
        !is_job(service) && service.spec.task.restart.condition == RestartCondition::Any;
    is_current(service, task) && (has_failed(task) || is_endless && task.state == "complete")
}

pub(super) fn update_state(service: &Service) -> &str {
    service.update.as_ref().map_or("", |it| &it.state)
}

pub(super) fn is_paused(service: &Service) -> bool {
    update_state(service).ends_with("paused")
}
