//! Refuses specs that lack the place of a directory, or a fixed address, which netctl has given their stack.

use std::path::{Path, PathBuf};

use model::spec::{Mount, ServiceSpec, Source};

use super::{StackRefusal, stack_members};
use crate::command::CommandError;
use crate::object::{Node, Service, StackHistory, Volume, stack_of};
use crate::scheduler::meets;
use crate::state::State;
use crate::volumes::claim::{mounts, written_paths};

/// Most `..` in the path of a directory that is recognised in the name of its volume.
const MAX_UP: usize = 3;

/// Refuses a spec from Docker's client that would lose such a place or address: `docker stack deploy` knows neither.
///
/// # Errors
/// With what would be lost.
pub fn check_docker_deploy(state: &State, spec: &ServiceSpec) -> Result<(), CommandError> {
    let Some(stack) = stack_of(&spec.labels).filter(|_| !spec.docker.is_empty()) else {
        return Ok(());
    };
    let now = state
        .named::<Service>(spec.name.as_str())
        .map(|it| &it.spec);
    let is_new = |mount: &&Mount| {
        now.is_none_or(|it| {
            mounts(&it.task).all(|it| (&it.target, bound(it)) != (&mount.target, bound(mount)))
        })
    };
    let of_new_binds = || {
        mounts(&spec.task).filter(is_new).find_map(|it| {
            in_volume(state, stack, it)
                .or_else(|| on_node(state, stack, bound(it)?).filter(|_| !spec.is_pinned()))
        })
    };
    now.and_then(|it| dropped(it, spec))
        .or_else(of_new_binds)
        .map_or(Ok(()), |what| {
            let service = spec.name.to_string();
            Err(StackRefusal::NeedsNetctl { service, what }.into())
        })
}

/// Refuses the absolute path of a directory in place of its volume, as in the output of `netctl stack config`.
pub(super) fn check_absolute(
    state: &State,
    stack: &str,
    (now, spec): (&ServiceSpec, &ServiceSpec),
) -> Result<(), StackRefusal> {
    let was_volume = |mount: &&Mount| {
        mounts(&now.task).any(|it| it.target == mount.target && it.volume_name().is_some())
    };
    let what = mounts(&spec.task)
        .filter(was_volume)
        .find_map(|it| in_volume(state, stack, it));
    what.filter(|_| spec.tie().is_none())
        .map_or(Ok(()), |what| {
            Err(StackRefusal::Absolute {
                service: spec.name.to_string(),
                what,
            })
        })
}

fn bound(mount: &Mount) -> Option<&str> {
    match &mount.source {
        Source::Bind { path, .. } => Some(path),
        Source::Volume { .. } | Source::Memory { .. } => None,
    }
}

/// The fixed address or tie that a spec drops. `docker service update` keeps the labels that show them.
fn dropped(now: &ServiceSpec, spec: &ServiceSpec) -> Option<String> {
    let addresses = |it: &ServiceSpec| it.task.process.labels.get(ServiceSpec::ADDRESSES).cloned();
    if let (Some(addresses), None) = (addresses(now), addresses(spec)) {
        return Some(format!("the fixed address {addresses}"));
    }
    let is_kept = |mount: &Mount| {
        bound(mount).is_some()
            && mounts(&now.task).any(|it| it.target == mount.target && bound(it).is_some())
    };
    let tie = now.tie().filter(|_| {
        !spec.labels.contains_key(ServiceSpec::DATA_DIRS) && mounts(&spec.task).any(is_kept)
    })?;
    Some(format!("directories on {}", tie.value))
}

/// The node on which other services of the stack have, or have had, this directory.
fn on_node(state: &State, stack: &str, path: &str) -> Option<String> {
    let members = stack_members::<Service>(state, stack);
    let mut writers = members
        .iter()
        .filter(|it| written_paths(&it.spec.task).any(|it| it == path));
    let removed = || state.named::<StackHistory>(stack)?.removed_ties.get(path);
    let tie = writers.find_map(|it| it.spec.tie()).or_else(removed)?;
    let exists = state
        .all::<Node>()
        .any(|it| meets(it, std::slice::from_ref(tie)));
    exists.then(|| format!("{path} on {}, and no constraint for that node", tie.value))
}

/// The volume that has the files of a bind.
fn in_volume(state: &State, stack: &str, mount: &Mount) -> Option<String> {
    let path = bound(mount)?;
    let mut hashes = Vec::new();
    for directory in Path::new(path).ancestors() {
        for start in 1..directory.components().count() {
            let relative = PathBuf::from_iter(directory.components().skip(start));
            hashes.extend((0..=MAX_UP).map(|up| ServiceSpec::directory_hash(stack, up, &relative)));
        }
    }
    // The project's directory is not known, so another one may end in the same names.
    let is_at_target = |volume: &Volume| {
        let services = volume
            .services
            .iter()
            .filter_map(|it| state.named::<Service>(it));
        let mut all = services.flat_map(|it| mounts(&it.spec.task));
        volume.services.is_empty() || all.any(|it| it.target == mount.target)
    };
    let volume = state
        .all::<Volume>()
        .find(|it| hashes.iter().any(|hash| it.name.ends_with(hash)) && is_at_target(it))?;
    Some(format!("the files of {path} in volume {}", volume.name))
}
