//! Files from archives and backups. The volumes of one restore get theirs all or none, also across a crash.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use model::Id;

use super::Staging;
use super::marker::{CopyState, write_marker};
use crate::volumes::{DATA, VolumeError, Volumes, lock, to};

/// Archives that are being extracted.
const IMPORT: &str = ".import";
/// The extension of a file beside them, with the names of volumes and the directories that are taking their places.
const PLAN: &str = "plan";

impl Volumes {
    /// The output of a backup's command, beside the files of a checkpoint or a volume.
    pub const DUMP: &str = "dump";

    /// The directory for an archive.
    #[must_use]
    pub fn import(&self, id: Id) -> Staging {
        Staging(self.0.join(IMPORT).join(id.to_string()))
    }

    /// Replaces the files of volumes by those of archives. They stay the same copies for managers.
    ///
    /// # Errors
    /// When the host refuses.
    pub fn replace(&self, all: &[(String, Staging, Option<Id>)]) -> Result<(), VolumeError> {
        self.plan(all)?.map_or(Ok(()), |it| self.follow(&it))
    }

    pub(super) fn plan(
        &self,
        all: &[(String, Staging, Option<Id>)],
    ) -> Result<Option<PathBuf>, VolumeError> {
        for (name, by, copy) in all {
            let marker = self.marker(name).filter(|it| it.state == CopyState::Valid);
            if let Some(copy) = copy.or(marker.map(|it| it.copy)) {
                write_marker(&by.0, copy, CopyState::Valid)?;
            }
        }
        let steps = Vec::from_iter(all.iter().map(|(name, by, _)| (name, &by.0)));
        let write = |path: PathBuf| {
            let mut file = File::create(&path)?;
            file.write_all(&serde_json::to_vec(&steps)?)?;
            file.sync_all().map(|()| path)
        };
        steps
            .first()
            .map(|(_, it)| write(it.with_extension(PLAN)))
            .transpose()
            .map_err(to("prepare the import"))
    }

    fn follow(&self, plan: &Path) -> Result<(), VolumeError> {
        let read = || {
            Ok(serde_json::from_slice::<Vec<(String, PathBuf)>>(
                &fs::read(plan)?,
            )?)
        };
        let mut left = read()
            .map_err(to("read the plan of an import"))?
            .into_iter()
            .filter(|(_, by)| by.exists());
        let result = left.try_for_each(|(name, by)| {
            let _guard = lock(&self.0.join(&name).join(DATA));
            self.install(&name, &Staging(by))
        });
        result.and(fs::remove_file(plan).map_err(to("end the import")))
    }

    /// Completes the replacements that an earlier netd has begun, and removes its other imports.
    pub fn end_imports(&self) {
        let all = Staging(self.0.join(IMPORT));
        let paths = fs::read_dir(&all.0)
            .into_iter()
            .flatten()
            .flatten()
            .map(|it| it.path());
        for plan in paths.filter(|it| it.extension().is_some_and(|it| it == PLAN)) {
            if let Err(error) = self.follow(&plan) {
                tracing::warn!(error = model::chain(&error), "cannot complete an import");
            }
        }
        all.discard();
    }

    /// The file that a restore leaves for a task to load.
    #[must_use]
    pub fn dump(&self, name: &str) -> PathBuf {
        self.0.join(name).join(Self::DUMP)
    }

    /// Refuses to take the files of a volume for its data while that file exists.
    ///
    /// # Errors
    /// When it does.
    pub fn check_loaded(&self, name: &str) -> Result<(), VolumeError> {
        let dump = self.dump(name);
        if dump.exists() {
            return Err(VolumeError::Unloaded(name.to_owned(), dump));
        }
        Ok(())
    }
}
