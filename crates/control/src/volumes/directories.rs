//! Directories such as `./data`, to whose node a constraint ties their service.

use model::Id;
use model::spec::{Mode, Mount, ServiceSpec, Source};

use super::VOLUME_CHECKS_SINCE;
use super::claim::{mounts, writes_any};
use crate::draft::Draft;
use crate::object::{Node, Service, StackHistory, Task};

/// Most directories of one service, with those of its earlier releases.
const MAX_PATHS: usize = 64;

/// Notes the directories of a task that runs. If one is missing later, the machine or its disk is another one.
pub(crate) fn note(draft: &mut Draft, task: &Task) {
    let service = draft.get::<Service>(task.service);
    let is_tied = |it: &Service| it.spec.tie().is_some() && it.generation == task.generation;
    let Some(service) = service.filter(|it| is_tied(it) && draft.format() >= VOLUME_CHECKS_SINCE)
    else {
        return;
    };
    let paths = mounts(&task.spec).filter_map(|mount| match &mount.source {
        Source::Bind { path, .. } if mount.creates_source => Some(path.clone()),
        Source::Bind { .. } | Source::Volume { .. } | Source::Memory { .. } => None,
    });
    let new: Vec<_> = paths.filter(|it| !service.data_dirs.contains(it)).collect();
    if !new.is_empty() {
        draft.change(task.service, |it: &mut Service| {
            it.data_dirs.splice(..0, new);
            it.data_dirs.truncate(MAX_PATHS);
        });
    }
}

/// Keeps services tied to a node whose host name has changed.
pub(crate) fn follow_rename(draft: &mut Draft, old: &str, new: &str) {
    if old.is_empty() || draft.all::<Node>().any(|it| it.description.hostname == old) {
        return;
    }
    let is_tied = |spec: &ServiceSpec| {
        spec.tie()
            .is_some_and(|it| it.key == "node.hostname" && it.value.eq_ignore_ascii_case(old))
    };
    let rename = |spec: &mut ServiceSpec| {
        let tie = spec.tie().filter(|_| is_tied(spec)).cloned();
        let constraints = spec.task.placement.constraints.iter_mut();
        constraints
            .filter(|it| Some(&**it) == tie.as_ref())
            .for_each(|it| new.clone_into(&mut it.value));
    };
    let services = draft.all::<Service>().filter(|it| is_tied(&it.spec));
    for id in services.map(|it| it.id).collect::<Vec<Id>>() {
        draft.change(id, |it: &mut Service| {
            rename(&mut it.spec);
            it.previous.iter_mut().for_each(|it| rename(it));
            it.generation += 1;
        });
    }
    let has_tied = |it: &StackHistory| it.previous.iter().flat_map(|it| &it.services).any(is_tied);
    let stacks = draft.all::<StackHistory>().filter(|it| has_tied(it));
    for id in stacks.map(|it| it.id).collect::<Vec<Id>>() {
        draft.change(id, |it: &mut StackHistory| {
            it.previous
                .iter_mut()
                .flat_map(|it| &mut it.services)
                .for_each(rename);
        });
    }
}

/// Whether two tasks of a slot would write the same volume, or the directory to which their service is tied.
pub(crate) fn has_one_writer(service: &Service) -> bool {
    let spec = &service.spec;
    let writes = |it: &Mount| {
        matches!(it.source, Source::Bind { .. }) && it.creates_source && !it.is_read_only
    };
    writes_any(service)
        || spec.mode == (Mode::Replicated { replicas: 1 })
            && spec.tie().is_some()
            && mounts(&spec.task).any(writes)
}
