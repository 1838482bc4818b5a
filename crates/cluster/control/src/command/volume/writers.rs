//! Finds the services that would write the same volume or directory.

use std::collections::BTreeSet;
use std::path::Path;

use model::spec::{Labels, MAX_REPLICAS, Mount, ServiceSpec, Source};

use crate::constraint::meets;
use crate::object::{Node, Service, Slot, Volume};
use crate::releases::verdict::{is_live, last_run};
use crate::state::{Key, State};
use crate::volumes::claim::{
    self, ScopeLabel, data_mounts, device_of, is_shared_device, mounts, written_paths,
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

/// Whether a service has tasks that write, or is going to. A job without a schedule runs only once.
fn is_writing(state: &State, service: &Service) -> bool {
    let is_done = || !last_run(state, service).iter().any(|task| is_live(task));
    has_tasks(&service.spec) && !(service.spec.mode.is_job() && service.runs.is_none() && is_done())
}

/// Another service that writes a volume.
#[derive(Debug)]
pub(in crate::command) struct Rival<'a> {
    pub(in crate::command) service: &'a Service,
    pub(in crate::command) volume: String,
    /// Whether the volume has an owner, or gets one with the first task of that service.
    pub(in crate::command) is_owned: bool,
}

/// The other services that write a volume which this spec is new to write.
pub(in crate::command) fn rivals<'a>(
    state: &'a State,
    spec: &'a ServiceSpec,
) -> impl Iterator<Item = Rival<'a>> {
    // The label of a cache does not make another volume of an owned one.
    let all_written = |service: &Service| {
        let caches =
            mounts(&service.spec.task).filter(|mount| is_cache(mount) && !mount.is_read_only);
        let owned = caches
            .filter_map(Mount::volume_name)
            .filter(|name| state.volume_owner(name).is_some());
        let owned = owned.filter(|_| !has_many_writers(&service.spec.labels));
        let mut all = written(service);
        all.extend(owned.map(str::to_owned));
        all.retain(|_| has_tasks(&service.spec));
        all
    };
    let before = state.named::<Service>(spec.name.as_str());
    let new = &all_written(&state.service_with(spec))
        - &before.map(|before| all_written(before)).unwrap_or_default();
    let mut others = state.volume_candidates(new.iter().map(String::as_str));
    if new.iter().any(|name| name.starts_with(ON_DEVICE)) {
        others.extend(state.candidates::<Service>(Key::Device));
        others.sort_by_key(|other| other.id);
        others.dedup_by_key(|other| other.id);
    }
    let others = others
        .into_iter()
        .filter(move |other| other.spec.name != spec.name && is_writing(state, other));
    others.filter_map(move |other| {
        let is_owned = |volume: &str| match state.named::<Volume>(volume) {
            Some(record) => record.owner.is_some(),
            None => claim::of_all_slots(other)
                .iter()
                .any(|claim| claim.name == volume && !claim.is_device),
        };
        let common = &written(other) & &new;
        let volume = common
            .into_iter()
            .min_by_key(|volume| (!is_owned(volume), volume.starts_with(ON_DEVICE)))?;
        let is_apart = volume.starts_with(ON_DEVICE) && !may_meet(state, spec, &other.spec);
        (!is_apart).then(|| Rival {
            service: other,
            is_owned: is_owned(&volume),
            volume,
        })
    })
}

/// The volume or directory that a spec is new to write beside another service.
pub(in crate::command) fn common_data(
    state: &State,
    spec: &ServiceSpec,
    other: &Service,
) -> Option<String> {
    let rival = rivals(state, spec).find(|rival| rival.service.id == other.id);
    let is_shared = [spec, &other.spec]
        .iter()
        .any(|spec| has_many_writers(&spec.labels));
    let directory =
        || common_directory(state, spec, other).filter(|_| !is_shared && is_writing(state, other));
    rival
        .map(|rival| format!("volume {}", rival.volume))
        .or_else(directory)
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
pub(super) fn data_paths(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    const OF_SYSTEM: [&str; 4] = ["/etc", "/lib", "/usr/share", "/var/log"];
    written_paths(&spec.task)
        .filter(|path| !OF_SYSTEM.iter().any(|top| Path::new(path).starts_with(top)))
}

/// A directory of the nodes that a spec is new to write, and that another service writes.
fn common_directory(state: &State, spec: &ServiceSpec, other: &Service) -> Option<String> {
    let before = state.named::<Service>(spec.name.as_str());
    let before = before.filter(|it| has_tasks(&it.spec) || !has_tasks(spec));
    let is_new =
        |path: &&str| before.is_none_or(|it| written_paths(&it.spec.task).all(|it| it != *path));
    let mut paths = data_paths(spec).filter(is_new);
    paths
        .find(|path| written_paths(&other.spec.task).any(|it| it == *path))
        .map(str::to_owned)
}
