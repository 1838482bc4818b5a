//! Finds the services that would write the same volume or directory.

use std::collections::BTreeSet;
use std::path::Path;

use model::spec::{Labels, MAX_REPLICAS, Mount, ServiceSpec, Source};

use crate::object::{Node, Service, Slot};
use crate::scheduler::meets;
use crate::state::State;
use crate::volumes::claim::{
    ScopeLabel, data_mounts, device_of, is_shared_device, mounts, written_paths,
};
use crate::volumes::unnamed;

/// The label of a volume that several services are meant to write, with its value.
pub(super) const MANY_WRITERS: (&str, &str) = ("netd.writers", "many");

/// In place of a name, before a device. No name has a space.
const ON_DEVICE: &str = "on device ";

/// Whether a volume's labels state that.
#[must_use]
pub fn has_many_writers(labels: &Labels) -> bool {
    labels
        .get(MANY_WRITERS.0)
        .is_some_and(|it| it == MANY_WRITERS.1)
}

pub(in crate::command) fn is_cache(mount: &Mount) -> bool {
    matches!(&mount.source, Source::Volume { labels, .. } if ScopeLabel::of(labels) == Some(ScopeLabel::Node))
}

/// The volumes that a service writes, and does not state to share.
fn written(service: &Service) -> BTreeSet<String> {
    // A file cannot label an external volume.
    if has_many_writers(&service.spec.labels) {
        return BTreeSet::new();
    }
    let all =
        data_mounts(&service.spec.task).filter(|it| it.writes && !has_many_writers(it.labels));
    let names = all.flat_map(|it| {
        let slots = if it.is_by_slot(service) {
            service.spec.mode.tasks_at_a_time(0).clamp(1, MAX_REPLICAS)
        } else {
            1
        };
        (1..=slots).filter_map(move |slot| it.name_in(service, Slot::Number(slot)))
    });
    // Volumes with different names may have one device.
    let devices = data_mounts(&service.spec.task)
        .filter(|it| it.writes && !has_many_writers(it.labels))
        .filter_map(|it| {
            let device = device_of(it.options).filter(|it| !it.contains("{{"))?;
            Some(format!("{ON_DEVICE}{device}"))
        });
    names
        .chain(devices)
        .chain(unnamed::claimed(service, &service.spec.task))
        .collect()
}

pub(in crate::command) fn has_tasks(spec: &ServiceSpec) -> bool {
    spec.mode.is_global() || spec.mode.tasks_at_a_time(0) > 0
}

pub(in crate::command) fn is_twin(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    one.task.process.is_twin_of(&other.task.process)
}

/// The other services that write a volume which this spec is new to write, each with that volume.
pub(in crate::command) fn rivals<'a>(
    state: &'a State,
    spec: &'a ServiceSpec,
) -> impl Iterator<Item = (&'a Service, String)> {
    let before = state
        .named::<Service>(spec.name.as_str())
        .map(AsRef::as_ref);
    let (had, gets) = (
        before.map(written).unwrap_or_default(),
        written(&state.service_with(spec)),
    );
    // The label of a cache does not make another volume of an owned one.
    let caches = |spec: &ServiceSpec| {
        let all = mounts(&spec.task).filter(|it| is_cache(it) && !it.is_read_only);
        let names = all.filter_map(|it| match &it.source {
            Source::Volume { name, .. } => {
                name.clone().filter(|it| state.volume_owner(it).is_some())
            }
            Source::Bind { .. } | Source::Memory { .. } => None,
        });
        names.collect::<BTreeSet<_>>()
    };
    let gets = &gets | &(&caches(spec) - &before.map(|it| caches(&it.spec)).unwrap_or_default());
    let (new, is_resumed) = (
        &gets - &had,
        before.is_some_and(|it| !has_tasks(&it.spec)) && has_tasks(spec),
    );
    let may_have_any = !new.is_empty() || is_resumed && !gets.is_empty();
    let others = may_have_any.then(|| state.all::<Service>());
    others
        .into_iter()
        .flatten()
        .filter(|it| it.spec.name != spec.name)
        .filter_map(move |other| {
            let doubtful = if is_resumed && has_tasks(&other.spec) && is_twin(spec, &other.spec) {
                &gets
            } else {
                &new
            };
            let volume = written(other)
                .intersection(doubtful)
                .min_by_key(|it| it.starts_with(ON_DEVICE))?
                .clone();
            let is_apart = volume.starts_with(ON_DEVICE) && !may_meet(state, spec, &other.spec);
            (!is_apart).then(|| (&**other, format!("volume {volume}")))
        })
}

/// Whether a device may be the same one for two services.
fn may_meet(state: &State, one: &ServiceSpec, other: &ServiceSpec) -> bool {
    let takes_both = |node: &Node| {
        [one, other]
            .iter()
            .all(|it| meets(node, &it.task.placement.constraints))
    };
    data_mounts(&one.task).any(|it| is_shared_device(it.options, it.labels))
        || state.all::<Node>().any(|it| takes_both(it))
}

/// The directories of the nodes in which a service may keep data.
pub(in crate::command) fn data_paths(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    const OF_SYSTEM: [&str; 4] = ["/etc", "/lib", "/usr/share", "/var/log"];
    // A project's directory may be anywhere.
    let is_tied = spec.labels.contains_key(ServiceSpec::DATA_DIRS);
    written_paths(&spec.task)
        .filter(move |path| is_tied || !OF_SYSTEM.iter().any(|it| Path::new(path).starts_with(it)))
}

/// A directory of the nodes that a spec is new to write, and that another service writes.
pub(in crate::command) fn shared_data(
    state: &State,
    spec: &ServiceSpec,
    other: &Service,
) -> Option<String> {
    let before = state.named::<Service>(spec.name.as_str());
    let before = before.filter(|it| has_tasks(&it.spec) || !has_tasks(spec));
    let is_new =
        |path: &&str| before.is_none_or(|it| written_paths(&it.spec.task).all(|it| it != *path));
    let mut paths = data_paths(spec).filter(is_new);
    paths
        .find(|path| written_paths(&other.spec.task).any(|it| it == *path))
        .map(str::to_owned)
}
