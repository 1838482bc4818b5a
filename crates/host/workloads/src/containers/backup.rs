//! A node's part in backups: checkpoints and dumps of its volumes and directories.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use api::{BackupSnapshot, NodeBackup, TaskCommand, VolumeToSave};
use backup::checkpoint::{self, Totals, Writers};
use backup::layout::file_name;
use backup::{Activity, Repository};
use control::backups::LABEL;
use model::spec::Labels;
use runtime::{Running, Staging, VolumeError, VolumeSettings};
use tokio::sync::{OwnedMutexGuard, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

use super::Containers;
use super::directories::is_path;
use crate::host::read_tail;

const DUMP: &str = runtime::Volumes::DUMP;
/// Attempts at a pause during which no container stops or starts.
const PAUSES: usize = 3;

/// The repositories for a piece of work, by their paths.
pub type Repositories = BTreeMap<String, Repository>;

pub(super) fn repository<'a>(all: &'a Repositories, path: &str) -> Result<&'a Repository> {
    all.get(path)
        .with_context(|| format!("the manager has sent no key for repository {path}"))
}

/// The name of the volume on this node, or the path of the directory.
fn local_name(wanted: &VolumeToSave) -> &str {
    wanted.source.as_deref().unwrap_or(&wanted.name)
}

/// A volume or a directory, and its checkpoint. Threads that outlive a cancelled backup keep the next one waiting.
#[derive(Clone, Debug)]
struct Source {
    wanted: VolumeToSave,
    directory: PathBuf,
    labels: Labels,
    checkpoint: Staging,
    _lock: Arc<OwnedMutexGuard<()>>,
}

impl Source {
    /// Runs a pass, which ends when this is dropped.
    async fn refresh(&self, writers: Writers) -> Result<Totals> {
        let (source, (sender, receiver)) = (self.clone(), oneshot::channel());
        spawn_blocking(move || {
            let guard = || {
                if sender.is_closed() {
                    return Err(ErrorKind::Interrupted.into());
                }
                source
                    .checkpoint
                    .check_room()
                    .map_err(|it| io::Error::new(ErrorKind::StorageFull, it))
            };
            let result = checkpoint::refresh(
                &source.directory,
                &source.checkpoint.data(),
                writers,
                &guard,
            );
            if result
                .as_ref()
                .is_err_and(|it| it.kind() == ErrorKind::StorageFull)
            {
                source.checkpoint.discard();
            }
            drop(source);
            // The backup may have been cancelled.
            let _ = sender.send(result);
        });
        receiver
            .await?
            .with_context(|| format!("make a local checkpoint of {}", self.wanted.name))
    }
}

/// The output of a volume's command, beside an empty copy of its directory. It is deleted when this is dropped.
#[derive(Debug)]
struct Dump {
    staging: Staging,
    bytes: u64,
}

impl Drop for Dump {
    fn drop(&mut self) {
        self.staging.discard();
    }
}

/// Refuses a volume without files whose last backup has some.
async fn check_empty(volume: &VolumeToSave, cluster: &str, repository: &Repository) -> Result<()> {
    if volume.label.as_deref() == Some("allow-empty") {
        return Ok(());
    }
    // Managers forget a volume that is removed, and the repository does not.
    let mut earlier = repository.snapshots().await?.into_iter();
    let last = earlier.rfind(|snapshot| {
        snapshot.name == volume.name && snapshot.cluster == cluster && !snapshot.is_dump
    });
    ensure!(
        !volume.had_data && last.is_none_or(|snapshot| snapshot.bytes == 0),
        "{} is empty, and its last backup is not: the data may be lost; restore the last backup with `netctl backup restore`, or if empty is right, label its service {LABEL}=allow-empty",
        volume.name
    );
    Ok(())
}

/// Creates the directory of a copy with the labels of a volume, and the owner and mode of its `directory`.
fn create_like(staging: &Staging, directory: &Path, labels: Labels) -> Result<()> {
    staging.create(&VolumeSettings {
        labels,
        ..VolumeSettings::default()
    })?;
    let root = fs::metadata(directory)?;
    chown(staging.data(), Some(root.uid()), Some(root.gid()))?;
    Ok(fs::set_permissions(staging.data(), root.permissions())?)
}

impl Containers {
    /// Backs up data of this node, as of one moment. Also returns the errors of dumps, in spite of which the files are stored.
    pub async fn back_up(
        &self,
        request: &NodeBackup,
        volumes: &[VolumeToSave],
        repositories: &Repositories,
        activity: &Activity,
    ) -> Result<(Vec<BackupSnapshot>, Vec<String>)> {
        let lock = Arc::new(self.0.checkpoints.clone().lock_owned().await);
        let mut sources = Vec::new();
        for volume in volumes.iter().cloned() {
            match self.check_source(&volume).await {
                // A command has removed it. Lost files are another error.
                Err(error) if matches!(error.downcast_ref(), Some(VolumeError::NotFound(_))) => {
                    continue;
                }
                checked => checked?,
            }
            let (containers, lock, location) = (
                self.clone(),
                lock.clone(),
                request.repository.location.clone(),
            );
            sources
                .extend(spawn_blocking(move || containers.source(volume, &location, lock)).await??);
        }
        // Files that a dump refers to are in the later checkpoint.
        let mut dumps = Vec::new();
        for source in &sources {
            if let Some(command) = &source.wanted.dump {
                activity.send_replace(format!("dumping {}", source.wanted.name));
                let limit = Duration::from_millis(request.command_timeout_ms);
                dumps.push((source, self.dump(source, command, limit).await));
            }
        }
        activity.send_replace("making a checkpoint".to_owned());
        let max_pause = Duration::from_millis(request.max_pause_ms);
        let (totals, pause) = self.checkpoint(&sources, max_pause).await?;
        let moment = BackupSnapshot {
            id: String::new(),
            name: String::new(),
            cluster: request.cluster.clone(),
            time: (SystemTime::now() - pause).into(),
            is_dump: false,
            files: 0,
            bytes: 0,
            pause_ms: pause.as_millis().try_into()?,
            volumes: sources.len() as u64,
            repository: String::new(),
        };
        let describe = |source: &Source, Totals { files, bytes }, is_dump| BackupSnapshot {
            name: source.wanted.name.clone(),
            is_dump,
            files,
            bytes,
            ..moment.clone()
        };
        let repository = |source: &Source| repository(repositories, &source.wanted.repository);
        for (source, _) in sources
            .iter()
            .zip(&totals)
            .filter(|(_, totals)| totals.bytes == 0)
        {
            check_empty(&source.wanted, &request.cluster, repository(source)?).await?;
        }
        let mut snapshots = Vec::new();
        for (source, totals) in sources.iter().zip(totals) {
            snapshots.push(
                repository(source)?
                    .save(source.checkpoint.path(), describe(source, totals, false))
                    .await?,
            );
        }
        let mut errors = Vec::new();
        for (source, dump) in dumps {
            let text = "the files are stored, but not the output of netd.backup.command";
            let Ok(dump) = dump.map_err(|error| errors.push(format!("{text}: {error:#}"))) else {
                continue;
            };
            let totals = Totals {
                files: 1,
                bytes: dump.bytes,
            };
            snapshots.push(
                repository(source)?
                    .save(dump.staging.path(), describe(source, totals, true))
                    .await?,
            );
        }
        Ok((snapshots, errors))
    }

    /// Makes sure that the files are the data.
    async fn check_source(&self, wanted: &VolumeToSave) -> Result<()> {
        let name = local_name(wanted);
        if is_path(name) {
            let exists = tokio::fs::try_exists(name)
                .await
                .with_context(|| format!("look at {name}"))?;
            // The backup of that volume has the files.
            let is_in_volume = self.0.volumes.name_at(name.as_ref()).is_some();
            ensure!(
                !is_in_volume && (exists || !wanted.may_be_missing),
                VolumeError::NotFound(name.to_owned())
            );
            ensure!(
                exists,
                "directory {name} is missing: check that its disk is mounted, or restore it"
            );
            let outer = tokio::fs::canonicalize(name).await?;
            for inner in &wanted.inner {
                let real = tokio::fs::canonicalize(inner)
                    .await
                    .unwrap_or_else(|_| outer.clone());
                ensure!(
                    real.starts_with(&outer),
                    "{inner} is a link that leads out of {name}, so its files would be missing: mount {} in its place",
                    real.display()
                );
            }
            return Ok(());
        }
        if wanted.source.is_none() {
            self.check_ownership(name).await?;
        }
        let volume = self.0.volumes.find(name)?;
        ensure!(
            volume.settings.options.is_empty() || mounts::is_mounted(&volume.directory)?,
            "the device of volume {name} is mounted only while a task runs"
        );
        Ok(())
    }

    async fn check_ownership(&self, name: &str) -> Result<()> {
        // The assignment may be a moment behind the manager's request.
        for _ in (0..50).take_while(|_| {
            self.owned_volume(name)
                .is_none_or(|it| it.files != control::VolumeFiles::Marked)
        }) {
            sleep(Duration::from_millis(100)).await;
        }
        self.owned_volume(name)
            .with_context(|| format!("volume {name} has left this node"))?;
        self.check_owned_volume(name).await?;
        self.check_adopted(name)?;
        Ok(self.0.volumes.check_loaded(name)?)
    }

    /// `None` if the volume's own label leaves it out. `location` is that of the repositories.
    fn source(
        &self,
        mut wanted: VolumeToSave,
        location: &str,
        lock: Arc<OwnedMutexGuard<()>>,
    ) -> Result<Option<Source>> {
        let name = local_name(&wanted).to_owned();
        let (directory, settings) = if is_path(&name) {
            let directory = fs::canonicalize(&name)?;
            for (inner, content) in [
                (&*self.0.directory, "netd's own files"),
                (location.as_ref(), "the backups"),
            ] {
                ensure!(
                    !fs::canonicalize(inner)
                        .is_ok_and(|real| inner.is_absolute() && real.starts_with(&directory)),
                    "directory {name} has {content}, so each backup would contain the previous backup: mount a narrower directory, or label its service {LABEL}=false"
                );
            }
            (directory, VolumeSettings::default())
        } else {
            let volume = self.0.volumes.find(&name)?;
            (volume.directory, volume.settings)
        };
        if settings.labels.get(LABEL).is_some_and(|it| it == "false")
            && wanted.label.as_deref() != Some("true")
        {
            return Ok(None);
        }
        wanted.label = wanted
            .label
            .filter(|it| it != "owned")
            .or_else(|| settings.labels.get(LABEL).cloned());
        if wanted
            .dump
            .take_if(|_| self.has_standalone_writer(&name))
            .is_some()
        {
            tracing::warn!(
                volume = wanted.name,
                "a container writes it too, so no dump is made"
            );
        }
        let checkpoint = self.0.volumes.checkpoint(&file_name(&name));
        // In 0.10.0, a checkpoint had a dump in place of the files.
        if checkpoint.path().join(DUMP).exists()
            || checkpoint.data().is_file() && directory.is_dir()
        {
            mounts::remove_tree(checkpoint.path())?;
        }
        if !checkpoint.data().is_file() {
            create_like(&checkpoint, &directory, settings.labels.clone())?;
        }
        Ok(Some(Source {
            wanted,
            directory,
            labels: settings.labels,
            checkpoint,
            _lock: lock,
        }))
    }

    async fn dump(&self, source: &Source, command: &TaskCommand, limit: Duration) -> Result<Dump> {
        // No volume has such a name.
        let staging = self
            .0
            .volumes
            .checkpoint(&format!("{}@dump", file_name(local_name(&source.wanted))));
        let mut dump = Dump { staging, bytes: 0 };
        create_like(&dump.staging, &source.directory, source.labels.clone())?;
        let written = timeout(limit, self.write_output(command, &dump.staging)).await;
        dump.bytes = written
            .map_err(|_| anyhow!("the command has not ended within {limit:?}; allow more time with `netctl backup enable --command-timeout`"))??;
        Ok(dump)
    }

    /// Returns the length of the output.
    async fn write_output(&self, command: &TaskCommand, staging: &Staging) -> Result<u64> {
        let (mut child, _lifeline) = self
            .lookup(&command.task)?
            .process()?
            .enter(&command.arguments())?;
        let (output, errors) = child
            .stdout
            .take()
            .zip(child.stderr.take())
            .context("no pipes")?;
        let (mut output, checkpoint) = (File::from(output.into_owned_fd()?), staging.clone());
        let mut file = File::create(checkpoint.path().join(DUMP))?;
        let writing = spawn_blocking(move || {
            while io::copy(&mut io::Read::take(&mut output, 1 << 20), &mut file)? > 0 {
                checkpoint.check_room()?;
            }
            anyhow::Ok(file.metadata()?.len())
        });
        let (bytes, errors, status) = tokio::join!(writing, read_tail(errors), child.wait());
        let (bytes, status) = (bytes??, status?);
        ensure!(status.success(), "{status}: {errors}");
        ensure!(
            bytes > 0,
            "the command has written nothing to its standard output"
        );
        Ok(bytes)
    }

    /// Brings checkpoints to one moment; returns their sizes and the pause.
    async fn checkpoint(
        &self,
        sources: &[Source],
        limit: Duration,
    ) -> Result<(Vec<Totals>, Duration)> {
        for _ in 0..PAUSES {
            let mut holds = Vec::new();
            for source in sources {
                source.refresh(Writers::Running).await?;
            }
            for source in sources {
                if !is_path(local_name(&source.wanted)) {
                    let hold = self.hold_volume(local_name(&source.wanted)).await?;
                    hold.ends_within(limit);
                    holds.push(hold);
                }
                self.check_source(&source.wanted).await?;
            }
            let Ok(result) = timeout(limit, self.while_paused(sources)).await else {
                bail!(
                    "the checkpoint needs a longer pause than {limit:?}; allow a longer pause with `netctl backup enable --max-pause`"
                );
            };
            if let Some(done) = result? {
                // Nothing holds a directory, so it may have been removed during the pass.
                for source in sources {
                    ensure!(
                        source.directory.exists(),
                        "{} has vanished during its backup",
                        local_name(&source.wanted)
                    );
                }
                return Ok(done);
            }
        }
        bail!("containers of the volume have stopped or started during each checkpoint")
    }

    /// `None` if a container may have written meanwhile: a stop does not wait for the pause.
    async fn while_paused(&self, sources: &[Source]) -> Result<Option<(Vec<Totals>, Duration)>> {
        let (start, mut users, mut pauses) = (Instant::now(), Vec::new(), Vec::new());
        for source in sources {
            let (processes, paused) = self.pause_users(local_name(&source.wanted)).await?;
            users.extend(processes);
            pauses.push(paused);
        }
        while !users.iter().all(Running::is_quiescent) {
            if !users.iter().all(Running::is_frozen) && start.elapsed() > Duration::from_secs(1) {
                return Ok(None);
            }
            sleep(Duration::from_millis(1)).await;
        }
        let mut totals = Vec::new();
        for source in sources {
            totals.push(source.refresh(Writers::Paused).await);
            users.extend(
                self.running_users(local_name(&source.wanted))
                    .await?
                    .into_iter()
                    .map(|(_, it)| it),
            );
        }
        if !users.iter().all(Running::is_frozen) {
            return Ok(None);
        }
        let pause = if users.is_empty() {
            Duration::ZERO
        } else {
            start.elapsed()
        };
        Ok(Some((totals.into_iter().collect::<Result<_>>()?, pause)))
    }

    /// Removes the checkpoints of all but the data that is backed up here, unless a backup runs.
    pub fn prune_checkpoints(&self) {
        let assignment = self.0.assigned.get();
        let node = assignment.all::<control::Node>().next().map(|node| node.id);
        let owned = assignment
            .all::<control::Volume>()
            .filter(|volume| volume.owner == node);
        let all = owned.map(|volume| (&volume.name, &volume.backup));
        let all = all.chain(
            assignment
                .all::<control::NodeData>()
                .map(|data| (&data.source, &data.backup)),
        );
        let wanted = BTreeSet::from_iter(
            all.filter(|(_, record)| record.requested > 0 && !record.is_excluded)
                .map(|(name, _)| file_name(name)),
        );
        if let Ok(_lock) = self.0.checkpoints.try_lock() {
            self.0
                .volumes
                .keep_checkpoints(|name| wanted.contains(name));
        }
    }
}
