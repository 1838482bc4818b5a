//! Values that a node needs after a restart without managers, each in a JSON file.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use std::{fs, io};

use serde::Serialize;
use serde::de::DeserializeOwned;
use tracing::error;

/// A value with its file.
#[derive(Debug)]
pub(super) struct Saved<T> {
    file: PathBuf,
    value: Arc<T>,
    is_saved: bool,
}

impl<T: Clone + Default + PartialEq + Serialize + DeserializeOwned> Saved<T> {
    /// Loads the file with this name from a state directory. A read error is logged.
    pub(super) fn load(state_dir: &Path, name: &str) -> Self {
        let file = state_dir.join(dataplane::DAEMON_STATE_DIR).join(name);
        let value = match fs::read(&file).and_then(|it| Ok(serde_json::from_slice(&it)?)) {
            Ok(value) => value,
            Err(error) if error.kind() == io::ErrorKind::NotFound => T::default(),
            Err(error) => {
                error!(file = %file.display(), %error, "cannot read the file: starting without its contents");
                T::default()
            }
        };
        Self {
            file,
            value: value.into(),
            is_saved: true,
        }
    }

    pub(super) fn snapshot(&self) -> Arc<T> {
        self.value.clone()
    }

    pub(super) fn get(&self) -> &T {
        &self.value
    }

    /// Changes the value, and saves it if it is another one then, or if the last attempt has failed.
    pub(super) fn change<R>(&mut self, change: impl FnOnce(&mut T) -> R) -> R {
        let mut next = T::clone(&self.value);
        let outcome = change(&mut next);
        if *self.value != next || !self.is_saved {
            self.value = next.into();
            let saved = self.save(self.get(), false).inspect_err(|error| {
                error!(file = %self.file.display(), %error, "cannot write the file: a restart without managers would apply older settings");
            });
            self.is_saved = saved.is_ok();
        }
        outcome
    }

    /// Takes another value only if that can be saved.
    pub(super) fn replace(&mut self, next: Arc<T>) -> io::Result<()> {
        if self.value != next {
            self.save(&next, true)?;
            self.value = next;
        }
        Ok(())
    }

    /// Settings need no fsync: managers have those that a crash of the host can lose.
    fn save(&self, value: &T, is_durable: bool) -> io::Result<()> {
        if let Some(directory) = self.file.parent() {
            fs::create_dir_all(directory)?;
        }
        let draft = self.file.with_extension("new");
        fs::write(&draft, serde_json::to_vec(value)?)?;
        if is_durable {
            fs::File::open(&draft)?.sync_data()?;
        }
        fs::rename(draft, &self.file)
    }
}

/// Milliseconds since 1970: times in files outlive the monotonic clock.
pub(super) fn now_ms() -> u64 {
    epoch_ms(SystemTime::now())
}

pub(super) fn epoch_ms(time: SystemTime) -> u64 {
    let since = time.duration_since(UNIX_EPOCH);
    u64::try_from(since.unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
}
