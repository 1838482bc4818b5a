//! Commands about canaries. Only a promotion changes the spec of the service.

use model::Id;
use model::spec::{ServiceSpec, TaskSpec};

use super::finding::{Code, Finding};
use super::{Admitted, CanaryRefusal, CommandError, Verb, admit};
use crate::canary;
use crate::draft::Draft;
use crate::object::{Canary, CanarySettings, CanaryState, Service, Task, TaskState, UpdateState};
use crate::replacement::are_alike;
use crate::time::Time;

const MAX_REPLICAS: u64 = 100;

/// Starts a canary with the tasks that an update to `spec` would give the service. Returns the notes about that spec.
///
/// # Errors
/// When that update would be refused or change more than the tasks, or the service can have no canary.
pub fn start_canary(
    draft: &mut Draft,
    id: Id,
    version: u64,
    spec: ServiceSpec,
    settings: CanarySettings,
) -> Result<Vec<Finding>, CommandError> {
    let service = draft.existing::<Service>(id)?;
    check_start(&service, &spec.task)?;
    check_settings(&service, settings)?;
    let mut trial = draft.clone();
    let mut notes = admit(&mut trial, Verb::Update { id, version, spec })?.notes;
    notes.retain(|note| note.code == Code::NoEffect);
    let task = changed_task(&service.spec, &trial.existing::<Service>(id)?.spec)?;
    for task in Vec::from_iter(draft.canary_tasks(id).map(|task| task.id)) {
        draft.change(task, |task: &mut Task| task.desired = TaskState::Remove);
    }
    let canary = Canary {
        task,
        settings,
        started: draft.time(),
        state: CanaryState::Open,
    };
    draft.change(id, |service: &mut Service| {
        service.canary = Some(Box::new(canary));
    });
    Ok(notes)
}

/// Changes the share, the replicas or the limit of an open canary.
///
/// # Errors
/// When there is none, or a setting is invalid.
pub fn update_canary(
    draft: &mut Draft,
    id: Id,
    settings: CanarySettings,
) -> Result<(), CommandError> {
    let service = draft.existing::<Service>(id)?;
    let canary = Canary {
        settings,
        ..open(&service)?.clone()
    };
    check_settings(&service, settings)?;
    draft.change(id, |service: &mut Service| {
        service.canary = Some(Box::new(canary));
    });
    Ok(())
}

/// Updates the service to the task spec of its open canary, which closes the canary.
///
/// # Errors
/// When there is none, or the update is refused.
pub fn promote_canary(draft: &mut Draft, id: Id) -> Result<Admitted, CommandError> {
    let service = draft.existing::<Service>(id)?;
    let spec = ServiceSpec {
        task: open(&service)?.task.clone(),
        ..service.spec.clone()
    };
    let version = service.meta.version;
    admit(draft, Verb::Update { id, version, spec })
}

/// Removes a canary with its record.
///
/// # Errors
/// When there is none, or the service has its spec by now.
pub fn abort_canary(draft: &mut Draft, id: Id) -> Result<(), CommandError> {
    let service = draft.existing::<Service>(id)?;
    let name = service.spec.name.clone();
    let Some(canary) = &service.canary else {
        return Err(CanaryRefusal::Missing(name).into());
    };
    if canary.state == CanaryState::Closing && are_alike(&canary.task, &service.spec.task) {
        return Err(CanaryRefusal::Promoted(name).into());
    }
    draft.change(id, |service: &mut Service| service.canary = None);
    Ok(())
}

/// Aborts the open canary that has `started` at this time, if the counts of its last minute exceed its limit.
pub fn judge_canary(draft: &mut Draft, id: Id, started: Time, requests: u64, errors: u64) {
    let canary = draft
        .get::<Service>(id)
        .and_then(|service| open(service).ok());
    if canary.is_some_and(|canary| {
        canary.started == started && canary.has_too_many_errors(requests, errors)
    }) {
        let reason = format!("{errors} of its {requests} requests in a minute have failed");
        canary::abort(draft, id, reason);
    }
}

fn open(service: &Service) -> Result<&Canary, CanaryRefusal> {
    let name = || service.spec.name.clone();
    let canary = service.canary.as_deref();
    let canary = canary.ok_or_else(|| CanaryRefusal::Missing(name()))?;
    match &canary.state {
        CanaryState::Open => Ok(canary),
        CanaryState::Closing => Err(CanaryRefusal::Closing(name())),
        CanaryState::Aborted(reason) => Err(CanaryRefusal::Aborted(name(), reason.clone())),
    }
}

fn check_start(service: &Service, task: &TaskSpec) -> Result<(), CanaryRefusal> {
    use UpdateState::{Completed, RollbackCompleted};
    let name = service.spec.name.clone();
    let update = service.update.as_ref().map(|update| update.state);
    if let Some(reason) = canary::obstacle(service, task) {
        Err(CanaryRefusal::Unfit(name, reason))
    } else if !matches!(update, None | Some(Completed | RollbackCompleted)) {
        Err(CanaryRefusal::Updating(name))
    } else if service.live_canary().is_some() {
        Err(CanaryRefusal::Exists(name))
    } else {
        Ok(())
    }
}

fn check_settings(service: &Service, settings: CanarySettings) -> Result<(), CanaryRefusal> {
    if !(1..=MAX_REPLICAS).contains(&settings.replicas)
        || settings.share > 100
        || settings.max_errors > Some(10_000)
    {
        return Err(CanaryRefusal::Range);
    }
    if settings.max_errors.is_some() && !service.spec.has_routes() {
        return Err(CanaryRefusal::NoRoute(service.spec.name.clone()));
    }
    Ok(())
}

/// The task spec of `next`, if nothing else differs. Labels `netd.*` of containers are settings of the whole service.
fn changed_task(present: &ServiceSpec, next: &ServiceSpec) -> Result<TaskSpec, CanaryRefusal> {
    let rest = ServiceSpec {
        task: present.task.clone(),
        docker: present.docker.clone(),
        ..next.clone()
    };
    let [own, other] = [present, next].map(|spec| {
        let labels = spec.task.process.labels.iter();
        labels.filter(|(name, _)| name.starts_with("netd."))
    });
    if rest != *present || own.ne(other) {
        return Err(CanaryRefusal::OutsideTask(present.name.clone()));
    }
    if are_alike(&next.task, &present.task) {
        return Err(CanaryRefusal::Unchanged(present.name.clone()));
    }
    Ok(next.task.clone())
}
