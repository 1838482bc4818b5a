//! Volumes as tar archives, by tar(1): it keeps holes, extended attributes and ACLs.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Weak};

use backup::layout::file_name;
use bytes::Bytes;
use model::Id;
use model::spec::{holds_data, is_volume_name};
use runtime::{Hold, Running, Staging, ThawGuard, VolumeError};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, Command};
use tokio::task::JoinHandle;

use tracing::warn;

use super::directories::is_path;
use super::{Containers, Entry};
use crate::host::{lock, random, read_tail};
use crate::lifecycle::Stop;

/// Has a file for each container that an export has paused, beside the volumes. The next netd resumes them.
const PAUSED: &str = "paused";
/// The same for the standalone containers that an import has stopped, in a directory for each volume.
const STOPPED: &str = "stopped";

/// Size of the parts of an export.
const STEP: usize = 256 << 10;
/// Output of `tar --block-number` at the trailer of an archive.
const TRAILER: &str = "Block of NULs";

fn to<E>(action: &'static str) -> impl Fn(E) -> VolumeError
where
    E: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    move |error| VolumeError::Host {
        action,
        source: io::Error::other(error),
    }
}

/// A running tar(1).
#[derive(Debug)]
struct Tar {
    child: Child,
    errors: JoinHandle<String>,
}

impl Tar {
    fn start(directory: &Path, arguments: &[&str]) -> Result<Self, VolumeError> {
        let mut child = Command::new("tar")
            .args(["--file=-", "--numeric-owner", "--acls"])
            .args(["--xattrs", "--xattrs-include=*"])
            .args(arguments)
            .current_dir(directory)
            .env_remove("TAR_OPTIONS")
            .env("LANGUAGE", "C")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(to("start tar"))?;
        let errors = child
            .stderr
            .take()
            .ok_or("no pipe")
            .map_err(to("start tar"))?;
        let errors = tokio::spawn(read_tail(errors));
        Ok(Self { child, errors })
    }

    /// Closes its input and waits; the error is its last output.
    async fn end(&mut self) -> Result<(), String> {
        let status = self.child.wait().await.map_err(|it| it.to_string())?;
        let errors = (&mut self.errors).await.unwrap_or_default();
        status.success().then_some(()).ok_or(errors)
    }
}

/// A container that is paused until this is dropped. The exports of its volumes share it.
#[derive(Debug)]
pub(super) struct Paused {
    container: Entry,
    note: PathBuf,
    _guard: ThawGuard,
}

impl Drop for Paused {
    fn drop(&mut self) {
        let is_frozen = self.container.process().is_ok_and(|it| it.is_frozen());
        if is_frozen && let Err(error) = self.container.set_paused(false) {
            warn!(container = self.container.id(), %error, "cannot resume a container after an export");
        }
        // A note that stays only has the container resumed once more.
        let _ = fs::remove_file(&self.note);
    }
}

/// An archive that is being read. The volume's containers are paused until this is dropped.
#[derive(Debug)]
pub struct Export {
    tar: Tar,
    /// Those that a user has paused, too.
    users: Vec<Running>,
    _paused: Vec<Arc<Paused>>,
    _hold: Hold,
}

impl Export {
    /// The next part; `None` at the end, after which this must not be called.
    pub async fn read(&mut self) -> Result<Option<Bytes>, VolumeError> {
        let failed = "read the volume";
        let mut part = Vec::with_capacity(STEP);
        if let Some(output) = &mut self.tar.child.stdout {
            let read = output.take(STEP as u64).read_to_end(&mut part).await;
            read.map_err(to(failed))?;
        }
        // A stop does not wait for the export, or its grace period would pass unused.
        if !self.users.iter().all(Running::is_frozen) {
            return Err(to(failed)("a container was stopped or resumed meanwhile"));
        }
        if part.is_empty() {
            return self.tar.end().await.map(|()| None).map_err(to(failed));
        }
        Ok(Some(part.into()))
    }
}

/// An archive that is being extracted beside its volume.
#[derive(Debug)]
pub struct Import {
    /// It is dropped first, and so stops writing.
    tar: Tar,
    replacement: Replacement,
    has_entry: bool,
    is_read: bool,
}

impl Import {
    /// Takes the next part. A failure of tar shows at the end.
    pub async fn write(&mut self, part: &[u8]) -> Result<(), VolumeError> {
        self.replacement.staging.check_room()?;
        self.has_entry = self.has_entry || part.iter().any(|it| *it != 0);
        if let Some(input) = self.tar.child.stdin.as_mut().filter(|_| self.is_read) {
            self.is_read = input.write_all(part).await.is_ok();
        }
        Ok(())
    }

    /// Stops the containers of the volume, and gives it the archive's files. Standalone containers are started again.
    pub async fn finish(mut self) -> Result<(), VolumeError> {
        self.tar.end().await.map_err(VolumeError::Archive)?;
        // tar takes an archive that is cut off between two files.
        let mut end = String::new();
        if let Some(output) = &mut self.tar.child.stdout {
            output
                .read_to_string(&mut end)
                .await
                .map_err(to("read the output of tar"))?;
        }
        if !end.contains(TRAILER) {
            return Err(VolumeError::Archive("it is truncated".to_owned()));
        }
        if !self.has_entry {
            return Err(VolumeError::Archive("it has only zeros".to_owned()));
        }
        let staging = self.replacement.staging.clone();
        self.replacement
            .containers
            .blocking(move |_| staging.sync())
            .await?;
        let all = std::slice::from_ref(&self.replacement);
        let holds = Replacement::hold_all(all).await?;
        if let Some(job) = self
            .replacement
            .containers
            .running_job(&[&self.replacement.name])
            .await?
        {
            return Err(VolumeError::Archive(format!(
                "job {job} runs with the volume: wait for its end"
            )));
        }
        Replacement::install(all, holds).await
    }
}

/// New files for a volume, beside it. They are removed unless they are installed.
#[derive(Debug)]
pub(super) struct Replacement {
    containers: Containers,
    pub(super) name: String,
    /// The copy that this node has owned at the beginning.
    copy: Option<Id>,
    pub(super) staging: Staging,
}

impl Replacement {
    /// Lets no container of these volumes start.
    pub(super) async fn hold_all(all: &[Self]) -> Result<Vec<Hold>, VolumeError> {
        let mut holds = Vec::new();
        for it in all {
            holds.push(it.hold().await?);
        }
        Ok(holds)
    }

    /// Stops the containers of the held volumes, and gives each its new files, which have to be on disk.
    pub(super) async fn install(all: &[Self], holds: Vec<Hold>) -> Result<(), VolumeError> {
        let Some(Self { containers, .. }) = all.first() else {
            return Ok(());
        };

        let replacing = async {
            for it in all {
                it.containers.stop_users(&it.name).await?;
            }
            // The owner may have lost its marker with the files.
            let steps = Vec::from_iter(all.iter().map(|it| {
                (
                    it.name.clone(),
                    it.staging.clone(),
                    containers.owned_volume(&it.name).map(|it| it.copy),
                )
            }));
            let replaced = containers
                .blocking(move |it| it.0.volumes.replace(&steps))
                .await;
            // One may have been starting.
            for it in all {
                containers.stop_users(&it.name).await?;
            }
            replaced
        };
        let mut result = replacing.await;
        drop(holds);
        for it in all {
            result = result.and(it.containers.start_stopped(&it.name).await);
        }
        result
    }

    /// Holds the volume, and checks that its containers can go on with the new files.
    async fn hold(&self) -> Result<Hold, VolumeError> {
        let (containers, name) = (&self.containers, &self.name);
        let hold = containers.hold_volume(name).await?;
        // From here on, the hold keeps a move from taking the old files.
        let owned = containers.owned_volume(name);
        if owned.as_ref().is_some_and(|it| it.moving.is_some())
            || self.copy.is_some() && self.copy != owned.map(|it| it.copy)
        {
            let reason = "the volume has begun to move meanwhile: repeat the command";
            return Err(VolumeError::Archive(reason.to_owned()));
        }
        for (user, _) in containers.running_users(name).await? {
            let settings = user.describe().ok().and_then(|it| it.spec.task.container);
            let mounts = settings.into_iter().flat_map(|it| it.mounts);
            let mut parts = mounts
                .filter(|it| it.source.as_ref() == Some(name) && !it.create_source)
                .filter_map(|it| it.subpath);
            if let Some(part) =
                parts.find(|it| !it.contains("{{") && !self.staging.data().join(it).exists())
            {
                return Err(VolumeError::Archive(format!(
                    "it lacks {part}, which container {} mounts",
                    user.id()
                )));
            }
            if containers
                .own(&user.id())
                .is_ok_and(|it| it.record().spec.auto_remove)
            {
                let reason = format!(
                    "the import has to stop container {}, which has the volume, and a stop would remove the container; stop the container yourself first",
                    user.id()
                );
                return Err(VolumeError::Archive(reason));
            }
        }
        Ok(hold)
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        let staging = self.staging.clone();
        std::thread::spawn(move || staging.discard());
    }
}

impl Containers {
    /// Pauses the containers of a volume, and begins to read it.
    pub async fn export_volume(&self, name: String) -> Result<Export, VolumeError> {
        let own = name.clone();
        self.check_owned_volume(&name).await?;
        self.check_adopted(&name)?;
        self.0.volumes.check_loaded(&name)?;
        let (volume, hold) = self
            .blocking(move |it| Ok((it.0.volumes.find(&own)?, it.0.volumes.hold_next(&own)?)))
            .await?;
        if !volume.settings.options.is_empty() {
            return Err(VolumeError::Mount(name));
        }
        let (processes, paused) = self.pause_users(&name).await?;
        let arguments = ["--create", "--format=posix", "--sparse", "."];
        Ok(Export {
            tar: Tar::start(&volume.directory, &arguments)?,
            users: processes,
            _paused: paused,
            _hold: hold,
        })
    }

    /// Pauses the containers of a volume; returns their processes, also of those that a user has paused.
    pub(super) async fn pause_users(
        &self,
        name: &str,
    ) -> Result<(Vec<Running>, Vec<Arc<Paused>>), VolumeError> {
        let users = self.running_users(name).await?;
        let notes = self.0.directory.with_file_name(PAUSED);
        let pause = move |(container, process): (Entry, Running)| {
            let note = notes.join(container.id());
            let noted = fs::create_dir_all(&notes).and_then(|()| fs::write(&note, ""));
            noted.map_err(to("pause a container"))?;
            let paused = Paused {
                container,
                note,
                _guard: process
                    .thaw_without_netd()
                    .map_err(to("pause a container"))?,
            };
            let frozen = paused.container.set_paused(true);
            frozen.map(|_| paused).map_err(to("pause a container"))
        };
        let processes = users.iter().map(|(_, it)| it.clone()).collect();
        let pausing = self.blocking(move |it| {
            let (mut all, mut own) = (lock(&it.0.paused), Vec::new());
            all.retain(|it| it.strong_count() > 0);
            for (container, process) in users {
                let mut known = all.iter().filter_map(Weak::upgrade);
                if let Some(shared) = known.find(|it| it.container.id() == container.id()) {
                    own.push(shared);
                } else if !process.is_frozen() {
                    own.push(Arc::new(pause((container, process))?));
                    all.extend(own.last().map(Arc::downgrade));
                }
            }
            Ok(own)
        });
        Ok((processes, pausing.await?))
    }

    /// Holds a volume, after a wait for the checkpoint of a backup.
    pub(super) async fn hold_volume(&self, name: &str) -> Result<Hold, VolumeError> {
        let name = name.to_owned();
        self.blocking(move |it| it.0.volumes.hold_next(&name)).await
    }

    /// Begins to extract an archive for a volume, which need not exist.
    pub async fn import_volume(&self, name: String) -> Result<Import, VolumeError> {
        let replacement = self.stage_volume(name).await?;
        // Into an empty directory tar follows no symbolic link of the archive, and it refuses `..`.
        let tar = Tar::start(
            &replacement.staging.data(),
            &["--extract", "--same-permissions", "--block-number"],
        )?;
        Ok(Import {
            tar,
            replacement,
            has_entry: false,
            is_read: true,
        })
    }

    /// An empty directory with the settings and the owner of a volume.
    pub(super) async fn stage_volume(&self, name: String) -> Result<Replacement, VolumeError> {
        if !is_volume_name(&name) {
            return Err(VolumeError::Name(name));
        }
        self.check_adopted(&name)?;
        let own = name.clone();
        let staging = self.blocking(move |it| {
            let volumes = &it.0.volumes;
            volumes.check_replaceable(&own)?;
            let found = volumes.find(&own).ok();
            let staging = volumes.import(Id::new(random()));
            staging.create(&found.clone().map(|it| it.settings).unwrap_or_default())?;
            // An archive may lack an entry for its root.
            if let Some(root) = found.and_then(|it| fs::metadata(it.directory).ok()) {
                let owned = chown(staging.data(), Some(root.uid()), Some(root.gid()));
                owned
                    .and_then(|()| fs::set_permissions(staging.data(), root.permissions()))
                    .map_err(to("prepare the import"))?;
            }
            Ok(staging)
        });
        let (staging, copy) = (staging.await?, self.owned_volume(&name).map(|it| it.copy));
        Ok(Replacement {
            containers: self.clone(),
            name,
            copy,
            staging,
        })
    }

    /// Refuses a volume whose files are still in the directory of a task that a release before 0.10.0 has started.
    pub(super) fn check_adopted(&self, name: &str) -> Result<(), VolumeError> {
        let assignment = self.0.assigned.get();
        let has_files = |id: &Id| {
            let task = assignment.get::<control::Task>(*id);
            let service = task.and_then(|it| assignment.get::<control::Service>(it.service));
            let mounted = self
                .0
                .volumes
                .mounted_in(self.0.tasks.running(*id).directory());
            let is_inside = |it: &runtime::MountedVolume| {
                let outer = crate::worker::unnamed::outer(&mounted, it);
                holds_data(&it.target) && outer.is_some_and(|it| it.name.as_deref() == Some(name))
            };
            let mut own = mounted.iter().filter(|it| it.name.is_none());
            service.is_some_and(|service| {
                own.any(|it| {
                    control::unnamed_volume(
                        service.spec.name.as_str(),
                        service.volume_holder(),
                        &it.target,
                    ) == name
                        || is_inside(it)
                })
            })
        };
        match self.owned_volume(name) {
            Some(volume) if volume.users.keys().any(has_files) => {
                Err(VolumeError::InTask(volume.name))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Undoes the exports and imports that an earlier netd has not finished.
    pub(super) fn end_archives(&self) {
        self.0.volumes.end_imports();
        let stopped = fs::read_dir(self.0.directory.with_file_name(STOPPED))
            .into_iter()
            .flatten()
            .flatten();
        for note in stopped
            .flat_map(|it| fs::read_dir(it.path()))
            .flatten()
            .flatten()
        {
            if let Ok(container) = self.lookup(&note.file_name().to_string_lossy()) {
                container.note_import();
            }
        }
        let notes = fs::read_dir(self.0.directory.with_file_name(PAUSED));
        for note in notes.into_iter().flatten().flatten() {
            let id = note.file_name().to_string_lossy().into_owned();
            if let Ok(Err(error)) = self
                .lookup(&id)
                .and_then(|it| it.process())
                .map(|it| it.freeze(false))
            {
                warn!(container = id, %error, "cannot resume a container after an export");
            }
            let _ = fs::remove_file(note.path());
        }
    }

    /// Starts the containers that the imports of an earlier netd have left stopped.
    pub(super) async fn end_imports(self) {
        let volumes = fs::read_dir(self.0.directory.with_file_name(STOPPED));
        for volume in volumes.into_iter().flatten().flatten() {
            if let Err(error) = self
                .start_stopped(&volume.file_name().to_string_lossy())
                .await
            {
                warn!(
                    error = model::chain(&error),
                    "an import has left a container stopped"
                );
            }
        }
    }

    /// Takes the [`file_name`] of a volume or a directory.
    pub(super) async fn start_stopped(&self, volume: &str) -> Result<(), VolumeError> {
        let notes = self.0.directory.with_file_name(STOPPED).join(volume);
        let mut result = Ok(());
        for note in fs::read_dir(&notes).into_iter().flatten().flatten() {
            if let Ok(container) = self.own(&note.file_name().to_string_lossy()) {
                let started = self.restart(&container, Stop::default()).await;
                result = result.and(started.map_err(to("start a container again")));
            }
        }
        // Notes that stay only have the containers restarted once more.
        let _ = mounts::remove_tree(&notes);
        result
    }

    /// The containers that run with a volume or a directory.
    pub(super) async fn running_users(
        &self,
        name: &str,
    ) -> Result<Vec<(Entry, Running)>, VolumeError> {
        let users = if is_path(name) {
            let path = PathBuf::from(name);
            self.blocking(move |containers| Ok(containers.directory_users(&path)))
                .await?
        } else {
            match self.volume(name.to_owned()).await {
                Err(VolumeError::NotFound(_)) => Vec::new(),
                found => found?.1,
            }
        };
        let running = |id: &String| {
            let container = self.lookup(id).ok()?;
            let process = container.process().ok()?;
            let status = process.status().ok()?;
            // After a power cut, the status shows no end.
            let runs = status.pid.is_some() && status.end.is_none() && process.has_shim();
            runs.then_some((container, process))
        };
        Ok(users.iter().filter_map(running).collect())
    }

    /// Stops the containers of a volume, each by its own signal and grace period.
    pub(super) async fn stop_users(&self, name: &str) -> Result<(), VolumeError> {
        let notes = self
            .0
            .directory
            .with_file_name(STOPPED)
            .join(file_name(name));
        for (container, _) in self.running_users(name).await? {
            let noted =
                fs::create_dir_all(&notes).and_then(|()| fs::write(notes.join(container.id()), ""));
            noted.map_err(to("stop a container"))?;
            container.note_import();
            let stopping = container.stop(Stop::default()).await;
            stopping.map_err(to("stop a container"))?;
        }
        Ok(())
    }
}
