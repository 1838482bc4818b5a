//! The images of a node, as files.
//!
//! | path | content |
//! |---|---|
//! | `oci-layout`, `index.json`, `blobs/` | an OCI image layout: other tools can read it |
//! | `layers/NAME` | an extracted layer; `NAME` is the beginning of the digest of its uncompressed content |
//! | `kept.json` | the images that the node keeps for its cluster |
//! | `layers/.new/`, `partial/` | what is not complete |
//!
//! A name appears in `index.json`, and a layer under its own name, after their files are on disk. So a crash leaves complete
//! images only.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use rustix::fs::syncfs;
use serde::{Deserialize as _, Serialize};
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard, RwLock, watch};

use crate::blob::BlobWriter;
use crate::digest::Digest;
use crate::document::{
    BuildStep, Config, Descriptor, Document, FROM_REGISTRY, Index, MAX_DOCUMENT, Manifest,
    ProcessDefaults, REF_NAME, read,
};
use crate::error::Error;
use crate::name::Name;
use crate::platform::Platform;

mod unpack;

/// Maximum number of layers, as in Docker.
const MAX_LAYERS: usize = 128;
/// Digits of an abbreviated image ID, at least.
const MIN_ID: usize = 4;

/// The images of a node. Clones are the same store.
#[derive(Clone, Debug)]
pub struct Store(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    root: PathBuf,
    /// Locked while `index.json` changes.
    names: Mutex<()>,
    /// The entries of `index.json` that are not from a registry.
    loaded: Mutex<BTreeMap<String, Digest>>,
    /// Signals each change of `index.json`.
    name_changes: watch::Sender<()>,
    /// Locked while layers are extracted.
    unpacking: Mutex<()>,
    /// Blobs that are being downloaded.
    busy: Mutex<BTreeMap<Digest, Arc<AsyncMutex<()>>>>,
    /// Held for reading while images are added or started, and for writing while unused files are removed.
    usage: Arc<RwLock<()>>,
    next: AtomicU64,
}

/// An image for the platform of this node.
#[derive(Clone, Debug)]
pub struct Image {
    /// The digest of its configuration, which Docker calls the image ID.
    pub id: Digest,
    /// The digest that a name stands for: of its manifest, or of the index of manifests for several platforms.
    pub digest: Digest,
    /// The platform that it was built for.
    pub platform: Platform,
    /// When it was built, as RFC 3339.
    pub created: Option<String>,
    /// How its containers run unless they are told otherwise.
    pub defaults: ProcessDefaults,
    /// The same as the image states it, with the fields that netd does not use.
    pub config: serde_json::Value,
    /// Its author; may be empty.
    pub author: String,
    /// The note of its last build step; may be empty.
    pub comment: String,
    /// The ID of the image whose container it was committed from; may be empty.
    pub parent: String,
    /// Its layers, the lowest first.
    pub layers: Vec<Layer>,
    /// How it was built, the first step first.
    pub history: Vec<BuildStep>,
}

/// A layer of an image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layer {
    /// The digest of its blob.
    pub blob: Digest,
    /// The digest of its uncompressed content.
    pub content: Digest,
    /// The size of its blob.
    pub size: u64,
}

impl Image {
    /// The size of its blobs.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.layers.iter().map(|layer| layer.size).sum()
    }

    /// Whether a text is its ID or digest, or the beginning of one.
    #[must_use]
    pub fn has_id(&self, text: &str) -> bool {
        let digits = text.strip_prefix("sha256:").unwrap_or(text);
        let mut own = [&self.id, &self.digest].into_iter();
        digits.len() >= MIN_ID && own.any(|it| it.hex().starts_with(digits))
    }
}

impl Store {
    /// Opens the store in a directory, which is created if it is missing. What an earlier process has left incomplete is
    /// removed, except for partial downloads.
    ///
    /// # Errors
    /// When the directory cannot be used.
    pub fn open(root: &Path) -> Result<Self, Error> {
        let store = Self(Arc::new(Inner {
            root: root.to_owned(),
            names: Mutex::default(),
            loaded: Mutex::default(),
            name_changes: watch::Sender::default(),
            unpacking: Mutex::default(),
            busy: Mutex::default(),
            usage: Arc::default(),
            next: AtomicU64::new(0),
        }));
        let staging = store.staging();
        mounts::remove_tree(&staging).map_err(Error::file(&staging))?;

        for directory in [staging, store.blobs(), store.partial()] {
            let mut builder = DirBuilder::new();
            let created = builder.recursive(true).mode(0o700).create(&directory);
            created.map_err(Error::file(&directory))?;
        }
        let layout = root.join("oci-layout");
        if !layout.exists() {
            let written = fs::write(&layout, r#"{"imageLayoutVersion":"1.0.0"}"#);
            written.map_err(Error::file(&layout))?;
        }
        store.note_loaded(&store.index()?);
        Ok(store)
    }

    pub(crate) fn root(&self) -> &Path {
        &self.0.root
    }

    fn blobs(&self) -> PathBuf {
        self.0.root.join("blobs/sha256")
    }

    pub(crate) fn staging(&self) -> PathBuf {
        self.layers().join(".new")
    }

    pub(crate) fn partial(&self) -> PathBuf {
        self.0.root.join("partial")
    }

    /// The directory of extracted layers.
    #[must_use]
    pub fn layers(&self) -> PathBuf {
        self.0.root.join("layers")
    }

    /// The file of a blob, which may not be there.
    #[must_use]
    pub fn blob(&self, digest: &Digest) -> PathBuf {
        self.blobs().join(digest.hex())
    }

    /// Starts to write a blob of at most `limit` bytes whose digest is not known yet.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn writer(&self, limit: u64) -> Result<BlobWriter, Error> {
        let number = self.0.next.fetch_add(1, Ordering::Relaxed);
        let file = format!("{}-{number}", std::process::id());
        BlobWriter::open(&self.partial().join(file), &self.blobs(), (None, limit))
    }

    /// Continues to write a blob of known digest and size. The caller holds its [`lock`](Self::lock).
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn resume(&self, digest: &Digest, size: u64) -> Result<BlobWriter, Error> {
        let partial = self.partial().join(digest.hex());
        BlobWriter::open(&partial, &self.blobs(), (Some(digest.clone()), size))
    }

    /// Writes a small blob.
    pub(crate) fn write(&self, content: &[u8]) -> Result<Digest, Error> {
        let mut writer = self.writer(u64::MAX)?;
        writer.write(content)?;
        writer.finish()
    }

    /// Waits until no other task downloads this blob, and keeps others from it.
    pub async fn lock(&self, digest: &Digest) -> OwnedMutexGuard<()> {
        let lock = {
            let mut busy = self.0.busy.lock().unwrap_or_else(PoisonError::into_inner);
            busy.retain(|_, lock| Arc::strong_count(lock) > 1);
            busy.entry(digest.clone()).or_default().clone()
        };
        lock.lock_owned().await
    }

    pub(crate) fn usage(&self) -> Arc<RwLock<()>> {
        self.0.usage.clone()
    }

    /// Has all files that were written until now survive a power failure.
    pub(crate) fn sync(&self) -> Result<(), Error> {
        let root = &self.0.root;
        let directory = File::open(root).map_err(Error::file(root))?;
        syncfs(directory).map_err(|error| Error::file(root)(error.into()))
    }

    /// Reads a document; `None` if there is no such blob.
    pub(crate) fn document(&self, digest: &Digest) -> Result<Option<Vec<u8>>, Error> {
        let path = self.blob(digest);
        let size = match fs::metadata(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            metadata => metadata.map_err(Error::file(&path))?.len(),
        };
        if size > MAX_DOCUMENT {
            return Err(Error::TooLarge {
                what: digest.to_string(),
                limit: MAX_DOCUMENT,
            });
        }
        fs::read(&path).map(Some).map_err(Error::file(&path))
    }

    /// The image with this digest, of a manifest or an index; `None` unless all of it is there.
    ///
    /// # Errors
    /// When it cannot be read, or has no variant for this node.
    pub fn image(&self, digest: &Digest) -> Result<Option<Image>, Error> {
        let Some(manifest) = self.manifest(digest)? else {
            return Ok(None);
        };
        let id = manifest.config.digest.clone();
        let Some(text) = self.document(&id)? else {
            return Ok(None);
        };
        let config: Config = read(&id, &text)?;
        let is_there = |it: &Descriptor| {
            fs::metadata(self.blob(&it.digest)).is_ok_and(|file| file.len() == it.size)
        };
        if !manifest.layers.iter().all(is_there) {
            return Ok(None);
        }
        image(digest.clone(), manifest, config).map(Some)
    }

    fn manifest(&self, digest: &Digest) -> Result<Option<Manifest>, Error> {
        let Some(selected) = self.selected(digest)? else {
            return Ok(None);
        };
        let text = self.document(&selected)?;
        text.map(|text| read(&selected, &text)).transpose()
    }

    /// The digest of the manifest for this node, to which a manifest or an index leads.
    pub(crate) fn selected(&self, digest: &Digest) -> Result<Option<Digest>, Error> {
        let Some(text) = self.document(digest)? else {
            return Ok(None);
        };
        Ok(Some(match read(digest, &text)? {
            Document::Manifest(_) => digest.clone(),
            Document::Index(index) => index.select()?.digest.clone(),
        }))
    }

    /// Finds an image by name, digest, ID or the beginning of its ID.
    ///
    /// # Errors
    /// When there is none, or several.
    pub fn find(&self, text: &str) -> Result<Image, Error> {
        let missing = || Error::NotFound(text.to_owned());
        let name = text.parse::<Name>();
        let named = name
            .as_ref()
            .ok()
            .and_then(|name| self.resolve(name).transpose());
        if let Some(digest) = named {
            return self.image(&digest?)?.ok_or_else(missing);
        }
        let mut found: BTreeMap<Digest, Image> = BTreeMap::new();
        for (_, image) in self.list()? {
            if image.has_id(text) {
                found.insert(image.id.clone(), image);
            }
        }
        match found.len() {
            0 => Err(missing()),
            1 => found
                .pop_first()
                .map(|(_, image)| image)
                .ok_or_else(missing),
            _ => Err(Error::Ambiguous(text.to_owned())),
        }
    }

    /// The digest that a name stands for on this node.
    ///
    /// # Errors
    /// When the names cannot be read.
    pub fn resolve(&self, name: &Name) -> Result<Option<Digest>, Error> {
        if let Some(digest) = name.digest() {
            return Ok(self.blob(&digest).exists().then_some(digest));
        }
        let full = name.to_string();
        let index = self.index()?;
        let entry = index.manifests.into_iter();
        let mut entry = entry.filter(|it| it.annotation(REF_NAME) == Some(&full));
        Ok(entry.next().map(|it| it.digest))
    }

    /// All complete images with their names.
    ///
    /// # Errors
    /// When they cannot be read.
    pub fn list(&self) -> Result<Vec<(Name, Image)>, Error> {
        let mut all = Vec::new();
        for entry in self.index()?.manifests {
            let name = entry.annotation(REF_NAME).and_then(|it| it.parse().ok());
            // An image for another platform has no containers here.
            if let (Some(name), Ok(Some(image))) = (name, self.image(&entry.digest)) {
                all.push((name, image));
            }
        }
        Ok(all)
    }

    /// Gives an image that is complete a name, which no other has any more.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn tag(&self, name: &Name, digest: &Digest) -> Result<(), Error> {
        self.add_name(name, digest, false)
    }

    /// The digest of the image that was loaded, not pulled, under this name. It does not wait for the disk.
    #[must_use]
    pub fn loaded(&self, name: &Name) -> Option<Digest> {
        let loaded = self.0.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        loaded.get(&name.to_string()).cloned()
    }

    /// The full names and the digests of all [`loaded`](Self::loaded) images.
    #[must_use]
    pub fn all_loaded(&self) -> BTreeMap<String, Digest> {
        let loaded = self.0.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        loaded.clone()
    }

    /// The digests of all images with a name.
    ///
    /// # Errors
    /// When the names cannot be read.
    pub fn named(&self) -> Result<BTreeSet<Digest>, Error> {
        let entries = self.index()?.manifests.into_iter();
        Ok(entries.map(|entry| entry.digest).collect())
    }

    /// Signals each later change of the names.
    #[must_use]
    pub fn name_changes(&self) -> watch::Receiver<()> {
        self.0.name_changes.subscribe()
    }

    fn note_loaded(&self, index: &Index) {
        let entries = index
            .manifests
            .iter()
            .filter(|it| it.annotation(FROM_REGISTRY).is_none());
        let names =
            entries.filter_map(|it| Some((it.annotation(REF_NAME)?.to_owned(), it.digest.clone())));
        *self.0.loaded.lock().unwrap_or_else(PoisonError::into_inner) = names.collect();
    }

    pub(crate) fn add_name(
        &self,
        name: &Name,
        digest: &Digest,
        is_from_registry: bool,
    ) -> Result<(), Error> {
        let content = self.document(digest)?;
        let content = content.ok_or_else(|| Error::NotFound(digest.to_string()))?;
        let media_type = match read(digest, &content)? {
            Document::Manifest(it) => it.media_type,
            Document::Index(it) => it.media_type,
        };
        let full = name.to_string();
        let mut annotations = BTreeMap::from([(REF_NAME.to_owned(), full.clone())]);
        if is_from_registry {
            annotations.insert(FROM_REGISTRY.to_owned(), "true".to_owned());
        }
        let entry = Descriptor {
            annotations: Some(annotations),
            ..Descriptor::new(&media_type.unwrap_or_default(), &content)
        };
        let unnamed = Name::unnamed(digest).to_string();
        self.change_names(|all| {
            // The placeholder is there only while the image has no name.
            if full == unnamed && all.iter().any(|it| it.digest == *digest) {
                return;
            }
            all.retain(|it| ![Some(&*full), Some(&*unnamed)].contains(&it.annotation(REF_NAME)));
            all.push(entry);
        })
    }

    /// Notes that the registry has this name now, unless it has moved to another image.
    pub(crate) fn mark_pushed(&self, name: &Name, digest: &Digest) -> Result<(), Error> {
        let full = name.to_string();
        self.change_names(|all| {
            for entry in all {
                if entry.annotation(REF_NAME) == Some(&full) && entry.digest == *digest {
                    let annotations = entry.annotations.get_or_insert_default();
                    annotations.insert(FROM_REGISTRY.to_owned(), "true".to_owned());
                }
            }
        })
    }

    /// Takes a name from its image. The image's files stay until [`collect`](Self::collect).
    ///
    /// # Errors
    /// When no image has the name.
    pub fn untag(&self, name: &Name) -> Result<(), Error> {
        let full = name.to_string();
        let mut is_known = false;
        self.change_names(|all| {
            all.retain(|it| {
                let is_other = it.annotation(REF_NAME) != Some(&full);
                is_known |= !is_other;
                is_other
            });
        })?;
        if is_known {
            Ok(())
        } else {
            Err(Error::NotFound(name.short()))
        }
    }

    pub(crate) fn index(&self) -> Result<Index, Error> {
        let path = self.0.root.join("index.json");
        match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Index::new(Vec::new())),
            text => read(&path.display(), &text.map_err(Error::file(&path))?),
        }
    }

    fn change_names(&self, change: impl FnOnce(&mut Vec<Descriptor>)) -> Result<(), Error> {
        let _guard = self.0.names.lock().unwrap_or_else(PoisonError::into_inner);
        let mut index = self.index()?;
        change(&mut index.manifests);
        self.replace_file("index.json", &index)?;
        self.note_loaded(&index);
        self.0.name_changes.send_replace(());
        Ok(())
    }

    /// Replaces a JSON file of the store at once.
    pub(crate) fn replace_file(&self, name: &str, content: &impl Serialize) -> Result<(), Error> {
        let path = self.0.root.join(name);
        let new = path.with_extension("new");
        let written = serde_json::to_vec(content).map_err(Into::into);
        let written = written.and_then(|text| fs::write(&new, text));
        let written = written.and_then(|()| File::open(&new)?.sync_all());
        let written = written.and_then(|()| fs::rename(&new, &path));
        written.map_err(Error::file(&path))
    }
}

/// Checks that manifest and configuration fit together.
pub(crate) fn image(digest: Digest, manifest: Manifest, config: Config) -> Result<Image, Error> {
    let platform = config.platform();
    let defaults = Option::<ProcessDefaults>::deserialize(&config.config);
    let defaults = defaults.map_err(|source| Error::Document {
        what: manifest.config.digest.to_string(),
        source,
    })?;
    let noted = config.history.last().and_then(|it| it.comment.clone());
    let contents = config.rootfs.diff_ids;
    if contents.len() != manifest.layers.len() {
        return Err(Error::Layers(
            "the image has another number of layers than its configuration says",
        ));
    }
    if contents.len() > MAX_LAYERS {
        return Err(Error::Layers("the image has more than 128 layers"));
    }
    let layers = manifest.layers.into_iter().zip(contents);
    let layers = layers.map(|(blob, content)| Layer {
        blob: blob.digest,
        content,
        size: blob.size,
    });
    Ok(Image {
        id: manifest.config.digest,
        digest,
        platform,
        created: config.created,
        defaults: defaults.unwrap_or_default(),
        config: config.config,
        author: config.author.unwrap_or_default(),
        comment: config.comment.or(noted).unwrap_or_default(),
        parent: config.parent.unwrap_or_default(),
        layers: layers.collect(),
        history: config.history,
    })
}
