//! Volumes without a name: those that an image declares, and mounts without a source.
//!
//! Where they pass from task to task, they get a name from the service and the path, and have an owner like others.

use std::sync::Arc;

use model::Id;
use model::spec::{Mode, ServiceSpec, Source, TaskSpec, unnamed_volume};

use super::claim::{ScopeLabel, mounts};
use crate::draft::Draft;
use crate::object::{RemovedService, Service, Task, TaskState, UnnamedVolumes, Volume};
use crate::state::{Key, State};

/// Most paths of one service, and the longest one.
const MAX_PATHS: usize = 256;
const MAX_PATH: usize = 4096;

/// Whether each task of a service gets the unnamed volumes of the one before.
#[must_use]
pub fn passes_on(spec: &ServiceSpec) -> bool {
    matches!(spec.mode, Mode::Replicated { replicas: 0 | 1 })
        && ScopeLabel::of(&spec.labels) != Some(ScopeLabel::Node)
}

/// Whether a task gets those that its service has on its node. For a global service they have no owner.
#[must_use]
pub fn keeps_unnamed(spec: &ServiceSpec) -> bool {
    passes_on(spec)
        || spec.mode == Mode::Global && ScopeLabel::of(&spec.labels) != Some(ScopeLabel::Node)
}

/// Whether a name has the form of those of a service, or of an earlier or later one with its name.
#[must_use]
pub fn may_have(service: &Service, name: &str) -> bool {
    let rest = name
        .strip_prefix(service.spec.name.as_str())
        .and_then(|it| it.strip_prefix('_')?.split_once('_'));
    let is_hash = |(_, it): (&str, &str)| it.len() == 8 && u32::from_str_radix(it, 16).is_ok();
    rest.is_some_and(is_hash)
}

/// The names of all that tasks of a service have passed on.
pub(super) fn all(service: &Service) -> impl Iterator<Item = String> {
    let paths = service.unnamed_volumes.iter();
    paths.map(|path| unnamed_volume(service.spec.name.as_str(), service.volume_holder(), path))
}

/// The names of [`passed`].
pub(crate) fn claimed(service: &Service, task: &TaskSpec) -> impl Iterator<Item = String> {
    passed(service, task).map(|(_, name)| name)
}

/// The paths and names of those that a task gets: another mount at the same path takes a volume's place.
pub(crate) fn passed<'a>(
    service: &'a Service,
    task: &TaskSpec,
) -> impl Iterator<Item = (&'a String, String)> {
    let is_replaced = |path: &str| {
        let mut same = mounts(task).filter(|it| it.target.trim_end_matches('/') == path);
        same.any(|it| !matches!(it.source, Source::Volume { name: None, .. }))
    };
    let volumes = service.unnamed_volumes.iter().zip(all(service));
    volumes.filter(move |(path, _)| passes_on(&service.spec) && !is_replaced(path))
}

/// The files with which a service goes on when a spec has it pass them on again.
#[derive(Debug)]
pub(crate) enum Gathered {
    /// Those of this task, which stays: it still has the service's own volumes, or there are none.
    Task(Arc<Task>),
    /// The service's own volumes, which no task has: all tasks are replaced.
    Earlier,
}

/// `None` if the spec changes nothing of that, or no task runs.
pub(crate) fn gathered(state: &State, before: &Service, spec: &ServiceSpec) -> Option<Gathered> {
    let is_gathered = !passes_on(&before.spec)
        && passes_on(spec)
        && spec.mode == Mode::Replicated { replicas: 1 }
        && !before.unnamed_volumes.is_empty();
    let running = state.tasks_of(before.id).filter(|it| {
        is_gathered
            && it.is_wanted()
            && it.status.state == TaskState::Running
            && !state.is_stranded(it)
    });
    let has_own = |task: &Task| task.generation > before.passed_until;
    let task = running.min_by_key(|it| has_own(it))?;
    if has_own(task) && all(before).any(|it| state.volume_owner(&it).is_some()) {
        return Some(Gathered::Earlier);
    }
    Some(Gathered::Task(task.clone()))
}

/// Follows a change of a service's spec, so that no later update swaps the files of its task.
pub(crate) fn follow_update(draft: &mut Draft, before: &Service, spec: &ServiceSpec) {
    if passes_on(&before.spec) && !passes_on(spec) && !before.unnamed_volumes.is_empty() {
        draft.change(before.id, |it: &mut Service| {
            it.passed_until = before.generation
        });
    }
    let kept = match gathered(draft, before, spec) {
        None => return,
        Some(Gathered::Earlier) => None,
        Some(Gathered::Task(task)) => Some(task),
    };
    let slot = kept.as_ref().map(|it| it.slot);
    let others = draft.tasks_of(before.id).filter(|it| Some(it.slot) != slot);
    for id in others.map(|it| it.id).collect::<Vec<_>>() {
        draft.change(id, |it: &mut Task| it.desired = TaskState::Remove);
    }
    if let Some(task) = kept.filter(|it| it.generation > before.passed_until) {
        draft.change(before.id, |it: &mut Service| it.predecessor = Some(task.id));
    }
}

/// Notes with the volumes of a service that it is removed.
pub(crate) fn leave(draft: &mut Draft, service: &Service) {
    let Some(volumes) = UnnamedVolumes::of(service) else {
        return;
    };
    let removed = RemovedService {
        name: service.spec.name.to_string(),
        stack: String::new(),
        program: String::new(),
        time: draft.time(),
        volumes,
    };
    for name in all(service) {
        if let Some(id) = draft.named::<Volume>(&name).map(|it| it.id) {
            draft.change(id, |it: &mut Volume| it.left_by = Some(removed.clone()));
        }
    }
}

/// The unnamed volumes that the last service with the name of a new one has left.
pub(crate) fn left_for<'a>(state: &'a State, spec: &ServiceSpec) -> Option<&'a UnnamedVolumes> {
    if !passes_on(spec) {
        return None;
    }
    let removed = state
        .candidates::<Volume>(Key::Service(spec.name.as_str()))
        .filter_map(|volume| volume.left_by.as_ref());
    let namesakes = removed
        .filter(|removed| removed.name == spec.name.as_str() && !removed.volumes.paths.is_empty());
    Some(&namesakes.max_by_key(|removed| removed.time)?.volumes)
}

/// Notes the paths that a node reports for a task of the service. Returns whether any is new.
pub(crate) fn note(draft: &mut Draft, service: Id, paths: &[String]) -> bool {
    let Some(known) = draft.get::<Service>(service).map(|it| &it.unnamed_volumes) else {
        return false;
    };
    let new = paths
        .iter()
        .filter(|it| it.len() <= MAX_PATH && !known.contains(it));
    let new: Vec<_> = new
        .take(MAX_PATHS.saturating_sub(known.len()))
        .cloned()
        .collect();
    let has_new = !new.is_empty();
    if has_new {
        draft.change(service, |it: &mut Service| it.unnamed_volumes.extend(new));
    }
    has_new
}
