//! Volumes of this node, and the containers that have them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};

use api::ContainerSpec;
use api::cluster::{Mount, MountKind};
use control::ScopeLabel;
use control::command::has_many_writers;
use images::ProcessDefaults;
use model::spec::{Process, Resources, holds_data};
use runtime::{CopyState, Volume, VolumeError, VolumeSettings, Volumes};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::warn;

use super::{Containers, lock};
use crate::host::random;
use crate::images::Reservation;
use crate::worker::{self, Assigned};

/// Time after a start of netd for [`Containers::await_owners`].
const OWNERS_TIMEOUT: Duration = Duration::from_secs(60);

/// IDs of containers and tasks, by the names of their volumes.
type Users = BTreeMap<String, Vec<String>>;

/// Gives names to the volumes of a new container that have none, its image's too, so that they outlast it.
pub(super) fn name_anonymous(spec: &mut ContainerSpec, image: &ProcessDefaults, volumes: &Volumes) {
    let Some(mounts) = spec.task.container.as_mut().map(|it| &mut it.mounts) else {
        return;
    };
    for path in image
        .volumes
        .iter()
        .flat_map(|it| it.keys())
        .filter(|it| holds_data(it))
    {
        if mounts
            .iter()
            .all(|it| Path::new(&it.target) != Path::new(path))
        {
            let part = mounts.iter().find_map(|it| part_of(it, path, volumes));
            mounts.push(Mount {
                target: path.clone(),
                ..part.unwrap_or_default()
            });
        }
    }
    for mount in mounts
        .iter_mut()
        .filter(|it| it.kind == MountKind::Volume && it.source.is_none())
    {
        mount.source = Some(random_name());
        mount
            .volume_labels
            .insert(api::Volume::ANONYMOUS.to_owned(), String::new());
    }
}

/// The directory in which tasks keep the files of their image's volume at `path`, if that is inside `outer`.
fn part_of(outer: &Mount, path: &str, volumes: &Volumes) -> Option<Mount> {
    let name = outer
        .source
        .as_ref()
        .filter(|_| outer.kind == MountKind::Volume)
        .filter(|it| volumes.has_had_task(it) || volumes.marker(it).is_some())?;
    let below = Path::new(path).strip_prefix(&outer.target).ok()?;
    let subpath = Path::new(outer.subpath.as_deref().unwrap_or_default()).join(below);
    let _first_file = volumes
        .find(name)
        .ok()?
        .directory
        .join(&subpath)
        .read_dir()
        .ok()?
        .next()?;
    Some(Mount {
        subpath: Some(subpath.to_str()?.to_owned()),
        ..outer.clone()
    })
}

fn random_name() -> String {
    format!("{:032x}{:032x}", random(), random())
}

impl Containers {
    /// Where it is noted what managers want.
    pub fn assigned(&self) -> Assigned {
        self.0.assigned.clone()
    }

    /// The files of the volumes.
    pub fn volume_store(&self) -> Volumes {
        self.0.volumes.clone()
    }

    /// All volumes, with their users.
    pub async fn volumes(&self) -> Result<Vec<(Volume, Vec<String>)>, VolumeError> {
        self.blocking(|it| {
            let mut users = it.users()?;
            let all = it.0.volumes.list()?.into_iter();
            Ok(all
                .map(|volume| {
                    let users = users.remove(&volume.name).unwrap_or_default();
                    (volume, users)
                })
                .collect())
        })
        .await
    }

    /// One of them.
    pub async fn volume(&self, name: String) -> Result<(Volume, Vec<String>), VolumeError> {
        self.blocking(move |it| {
            let volume = it.0.volumes.find(&name)?;
            Ok((volume, it.users()?.remove(&name).unwrap_or_default()))
        })
        .await
    }

    /// Creates a volume, with a random name unless it has one.
    pub async fn create_volume(
        &self,
        name: Option<String>,
        settings: VolumeSettings,
    ) -> Result<(Volume, Vec<String>), VolumeError> {
        let name = name.unwrap_or_else(random_name);
        // An empty directory would pass for the missing files.
        self.check_owned_volume(&name).await?;
        self.blocking(move |it| {
            let volume = it.0.volumes.create(&name, &settings)?;
            Ok((volume, it.users()?.remove(&name).unwrap_or_default()))
        })
        .await
    }

    /// Removes a volume that no container has.
    pub async fn remove_volume(&self, name: String) -> Result<Volume, VolumeError> {
        self.blocking(move |it| {
            let volume = it.0.volumes.find(&name)?;
            let users = || Ok(it.users()?.remove(&name).unwrap_or_default());
            it.0.volumes.remove(&name, users)?;
            it.0.volume_removed.notify_one();
            Ok(volume)
        })
        .await
    }

    /// Returns when a volume has been removed since the last call. For a single caller.
    pub async fn volume_removed(&self) {
        self.0.volume_removed.notified().await;
    }

    /// Whether managers still take a removed volume for the valid copy.
    #[must_use]
    pub fn is_removal_pending(&self, name: &str) -> bool {
        let both = self.0.volumes.marker(name).zip(self.owned_volume(name));
        both.is_some_and(|(marker, owned)| {
            marker.state == CopyState::Removed && marker.copy == owned.copy
        })
    }

    /// The record of a volume that this node owns.
    pub(super) fn owned_volume(&self, name: &str) -> Option<control::Volume> {
        let assignment = self.0.assigned.get();
        let node = assignment.all::<control::Node>().next()?.id;
        let mut all = assignment.all::<control::Volume>();
        all.find(|it| it.name == name && it.owner == Some(node))
            .map(|it| (**it).clone())
    }

    /// Makes sure that a volume is the valid copy, if this node owns it.
    pub async fn check_owned_volume(&self, name: &str) -> Result<(), VolumeError> {
        match self.owned_volume(name) {
            Some(volume) => {
                self.blocking(move |it| worker::open_owned(&it.0.volumes, &volume))
                    .await
            }
            None => Ok(()),
        }
    }

    /// Notes, before [`Self::start`], that the node is in a cluster.
    pub fn expect_managers(&self) {
        self.0
            .managers_due
            .get_or_init(|| Instant::now() + OWNERS_TIMEOUT);
    }

    /// Gives managers time to say who has the volumes of a container that starts by itself, after a start of netd. If they
    /// are later, a task waits for the container instead.
    pub(super) async fn await_owners(&self, process: &Process) {
        let mounts = process.container.iter().flat_map(|it| &it.mounts);
        let has_owner = mounts
            .filter_map(|it| it.volume_name())
            .any(|it| self.0.volumes.marker(it).is_some() || self.0.volumes.find(it).is_err());
        let is_known = || {
            self.0
                .assigned
                .get()
                .all::<control::Node>()
                .next()
                .is_some()
        };
        while has_owner
            && !is_known()
            && self
                .0
                .managers_due
                .get()
                .is_some_and(|it| Instant::now() < *it)
        {
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Refuses a container that would get a copy which a recovery has replaced, or run the program of a task on that task's
    /// files, as one that the service has replaced.
    pub(super) fn check_volumes(&self, process: &Process) -> anyhow::Result<()> {
        let assignment = self.0.assigned.get();
        let mounts = process.container.iter().flat_map(|it| &it.mounts);
        let node = assignment.all::<control::Node>().next().map(|it| it.id);
        for volume in assignment.all::<control::Volume>() {
            let name = &volume.name;
            let is_own = || {
                self.0
                    .volumes
                    .find(name)
                    .is_ok_and(|it| ScopeLabel::of(&it.settings.labels) == Some(ScopeLabel::Node))
            };
            let is_elsewhere =
                volume.owner.is_some() && volume.owner != node && !volume.services.is_empty();
            anyhow::ensure!(
                !is_elsewhere
                    || mounts.clone().all(|it| it.volume_name() != Some(name))
                    || is_own(),
                "the data of volume {name} is on another node: see `netctl volume ls` on a manager"
            );
        }
        let mounts = mounts.filter(|it| !it.is_read_only);
        for volume in mounts.filter_map(|it| self.owned_volume(it.volume_name()?)) {
            let writers = volume.users.iter().filter(|(_, it)| it.writes);
            let mut tasks = writers.filter_map(|(id, _)| assignment.get::<control::Task>(*id));
            let name = &volume.name;
            anyhow::ensure!(
                !tasks.any(|it| it.spec.process.is_twin_of(process)
                    && !worker::writers::shares_volumes(&assignment, it))
                    || self
                        .0
                        .volumes
                        .find(name)
                        .is_ok_and(|it| has_many_writers(&it.settings.labels)),
                "a task runs the same program on volume {name}: stop its service, or mount the volume read-only"
            );
        }
        Ok(())
    }

    /// Fetches the image of a task that is to come with its volume, and checks that it can run here.
    pub async fn prepare_for(&self, process: &Process) -> anyhow::Result<Option<Reservation>> {
        let Some(container) = &process.container else {
            return Ok(None);
        };
        let (root, reservation) = self.0.images.prepare(container).await?;
        let (executor, process) = (
            self.0.executor.clone(),
            runtime::with_image(process.clone(), &root.defaults),
        );
        spawn_blocking(move || executor.check(&process, &Resources::default())).await??;
        Ok(Some(reservation))
    }

    /// Removes the anonymous volumes of a container that was removed at its end, unless another one or a service has them.
    pub(super) async fn remove_anonymous_volumes(&self, spec: ContainerSpec) {
        let settings = spec.task.container.filter(|_| spec.auto_remove);
        let mounts = settings.into_iter().flat_map(|it| it.mounts);
        let mounts = mounts.filter(|it| it.volume_labels.contains_key(api::Volume::ANONYMOUS));
        let store = &self.0.volumes;
        let is_of_service = |it: &String| {
            store.has_had_task(it) || store.marker(it).is_some() || self.owned_volume(it).is_some()
        };
        for name in mounts
            .filter_map(|it| it.source)
            .filter(|it| !is_of_service(it))
        {
            match self.remove_volume(name.clone()).await {
                Ok(_) => self.0.events.object("volume", "destroy", (&name, &name)),
                Err(VolumeError::NotFound(_) | VolumeError::InUse { .. }) => {}
                Err(error) => warn!(
                    volume = name,
                    error = model::chain(&error),
                    "a volume is left"
                ),
            }
        }
    }

    /// Whether a standalone container mounts a volume for writing.
    pub(super) fn has_standalone_writer(&self, volume: &str) -> bool {
        let all: Vec<_> = lock(&self.0.all).values().cloned().collect();
        let mut mounts = all
            .iter()
            .filter_map(|it| it.record().spec.task.container)
            .flat_map(|it| it.mounts);
        mounts.any(|it| !it.read_only && it.source.as_deref() == Some(volume))
    }

    /// Containers have volumes as long as they exist, tasks as long as managers want them here, and while they run.
    fn users(&self) -> Result<Users, VolumeError> {
        let mut users = Users::new();
        let all: Vec<_> = lock(&self.0.all).values().cloned().collect();
        for container in all {
            let settings = container.record().spec.task.container;
            let mounts = settings.into_iter().flat_map(|it| it.mounts);
            let name = |mount: Mount| match mount.kind {
                MountKind::Volume => mount.source,
                MountKind::Bind => self.0.volumes.name_at(Path::new(&mount.source?)),
                MountKind::Tmpfs => None,
            };
            for name in mounts.filter_map(name) {
                users
                    .entry(name)
                    .or_default()
                    .push(container.id.container_id());
            }
        }
        let running = self.0.tasks.volume_users();
        let running = running.map_err(|error| VolumeError::Host {
            action: "look for tasks that have volumes",
            source: std::io::Error::other(error),
        })?;
        let mut tasks = BTreeMap::<_, BTreeSet<_>>::new();
        for (name, ids) in running
            .into_iter()
            // Also those of tasks that do not run just now.
            .chain(worker::volumes(&self.0.assigned.get()))
        {
            tasks.entry(name).or_default().extend(ids);
        }
        for (name, ids) in tasks {
            let ids = ids.iter().map(ToString::to_string);
            users.entry(name).or_default().extend(ids);
        }
        Ok(users)
    }

    pub async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T, VolumeError> + Send + 'static,
    ) -> Result<T, VolumeError> {
        let containers = self.clone();
        let done = spawn_blocking(move || work(&containers)).await;
        done.unwrap_or_else(|error| {
            Err(VolumeError::Host {
                action: "work on volumes",
                source: error.into(),
            })
        })
    }
}
