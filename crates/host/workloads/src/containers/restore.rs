//! A node's part in a restore. The fetch changes no volume and can be cancelled; the installation is a request of its own.

use std::fs;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::BackupSnapshot;
use backup::checkpoint::Totals;
use backup::layout::file_name;
use backup::{Activity, Repository, RepositoryError};
use control::{Service, Task};
use model::ServiceName;
use runtime::{Hold, Staging, VolumeError, VolumeSettings, Volumes};
use tokio::sync::RwLockWriteGuard;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::Containers;
use super::archive::Replacement;
use super::backup::{Repositories, repository};
use super::directories::{NewDirectory, is_path};
use crate::host::lock;
use crate::worker::directories::REPLACING;

/// Time in which the end of a restore reaches this node from its manager.
const RELEASE: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A restore in progress. While it exists, others of its volumes are refused.
#[derive(Debug)]
pub struct Restore {
    volumes: Vec<(String, BackupSnapshot)>,
    /// From the end of the fetch to the installation.
    fetched: Mutex<Option<Fetched>>,
}

/// New files, and the guards that keep containers from starting with the present ones.
#[derive(Debug, Default)]
struct Fetched {
    volumes: Vec<Replacement>,
    holds: Vec<Hold>,
    directories: Vec<NewDirectory>,
    replacing: Option<RwLockWriteGuard<'static, ()>>,
}

impl Containers {
    /// Fetches backups beside their volumes, and holds those at a moment when no job runs with them.
    pub async fn fetch_backups(
        &self,
        volumes: &[(String, BackupSnapshot)],
        repositories: &Repositories,
        activity: &Activity,
    ) -> Result<Arc<Restore>> {
        let start = Instant::now();
        let restore = loop {
            match self.begin_restore(volumes) {
                Err(_) if start.elapsed() < RELEASE => sleep(POLL_INTERVAL).await,
                result => break result?,
            }
        };
        let mut fetched = Fetched::default();
        for (name, snapshot) in volumes {
            let repository = repository(repositories, &snapshot.repository)?;
            if is_path(name) {
                let source = name.clone();
                let new = spawn_blocking(move || NewDirectory::stage(&source)).await??;
                fetch_into(&new.staging, snapshot, repository).await?;
                let staging = new.staging.clone();
                self.blocking(move |_| staging.sync()).await?;
                fetched.directories.push(new);
            } else {
                fetched
                    .volumes
                    .push(self.fetch(name, snapshot, repository).await?);
            }
        }
        let all = Vec::from_iter(volumes.iter().map(|(name, _)| name));
        loop {
            if let Some(job) = self.running_job(&all).await? {
                let text = format!("waiting for the end of job {job}");
                if *activity.borrow() != text {
                    activity.send_replace(text);
                }
                sleep(POLL_INTERVAL).await;
                continue;
            }
            // A task that starts has this lock while it waits for a volume.
            let replacing = if fetched.directories.is_empty() {
                None
            } else {
                Some(REPLACING.write().await)
            };
            let holds = Replacement::hold_all(&fetched.volumes).await?;
            if self.running_job(&all).await?.is_none() {
                *lock(&restore.fetched) = Some(Fetched {
                    holds,
                    replacing,
                    ..fetched
                });
                return Ok(restore);
            }
        }
    }

    /// Puts fetched backups in the places of their volumes. The earlier files are kept.
    pub async fn install_backups(&self, volumes: &[(String, BackupSnapshot)]) -> Result<()> {
        let restore = lock(&self.0.restores)
            .iter()
            .filter_map(Weak::upgrade)
            .find(|it| it.volumes == volumes);
        let fetched = restore
            .and_then(|it| lock(&it.fetched).take())
            .context("the restore was interrupted before any change: repeat it")?;
        // It is completed without the manager: containers are stopped.
        tokio::spawn(self.clone().install(fetched)).await?
    }

    async fn install(self, fetched: Fetched) -> Result<()> {
        let Fetched {
            volumes,
            holds,
            directories,
            replacing,
        } = fetched;
        let sources = Vec::from_iter(directories.iter().map(|new| new.source.clone()));
        let stop_all = async || {
            for source in &sources {
                self.stop_users(source).await?;
            }
            anyhow::Ok(())
        };
        let directories = Arc::new(Mutex::new(directories));
        let installing = async {
            stop_all().await?;
            let install = |new: &mut NewDirectory| {
                new.install()
                    .with_context(|| format!("replace {}", new.source))
            };
            let all = directories.clone();
            spawn_blocking(move || lock(&all).iter_mut().try_for_each(install)).await??;
            // A standalone container may have been starting.
            stop_all().await?;
            anyhow::Ok(Replacement::install(&volumes, holds).await?)
        };
        let mut result = installing.await;
        // No task may start on files of two moments.
        let has_failed = result.is_err();
        let undo = move || {
            lock(&directories)
                .iter()
                .filter(|_| has_failed)
                .try_for_each(NewDirectory::undo)
        };
        if let Err(error) = spawn_blocking(undo).await? {
            result = result.with_context(|| format!("the earlier files are not back ({error})"));
        }
        drop(replacing);
        for source in &sources {
            result = result.and(
                self.start_stopped(&file_name(source))
                    .await
                    .map_err(Into::into),
            );
        }
        result
    }

    fn begin_restore(&self, volumes: &[(String, BackupSnapshot)]) -> Result<Arc<Restore>> {
        let mut all = lock(&self.0.restores);
        all.retain(|it| it.strong_count() > 0);
        for other in all.iter().filter_map(Weak::upgrade) {
            for (name, _) in volumes {
                ensure!(
                    other.volumes.iter().all(|(it, _)| it != name),
                    "another restore of {name} is running: wait for its end"
                );
            }
        }
        let restore = Arc::new(Restore {
            volumes: volumes.to_vec(),
            fetched: Mutex::default(),
        });
        all.push(Arc::downgrade(&restore));
        Ok(restore)
    }

    async fn fetch(
        &self,
        name: &str,
        snapshot: &BackupSnapshot,
        repository: &Repository,
    ) -> Result<Replacement> {
        // Managers learn of a new volume only after some seconds.
        ensure!(
            name == snapshot.name || self.0.volumes.find(name).is_err(),
            "volume {name} exists: --as takes a new name"
        );
        let replacement = self.stage_volume(name.to_owned()).await?;
        let staging = replacement.staging.clone();
        fetch_into(&staging, snapshot, repository).await?;
        let dump = staging.path().join(Volumes::DUMP);
        ensure!(
            staging.data().is_dir(),
            "backup {} holds a single file, and cannot become a volume: fetch the file with restic",
            snapshot.id
        );
        if name != snapshot.name {
            staging.create(&VolumeSettings::default())?;
            if snapshot.is_dump {
                fs::rename(dump, staging.data().join(Volumes::DUMP))?;
            }
        } else if let Ok(present) = self.0.volumes.find(name) {
            // The backup may have the labels of another volume.
            staging.create(&VolumeSettings {
                labels: present.settings.labels,
                ..VolumeSettings::default()
            })?;
        }
        self.blocking(move |_| staging.sync()).await?;
        Ok(replacement)
    }

    /// A job would start over after a stop.
    pub(super) async fn running_job(
        &self,
        sources: &[&String],
    ) -> Result<Option<ServiceName>, VolumeError> {
        let mut users = Vec::new();
        for source in sources {
            users.extend(self.running_users(source).await?);
        }
        let assignment = self.0.assigned.get();
        let mut services = users.iter().filter_map(|(it, _)| {
            assignment.get::<Service>(assignment.get::<Task>(it.id)?.service)
        });
        Ok(services
            .find(|it| it.spec.mode.is_job())
            .map(|it| it.spec.name.clone()))
    }
}

/// Fetches a backup, and makes sure that it is complete.
async fn fetch_into(
    staging: &Staging,
    snapshot: &BackupSnapshot,
    repository: &Repository,
) -> Result<()> {
    tokio::select! {
        fetched = repository.restore(snapshot, staging.path()) => fetched?,
        full = until_full(staging) => return Err(full.into()),
    }
    let content = if snapshot.is_dump {
        staging.path().join(Volumes::DUMP)
    } else {
        staging.data()
    };
    let Totals { files, bytes } = spawn_blocking(move || Totals::of(&content)).await??;
    ensure!(
        (files, bytes) == (snapshot.files, snapshot.bytes),
        RepositoryError::Incomplete(snapshot.id.clone())
    );
    Ok(())
}

async fn until_full(staging: &Staging) -> VolumeError {
    loop {
        if let Err(error) = staging.check_room() {
            return error;
        }
        sleep(POLL_INTERVAL).await;
    }
}
