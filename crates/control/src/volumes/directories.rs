//! Directories such as `./data`, to whose node a constraint ties their service.

use std::sync::Arc;

use model::Id;
use model::spec::{Mode, Mount, ServiceSpec, Source};

use super::VOLUME_CHECKS_SINCE;
use super::claim::{mounts, writes_any};
use crate::draft::Draft;
use crate::object::{Node, Service, StackHistory, Task, Volume, stack_of};
use crate::state::State;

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

/// Notes the tie of a service that is removed from its stack.
pub(crate) fn note_removal(draft: &mut Draft, service: &Service) {
    let history = stack_of(&service.spec.labels).and_then(|it| draft.named::<StackHistory>(it));
    let Some(id) = history
        .filter(|_| service.spec.tie().is_some() && draft.format() >= VOLUME_CHECKS_SINCE)
        .map(|it| it.id)
    else {
        return;
    };
    let mut spec = service.spec.clone();
    spec.task.process.environment.clear();
    spec.task
        .process
        .container
        .iter_mut()
        .for_each(|it| it.login = None);
    draft.change(id, |it: &mut StackHistory| {
        it.removed_ties.retain(|it| it.name != spec.name);
        it.removed_ties.insert(0, spec);
        it.removed_ties.truncate(MAX_PATHS);
    });
}

/// Ties a new service of `docker stack deploy` to the node on which its stack has had its directories.
pub fn inherit_tie(state: &State, spec: &mut ServiceSpec) {
    let Some(stack) = stack_of(&spec.labels)
        .filter(|_| !spec.docker.is_empty())
        .map(str::to_owned)
    else {
        return;
    };
    let members = state
        .all::<Service>()
        .map(|it| &it.spec)
        .filter(|it| stack_of(&it.labels) == Some(&stack));
    let removed = state
        .named::<StackHistory>(&stack)
        .into_iter()
        .flat_map(|it| &it.removed_ties);
    members.chain(removed).for_each(|it| spec.keep_tie(it));
}

/// The volume that `netctl stack deploy` has made of a directory which a service of `docker stack deploy` is new to bind.
pub(crate) fn volume_in_place<'a>(
    state: &'a State,
    spec: &'a ServiceSpec,
) -> Option<(&'a str, &'a str)> {
    let stack = stack_of(&spec.labels).filter(|_| !spec.docker.is_empty())?;
    let now = state.named::<Service>(spec.name.as_str());
    let mut binds = mounts(&spec.task).filter_map(|mount| match &mount.source {
        Source::Bind { path, .. }
            if now.is_none_or(|it| {
                mounts(&it.spec.task)
                    .all(|it| it.target != mount.target || it.volume_name().is_some())
            }) =>
        {
            Some(path.as_str())
        }
        Source::Bind { .. } | Source::Volume { .. } | Source::Memory { .. } => None,
    });
    binds.find_map(|path| {
        let is_made_of = |volume: &&Arc<Volume>| {
            let name = volume
                .name
                .strip_prefix(stack)
                .and_then(|it| it.strip_prefix('_')?.rsplit_once('-'));
            name.is_some_and(|(directory, hash)| {
                hash.len() == 8
                    && u32::from_str_radix(hash, 16).is_ok()
                    && path.rsplit('/').next() == Some(directory)
            })
        };
        Some((path, state.all::<Volume>().find(is_made_of)?.name.as_str()))
    })
}
