//! Values that a node needs after a restart without managers, each in a JSON file.

use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use std::{fs, io};

use serde::Serialize;
use serde::de::DeserializeOwned;
use tracing::error;

/// Takes the files that the disk refuses. It lasts as long as the kernel's rules, which an older file would replace.
const SPARE_DIRECTORY: &str = "/run/netd";

/// Spaces at the end of each file, in bytes. On a full disk the value can grow by that much.
const ROOM: usize = 16 << 10;

/// A value with its file.
#[derive(Debug)]
pub(crate) struct Saved<T> {
    file: PathBuf,
    value: Arc<T>,
    is_saved: bool,
}

impl<T: Clone + Default + PartialEq + Serialize + DeserializeOwned> Saved<T> {
    /// Loads the file with this name from a state directory. A read error is logged.
    pub(crate) fn load(state_dir: &Path, name: &str) -> Self {
        let file = state_dir.join(dataplane::DAEMON_STATE_DIR).join(name);
        // The file may be missing, or lack its room.
        let mut is_saved = false;
        let value = match spare(&file)
            .and_then(fs::read)
            .or_else(|_| fs::read(&file))
            .and_then(|it| Ok(serde_json::from_slice(&it)?))
        {
            Ok(value) => value,
            Err(error) if error.kind() == io::ErrorKind::NotFound => T::default(),
            Err(error) => {
                error!(file = %file.display(), %error, "cannot read the file: starting without its contents");
                is_saved = true;
                T::default()
            }
        };
        Self {
            file,
            value: value.into(),
            is_saved,
        }
    }

    pub(crate) fn snapshot(&self) -> Arc<T> {
        self.value.clone()
    }

    pub(crate) fn get(&self) -> &T {
        &self.value
    }

    /// Changes the value, and saves it if it is another one then, or if the last attempt has failed.
    pub(crate) fn change<R>(&mut self, change: impl FnOnce(&mut T) -> R) -> R {
        let mut next = T::clone(&self.value);
        let outcome = change(&mut next);
        if *self.value != next || !self.is_saved {
            self.value = next.into();
            let saved = save(&self.file, self.get(), false)
                .or_else(|error| overwrite(&self.file, self.get()).map_err(|_| error));
            if let Err(error) = &saved {
                let spare = spare(&self.file).and_then(|it| save(&it, self.get(), false));
                let harm = if spare.is_ok() { "reboot" } else { "restart" };
                error!(file = %self.file.display(), %error, "cannot write the file: a {harm} without managers would apply older settings");
            } else if !self.is_saved {
                drop(spare(&self.file).and_then(fs::remove_file));
            }
            self.is_saved = saved.is_ok();
        }
        outcome
    }

    /// Repeats a write that the disk has refused.
    pub(crate) fn retry(&mut self) {
        if !self.is_saved {
            self.change(|_| ());
        }
    }

    /// Takes another value only if that can be saved.
    pub(crate) fn replace(&mut self, next: Arc<T>) -> io::Result<()> {
        if self.value != next {
            save(&self.file, &*next, true)?;
            self.value = next;
        }
        Ok(())
    }
}

/// The stand-ins of the files of a state directory.
pub fn spare_files(state_dir: &Path) -> Vec<PathBuf> {
    let directory = state_dir.join(dataplane::DAEMON_STATE_DIR);
    let is_own = |path: &PathBuf| {
        let name = path.to_str().and_then(|it| it.rsplit_once('-'));
        name.is_some_and(|(_, name)| spare(&directory.join(name)).is_ok_and(|it| it == *path))
    };
    let entries = fs::read_dir(SPARE_DIRECTORY)
        .into_iter()
        .flatten()
        .flatten();
    entries.map(|it| it.path()).filter(is_own).collect()
}

/// Settings need no fsync: managers have those that a crash of the host can lose.
fn save(file: &Path, value: &impl Serialize, is_durable: bool) -> io::Result<()> {
    if let Some(directory) = file.parent() {
        fs::create_dir_all(directory)?;
    }
    let draft = file.with_extension("new");
    let mut bytes = serde_json::to_vec(value)?;
    bytes.resize(bytes.len() + ROOM, b' ');
    fs::write(&draft, bytes)?;
    if is_durable {
        fs::File::open(&draft)?.sync_data()?;
    }
    fs::rename(draft, file)
}

/// Needs no free block, unless the file system copies on write.
fn overwrite(file: &Path, value: &impl Serialize) -> io::Result<()> {
    let file = fs::OpenOptions::new().write(true).open(file)?;
    let mut bytes = serde_json::to_vec(value)?;
    let length = usize::try_from(file.metadata()?.len()).map_err(io::Error::other)?;
    if bytes.len() > length {
        return Err(io::ErrorKind::StorageFull.into());
    }
    bytes.resize(length, b' ');
    file.write_all_at(&bytes, 0)?;
    file.sync_data()
}

/// The stand-in of a file. A later directory with the same path has others.
fn spare(file: &Path) -> io::Result<PathBuf> {
    let directory = fs::metadata(file.with_file_name(""))?;
    let created = directory.created().map_or(0, epoch_ms);
    let name = file.file_name().unwrap_or_default().display();
    let (device, inode) = (directory.dev(), directory.ino());
    Ok(Path::new(SPARE_DIRECTORY).join(format!("unsaved-{device}-{inode}-{created}-{name}")))
}

/// Milliseconds since 1970: times in files outlive the monotonic clock.
pub(crate) fn now_ms() -> u64 {
    epoch_ms(SystemTime::now())
}

pub(crate) fn epoch_ms(time: SystemTime) -> u64 {
    let since = time.duration_since(UNIX_EPOCH);
    u64::try_from(since.unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_the_disk_refuses_outlasts_a_restart() {
        let state = tempfile::tempdir().unwrap();
        let load = || Saved::<String>::load(state.path(), "value.json");
        let mut saved = load();
        saved.retry();
        let obstacle = saved.file.with_extension("new");
        fs::create_dir(&obstacle).unwrap();
        for value in ["a longer one", "short"] {
            saved.change(|it| value.clone_into(it));
            assert_eq!(load().get(), value);
            assert!(spare_files(state.path()).is_empty());
        }
        let large = "x".repeat(ROOM + 1);
        saved.change(|it| it.clone_from(&large));
        let mut saved = load();
        assert_eq!(*saved.get(), large);
        assert_eq!(spare_files(state.path()), [spare(&saved.file).unwrap()]);
        fs::remove_dir(obstacle).unwrap();
        saved.retry();
        assert!(!spare(&saved.file).unwrap().exists());
        assert_eq!(*load().get(), large);
    }
}
