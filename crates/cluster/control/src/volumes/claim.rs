//! The mounts of a task that tie it to a volume.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use model::spec::{
    Labels, MAX_REPLICAS, Mode, Mount, ServiceSpec, Source, TaskSpec, is_volume_name,
};

use super::unnamed;
use crate::object::{Service, Slot, Task};
use crate::state::State;
use crate::template;

/// The label `netd.scope` of a volume, which says where its files are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScopeLabel {
    /// Each node has its own.
    Node,
    /// They are on a device that all nodes see alike.
    Shared,
}

impl ScopeLabel {
    pub const NAME: &str = model::spec::SCOPE_LABEL;

    /// `None` without the label, or for an unknown value.
    #[must_use]
    pub fn of(labels: &Labels) -> Option<Self> {
        match labels.get(Self::NAME)?.as_str() {
            "node" => Some(Self::Node),
            "shared" => Some(Self::Shared),
            _ => None,
        }
    }
}

/// Types of mount(8) whose files are not on one node.
const NETWORK_FILE_SYSTEMS: [&str; 14] = [
    "9p",
    "beegfs",
    "ceph",
    "cifs",
    "davfs",
    "fuse.glusterfs",
    "fuse.sshfs",
    "gfs2",
    "glusterfs",
    "lustre",
    "nfs",
    "nfs4",
    "ocfs2",
    "smb3",
];

/// Whether a volume's options and labels show that every node sees the same files. For a bind only the node can tell.
#[must_use]
pub fn is_shared_device(options: &BTreeMap<String, String>, labels: &Labels) -> bool {
    let is_network = |it: &String| NETWORK_FILE_SYSTEMS.contains(&it.as_str());
    options.get("type").is_some_and(is_network)
        || !options.is_empty() && ScopeLabel::of(labels) == Some(ScopeLabel::Shared)
}

/// The device in a volume's options, with its server.
#[must_use]
pub fn device_of(options: &BTreeMap<String, String>) -> Option<String> {
    let mut flags = options.get("o").into_iter().flat_map(|it| it.split(','));
    let server = flags.find_map(|it| it.strip_prefix("addr="));
    Some(format!(
        "{}{}",
        server.unwrap_or_default(),
        options.get("device")?
    ))
}

/// A mount of a named volume whose files matter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DataMount<'a> {
    /// A template.
    pub(crate) name: &'a str,
    pub(crate) writes: bool,
    pub(crate) options: &'a BTreeMap<String, String>,
    pub(crate) labels: &'a Labels,
}

pub(crate) fn mounts(task: &TaskSpec) -> impl Iterator<Item = &Mount> {
    task.process.container.iter().flat_map(|it| &it.mounts)
}

/// The sources of a task's writable binds, but for devices, sockets and the like.
pub(crate) fn written_paths(task: &TaskSpec) -> impl Iterator<Item = &str> {
    const OF_SYSTEM: [&str; 5] = ["/dev", "/proc", "/run", "/sys", "/var/run"];
    let paths = mounts(task).filter_map(|mount| match &mount.source {
        Source::Bind { path, .. } if !mount.is_read_only => Some(path.as_str()),
        Source::Bind { .. } | Source::Volume { .. } | Source::Memory { .. } => None,
    });
    paths.filter(|path| {
        *path != "/tmp" && !OF_SYSTEM.iter().any(|it| Path::new(path).starts_with(it))
    })
}

/// The named volumes of a task, but for caches.
pub(crate) fn data_mounts(task: &TaskSpec) -> impl Iterator<Item = DataMount<'_>> {
    named_mounts(task).filter(|it| ScopeLabel::of(it.labels) != Some(ScopeLabel::Node))
}

/// Those with the caches.
pub(crate) fn named_mounts(task: &TaskSpec) -> impl Iterator<Item = DataMount<'_>> {
    mounts(task).filter_map(|mount| {
        let Source::Volume {
            name,
            options,
            labels,
            ..
        } = &mount.source
        else {
            return None;
        };
        let is_scratch = options.get("type").is_some_and(|it| it == "tmpfs");
        let name = name.as_deref().filter(|_| !is_scratch)?;
        let writes = !mount.is_read_only;
        Some(DataMount {
            name,
            writes,
            options,
            labels,
        })
    })
}

impl DataMount<'_> {
    /// The volume's name in a slot; `None` if it depends on the task or its node.
    pub(crate) fn name_in(&self, service: &Service, slot: Slot) -> Option<String> {
        template::fill_for_slot(self.name, service, slot).filter(|it| is_volume_name(it))
    }

    pub(crate) fn is_by_slot(&self, service: &Service) -> bool {
        self.name_in(service, Slot::Number(1)) != self.name_in(service, Slot::Number(2))
    }

    /// Whether no other task of the service has the volume at the same time.
    pub(crate) fn is_claimed(&self, service: &Service) -> bool {
        !service.spec.mode.is_global() && (is_single(&service.spec) || self.is_by_slot(service))
    }
}

/// A named volume that no other task of the service has at the same time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Claim {
    pub(crate) name: String,
    pub(crate) writes: bool,
    /// Whether the files are on a device that any node may mount.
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
    for mount in data_mounts(task).filter(|it| it.is_claimed(service)) {
        let Some(name) = mount.name_in(service, slot) else {
            continue;
        };
        match all.iter_mut().find(|it| it.name == name) {
            Some(same) => same.writes |= mount.writes,
            None => all.push(Claim {
                name,
                writes: mount.writes,
                is_device: is_shared_device(mount.options, mount.labels),
            }),
        }
    }
    all.extend(unnamed::claimed(service, task).map(|name| Claim {
        name,
        writes: true,
        is_device: false,
    }));
    all
}

/// The named volumes that several tasks of a service have at once, as if they were claims. Such a volume may have an owner from
/// the time before, or from another service.
pub(crate) fn shared(service: &Service) -> Vec<Claim> {
    let mounts = data_mounts(&service.spec.task).filter(|it| !it.is_claimed(service));
    mounts
        .filter_map(|it| {
            Some(Claim {
                name: it.name_in(service, Slot::Number(1))?,
                writes: it.writes,
                is_device: is_shared_device(it.options, it.labels),
            })
        })
        .collect()
}

/// The value of [`ScopeLabel`] for each volume of a task.
pub(crate) fn scopes(task: &TaskSpec) -> impl Iterator<Item = Option<&String>> {
    mounts(task).map(|mount| match &mount.source {
        Source::Volume { labels, .. } => labels.get(ScopeLabel::NAME),
        Source::Bind { .. } | Source::Memory { .. } => None,
    })
}

pub(crate) const fn is_single(spec: &ServiceSpec) -> bool {
    matches!(
        spec.mode,
        Mode::Replicated { replicas: 0 | 1 }
            | Mode::ReplicatedJob {
                concurrent: 0 | 1,
                ..
            }
    )
}

pub(crate) fn first(service: &Service) -> Vec<Claim> {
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
