//! Directories such as `./data`, to whose node a constraint ties their service.

use std::collections::BTreeSet;

use model::Id;
use model::spec::{Constraint, Mode, Mount, ServiceSpec, Source};

use super::claim::{mounts, writes_any, written_paths};
use super::unnamed::keeps_unnamed;
use crate::draft::Draft;
use crate::object::{Node, Service, StackHistory, Task, TaskState, stack_of};

use crate::state::State;

/// Most directories of one service, with those of its earlier releases.
const MAX_PATHS: usize = 64;

/// Notes the directories of a task that runs. If one is missing later, the machine or its disk is another one.
pub(crate) fn note(draft: &mut Draft, task: &Task) {
    let service = draft.get::<Service>(task.service);
    let is_tied = |it: &Service| it.spec.tie().is_some() && it.generation == task.generation;
    let Some(service) = service.filter(|service| is_tied(service)) else {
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
    let is_old = |it: &Constraint| it.value.eq_ignore_ascii_case(old);
    let has_tied = |it: &StackHistory| {
        it.previous.iter().flat_map(|it| &it.services).any(is_tied)
            || it.removed_ties.values().any(is_old)
    };
    let stacks = draft.all::<StackHistory>().filter(|it| has_tied(it));
    for id in stacks.map(|it| it.id).collect::<Vec<Id>>() {
        draft.change(id, |it: &mut StackHistory| {
            it.previous
                .iter_mut()
                .flat_map(|it| &mut it.services)
                .for_each(rename);
            it.removed_ties
                .values_mut()
                .filter(|it| is_old(it))
                .for_each(|it| new.clone_into(&mut it.value));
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
        || spec.mode == Mode::Global && keeps_unnamed(spec) && !service.unnamed_volumes.is_empty()
        || spec.mode == (Mode::Replicated { replicas: 1 })
            && spec.tie().is_some()
            && mounts(&spec.task).any(writes)
}

/// Notes the nodes of the directories of a service that is removed from its stack.
pub(crate) fn note_removal(draft: &mut Draft, service: &Service) {
    let history = stack_of(&service.spec.labels).and_then(|it| draft.named::<StackHistory>(it));
    let Some((id, tie)) = history.map(|it| it.id).zip(service.spec.tie()) else {
        return;
    };
    let paths = service
        .data_dirs
        .iter()
        .filter(|path| written_paths(&service.spec.task).any(|it| it == *path));
    draft.change(id, |it: &mut StackHistory| {
        let room = MAX_PATHS.saturating_sub(it.removed_ties.len());
        let (known, new): (Vec<_>, Vec<_>) =
            paths.partition(|path| it.removed_ties.contains_key(*path));
        let paths = known.into_iter().chain(new.into_iter().take(room));
        it.removed_ties
            .extend(paths.map(|it| (it.clone(), tie.clone())));
    });
}

/// The services that a drain of a node would stop, since they are tied to it.
pub(crate) fn tied_to(state: &State, node: Id) -> Vec<String> {
    let tasks = state
        .tasks_on(node)
        .filter(|it| it.is_wanted() && it.status.state == TaskState::Running);
    let services = tasks.filter_map(|it| state.get::<Service>(it.service));
    let tied = services.filter(|it| {
        (it.spec.tie().is_some() || is_pinned_by_takeover(it))
            && matches!(it.spec.mode, Mode::Replicated { .. })
    });
    Vec::from_iter(BTreeSet::from_iter(tied.map(|it| it.spec.name.to_string())))
}

fn is_pinned_by_takeover(service: &Service) -> bool {
    let added = service
        .spec
        .labels
        .get(ServiceSpec::ADDED_CONSTRAINTS)
        .and_then(|it| it.parse().ok());
    added.is_some_and(|it| service.spec.task.placement.constraints.contains(&it))
        && service.spec.is_pinned()
}

/// Removes the history of a stack that is gone, but for the nodes of its directories and its restrictions.
pub(crate) fn clear_history(draft: &mut Draft, history: &StackHistory) {
    let mut history = history.emptied();
    history.expire(draft.time());
    if history.removed_ties.is_empty() && !history.has_restrictions() {
        draft.remove::<StackHistory>(history.id);
    } else {
        draft.put(history);
    }
}
