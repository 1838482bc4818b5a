//! The wire form of a canary, for its service and for the list of canaries.

use api::cluster::{Canary, CanaryState};
use control::{Service, State, TaskState};

use super::{spec, timestamp};

/// `None` if the service has no canary.
pub(super) fn describe(state: &State, service: &Service) -> Option<Canary> {
    let canary = service.canary.as_deref()?;
    let (word, reason) = match &canary.state {
        control::CanaryState::Open => (CanaryState::Open, ""),
        control::CanaryState::Closing => (CanaryState::Closing, ""),
        control::CanaryState::Aborted(reason) => (CanaryState::Aborted, reason.as_str()),
    };
    // The leader dismisses the tasks of an earlier canary a moment after its end.
    let running = state.canary_tasks(service.id).filter(|task| {
        task.meta.created >= canary.started
            && task.status.state == TaskState::Running
            && task.is_wanted()
            && !state.is_stranded(task)
    });
    Some(Canary {
        service: service.spec.name.to_string(),
        state: word,
        reason: reason.to_owned(),
        started: timestamp(canary.started),
        share: canary.settings.share,
        replicas: canary.settings.replicas,
        running: running.count() as u64,
        max_errors: canary.settings.max_errors,
        task: spec::wire_task(&canary.task, |id| spec::network_name(state, id)),
        traffic: None,
    })
}
