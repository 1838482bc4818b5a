//! Gives names to a task's volumes that have none, so that they outlive it.
//!
//! Those of a service with one replica pass on to the next task, and those of a global service to the next on their node.
//! Any other task has its own, which stay if it has written to them.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use control::{Assignment, Service, Task, Volume, keeps_unnamed, unnamed_volume};
use model::Id;
use model::spec::{MOVED_LABEL, Mount, Process, Source, clean_path, holds_data};
use runtime::{Executor, MountedVolume, Root, VolumeError, VolumeSettings, Volumes};

/// Labels of a task's own volume: the task, and the service, slot and path.
const TASK: &str = "netd.task";
const PLACE: &str = "netd.place";
/// The label of a volume that a spec has stated, and not only an image.
const STATED: &str = "netd.stated";
/// Tasks that fail within [`CRASH`] leave no more volumes than this for each place on a node.
const KEPT: usize = 5;
const CRASH: Duration = Duration::from_secs(60);

/// The volumes that no other task of its service has beside a task.
pub(super) fn claimed(assignment: &Assignment, task: Id) -> Vec<String> {
    let used = assignment
        .all::<Volume>()
        .filter(|it| it.users.contains_key(&task));
    used.map(|it| it.name.clone()).collect()
}

/// Names the volumes of a task, and takes those that it names out of the image's. Returns the paths of those that pass
/// on, or would with one replica.
pub(super) fn name(
    process: &mut Process,
    root: Option<&mut Root>,
    (service, task): (&Service, &Task),
    claimed: &[String],
    volumes: &Volumes,
) -> Vec<String> {
    let Some(container) = &mut process.container else {
        return Vec::new();
    };
    let (mounts, is_passed) = (&mut container.mounts, passes_on(service, task));
    let stated = mounts.iter_mut().filter_map(|mount| {
        let path = name_one(mount, service, task)?;
        if let Source::Volume { labels, .. } = &mut mount.source {
            labels.insert(STATED.to_owned(), String::new());
        }
        Some(path)
    });
    let mut paths: Vec<_> = stated.collect();
    // A volume that a new image no longer declares stays, unless it would cover files of that.
    let is_free = |path: &&String| {
        let volume = volumes.find(&unnamed_volume(
            service.spec.name.as_str(),
            service.volume_holder(),
            path,
        ));
        is_passed
            && !volume.is_ok_and(|it| it.settings.labels.contains_key(STATED))
            && root.as_ref().is_some_and(|it| !it.has_files(path))
    };
    let earlier = Vec::from_iter(service.unnamed_volumes.iter().filter(is_free).cloned());
    let Some(root) = root else {
        return paths;
    };
    let declared = root.defaults.volumes.iter_mut();
    let declared =
        declared.flat_map(|all| all.extract_if(.., |path, _| holds_data(&clean_path(path))));
    // Outer ones first.
    let all = BTreeSet::from_iter(declared.map(|(path, _)| clean_path(&path)).chain(earlier));
    for path in all {
        let path = path.as_str();
        let above = mounts
            .iter()
            .filter(|it| Path::new(path).starts_with(&it.target));
        let nearest = above.max_by_key(|it| it.target.len());
        if nearest.is_some_and(|it| Path::new(&it.target) == Path::new(path)) {
            continue;
        }
        let outer = nearest.filter(|it| it.volume_name().is_some());
        let is_only_writer = |it: &Mount| {
            is_passed
                || service.spec.mode.is_global()
                || paths.contains(&it.target)
                || claimed.iter().any(|name| Some(&**name) == it.volume_name())
        };
        // Files stay in sight: first those of the mount above, unless they may be the image's, then the service's own.
        let is_covered = nearest.is_some_and(|it| has_files(volumes, &part_of(it, path)))
            && !root.has_files(path);
        let has_own = is_passed && service.unnamed_volumes.iter().any(|it| it == path);
        let own = unnamed_volume(service.spec.name.as_str(), service.volume_holder(), path);
        // One that has just moved here may not be installed yet.
        let is_here = claimed.contains(&own) || volumes.find(&own).is_ok();
        if is_covered && outer.is_none() && is_passed && !is_here {
            continue;
        }
        // In the swarm it has covered the files of the outer one.
        let is_from_swarm = volumes
            .find(&own)
            .is_ok_and(|volume| volume.settings.labels.contains_key(MOVED_LABEL));
        let is_apart = is_passed && is_from_swarm
            || has_own && !(is_covered && outer.is_some_and(|it| !it.is_read_only));
        let mount = match outer {
            // The usual slip with databases: the user means the outer volume to have the data.
            Some(it) if !it.is_read_only && is_only_writer(it) && !is_apart => part_of(it, path),
            Some(it) if it.is_read_only && !is_apart && has_files(volumes, &part_of(it, path)) => {
                part_of(it, path)
            }
            _ => {
                let mut own = Mount::unnamed_volume(path);
                let path = name_one(&mut own, service, task);
                paths.extend(path.filter(|_| is_passed || outer.is_none()));
                own
            }
        };
        mounts.push(mount);
    }
    paths
}

/// Whether a task gets the unnamed volumes of its service. A canary has its own.
fn passes_on(service: &Service, task: &Task) -> bool {
    keeps_unnamed(&service.spec) && !task.slot.is_canary()
}

fn has_files(volumes: &Volumes, part: &Mount) -> bool {
    let top = match &part.source {
        Source::Bind { path, .. } => Some(path.into()),
        Source::Volume { .. } | Source::Memory { .. } => part
            .volume_name()
            .and_then(|it| Some(volumes.find(it).ok()?.directory)),
    };
    let directory = top
        .zip(part.subpath.as_ref())
        .map(|(it, below)| it.join(below));
    directory
        .and_then(|it| it.read_dir().ok()?.next())
        .is_some()
}

/// Names a mount if it is an unnamed volume for data, and returns its path.
fn name_one(mount: &mut Mount, service: &Service, task: &Task) -> Option<String> {
    let Source::Volume {
        name: name @ None,
        options,
        labels,
        ..
    } = &mut mount.source
    else {
        return None;
    };
    let path = clean_path(&mount.target);
    if mount.is_read_only || !holds_data(&path) || !options.is_empty() {
        return None;
    }
    labels.insert(api::Volume::ANONYMOUS.to_owned(), String::new());
    let holder = if passes_on(service, task) {
        service.volume_holder()
    } else {
        labels.insert(TASK.to_owned(), task.id.to_string());
        labels.insert(
            PLACE.to_owned(),
            format!("{}.{}:{path}", service.id, task.slot),
        );
        task.id
    };
    *name = Some(unnamed_volume(service.spec.name.as_str(), holder, &path));
    Some(path)
}

/// The volumes that pass on to a task, which has volumes at `paths`, and that it lacks: its image declares others.
pub(super) fn missed(
    volumes: &Volumes,
    service: &Service,
    claimed: &[String],
    paths: &[String],
) -> Vec<String> {
    let lacking = service
        .unnamed_volumes
        .iter()
        .filter(|it| !paths.contains(it));
    let names =
        lacking.map(|it| unnamed_volume(service.spec.name.as_str(), service.volume_holder(), it));
    names
        .filter(|it| claimed.contains(it) && volumes.find(it).is_ok())
        .collect()
}

/// Adds those of a task to the mounts that its spec states: backup tools look for them there.
pub(super) fn describe(mounts: &mut Vec<api::cluster::Mount>, service: &Service, task: &Task) {
    let has_passed = keeps_unnamed(&service.spec) || task.generation <= service.passed_until;
    let holder = if has_passed {
        service.volume_holder()
    } else {
        task.id
    };
    for path in &service.unnamed_volumes {
        let source = Some(unnamed_volume(service.spec.name.as_str(), holder, path));
        match mounts
            .iter_mut()
            .find(|it| Path::new(&it.target) == Path::new(path))
        {
            Some(it) if it.kind == api::cluster::MountKind::Volume && it.source.is_none() => {
                it.source = source
            }
            Some(_) => {}
            None => mounts.push(api::cluster::Mount {
                source,
                target: path.clone(),
                ..Default::default()
            }),
        }
    }
}

/// Corrects [`describe`] for a task that has found its files in the volume above, and so lacks the service's own.
pub(super) fn describe_parts(
    mounts: &mut [api::cluster::Mount],
    mounted: impl FnOnce() -> Vec<MountedVolume>,
) {
    let mounted = LazyCell::new(mounted);
    for index in 0..mounts.len() {
        let (before, inner) = (&mounts[..index], &mounts[index]);
        let above = before
            .iter()
            .filter_map(|it| Some((it, Path::new(&inner.target).strip_prefix(&it.target).ok()?)));
        if let Some((outer, below)) = above.max_by_key(|(it, _)| it.target.len())
            && inner.kind == outer.kind
            && !inner.read_only
            && inner.subpath.is_none()
            && mounted
                .iter()
                .any(|it| it.name.is_some() && it.name == outer.source)
            && mounted
                .iter()
                .all(|it| it.name != inner.source && it.target != inner.target)
        {
            let subpath = below.to_str().map(str::to_owned);
            mounts[index] = api::cluster::Mount {
                subpath,
                target: inner.target.clone(),
                ..outer.clone()
            };
        }
    }
}

/// The paths of an adopted task's unnamed volumes.
pub(super) fn of_adopted(mounted: &[MountedVolume], service: &Service, task: Id) -> Vec<String> {
    let is_unnamed = |it: &&MountedVolume| {
        let of = |holder| {
            Some(unnamed_volume(
                service.spec.name.as_str(),
                holder,
                &it.target,
            ))
        };
        let is_own = it.name == of(task) || it.name.is_none() && holds_data(&it.target);
        it.name == of(service.volume_holder()) || is_own && outer(mounted, it).is_none()
    };
    mounted
        .iter()
        .filter(is_unnamed)
        .map(|it| it.target.clone())
        .collect()
}

/// The named volume in which another one is mounted.
pub(crate) fn outer<'a>(
    all: &'a [MountedVolume],
    inner: &MountedVolume,
) -> Option<&'a MountedVolume> {
    let above = all.iter().filter(|it| {
        *it != inner && it.name.is_some() && Path::new(&inner.target).starts_with(&it.target)
    });
    above.max_by_key(|it| it.target.len())
}

/// Puts the unnamed volumes of an ended task that a release before 0.10.0 has started where the next task looks for
/// them, or else into volumes of its own. This blocks.
pub(super) fn rescue(
    volumes: &Volumes,
    mounted: &[MountedVolume],
    (service, task): (Option<&Service>, Id),
    claimed: &[String],
) -> Result<(), VolumeError> {
    let settings = VolumeSettings {
        labels: [(api::Volume::ANONYMOUS.to_owned(), String::new())].into(),
        ..VolumeSettings::default()
    };
    let stem = service.map_or("task", |it| it.spec.name.as_str());
    for own in mounted
        .iter()
        .filter(|it| it.name.is_none() && holds_data(&it.target))
    {
        let keep =
            |holder| volumes.rescue(own, &unnamed_volume(stem, holder, &own.target), &settings);
        let passing = service.filter(|it| keeps_unnamed(&it.spec));
        let is_joined = |it: &&MountedVolume| {
            passing.is_some()
                || service.is_some_and(|it| it.spec.mode.is_global())
                || it.name.iter().any(|it| claimed.contains(it))
        };
        let is_passed = match (outer(mounted, own).filter(is_joined), passing) {
            (Some(outer), _) => Volumes::rescue_into(own, outer).unwrap_or(false),
            (None, Some(service)) => keep(service.volume_holder())?,
            (None, None) => false,
        };
        if !is_passed {
            keep(task)?;
        }
    }
    Ok(())
}

/// Mounts the directory of a volume that is at `path` anyway, so that it exists.
fn part_of(outer: &Mount, path: &str) -> Mount {
    let below = Path::new(path).strip_prefix(&outer.target);
    let subpath = Path::new(outer.subpath.as_deref().unwrap_or_default());
    Mount {
        target: path.to_owned(),
        subpath: below
            .ok()
            .map(|it| subpath.join(it).to_string_lossy().into_owned()),
        creates_source: true,
        ..outer.clone()
    }
}

/// Removes the volumes of an ended task that it has not written, and those of a crash that has many before it. This blocks.
pub(super) fn tidy(
    volumes: &Volumes,
    executor: &Executor,
    task: Id,
    has_failed: bool,
) -> Result<(), VolumeError> {
    let (all, task) = (volumes.list()?, task.to_string());
    for own in all
        .iter()
        .filter(|it| it.settings.labels.get(TASK) == Some(&task))
        // Its service has taken it over.
        .filter(|it| volumes.marker(&it.name).is_none())
    {
        let is_young = own
            .created
            .and_then(|it| it.elapsed().ok())
            .is_some_and(|it| it < CRASH);
        let same = all
            .iter()
            .filter(|it| it.settings.labels.get(PLACE) == own.settings.labels.get(PLACE));
        if has_failed && is_young && same.count() > KEPT || !volumes.is_written(&own.name) {
            let users = || {
                let users = executor
                    .volume_users()
                    .unwrap_or_default()
                    .remove(&own.name);
                Ok(users
                    .into_iter()
                    .flatten()
                    .map(|it| it.to_string())
                    .collect())
            };
            match volumes.remove(&own.name, users) {
                Err(VolumeError::InUse { .. } | VolumeError::NotFound(_)) => {}
                removed => removed?,
            }
        }
    }
    Ok(())
}
