//! Removal of files that no image needs.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use crate::digest::Digest;
use crate::document::{Document, read};
use crate::error::Error;
use crate::name::Name;
use crate::space;
use crate::store::Store;

/// Partial downloads are kept for so long.
const PARTIAL: Duration = Duration::from_secs(24 * 3600);

impl Store {
    /// Removes blobs and layers that belong to no image with a name, nor to one that is `used`, and returns their size.
    /// Blocks.
    ///
    /// # Errors
    /// While images are added, and when something cannot be removed.
    pub fn collect(
        &self,
        used: impl FnOnce() -> Result<BTreeSet<Digest>, Error>,
    ) -> Result<u64, Error> {
        let usage = self.usage();
        // Others would have to wait for whatever this waits for.
        let _guard = usage.try_write().map_err(|_| Error::Busy)?;
        let _paused = self.pause_unpacking();
        let named = self.named()?.into_iter();
        let (mut blobs, mut layers) = (BTreeSet::new(), BTreeSet::new());
        for image in named.chain(used()?) {
            self.mark(&image, &mut blobs)?;
            // One for another platform has none.
            layers.extend(self.directories(&image).unwrap_or_default());
        }
        let blobs: BTreeSet<_> = blobs.iter().map(|it| it.hex().to_owned()).collect();
        let mut freed = 0;
        let directory = self.blob(&Digest::of(b""));
        if let Some(directory) = directory.parent() {
            freed += self.sweep(directory, |name, _| blobs.contains(name))?;
        }
        freed += self.sweep(&self.layers(), |name, _| {
            name.starts_with('.') || layers.contains(name)
        })?;
        freed += self.sweep(&self.partial(), |_, age| age < PARTIAL)?;
        Ok(freed)
    }

    /// While the disk is short of space, removes images that services have left behind, the oldest first: those whose
    /// name has a digest, and that are neither loaded here nor `used`. Returns their names. Blocks.
    ///
    /// # Errors
    /// As [`collect`](Self::collect).
    pub fn make_room(
        &self,
        used: impl Fn() -> Result<BTreeSet<Digest>, Error>,
    ) -> Result<Vec<Name>, Error> {
        let place = self.layers();
        let is_short = || {
            fs::File::open(&place)
                .and_then(space::is_short)
                .map_err(Error::file(&place))
        };
        let mut removed = Vec::new();
        if !is_short()? {
            return Ok(removed);
        }
        for (name, image) in self.list()? {
            if name.digest().is_some()
                && self.loaded(&name).is_none()
                && is_short()?
                && !used()?.contains(&image.digest)
            {
                // Fails before the name is gone while the store is busy.
                self.collect(&used)?;
                self.untag(&name)?;
                self.collect(&used)?;
                removed.push(name);
            }
        }
        Ok(removed)
    }

    /// Adds a document and all that it refers to.
    fn mark(&self, digest: &Digest, marked: &mut BTreeSet<Digest>) -> Result<(), Error> {
        let (mut open, mut seen) = (vec![digest.clone()], BTreeSet::new());
        while let Some(digest) = open.pop() {
            if !seen.insert(digest.clone()) {
                continue;
            }
            // An index may list anything besides the image of this node.
            let text = match self.document(&digest) {
                Err(Error::TooLarge { .. }) => None,
                text => text?,
            };
            match read(&digest, &text.unwrap_or_default()) {
                Ok(Document::Manifest(manifest)) => {
                    marked.insert(manifest.config.digest);
                    marked.extend(manifest.layers.into_iter().map(|it| it.digest));
                }
                Ok(Document::Index(index)) => {
                    open.extend(index.manifests.into_iter().map(|it| it.digest));
                }
                Err(_) => {}
            }
        }
        marked.extend(seen);
        Ok(())
    }

    /// Removes all entries of a directory but those to keep, by name and age. Returns their size.
    fn sweep(&self, directory: &Path, keep: impl Fn(&str, Duration) -> bool) -> Result<u64, Error> {
        let mut freed = 0;
        for entry in fs::read_dir(directory).map_err(Error::file(directory))? {
            let entry = entry.map_err(Error::file(directory))?;
            let path = entry.path();
            let metadata = entry.metadata().map_err(Error::file(&path))?;
            let modified = metadata.modified().unwrap_or(SystemTime::UNIX_EPOCH);
            let age = modified.elapsed().unwrap_or_default();
            if entry
                .file_name()
                .to_str()
                .is_some_and(|name| keep(name, age))
            {
                continue;
            }
            let removed = if metadata.is_dir() {
                freed += size(&path);
                // A layer has its own name only while it is complete.
                let place = self.staging().join(entry.file_name());
                fs::rename(&path, &place).and_then(|()| mounts::remove_tree(&place))
            } else {
                freed += metadata.len();
                fs::remove_file(&path)
            };
            removed.map_err(Error::file(&path))?;
        }
        Ok(freed)
    }
}

/// The size of the files in a directory, as far as they can be read.
fn size(directory: &Path) -> u64 {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let sizes = entries.filter_map(|entry| {
        let metadata = entry.metadata().ok()?;
        Some(if metadata.is_dir() {
            size(&entry.path())
        } else {
            metadata.len()
        })
    });
    sizes.sum()
}

#[cfg(test)]
mod tests;
