//! The mounts of a task that tie it to a volume.

use std::collections::BTreeSet;

use model::spec::{MAX_REPLICAS, Mode, ServiceSpec, Source, TaskSpec, is_volume_name};

use crate::object::{Service, Slot, Task};
use crate::state::State;
use crate::template;

/// Label of a volume that each node has for itself, with its value.
pub(crate) const NODE_SCOPE: (&str, &str) = ("netd.scope", "node");

/// A named volume that no other task of the service has at the same time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Claim {
    pub(crate) name: String,
    pub(crate) writes: bool,
    /// Whether the mount has options: the files are then on a device.
    pub(crate) is_device: bool,
}

/// The claims of a task, by the present number of its service's replicas.
pub(crate) fn claims(state: &State, task: &Task) -> Vec<Claim> {
    let service = state.get::<Service>(task.service);
    service.map_or_else(Vec::new, |it| of(it, &task.spec, task.slot))
}

/// The claims of a service's task in a slot.
pub(crate) fn of(service: &Service, task: &TaskSpec, slot: Slot) -> Vec<Claim> {
    let mut all = Vec::<Claim>::new();
    for mount in task.process.container.iter().flat_map(|it| &it.mounts) {
        let Source::Volume {
            name: Some(name),
            options,
            labels,
            ..
        } = &mount.source
        else {
            continue;
        };
        let is_scratch = labels
            .get(NODE_SCOPE.0)
            .is_some_and(|it| it == NODE_SCOPE.1)
            || options.get("type").is_some_and(|it| it == "tmpfs");
        let fill = |slot| template::fill_for_slot(name, service, slot);
        let is_by_slot = fill(Slot::Number(1)) != fill(Slot::Number(2));
        let is_own = !service.spec.mode.is_global() && (is_by_slot || is_single(&service.spec));
        let Some(name) = fill(slot).filter(|it| is_own && !is_scratch && is_volume_name(it)) else {
            continue;
        };
        let writes = !mount.is_read_only;
        match all.iter_mut().find(|it| it.name == name) {
            Some(same) => same.writes |= writes,
            None => all.push(Claim {
                name,
                writes,
                is_device: !options.is_empty(),
            }),
        }
    }
    all
}

/// The value of [`NODE_SCOPE`] for each volume of a task.
pub(crate) fn scopes(task: &TaskSpec) -> impl Iterator<Item = Option<&String>> {
    let mounts = task.process.container.iter().flat_map(|it| &it.mounts);
    mounts.map(|mount| match &mount.source {
        Source::Volume { labels, .. } => labels.get(NODE_SCOPE.0),
        Source::Bind { .. } | Source::Memory { .. } => None,
    })
}

const fn is_single(spec: &ServiceSpec) -> bool {
    matches!(
        spec.mode,
        Mode::Replicated { replicas: 0 | 1 }
            | Mode::ReplicatedJob {
                concurrent: 0 | 1,
                ..
            }
    )
}

fn first(service: &Service) -> Vec<Claim> {
    of(service, &service.spec.task, Slot::Number(1))
}

/// The claims of all slots that a service has, or of its first.
pub(crate) fn of_all_slots(service: &Service) -> BTreeSet<Claim> {
    let slots = service.spec.mode.tasks_at_a_time(0).clamp(1, MAX_REPLICAS);
    let slots = 1..=if has_any(service) { slots } else { 0 };
    slots
        .flat_map(|it| of(service, &service.spec.task, Slot::Number(it)))
        .collect()
}

pub(crate) fn has_any(service: &Service) -> bool {
    !first(service).is_empty()
}

/// Whether two tasks of a slot would write the same volume.
pub(crate) fn writes_any(service: &Service) -> bool {
    first(service).iter().any(|it| it.writes)
}
