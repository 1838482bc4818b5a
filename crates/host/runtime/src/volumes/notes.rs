//! Notes of the volumes that tasks have had, for a prune that managers cannot advise.

use std::fs::{self, File};
use std::io;

use super::{Volumes, note_writer};

const OF_SERVICE: &str = "of-service";
const OF_FORMER_CLUSTER: &str = "of-former-cluster";

impl Volumes {
    /// Notes that a task writes a volume.
    ///
    /// # Errors
    /// When the host refuses.
    pub fn note_task(&self, name: &str) -> io::Result<()> {
        File::create(self.0.join(name).join(OF_SERVICE)).map(drop)
    }

    /// Notes that a service names a volume. If a move has left that behind, no later one removes it.
    ///
    /// # Errors
    /// When the host refuses.
    pub fn note_service(&self, name: &str) -> io::Result<()> {
        self.find(name)
            .map_or(Ok(()), |it| note_writer(&it.directory))
    }

    /// Counts all volumes on devices as written by tasks, once: earlier releases kept no such note, and ignored changed options.
    ///
    /// # Errors
    /// When the host refuses.
    pub fn note_earlier_tasks(&self) -> io::Result<()> {
        let done = self.0.with_file_name("volumes-noted");
        if done.exists() {
            return Ok(());
        }
        let all = self.list().map_err(io::Error::other)?;
        all.iter()
            .filter(|it| !it.settings.options.is_empty())
            .try_for_each(|it| self.note_task(&it.name))?;
        File::create(done).map(drop)
    }

    /// Whether a task has written a volume.
    #[must_use]
    pub fn has_had_task(&self, name: &str) -> bool {
        self.0.join(name).join(OF_SERVICE).exists() || self.is_of_former_cluster(name)
    }

    /// Notes that the node enters a cluster. Even if restored from a backup, that may not know the services of the last one.
    ///
    /// # Errors
    /// When the host refuses.
    pub fn note_new_cluster(&self) -> io::Result<()> {
        let entries = fs::read_dir(&self.0).into_iter().flatten().flatten();
        let mut notes = entries
            .map(|it| it.path().join(OF_SERVICE))
            .filter(|it| it.exists());
        notes.try_for_each(|it| fs::rename(&it, it.with_file_name(OF_FORMER_CLUSTER)))
    }

    /// Whether the last task of a volume has run in a former cluster.
    #[must_use]
    pub fn is_of_former_cluster(&self, name: &str) -> bool {
        let own = self.0.join(name);
        own.join(OF_FORMER_CLUSTER).exists() && !own.join(OF_SERVICE).exists()
    }
}
