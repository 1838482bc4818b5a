//! Copies of volumes: which one a directory is, and how another takes its place.
//!
//! No files of a user are deleted here. A copy that is replaced becomes a volume of its own, `NAME.old-XXXXXX`.

mod imports;
mod marker;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use model::Id;
use mounts::remove_tree;
use walkdir::WalkDir;

use super::{DATA, VolumeError, VolumeSettings, Volumes, exists, lock, to, write};
pub use marker::{CopyState, Marker};
use marker::{read_marker, remove_marker, write_marker};

/// Between the name of a volume and the number of a replaced copy.
const OLD: &str = ".old-";
/// Beside files that a move has left behind, and that their new owner has, too.
const MOVED: &str = "moved";
/// A link to the name of such files, while they are the start of a return.
const LENT: &str = "lent";
/// Ends that name: the return may have changed some of them.
const PARTIAL: &str = ".partial";
/// Copies that moves are making, each under its volume's and its own identifier.
const INCOMING: &str = ".incoming";
/// The copies that backups read, by the names of their volumes.
const CHECKPOINTS: &str = ".checkpoints";
/// Most bytes in the paths of [`Measure::sparse`], which have to fit into a command line. rsync copies further files.
const MAX_LISTED: usize = 128 << 10;
/// Most bytes that a copy leaves free.
const RESERVE: u64 = 512 << 20;
/// How long the start of a container waits for a [`Hold`]. That of a move ends with the news that starts the task.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

/// Directories with a [`Hold`], and the time for which others wait for its end.
static HELD: Mutex<BTreeMap<PathBuf, Duration>> = Mutex::new(BTreeMap::new());
static RELEASED: Condvar = Condvar::new();

fn held() -> MutexGuard<'static, BTreeMap<PathBuf, Duration>> {
    HELD.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Keeps containers from starting with a volume, and users from removing it.
#[derive(Debug)]
pub struct Hold(PathBuf);

impl Hold {
    /// Has others wait for its end, which comes within this time.
    pub fn ends_within(&self, limit: Duration) {
        held().insert(self.0.clone(), RELEASE_TIMEOUT.saturating_add(limit));
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        held().remove(&self.0);
        RELEASED.notify_all();
    }
}

pub(super) fn check_released(data: &Path) -> Result<(), VolumeError> {
    if !held().contains_key(data) {
        return Ok(());
    }
    let name = data.parent().and_then(Path::file_name).unwrap_or_default();
    Err(VolumeError::Held(name.to_string_lossy().into_owned()))
}

/// Waits a moment for the end of a [`Hold`].
pub(crate) fn await_release(data: &Path) -> Result<(), VolumeError> {
    let timeout = held().get(data).copied().unwrap_or_default();
    drop(RELEASED.wait_timeout_while(held(), timeout, |all| all.contains_key(data)));
    check_released(data)
}

/// A directory in which a volume is put together.
#[derive(Clone, Debug)]
pub struct Staging(PathBuf);

impl Staging {
    /// One outside the directory of volumes, on the file system of the directory that it is to replace.
    #[must_use]
    pub const fn at(path: PathBuf) -> Self {
        Self(path)
    }

    /// The directory with [`Self::data`] and the settings.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The directory of the files.
    #[must_use]
    pub fn data(&self) -> PathBuf {
        self.0.join(DATA)
    }

    /// Creates it, unless it exists.
    ///
    /// # Errors
    /// When the host refuses.
    pub fn create(&self, settings: &VolumeSettings) -> Result<(), VolumeError> {
        let create = || {
            let parent = self.0.parent().unwrap_or(&self.0);
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(parent)?;
            fs::create_dir_all(self.data())?;
            write(&self.data(), settings)
        };
        create().map_err(to("create a directory for the copy"))
    }

    /// Bytes that its file system has room for, including those that it takes already.
    ///
    /// # Errors
    /// When it does not exist.
    pub fn room_bytes(&self) -> Result<u64, VolumeError> {
        let system = rustix::fs::statvfs(&self.0).map_err(io::Error::from);
        let system = system.map_err(to("read the free space"))?;
        let free = system.f_bavail.saturating_mul(system.f_frsize);
        Ok(free.saturating_add(measure(&self.data()).allocated_bytes))
    }

    /// Makes sure that other volumes, and netd itself, keep some room.
    ///
    /// # Errors
    /// When less than 2 % of the file system and less than 512 MiB are free.
    pub fn check_room(&self) -> Result<(), VolumeError> {
        let system = rustix::fs::statvfs(&self.0).map_err(io::Error::from);
        let system = system.map_err(to("read the free space"))?;
        let reserve = (system.f_blocks / 50).min(RESERVE / system.f_frsize.max(1));
        (system.f_bavail >= reserve)
            .then_some(())
            .ok_or(VolumeError::Full)
    }

    /// Leaves each file one name. A pass that writes in place would otherwise change files whose link the source has
    /// broken meanwhile; it links the others again.
    ///
    /// # Errors
    /// When the host refuses.
    pub fn break_links(&self) -> Result<(), VolumeError> {
        let unlink = |entry: walkdir::Result<walkdir::DirEntry>| -> io::Result<()> {
            let entry = entry?;
            if entry.file_type().is_file() && entry.metadata()?.nlink() > 1 {
                fs::remove_file(entry.path())?;
            }
            Ok(())
        };
        let mut entries = WalkDir::new(self.data()).into_iter();
        entries.try_for_each(unlink).map_err(to("prepare the copy"))
    }

    /// Writes its files to disk.
    ///
    /// # Errors
    /// When the disk has failed, or is full.
    pub fn sync(&self) -> Result<(), VolumeError> {
        let sync = || Ok(rustix::fs::syncfs(File::open(&self.0)?)?);
        sync().map_err(to("write the copy to disk"))
    }

    /// Declares it complete: [`Volumes::open`] installs it when it is the valid copy.
    ///
    /// # Errors
    /// As [`Self::sync`].
    pub fn complete(&self, copy: Id) -> Result<(), VolumeError> {
        self.sync()?;
        write_marker(&self.0, copy, CopyState::Valid)
    }

    /// Whether [`Self::complete`] has succeeded. Its files must not change any more.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        read_marker(&self.0).is_some()
    }

    /// Removes it. A failure is logged.
    pub fn discard(&self) {
        if let Err(error) = remove_tree(&self.0) {
            tracing::warn!(directory = %self.0.display(), %error, "cannot remove an incomplete copy");
        }
    }
}

/// The files below a directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Measure {
    /// Bytes that a copy has to read.
    pub total_bytes: u64,
    pub allocated_bytes: u64,
    /// The relative paths of those for [`super::fetch_sparse`].
    pub sparse: Vec<Vec<u8>>,
    /// Whether any other file is longer than its blocks.
    pub has_holes: bool,
}

fn measure(directory: &Path) -> Measure {
    let (mut all, mut linked, mut listed) = (Measure::default(), BTreeSet::new(), 0);
    for entry in WalkDir::new(directory).into_iter().flatten() {
        let metadata = entry.metadata().ok();
        let Some(it) =
            metadata.filter(|it| it.is_dir() || it.nlink() == 1 || linked.insert(it.ino()))
        else {
            continue;
        };
        let path = entry.path().strip_prefix(directory).unwrap_or(entry.path());
        let (name, allocated) = (path.as_os_str().as_encoded_bytes(), it.blocks() * 512);
        let mut length = if it.is_dir() { 0 } else { it.len() };
        if super::sparse::is_sparse(path, &it) && listed + name.len() <= MAX_LISTED {
            all.sparse.push(name.to_vec());
            (length, listed) = (allocated, listed + name.len());
        }
        all.has_holes |= it.is_file() && length > allocated;
        all.total_bytes = all.total_bytes.saturating_add(length);
        all.allocated_bytes += allocated;
    }
    all
}

/// Keeps a later move from removing an old copy that a container is going to write.
pub(crate) fn note_writer(data: &Path) -> io::Result<()> {
    remove_file(&data.with_file_name(MOVED))
}

impl Volumes {
    /// Holds a volume, whether or not it exists.
    ///
    /// # Errors
    /// When it is held already.
    pub fn hold(&self, name: &str) -> Result<Hold, VolumeError> {
        let data = self.0.join(name).join(DATA);
        match held().entry(data.clone()) {
            Entry::Occupied(_) => return Err(VolumeError::Held(name.to_owned())),
            Entry::Vacant(free) => free.insert(RELEASE_TIMEOUT),
        };
        let hold = Hold(data);
        // A start or a removal may be under way.
        drop(lock(&hold.0));
        Ok(hold)
    }

    /// Holds it after a wait for the present hold.
    ///
    /// # Errors
    /// When that does not end in its time.
    pub fn hold_next(&self, name: &str) -> Result<Hold, VolumeError> {
        await_release(&self.0.join(name).join(DATA))?;
        self.hold(name)
    }

    /// Whether a move, an export or an import has it.
    #[must_use]
    pub fn is_held(&self, name: &str) -> bool {
        held().contains_key(&self.0.join(name).join(DATA))
    }

    /// The marker of a volume; `None` if it has none that can be read.
    #[must_use]
    pub fn marker(&self, name: &str) -> Option<Marker> {
        read_marker(&self.0.join(name))
    }

    /// All markers, with the names of their volumes.
    #[must_use]
    pub fn markers(&self) -> Vec<(String, Marker)> {
        let entries = fs::read_dir(&self.0).into_iter().flatten().flatten();
        let names = entries.filter_map(|it| it.file_name().into_string().ok());
        let marked = |name: String| self.marker(&name).map(|it| (name, it));
        names.filter_map(marked).collect()
    }

    /// Writes the marker of a volume; on disk when this returns.
    ///
    /// # Errors
    /// When the host refuses.
    pub fn mark(&self, name: &str, copy: Id, state: CopyState) -> Result<(), VolumeError> {
        write_marker(&self.0.join(name), copy, state)
    }

    /// Walks through a volume's files.
    #[must_use]
    pub fn measure(&self, name: &str) -> Measure {
        measure(&self.0.join(name).join(DATA))
    }

    /// The directory for a copy of a volume, by their identifiers.
    #[must_use]
    pub fn incoming(&self, (volume, copy): (Id, Id)) -> Staging {
        Staging(self.0.join(INCOMING).join(format!("{volume}-{copy}")))
    }

    /// Removes the copies of moves, but for those with these identifiers.
    pub fn keep_incoming(&self, wanted: &[(Id, Id)]) {
        let entries = fs::read_dir(self.0.join(INCOMING)).into_iter().flatten();
        for path in entries.flatten().map(|it| it.path()) {
            if !wanted.iter().any(|it| self.incoming(*it).0 == path) {
                self.end_incoming(path);
            }
        }
    }

    fn end_incoming(&self, path: PathBuf) {
        let Ok(name) = fs::read_link(path.join(LENT)) else {
            return Staging(path).discard();
        };
        if let Err(error) = remove_marker(&path).and_then(|()| fs::rename(&path, self.0.join(name)))
        {
            tracing::warn!(directory = %path.display(), %error, "cannot return the earlier files of a volume");
        }
    }

    /// The copy of a volume that backups read.
    #[must_use]
    pub fn checkpoint(&self, name: &str) -> Staging {
        Staging(self.0.join(CHECKPOINTS).join(name))
    }

    /// Removes those of all other volumes.
    pub fn keep_checkpoints(&self, is_wanted: impl Fn(&str) -> bool) {
        let entries = fs::read_dir(self.0.join(CHECKPOINTS))
            .into_iter()
            .flatten()
            .flatten();
        entries
            .filter(|it| !is_wanted(&it.file_name().to_string_lossy()))
            .for_each(|it| Staging(it.path()).discard());
    }

    /// Makes sure that a volume of this owner is the valid copy, after installing one that has just arrived.
    /// Any files will do unless managers know that they are marked.
    ///
    /// # Errors
    /// When they are missing, or another copy.
    pub fn open(&self, name: &str, ids: (Id, Id), is_marked: bool) -> Result<(), VolumeError> {
        let data = self.0.join(name).join(DATA);
        let _guard = lock(&data);
        let incoming = self.incoming(ids);
        if incoming.is_complete() {
            self.install(name, &incoming)?;
        }
        let is_there = |marker: Marker| {
            marker.state == CopyState::Removed
                || !marker.lacks_disk(&data) && exists(&data).unwrap_or(false)
        };
        let marker = self.marker(name).filter(|it| it.copy == ids.1);
        if is_marked && !marker.is_some_and(is_there) {
            return Err(VolumeError::Missing(name.to_owned()));
        }
        match marker.filter(|it| it.state == CopyState::Valid) {
            // From now on, the files beneath the disk are outdated.
            Some(marker) if marker.has_new_disk(&data) => {
                self.mark(name, marker.copy, marker.state)
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Refuses a volume whose directory cannot be replaced.
    ///
    /// # Errors
    /// When it is a mount, or has one.
    pub fn check_replaceable(&self, name: &str) -> Result<(), VolumeError> {
        let mounts = mounts::below(&self.0.join(name)).map_err(to("look for mounts"))?;
        let has_device = self
            .find(name)
            .is_ok_and(|it| !it.settings.options.is_empty());
        if has_device || !mounts.is_empty() {
            return Err(VolumeError::Mount(name.to_owned()));
        }
        Ok(())
    }

    /// Ends the ownership of a volume. Files that have gone to another node make way for their return.
    ///
    /// # Errors
    /// When the host refuses.
    pub fn disown(&self, name: &str) -> Result<(), VolumeError> {
        let own = self.0.join(name);
        let _guard = lock(&own.join(DATA));
        let is_sent = self
            .marker(name)
            .is_some_and(|it| it.state == CopyState::Sent);
        let disowned = if is_sent && self.check_replaceable(name).is_ok() {
            let flagged = File::create(own.join(MOVED));
            flagged.and_then(|_| self.set_aside(name))
        } else {
            // The directory stays if it has anything else.
            remove_marker(&own).map(|()| drop(fs::remove_dir(&own)))
        };
        disowned.map_err(to("set the volume aside"))
    }

    /// Sets a copy aside that a recovery has replaced.
    ///
    /// # Errors
    /// When the host refuses.
    pub fn retire(&self, name: &str) -> Result<(), VolumeError> {
        if self.check_replaceable(name).is_err() {
            return self.disown(name);
        }
        let _guard = lock(&self.0.join(name).join(DATA));
        self.set_aside(name).map_err(to("set the volume aside"))
    }

    /// Whether an import or a recovery has replaced these files. No other copy has them.
    #[must_use]
    pub fn is_replaced(&self, name: &str) -> bool {
        is_old(name) && !self.0.join(name).join(MOVED).exists()
    }

    /// Whether these are the earlier files of another volume.
    #[must_use]
    pub fn is_set_aside(name: &str) -> bool {
        is_old(name.trim_end_matches(PARTIAL))
    }

    /// The copies that moves have left behind, but for the newest one of each volume.
    #[must_use]
    pub fn outdated_copies(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.0).into_iter().flatten().flatten();
        let moved = |entry: fs::DirEntry| {
            let time = fs::metadata(entry.path().join(MOVED))
                .ok()?
                .modified()
                .ok()?;
            let name = entry.file_name().into_string().ok()?;
            Some((name.rsplit_once(OLD)?.0.to_owned(), time, name))
        };
        let all: BTreeSet<_> = entries.filter_map(moved).collect();
        let pairs = all.iter().zip(all.iter().skip(1));
        pairs
            .filter(|(one, next)| one.0 == next.0)
            .map(|((.., name), _)| name.clone())
            .collect()
    }

    /// Whether a move has left files of this volume behind.
    #[must_use]
    pub fn has_moved_away(&self, name: &str) -> bool {
        self.moved_copy(name).is_some()
    }

    fn moved_copy(&self, name: &str) -> Option<PathBuf> {
        let entries = fs::read_dir(&self.0).into_iter().flatten().flatten();
        let prefix = format!("{name}{OLD}");
        let copies = entries.filter(|it| it.file_name().to_string_lossy().starts_with(&prefix));
        copies
            .map(|it| it.path())
            .filter(|it| it.join(MOVED).exists())
            .max()
    }

    /// Makes room for the `bytes` of a return, if need be by lending it the files that the move has left behind. If that copy
    /// is not installed, they become `NAME.old-XXXXXX.partial`.
    ///
    /// # Errors
    /// When there is no room even so.
    pub fn lend_moved(&self, name: &str, copy: &Staging, bytes: u64) -> Result<(), VolumeError> {
        let room = Staging(self.0.clone())
            .room_bytes()?
            .saturating_add(measure(&copy.data()).allocated_bytes);
        if room >= bytes {
            return Ok(());
        }
        let old = self.moved_copy(name);
        let old =
            old.filter(|it| room.saturating_add(measure(&it.join(DATA)).allocated_bytes) >= bytes);
        let old = old.ok_or(VolumeError::Full)?;
        self.lend(&old, copy)
    }

    fn lend(&self, old: &Path, copy: &Staging) -> Result<(), VolumeError> {
        let name = old.file_name().unwrap_or_default().to_string_lossy();
        let name = format!("{}{PARTIAL}", name.trim_end_matches(PARTIAL));
        let lend = || {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(self.0.join(INCOMING))?;
            remove_tree(&copy.0)?;
            remove_file(&old.join(LENT))?;
            // A short link takes no block.
            std::os::unix::fs::symlink(&name, old.join(LENT))?;
            fs::rename(old, &copy.0)
        };
        lend().map_err(to("take the earlier files of the volume"))
    }

    fn install(&self, name: &str, from: &Staging) -> Result<(), VolumeError> {
        let install = || {
            self.set_aside(name)?;
            fs::rename(&from.0, self.0.join(name))?;
            for flag in [MOVED, LENT] {
                remove_file(&self.0.join(name).join(flag))?;
            }
            File::open(&self.0)?.sync_all()
        };
        install().map_err(to("install the volume's new files"))
    }

    /// Frees the name of a volume.
    fn set_aside(&self, name: &str) -> io::Result<()> {
        let own = self.0.join(name);
        if !exists(&own.join(DATA))? {
            return remove_tree(&own);
        }
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let stem = &name[..name.len().min(240)];
        let mut names = (now.as_secs()..).map(|it| format!("{stem}{OLD}{:06x}", it & 0xff_ffff));
        let free = names.find(|it| !self.0.join(it).exists());
        let old = free.ok_or(ErrorKind::AlreadyExists)?;
        fs::rename(own, self.0.join(&old))?;
        tracing::info!(
            volume = name,
            copy = old,
            "the earlier files of a volume are kept"
        );
        remove_marker(&self.0.join(old))
    }
}

fn is_old(name: &str) -> bool {
    let number = name.rsplit_once(OLD).map(|(_, number)| number);
    number.is_some_and(|number| number.len() == 6 && u32::from_str_radix(number, 16).is_ok())
}

fn remove_file(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests;
