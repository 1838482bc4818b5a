//! Volumes by their names: data that outlives containers.
//!
//! | in the directory of volumes | content |
//! |---|---|
//! | `NAME/_data/` | the files, as in Docker |
//! | `NAME/volume.json` | options and labels, if there are any |
//! | `NAME/copy.json` | the [`Marker`] of a volume that has an owner; `sent.json` after a move off a full disk |
//! | `NAME/of-service` | shows that a task has written it; `of-former-cluster` once the node has entered another |
//! | `NAME/on-disk` | shows that the directory of a bind needs a mounted file system |
//! | `NAME.old-XXXXXX/moved` | shows that a move has left these files behind |
//! | `NAME/dump` | a restored dump that its task has yet to load |
//! | `.checkpoints/NAME/` | the files as of the last backup |
//! | `.incoming/`, `.import/` | volumes that are not complete yet |

mod copies;
mod notes;
mod rescue;
mod sparse;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::SystemTime;

use model::spec::is_volume_name;
use mounts::is_mounted;
use nix::mount::umount;
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use copies::{CopyState, Hold, Marker, Measure, Staging};
pub(crate) use copies::{await_release, note_writer};
pub use rescue::MountedVolume;
pub use sparse::{fetch_sparse, send_sparse};

pub(crate) const DOCKER_ROOT: &str = "/var/lib/docker";
/// Directory of volumes, in the state directory.
pub(crate) const VOLUMES: &str = "volumes";
/// Directories of running tasks and of running standalone containers, beside it. Both use the volumes.
pub const TASKS: &str = "tasks";
/// See [`TASKS`].
pub const STANDALONE: &str = "standalone";
pub(crate) const DATA: &str = "_data";
const SETTINGS: &str = "volume.json";
/// Key of a mount in a container's specification whose source is a subpath: the files of the whole volume.
pub(crate) const VOLUME_KEY: &str = "netd.volume";
/// Key in a container's specification: [`model::spec::Process::program`].
pub(crate) const PROGRAM_KEY: &str = "netd.program";

/// Runtimes mount volumes as root, so the users of containers need no access to the directories above.
const PRIVATE_DIRECTORY: u32 = 0o700;
/// Options may contain a password.
const PRIVATE_FILE: u32 = 0o600;

/// Options of Docker's local driver that `mount(8)` understands.
const OPTIONS: [&str; 3] = ["type", "device", "o"];

/// Directories of the volumes that are being created, mounted or removed.
static CHANGING: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());
static CHANGED: Condvar = Condvar::new();

/// Lock of one volume: a file server that does not answer delays no other.
pub(crate) struct VolumeLock(PathBuf);

pub(crate) fn lock(directory: &Path) -> VolumeLock {
    let all = CHANGING.lock().unwrap_or_else(PoisonError::into_inner);
    drop(CHANGED.wait_while(all, |all| !all.insert(directory.to_owned())));
    VolumeLock(directory.to_owned())
}

impl Drop for VolumeLock {
    fn drop(&mut self) {
        CHANGING
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(&self.0);
        CHANGED.notify_all();
    }
}

/// Number of [`Use`]s, by the directories of their volumes.
static USES: Mutex<BTreeMap<PathBuf, usize>> = Mutex::new(BTreeMap::new());

/// A user of a volume that has no container specification: a container that starts or is removed,
/// or a copy. Dropping the last user unmounts the volume's device, unless a container has it.
#[derive(Debug)]
pub(crate) struct Use {
    volumes: PathBuf,
    name: String,
    data: PathBuf,
}

impl Use {
    pub(crate) fn new(volumes: &Path, name: &str) -> Self {
        let data = volumes.join(name).join(DATA);
        let mut uses = USES.lock().unwrap_or_else(PoisonError::into_inner);
        *uses.entry(data.clone()).or_default() += 1;
        let (volumes, name) = (volumes.to_owned(), name.to_owned());
        Self {
            volumes,
            name,
            data,
        }
    }

    /// One for each volume of the container that was started from this directory.
    pub(crate) fn of_container(directory: &Path) -> Vec<Self> {
        let tasks = directory.parent().unwrap_or(directory);
        let volumes = tasks.with_file_name(VOLUMES);
        let names = of_container(directory, &volumes);
        names.iter().map(|name| Self::new(&volumes, name)).collect()
    }

    /// Counts this use out; returns whether it was the last.
    fn end(&self) -> bool {
        let mut uses = USES.lock().unwrap_or_else(PoisonError::into_inner);
        let left = uses.remove(&self.data).unwrap_or(1) - 1;
        uses.extend((left > 0).then(|| (self.data.clone(), left)));
        left == 0
    }
}

impl Drop for Use {
    fn drop(&mut self) {
        // A use that begins after the count mounts the device again, under this lock.
        let _guard = lock(&self.data);
        if !self.end() || !has_mounted_device(&self.data) {
            return;
        }
        let has_it =
            |it: fs::DirEntry| of_container(&it.path(), &self.volumes).contains(&self.name);
        let containers =
            [TASKS, STANDALONE].map(|it| fs::read_dir(self.volumes.with_file_name(it)));
        if !containers
            .into_iter()
            .flatten()
            .flatten()
            .flatten()
            .any(has_it)
            && let Err(error) = mounts::detach(&self.data)
        {
            tracing::warn!(volume = self.name, %error, "cannot unmount an unused volume");
        }
    }
}

/// Whether netd has mounted a device on `data`. A mount on a volume without options is the operator's.
fn has_mounted_device(data: &Path) -> bool {
    read(data).is_ok_and(|it| !it.options.is_empty()) && is_mounted(data).unwrap_or(false)
}

/// What a volume is besides its files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeSettings {
    /// What is mounted there: `type`, `device` and `o`. None for a directory of the node.
    pub options: BTreeMap<String, String>,
    /// Labels.
    pub labels: BTreeMap<String, String>,
}

/// A volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Volume {
    /// Its name.
    pub name: String,
    /// Where its files are.
    pub directory: PathBuf,
    /// When it was created; `None` if the file system does not say.
    pub created: Option<SystemTime>,
    /// Options and labels.
    pub settings: VolumeSettings,
}

/// Why something cannot be done with a volume. The texts are Docker's where it has some.
#[derive(Debug, thiserror::Error)]
pub enum VolumeError {
    /// There is none of this name.
    #[error("get {0}: no such volume")]
    NotFound(String),
    /// The name cannot be one.
    #[error(
        "create {0}: \"{0}\" includes invalid characters for a local volume name, only \"[a-zA-Z0-9][a-zA-Z0-9_.-]\" are \
         allowed. If you intended to pass a host directory, use absolute path"
    )]
    Name(String),
    /// There is no such option.
    #[error("create {name}: invalid option: \"{option}\"")]
    Option {
        /// The volume.
        name: String,
        /// The option.
        option: String,
    },
    /// The name is taken.
    #[error("create {0}: a volume with this name exists, with other options")]
    Taken(String),
    /// Containers have it.
    #[error("remove {name}: volume is in use - [{}]", users.join(", "))]
    InUse {
        /// The volume.
        name: String,
        /// The containers.
        users: Vec<String>,
    },
    /// Removing it would remove the files of something else.
    #[error("remove {name}: {} is a mount point", place.display())]
    Mounted {
        /// The volume.
        name: String,
        /// Where that is.
        place: PathBuf,
    },
    /// It is held for one of these.
    #[error("volume {0} is being moved, exported or imported")]
    Held(String),
    /// Its files are those of a device, or of another file system that the operator has mounted.
    #[error("volume {0} is a mount: netd does not copy or replace its files")]
    Mount(String),
    /// The node owns it, and does not have the valid copy.
    #[error(
        "the data of volume {0} is missing on this node: check that its disk is mounted, or see `netctl volume recover --help`"
    )]
    Missing(String),
    /// A task states a file server, and the node has a directory or another device with that name.
    #[error(
        "volume {0} of this node is not the device that the service states: a volume of this name exists with other options; on this node, save any files with `netctl volume export`, and run `netctl volume rm {0}`"
    )]
    NoDevice(String),
    /// A release before 0.10.0 has started its task.
    #[error(
        "the files of volume {0} are with a task from before the upgrade: replace the task first with `netctl service update --force SERVICE`"
    )]
    InTask(String),
    /// The restore of a dump has not ended.
    #[error("volume {0} has not loaded its dump, and may be incomplete: unless the load still runs, repeat the restore, or delete {path} to use the volume as it is", path = .1.display())]
    Unloaded(String, PathBuf),
    /// A copy would take the room that running tasks need.
    #[error("no space left for the copy: the disk of the volumes is almost full")]
    Full,
    /// An archive is refused; the volume is unchanged.
    #[error("the archive is not imported: {0}")]
    Archive(String),
    /// The host has refused something.
    #[error("{action}")]
    Host {
        /// What was to be done.
        action: &'static str,
        /// Why it was not.
        source: io::Error,
    },
}

fn to(action: &'static str) -> impl Fn(io::Error) -> VolumeError {
    move |source| VolumeError::Host { action, source }
}

/// The volumes of a node.
#[derive(Clone, Debug)]
pub struct Volumes(PathBuf);

impl Volumes {
    /// Those in a state directory.
    #[must_use]
    pub fn new(state: &Path) -> Self {
        Self(state.join(VOLUMES))
    }

    /// Closes the volumes and their settings to other users: earlier releases left them readable.
    ///
    /// # Errors
    /// When permissions cannot be changed.
    pub fn make_private(&self) -> io::Result<()> {
        let entries = fs::read_dir(&self.0).into_iter().flatten().flatten();
        let settings = entries.map(|it| (it.path().join(SETTINGS), PRIVATE_FILE));
        let all = [(self.0.clone(), PRIVATE_DIRECTORY)]
            .into_iter()
            .chain(settings);
        all.filter(|(path, _)| path.exists())
            .try_for_each(|(path, mode)| fs::set_permissions(path, Permissions::from_mode(mode)))
    }

    /// The time at which one was last created, renamed or removed.
    #[must_use]
    pub fn modified(&self) -> Option<SystemTime> {
        fs::metadata(&self.0).ok()?.modified().ok()
    }

    /// All of them, by name.
    ///
    /// # Errors
    /// When they cannot be read.
    pub fn list(&self) -> Result<Vec<Volume>, VolumeError> {
        let entries = match fs::read_dir(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(to("list volumes"))?,
        };
        let mut all = Vec::new();
        for entry in entries {
            let name = entry.map_err(to("list volumes"))?.file_name();
            let Some(name) = name.to_str() else { continue };
            match self.find(name) {
                Ok(volume) => all.push(volume),
                // It is being created or removed, or is something else.
                Err(VolumeError::NotFound(_)) => {}
                Err(error) => return Err(error),
            }
        }
        all.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(all)
    }

    /// One of them.
    ///
    /// # Errors
    /// When there is none of this name, or it cannot be read.
    pub fn find(&self, name: &str) -> Result<Volume, VolumeError> {
        let own = self.0.join(name);
        let directory = own.join(DATA);
        if !is_volume_name(name) || !exists(&directory).map_err(to("read the volume"))? {
            return Err(VolumeError::NotFound(name.to_owned()));
        }
        let metadata = fs::metadata(&own).map_err(to("read the volume"))?;
        Ok(Volume {
            name: name.to_owned(),
            // One whose settings are damaged can be removed all the same; no container starts with it.
            settings: read(&directory).unwrap_or_default(),
            created: metadata.created().ok(),
            directory,
        })
    }

    /// Creates a volume, unless there is one of this name. As in Docker, that keeps its labels.
    ///
    /// # Errors
    /// When it cannot be as it is wanted, or there is another one of this name.
    pub fn create(&self, name: &str, settings: &VolumeSettings) -> Result<Volume, VolumeError> {
        if !is_volume_name(name) {
            return Err(VolumeError::Name(name.to_owned()));
        }
        let mut options = settings.options.keys();
        if let Some(option) = options.find(|it| !OPTIONS.contains(&it.as_str())) {
            let (name, option) = (name.to_owned(), option.clone());
            return Err(VolumeError::Option { name, option });
        }
        let _guard = lock(&self.0.join(name).join(DATA));
        match self.find(name) {
            Ok(found)
                if settings.options.is_empty() || found.settings.options == settings.options =>
            {
                return Ok(found);
            }
            Ok(_) => return Err(VolumeError::Taken(name.to_owned())),
            Err(VolumeError::NotFound(_)) => {}
            Err(error) => return Err(error),
        }
        let directory = self.0.join(name).join(DATA);
        let create = || {
            create_parent(&directory)?;
            write(&directory, settings)?;
            // With this it exists.
            fs::create_dir(&directory)
        };
        create().map_err(to("create the volume"))?;
        self.find(name)
    }

    /// Removes a volume with its files, unless it has `users`. No container mounts a volume between that question and the end.
    ///
    /// # Errors
    /// When there is none of this name, it has users, or something is left of it.
    pub fn remove(
        &self,
        name: &str,
        users: impl FnOnce() -> Result<Vec<String>, VolumeError>,
    ) -> Result<(), VolumeError> {
        let _guard = lock(&self.0.join(name).join(DATA));
        let volume = self.find(name)?;
        copies::check_released(&volume.directory)?;
        let users = users()?;
        if !users.is_empty() {
            let name = name.to_owned();
            return Err(VolumeError::InUse { name, users });
        }
        if is_mounted(&volume.directory).map_err(to("look for mounts"))? {
            let unmounted = umount(&volume.directory);
            unmounted.map_err(|errno| to("unmount the volume")(errno.into()))?;
        }
        let own = self.0.join(name);
        if let Some(place) = mounts::below(&own).map_err(to("look for mounts"))?.pop() {
            let name = name.to_owned();
            return Err(VolumeError::Mounted { name, place });
        }
        let marker = self.marker(name);
        mounts::remove_tree(&own).map_err(to("remove the volume"))?;
        marker.map_or(Ok(()), |it| self.mark(name, it.copy, CopyState::Removed))
    }

    /// The type of the file system that is mounted as a volume, if one is. A file server that does not answer cannot hold
    /// this up.
    #[must_use]
    pub fn file_system(&self, name: &str) -> Option<String> {
        let data = fs::canonicalize(self.0.join(name)).ok()?.join(DATA);
        let data = data.to_str()?.replace(' ', "\\040");
        let mounts = fs::read_to_string("/proc/self/mounts").ok()?;
        mounts.lines().rev().find_map(|line| {
            let mut fields = line.split(' ').skip(1);
            (fields.next()? == data)
                .then(|| fields.next())?
                .map(str::to_owned)
        })
    }

    /// Whether the files of a volume with labels have changed since it was created and filled; true if that is not known.
    #[must_use]
    pub fn is_written(&self, name: &str) -> bool {
        let own = self.0.join(name);
        let Ok(settings) = fs::metadata(own.join(SETTINGS)) else {
            return true;
        };
        let created = (settings.mtime(), settings.mtime_nsec());
        let is_newer = |entry: walkdir::DirEntry| {
            let it = entry.metadata().ok()?;
            // The directory itself was renamed afterwards.
            let changed = if entry.depth() == 0 {
                (it.mtime(), it.mtime_nsec())
            } else {
                (it.ctime(), it.ctime_nsec())
            };
            Some(changed > created)
        };
        let mut entries = walkdir::WalkDir::new(own.join(DATA)).into_iter();
        entries.any(|it| it.ok().and_then(is_newer).unwrap_or(true))
    }

    /// The name of the volume in which a path is.
    #[must_use]
    pub fn name_at(&self, path: &Path) -> Option<String> {
        let alias = Path::new(DOCKER_ROOT).join(VOLUMES);
        name_at(&self.0, path).or_else(|| name_at(&alias, path))
    }

    /// The volumes whose devices netd has mounted.
    ///
    /// # Errors
    /// When volumes or mounts cannot be read.
    pub fn mounted(&self) -> Result<Vec<Volume>, VolumeError> {
        let mut all = self.list()?;
        all.retain(|it| has_mounted_device(&it.directory));
        Ok(all)
    }
}

/// Creates the directories above `data`, for root alone.
pub(crate) fn create_parent(data: &Path) -> io::Result<()> {
    let mut builder = DirBuilder::new();
    builder
        .recursive(true)
        .mode(PRIVATE_DIRECTORY)
        .create(data.parent().unwrap_or(data))
}

/// Whether there is a volume with its files in `data`. A file server that does not answer cannot hold this up.
pub(crate) fn exists(data: &Path) -> io::Result<bool> {
    let entries = match fs::read_dir(data.parent().unwrap_or(data)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        // Something else than a volume.
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => return Ok(false),
        entries => entries?,
    };
    for entry in entries {
        if Some(&*entry?.file_name()) == data.file_name() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Options and labels of the volume whose files are in `data`.
pub(crate) fn read(data: &Path) -> io::Result<VolumeSettings> {
    match shim::read(&data.with_file_name(SETTINGS)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(VolumeSettings::default()),
        read => read,
    }
}

/// Writes them down, if there are any; on disk when this returns.
pub(crate) fn write(data: &Path, settings: &VolumeSettings) -> io::Result<()> {
    let path = data.with_file_name(SETTINGS);
    if *settings == VolumeSettings::default() {
        // Another volume may not have been removed completely.
        return match fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(()),
        };
    }
    let new = path.with_extension("new");
    let mut file = File::create(&new)?;
    file.set_permissions(Permissions::from_mode(PRIVATE_FILE))?;
    file.write_all(&serde_json::to_vec(settings)?)?;
    file.sync_all()?;
    fs::rename(new, path)
}

/// Names of the volumes that a container has, by the directory that it was started from.
pub(crate) fn of_container(directory: &Path, volumes: &Path) -> BTreeSet<String> {
    // Without a specification it is no container, or ends just now.
    let spec: Value = shim::read(&directory.join(shim::SPEC)).unwrap_or_default();
    let mounts = spec["mounts"].as_array().into_iter().flatten();
    let sources = mounts.filter_map(|it| it[VOLUME_KEY].as_str().or(it["source"].as_str()));
    sources
        .filter_map(|it| name_at(volumes, Path::new(it)))
        .collect()
}

fn name_at(volumes: &Path, path: &Path) -> Option<String> {
    let name = path.strip_prefix(volumes).ok()?.components().next()?;
    Some(name.as_os_str().to_str()?.to_owned())
}

#[cfg(test)]
mod tests;
