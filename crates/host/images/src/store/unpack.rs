//! Extracted layers.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{MutexGuard, PoisonError};
use std::thread;

use super::{Image, Layer, Store};
use crate::digest::Digest;
use crate::error::Error;
use crate::layer;

/// Digits of a layer's digest in the name of its directory. The mount options of overlayfs are limited to a page, which holds
/// the names of all layers that an image may have.
const DIRECTORY_NAME: usize = 24;
/// The lower directory of an image without layers: overlayfs needs one.
const EMPTY: &str = ".empty";

impl Store {
    /// Extracts the layers of an image that are not extracted yet, and returns the names of their directories in
    /// [`layers`](Self::layers), the uppermost first. Blocks.
    ///
    /// # Errors
    /// When a layer cannot be extracted. Nothing of the image's new layers is left then.
    pub fn unpack(&self, image: &Image) -> Result<Vec<String>, Error> {
        if image.layers.is_empty() {
            let empty = self.layers().join(EMPTY);
            fs::create_dir_all(&empty).map_err(Error::file(&empty))?;
            return Ok(vec![EMPTY.to_owned()]);
        }
        let mut names = Vec::new();
        let mut layers = Vec::new();
        // overlayfs takes no directory twice. The upper one of two equal layers has all that the lower one has.
        for layer in image.layers.iter().rev() {
            let name = directory_name(&layer.content);
            if !names.contains(&name) {
                names.push(name);
                layers.push(layer);
            }
        }
        let is_missing = |it: &&Layer| !self.layers().join(directory_name(&it.content)).exists();
        // An extracted image does not wait for the extraction of another one, only for a collection.
        if let Ok(_kept) = self.0.usage.try_read()
            && !layers.iter().any(is_missing)
        {
            return Ok(names);
        }
        let _guard = self.pause_unpacking();
        layers.retain(is_missing);
        if !layers.is_empty() {
            self.extract(&layers)?;
        }
        Ok(names)
    }

    /// Keeps others from extracting layers.
    pub(crate) fn pause_unpacking(&self) -> MutexGuard<'_, ()> {
        let guard = self.0.unpacking.lock();
        guard.unwrap_or_else(PoisonError::into_inner)
    }

    /// Extracts layers beside their places, in parallel, and moves them when all are on disk.
    fn extract(&self, layers: &[&Layer]) -> Result<(), Error> {
        let next = AtomicUsize::new(0);
        let work = || {
            while let Some(layer) = layers.get(next.fetch_add(1, Ordering::Relaxed)) {
                self.stage(layer)?;
            }
            Ok(())
        };
        let workers = thread::available_parallelism().map_or(1, usize::from);
        let staged: Result<(), Error> = thread::scope(|scope| {
            let workers: Vec<_> = (0..workers).map(|_| scope.spawn(work)).collect();
            let panicked = |_| Err(Error::Layers("extraction of a layer has panicked"));
            let results = workers.into_iter();
            let results = results.map(|worker| worker.join().unwrap_or_else(panicked));
            results.collect()
        });
        let staging = self.staging();
        if let Err(error) = staged.and_then(|()| self.sync()) {
            for layer in layers {
                // The first error says more than one about its remains, which the next start removes.
                let _ = mounts::remove_tree(&staging.join(directory_name(&layer.content)));
            }
            return Err(error);
        }
        for layer in layers {
            let name = directory_name(&layer.content);
            let place = self.layers().join(&name);
            fs::rename(staging.join(&name), &place).map_err(Error::file(&place))?;
        }
        Ok(())
    }

    fn stage(&self, layer: &Layer) -> Result<(), Error> {
        let path = self.blob(&layer.blob);
        let blob = File::open(&path).map_err(Error::file(&path))?;
        let place = self.staging().join(directory_name(&layer.content));
        let extracted = layer::extract(blob, &place, &layer.content);
        extracted.map_err(|source| Error::Layer {
            layer: layer.content.clone(),
            source,
        })
    }

    /// The names of the directories of an image's layers.
    pub(crate) fn directories(&self, digest: &Digest) -> Result<BTreeSet<String>, Error> {
        let image = self.image(digest)?;
        let layers = image.into_iter().flat_map(|image| image.layers);
        Ok(layers.map(|it| directory_name(&it.content)).collect())
    }
}

fn directory_name(content: &Digest) -> String {
    content.hex()[..DIRECTORY_NAME].to_owned()
}
