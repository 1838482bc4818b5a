//! The directories of builds and their cache: locks, limits, and the removal of what interrupted builds have left.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use tracing::warn;

use super::buildah::Buildah;
use super::{ARCHIVE, BuildError, CONTEXT, wrapper};
use crate::host::random;

const CACHE: &str = "cache";
/// In [`CACHE`]: a link to the directory that has replaced the others there.
const CURRENT: &str = "current";
/// The start of the names of such directories.
const FRESH: &str = "new-";
const WORK: &str = "running";

/// The directory of a build, which is removed with this value.
#[derive(Debug)]
pub(super) struct Work {
    pub(super) path: PathBuf,
    parent: PathBuf,
    pub(super) lock: File,
}

impl Work {
    pub(super) fn create(parent: &Path) -> io::Result<Self> {
        let lock = open(parent)?;
        if lock.try_lock().is_ok() {
            remove_leftovers(parent)?;
        }
        lock.lock_shared()?;
        let path = parent.join(WORK).join(format!("{:032x}", random()));
        fs::create_dir_all(&path)?;
        fs::create_dir_all(parent.join(CACHE))?;
        Ok(Self {
            path,
            parent: parent.to_owned(),
            lock,
        })
    }

    /// The directory of the cache. buildah takes the oldest layer that matches, so after a build without the cache the
    /// next one would return to the old result, unless that build has begun a new cache.
    pub(super) fn cache(&self, is_new: bool) -> io::Result<PathBuf> {
        let all = self.parent.join(CACHE);
        if is_new {
            let fresh = all.join(format!("{FRESH}{:x}", random() >> 104));
            return fs::create_dir(&fresh).map(|()| fresh);
        }
        Ok(current_cache(all))
    }

    /// Gives later builds the new cache of one that has succeeded.
    pub(super) fn make_current(&self, cache: &Path) -> io::Result<()> {
        let link = self.path.join(CURRENT);
        std::os::unix::fs::symlink(cache.file_name().unwrap_or_default(), &link)?;
        fs::rename(link, self.parent.join(CACHE).join(CURRENT))
    }

    /// Ends the use of the cache, and empties it if it is too large and no other build runs; returns whether it has.
    pub(super) fn limit_cache(&self, bytes: u64) -> io::Result<bool> {
        let cache = self.parent.join(CACHE);
        if self.lock.try_lock().is_err() {
            return Ok(false);
        }
        remove_unused_caches(&cache)?;
        // New builds need not wait for the measurement.
        self.lock.lock_shared()?;
        let is_over = size(&cache) > bytes && self.lock.try_lock().is_ok();
        if is_over {
            mounts::remove_tree(&cache)?;
        }
        Ok(is_over)
    }

    /// Extracts the context, with the limits that layers have.
    pub(super) fn extract(&self) -> io::Result<()> {
        let file = self.path.join(ARCHIVE);
        pad(&File::options().read(true).write(true).open(&file)?)?;
        let extracted = images::extract_archive(File::open(&file)?, &self.path.join(CONTEXT));
        extracted.map_err(|error| io::Error::other(model::chain(&error)))?;
        fs::remove_file(file)
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        wrapper::remove_steps(&self.path);
        if let Err(error) = mounts::remove_tree(&self.path) {
            warn!(path = %self.path.display(), %error, "the files of a build stay");
        }
    }
}

/// Removes the cache, and returns its size in bytes.
pub(super) fn prune(parent: &Path) -> Result<u64, BuildError> {
    let lock = open(parent)?;
    lock.try_lock().map_err(|_| BuildError::Busy)?;
    let size = size(parent);
    remove_leftovers(parent)?;
    for name in [CACHE, WORK] {
        mounts::remove_tree(&parent.join(name))?;
    }
    Ok(size)
}

/// Removes what the builds of an earlier netd have left. If a build runs, its start has done that.
pub(super) fn remove_interrupted(parent: &Path) -> io::Result<()> {
    if !parent.exists() {
        return Ok(());
    }
    let lock = open(parent)?;
    lock.try_lock()
        .map_or(Ok(()), |()| remove_leftovers(parent))
}

/// The caller has the exclusive lock, so each directory of a build is that of an interrupted one.
fn remove_leftovers(parent: &Path) -> io::Result<()> {
    let (all, cache) = (parent.join(WORK), parent.join(CACHE));
    let left = Vec::from_iter(fs::read_dir(&all).into_iter().flatten().flatten());
    if left.is_empty() {
        return Ok(());
    }
    for build in left {
        wrapper::remove_steps(&build.path());
    }
    if cache.exists() {
        remove_unused_caches(&cache)?;
        let buildah = Buildah::find(&current_cache(cache), &all);
        if let Err(error) = buildah.and_then(|buildah| buildah.remove_containers()) {
            warn!(%error, "the containers of an interrupted build stay in the cache");
        }
    }
    mounts::remove_tree(&all)
}

fn current_cache(all: PathBuf) -> PathBuf {
    fs::read_link(all.join(CURRENT))
        .map(|name| all.join(name))
        .unwrap_or(all)
}

/// Removes the caches that another has replaced, and the new ones of failed builds.
fn remove_unused_caches(cache: &Path) -> io::Result<()> {
    let current = fs::read_link(cache.join(CURRENT)).ok();
    for entry in fs::read_dir(cache)?.flatten() {
        let name = entry.file_name();
        let is_unused = current.as_ref().map_or_else(
            || name.to_string_lossy().starts_with(FRESH),
            |current| name != *current,
        );
        if is_unused && entry.file_type()?.is_dir() {
            mounts::remove_tree(&entry.path())?;
        }
    }
    Ok(())
}

/// Completes the last block of an archive that ends with a file's content, as Docker's client sends it for a Dockerfile
/// outside of the context.
fn pad(file: &File) -> io::Result<()> {
    let (length, mut archive) = (file.metadata()?.len(), tar::Archive::new(file));
    let last = archive
        .entries_with_seek()?
        .raw(true)
        .map_while(Result::ok)
        .last();
    if last.is_some_and(|it| it.raw_file_position().checked_add(it.size()) == Some(length)) {
        file.set_len(length.next_multiple_of(512))?;
    }
    Ok(())
}

/// Opens the directory of all builds, to lock it.
fn open(directory: &Path) -> io::Result<File> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)?;
    File::open(directory)
}

/// The disk space of the files below a directory.
fn size(directory: &Path) -> u64 {
    let (mut bytes, mut directories) = (0, vec![directory.to_owned()]);
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(file) if file.is_dir() => directories.push(entry.path()),
                Ok(file) => bytes += file.blocks() * 512,
                Err(_) => {}
            }
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_build_empties_a_cache_that_is_too_large() {
        let directory = tempfile::tempdir().unwrap();
        let [first, last] = [(); 2].map(|()| Work::create(directory.path()).unwrap());
        let layer = directory.path().join(CACHE).join("layer");
        fs::write(&layer, [1; 8192]).unwrap();
        assert!(!first.limit_cache(100).unwrap());
        drop(first);
        assert!(!last.limit_cache(1 << 20).unwrap() && layer.exists());
        assert!(last.limit_cache(100).unwrap() && !layer.exists());
    }
}
