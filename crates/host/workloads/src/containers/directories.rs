//! Tied directories in backups and restores: their containers, and how restored files take their place.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, chown};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context as _, Result, ensure};
use api::cluster::MountKind;
use runtime::Staging;
use rustix::fs::{CWD, RenameFlags};

use super::{Containers, Scope};

/// Ends the name of the directory into which a backup is fetched.
const STAGING: &str = ".netd-restore";
/// A new ext4 file system has it.
const LOST_AND_FOUND: &str = "lost+found";

/// Whether the name of a source is the path of a directory, and not that of a volume.
pub(super) fn is_path(source: &str) -> bool {
    source.starts_with('/')
}

/// Whether a path is a directory or a file with any content. This blocks.
pub(super) fn has_files(path: &Path) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| {
            ![STAGING, LOST_AND_FOUND]
                .iter()
                .any(|name| entry.file_name() == *name)
        }),
        Err(_) => fs::metadata(path).is_ok_and(|file| file.is_file() && file.len() > 0),
    }
}

impl Containers {
    /// The IDs of the containers and tasks that mount a directory or a part of it, or can write it from above. This blocks.
    pub(super) fn directory_users(&self, path: &Path) -> Vec<String> {
        let real = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
        let uses = |container: &api::Container| {
            let mounts = container
                .spec
                .task
                .container
                .iter()
                .flat_map(|settings| &settings.mounts);
            mounts
                .filter(|mount| mount.kind == MountKind::Bind)
                .any(|mount| {
                    let overlaps = |source: &Path| {
                        [path, &real].iter().any(|it| {
                            source.starts_with(it) || !mount.read_only && it.starts_with(source)
                        })
                    };
                    mount.source.as_deref().map(Path::new).is_some_and(overlaps)
                })
        };
        self.describe_all(Scope::Tasks)
            .into_iter()
            .filter(uses)
            .map(|container| container.id)
            .collect()
    }
}

/// New files for a directory, on its file system. They are removed unless they are installed.
#[derive(Debug)]
pub(super) struct NewDirectory {
    /// The path as services state it.
    pub(super) source: String,
    /// The same without links.
    target: PathBuf,
    is_mount_point: bool,
    pub(super) staging: Staging,
    /// The place of the files that the new ones have replaced.
    earlier: Option<PathBuf>,
}

impl NewDirectory {
    /// Creates an empty place for them.
    pub(super) fn stage(source: &str) -> Result<Self> {
        let target = fs::canonicalize(source).unwrap_or_else(|_| source.into());
        let (parent, name) = target
            .parent()
            .zip(target.file_name())
            .context("the root directory cannot be restored")?;
        let mounts = if target.exists() {
            mounts::below(&target)?
        } else {
            Vec::new()
        };
        let is_mount_point = mounts.contains(&target);
        ensure!(
            mounts.is_empty() || is_mount_point && !has_files(&target),
            "{source} is or has a mount point with files, which cannot be set aside: move the files away, or restore into a volume with --as"
        );
        let place = if is_mount_point {
            target.join(STAGING)
        } else {
            parent.join(format!(".{}{STAGING}", name.display()))
        };
        let create = || {
            fs::create_dir_all(parent)?;
            // An earlier netd may have ended in a restore.
            mounts::remove_tree(&place)?;
            DirBuilder::new().mode(0o700).create(&place)
        };
        create().with_context(|| format!("create {}", place.display()))?;
        Ok(Self {
            source: source.to_owned(),
            target,
            is_mount_point,
            staging: Staging::at(place),
            earlier: None,
        })
    }

    /// Puts them in the directory's place. Its files stay beside it, as `PATH.old-XXXXXX`.
    pub(super) fn install(&mut self) -> io::Result<()> {
        let new = self.staging.data();
        if self.is_mount_point {
            self.move_up(&new)?;
        } else if has_files(&self.target) {
            let old = self.free_name()?;
            // At no moment is the path missing, or are its files where a later restore would remove them.
            fs::rename(&new, &old)?;
            rustix::fs::renameat_with(CWD, &old, CWD, &self.target, RenameFlags::EXCHANGE)?;
            self.earlier = Some(old);
        } else if fs::symlink_metadata(&self.target).is_ok() {
            rustix::fs::renameat_with(CWD, &new, CWD, &self.target, RenameFlags::EXCHANGE)?;
        } else {
            fs::rename(&new, &self.target)?;
        }
        Ok(rustix::fs::syncfs(File::open(self.staging.path())?)?)
    }

    /// Puts the earlier files back, if [`Self::install`] has set any aside.
    pub(super) fn undo(&self) -> io::Result<()> {
        if let Some(earlier) = &self.earlier {
            rustix::fs::renameat_with(CWD, earlier, CWD, &self.target, RenameFlags::EXCHANGE)?;
            fs::rename(earlier, self.staging.data())?;
        }
        Ok(())
    }

    fn move_up(&self, new: &Path) -> io::Result<()> {
        let root = fs::metadata(new)?;
        for entry in fs::read_dir(new)? {
            let name = entry?.file_name();
            if name != LOST_AND_FOUND {
                rustix::fs::renameat_with(
                    CWD,
                    new.join(&name),
                    CWD,
                    self.target.join(&name),
                    RenameFlags::NOREPLACE,
                )?;
            }
        }
        chown(&self.target, Some(root.uid()), Some(root.gid()))?;
        fs::set_permissions(&self.target, root.permissions())
    }

    fn free_name(&self) -> io::Result<PathBuf> {
        let now = SystemTime::UNIX_EPOCH
            .elapsed()
            .unwrap_or_default()
            .as_secs();
        let mut names = (now..).map(|number| {
            self.target
                .with_added_extension(format!("old-{:06x}", number & 0xff_ffff))
        });
        Ok(names
            .find(|name| fs::symlink_metadata(name).is_err())
            .ok_or(io::ErrorKind::AlreadyExists)?)
    }
}

impl Drop for NewDirectory {
    fn drop(&mut self) {
        // The next restore of the directory uses the same place.
        self.staging.discard();
    }
}
