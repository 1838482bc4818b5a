//! Archives of images: those that `docker save` writes, in its old and its new form, and OCI image layouts.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use tar::{Builder, EntryType, Header};

use crate::digest::Digest;
use crate::document::{
    Descriptor, IMAGE_NAME, Index, MAX_DOCUMENT, Manifest, OCI_CONFIG, OCI_LAYER, OCI_MANIFEST,
    REF_NAME, read,
};
use crate::error::Error;
use crate::layer::decompress;
use crate::member;
use crate::name::Name;
use crate::store::{Image, Store};
use crate::tree::clean;

/// The list of images in an archive of Docker.
const MANIFEST: &str = "manifest.json";
/// The list of images in an OCI image layout.
pub(crate) const INDEX: &str = "index.json";
pub(crate) const LAYOUT: &str = "oci-layout";
pub(crate) const BLOBS: &str = "blobs/sha256";
/// Links that lead to links.
const MAX_LINKS: usize = 8;

/// An image in an archive of Docker.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Saved {
    config: PathBuf,
    repo_tags: Option<Vec<String>>,
    layers: Vec<PathBuf>,
}

/// Files of an archive.
#[derive(Default)]
struct Files {
    blobs: BTreeMap<PathBuf, (Digest, u64)>,
    links: BTreeMap<PathBuf, PathBuf>,
    lists: BTreeMap<PathBuf, Vec<u8>>,
}

impl Store {
    /// Adds the images of an archive, which may be compressed, and returns their names. Blocks.
    ///
    /// # Errors
    /// When it is no archive of images, or one of them is incomplete. No image has a name from it then.
    pub fn load(&self, archive: impl Read + Send + 'static) -> Result<Vec<(Name, Image)>, Error> {
        let usage = self.usage();
        let _guard = usage.blocking_read();
        let files = self.read_files(archive)?;
        let images = if let Some(list) = files.lists.get(Path::new(MANIFEST)) {
            self.convert(&files, &read::<Vec<_>>(&MANIFEST, list)?)?
        } else if let Some(list) = files.lists.get(Path::new(INDEX)) {
            names(&read::<Index>(&INDEX, list)?)?
        } else {
            return Err(Error::Archive(
                "the archive has no images: neither manifest.json nor index.json is in it",
            ));
        };
        let mut loaded = Vec::new();
        for (name, digest) in images {
            let image = self.image(&digest)?;
            let image = image.ok_or(Error::Archive(
                "a part of an image is missing in the archive",
            ))?;
            loaded.push((name, image));
        }
        self.sync()?;
        for (name, image) in &loaded {
            self.tag(name, &image.digest)?;
        }
        Ok(loaded)
    }

    fn read_files(&self, archive: impl Read + Send + 'static) -> Result<Files, Error> {
        let mut files = Files::default();
        let archive = decompress(archive).map_err(Error::ReadArchive)?;
        member::each(archive, Error::ReadArchive, |entry| {
            let (path, kind) = (entry.path, entry.header.entry_type());
            if let Some(target) = entry.link {
                let directory = path.parent().filter(|_| kind == EntryType::Symlink);
                let target = clean(&directory.unwrap_or(Path::new("")).join(target));
                files.links.insert(path, target);
            } else if !kind.is_file() && !kind.is_contiguous() {
                // Directories, FIFOs and devices are no part of an image.
            } else if [MANIFEST, INDEX, LAYOUT].map(Path::new).contains(&&*path) {
                let mut text = Vec::new();
                let mut limited = entry.content.take(MAX_DOCUMENT);
                limited.read_to_end(&mut text).map_err(Error::ReadArchive)?;
                files.lists.insert(path, text);
            } else {
                let mut blob = self.writer(u64::MAX)?;
                io::copy(entry.content, &mut blob).map_err(Error::ReadArchive)?;
                let size = blob.size();
                files.blobs.insert(path, (blob.finish()?, size));
            }
            Ok(())
        })?;
        Ok(files)
    }

    /// Makes manifests for images of Docker.
    fn convert(&self, files: &Files, saved: &[Saved]) -> Result<Vec<(Name, Digest)>, Error> {
        let mut images = Vec::new();
        for image in saved {
            let layers = image
                .layers
                .iter()
                .map(|it| files.descriptor(it, OCI_LAYER));
            let manifest = Manifest {
                schema_version: 2,
                media_type: Some(OCI_MANIFEST.to_owned()),
                config: files.descriptor(&image.config, OCI_CONFIG)?,
                layers: layers.collect::<Result<_, _>>()?,
            };
            let text = serde_json::to_vec(&manifest);
            let text = text.map_err(|source| Error::Document {
                what: MANIFEST.to_owned(),
                source,
            })?;
            let digest = match self.original(files, &manifest) {
                Some(digest) => digest,
                None => self.write(&text)?,
            };
            let tags = image.repo_tags.iter().flatten();
            let mut names = tags
                .map(|it| it.parse())
                .collect::<Result<Vec<Name>, _>>()?;
            if names.is_empty() {
                names.push(Name::unnamed(&digest));
            }
            images.extend(names.into_iter().map(|name| (name, digest.clone())));
        }
        Ok(images)
    }

    /// The digest that an image has in the archive's OCI image layout, if there is one. Nodes then agree on the digest of an image
    /// that was saved on one of them and loaded on another.
    fn original(&self, files: &Files, converted: &Manifest) -> Option<Digest> {
        let index: Index = read(&INDEX, files.lists.get(Path::new(INDEX))?).ok()?;
        let is_same = |image: &Image| {
            let blobs = image.layers.iter().map(|it| &it.blob);
            image.id == converted.config.digest
                && blobs.eq(converted.layers.iter().map(|it| &it.digest))
        };
        let entries = index.manifests.iter();
        let mut images = entries.filter_map(|it| self.image(&it.digest).ok()?);
        images.find(is_same).map(|it| it.digest)
    }

    /// Writes images as an archive that Docker, containerd, podman and netd load. Blocks.
    ///
    /// # Errors
    /// When an image is missing, or the archive cannot be written.
    pub fn save(&self, images: &[(Option<Name>, Image)], to: impl Write) -> Result<(), Error> {
        let mut archive = Builder::new(to);
        let (mut entries, mut saved) = (Vec::new(), Vec::new());
        let mut written = std::collections::BTreeSet::new();
        for (name, image) in images {
            let (manifest, text) = self.own_manifest(image)?;
            let config = &manifest.config;
            let blobs = [config].into_iter().chain(&manifest.layers);
            for blob in blobs {
                if written.insert(blob.digest.clone()) {
                    let path = self.blob(&blob.digest);
                    let file = File::open(&path).map_err(Error::file(&path))?;
                    append(&mut archive, &blob_path(&blob.digest), blob.size, file)?;
                }
            }
            let mut entry = Descriptor::new(OCI_MANIFEST, &text);
            if written.insert(entry.digest.clone()) {
                append(&mut archive, &blob_path(&entry.digest), entry.size, &*text)?;
            }
            entry.annotations = name.as_ref().map(|name| {
                let annotations = [(IMAGE_NAME, name.to_string()), (REF_NAME, name.short())];
                annotations
                    .map(|(key, value)| (key.to_owned(), value))
                    .into()
            });
            entries.push(entry);
            saved.push(Saved {
                config: blob_path(&config.digest),
                repo_tags: name.as_ref().map(|name| vec![name.short()]),
                layers: manifest
                    .layers
                    .iter()
                    .map(|it| blob_path(&it.digest))
                    .collect(),
            });
        }
        let documents = [
            (INDEX, serde_json::to_vec(&Index::new(entries))),
            (MANIFEST, serde_json::to_vec(&saved)),
            (LAYOUT, Ok(br#"{"imageLayoutVersion":"1.0.0"}"#.to_vec())),
        ];
        for (name, text) in documents {
            let text = text.map_err(|error| Error::ReadArchive(error.into()))?;
            append(&mut archive, Path::new(name), text.len() as u64, &*text)?;
        }
        let mut to = archive.into_inner().map_err(Error::ReadArchive)?;
        to.flush().map_err(Error::ReadArchive)
    }

    /// The manifest of an image for this platform, also as text.
    pub(crate) fn own_manifest(&self, image: &Image) -> Result<(Manifest, Vec<u8>), Error> {
        let missing = || Error::NotFound(image.digest.to_string());
        let digest = self.selected(&image.digest)?.ok_or_else(missing)?;
        let text = self.document(&digest)?.ok_or_else(missing)?;
        Ok((read(&digest, &text)?, text))
    }
}

impl Files {
    /// A file of the archive, which may be a link to another.
    fn descriptor(&self, path: &Path, media_type: &str) -> Result<Descriptor, Error> {
        let mut path = clean(path);
        for _ in 0..MAX_LINKS {
            if let Some((digest, size)) = self.blobs.get(&path) {
                return Ok(Descriptor {
                    media_type: media_type.to_owned(),
                    digest: digest.clone(),
                    size: *size,
                    platform: None,
                    annotations: None,
                });
            }
            match self.links.get(&path) {
                Some(target) => path = target.clone(),
                None => break,
            }
        }
        Err(Error::Archive(
            "a file of an image is missing in the archive",
        ))
    }
}

/// The images of an OCI image layout with their names.
pub(crate) fn names(index: &Index) -> Result<Vec<(Name, Digest)>, Error> {
    let name = |entry: &Descriptor| {
        let full = entry.annotation(IMAGE_NAME);
        // Some tools write the tag alone.
        let is_full = |name: &&str| name.contains(['/', ':']);
        let name = full.or_else(|| entry.annotation(REF_NAME).filter(is_full));
        let name = name.map_or_else(|| Ok(Name::unnamed(&entry.digest)), str::parse);
        Ok((name?, entry.digest.clone()))
    };
    index.manifests.iter().map(name).collect()
}

pub(crate) fn blob_path(digest: &Digest) -> PathBuf {
    Path::new(BLOBS).join(digest.hex())
}

fn append(
    archive: &mut Builder<impl Write>,
    path: &Path,
    size: u64,
    content: impl Read,
) -> Result<(), Error> {
    let mut header = Header::new_gnu();
    header.set_size(size);
    header.set_mode(0o644);
    let appended = archive.append_data(&mut header, path, content);
    appended.map_err(Error::ReadArchive)
}

#[cfg(test)]
mod tests;
