//! The data on this node, for managers that make backups.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use api::cluster::MountKind;
use api::{FoundVolume, NodeSurvey};
use control::backups::LABEL;
use control::{Assignment, Service, Task, is_shared_device};
use model::spec::{Labels, Mount, Source};
use runtime::{CopyState, Volume, VolumeError};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::directories::has_files;
use super::{Containers, Record};
use crate::worker::directories::is_of_system;

/// Time for a look at a path. A file server that does not answer counts as one with files.
const LOOK: Duration = Duration::from_secs(2);

impl Containers {
    /// Lists the local volumes and the files that no backup has, and looks at `paths`.
    pub async fn survey(&self, paths: &[String]) -> Result<NodeSurvey, VolumeError> {
        let standalone = BTreeMap::from_iter(
            self.list()
                .iter()
                .map(|container| (container.id.container_id(), container.record())),
        );
        let (assignment, volumes) = (self.0.assigned.get(), self.volumes().await?);
        let mut survey = NodeSurvey::default();
        let of_tasks = assignment.tasks().flat_map(|task| {
            task.spec
                .process
                .container
                .iter()
                .flat_map(|container| &container.mounts)
        });
        let of_tasks = of_tasks.filter_map(|mount| match &mount.source {
            Source::Bind { path, .. } if !mount.is_read_only && !path.contains("{{") => Some(path),
            Source::Bind { .. } | Source::Volume { .. } | Source::Memory { .. } => None,
        });
        for path in BTreeSet::from_iter(of_tasks.chain(paths)) {
            survey.paths.insert(path.clone(), look_at(path).await);
        }
        let store = self.0.images.store().ok();
        for record in standalone.values() {
            let places = self.uncovered(record, &volumes).await;
            survey
                .uncovered
                .extend((!places.is_empty()).then(|| (record.name.clone(), places)));
            let loaded = store.iter().flat_map(images::Store::all_loaded);
            survey.images.extend(
                loaded
                    .map(|(name, digest)| (digest.to_string(), name))
                    .filter(|(digest, _)| *digest == record.image),
            );
        }
        let describing = self.blocking(move |containers| {
            let local = volumes
                .iter()
                .filter(|(volume, _)| containers.is_local(volume));
            Ok(local
                .map(|(volume, users)| {
                    containers.describe_volume(volume, users, (&assignment, &standalone))
                })
                .collect())
        });
        survey.volumes = describing.await?;
        Ok(survey)
    }

    /// Whether a volume has data of this node. The files that a move or a restore has set aside are none.
    fn is_local(&self, volume: &Volume) -> bool {
        let (store, name) = (&self.0.volumes, &volume.name);
        volume
            .settings
            .options
            .get("type")
            .is_none_or(|kind| kind != "tmpfs")
            && !self.is_remote(volume)
            && !runtime::Volumes::is_set_aside(name)
            && store
                .marker(name)
                .is_none_or(|marker| marker.state == CopyState::Valid)
    }

    fn is_remote(&self, Volume { name, settings, .. }: &Volume) -> bool {
        let mounted = self
            .0
            .volumes
            .file_system(name)
            .map(|kind| ("type".to_owned(), kind));
        is_shared_device(&settings.options, &settings.labels)
            || is_shared_device(&mounted.into_iter().collect(), &Labels::new())
    }

    /// This blocks.
    fn describe_volume(
        &self,
        volume: &Volume,
        users: &[String],
        (assignment, standalone): (&Assignment, &BTreeMap<String, Record>),
    ) -> FoundVolume {
        let name = &volume.name;
        let only_reads = |flags: Vec<bool>| flags.iter().min() == Some(&true);
        let tasks = users
            .iter()
            .filter_map(|id| assignment.get::<Task>(id.parse().ok()?));
        let tasks = tasks.filter(|task| {
            let mounts = task
                .spec
                .process
                .container
                .iter()
                .flat_map(|container| &container.mounts);
            !only_reads(
                mounts
                    .filter(|mount| mount.volume_name() == Some(name))
                    .map(|mount| mount.is_read_only)
                    .collect(),
            )
        });
        let containers = Vec::from_iter(users.iter().filter_map(|id| standalone.get(id)).filter(
            |record| {
                !only_reads(
                    mounts(record)
                        .filter(|mount| mount.source.as_ref() == Some(name))
                        .map(|mount| mount.read_only)
                        .collect(),
                )
            },
        ));
        let of_first = containers
            .iter()
            .take(1)
            .flat_map(|record| &record.spec.task.labels);
        // One writer's label does not leave out the data of another.
        let has_tasks = tasks.clone().next().is_some();
        let of_all = of_first.filter(|(key, value)| {
            !(has_tasks && *key == LABEL)
                && containers
                    .iter()
                    .all(|record| record.spec.task.labels.get(*key) == Some(value))
        });
        let labels = of_all
            .chain(&volume.settings.labels)
            .filter(|(key, _)| key.starts_with(LABEL));
        let is_unnamed = volume.settings.labels.contains_key(Mount::ANONYMOUS);
        FoundVolume {
            name: name.clone(),
            services: tasks
                .filter_map(|task| {
                    Some(
                        assignment
                            .get::<Service>(task.service)?
                            .spec
                            .name
                            .to_string(),
                    )
                })
                .collect(),
            containers: containers
                .iter()
                .map(|record| record.name.clone())
                .collect(),
            labels: labels
                .map(|(key, value)| (key.clone(), value.clone()))
                .collect(),
            is_unnamed,
            is_on_device: !volume.settings.options.is_empty(),
            // An unnamed volume may have only the files of its image.
            is_written: has_files(&volume.directory)
                && (!is_unnamed || self.0.volumes.is_written(name)),
        }
    }

    /// The writable binds and network volumes of a standalone container, unless its label accepts that no backup has them.
    async fn uncovered(&self, record: &Record, volumes: &[(Volume, Vec<String>)]) -> Vec<String> {
        let is_accepted = matches!(
            record.spec.task.labels.get(LABEL).map(String::as_str),
            Some("false" | "owned")
        );
        let mut places = Vec::new();
        for mount in mounts(record).filter(|mount| !is_accepted && !mount.read_only) {
            let Some(source) = &mount.source else {
                continue;
            };
            let is_uncovered = match mount.kind {
                MountKind::Bind => {
                    !is_of_system(Path::new(source))
                        && self.0.volumes.name_at(Path::new(source)).is_none()
                        && look_at(source).await
                }
                MountKind::Volume => volumes
                    .iter()
                    .any(|(volume, _)| volume.name == *source && self.is_remote(volume)),
                MountKind::Tmpfs => false,
            };
            places.extend(is_uncovered.then(|| source.clone()));
        }
        places
    }
}

fn mounts(record: &Record) -> impl Iterator<Item = &api::cluster::Mount> {
    record
        .spec
        .task
        .container
        .iter()
        .flat_map(|container| &container.mounts)
}

async fn look_at(path: &str) -> bool {
    let path = path.to_owned();
    !matches!(
        timeout(LOOK, spawn_blocking(move || has_files(path.as_ref()))).await,
        Ok(Ok(false))
    )
}
