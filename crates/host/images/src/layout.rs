//! Images as a directory in the OCI image layout, for backups. Unlike an archive, it keeps every digest that a service may state.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

use crate::archive::{BLOBS, INDEX, LAYOUT, blob_path, names};
use crate::digest::Digest;
use crate::document::{Descriptor, IMAGE_NAME, Index, OCI_INDEX, OCI_MANIFEST, read};
use crate::error::Error;
use crate::name::Name;
use crate::store::Store;

impl Store {
    /// Writes images into a new directory on the store's file system, by hard links. Of two images with one tag, the later one
    /// gets the tag in [`Self::load_layout`]. Blocks.
    ///
    /// # Errors
    /// When an image is missing, or the directory cannot be written.
    pub fn link_layout(
        &self,
        images: &[(Option<Name>, Digest)],
        directory: &Path,
    ) -> Result<(), Error> {
        let usage = self.usage();
        let _guard = usage.blocking_read();
        fs::create_dir_all(directory.join(BLOBS)).map_err(Error::file(directory))?;
        let mut entries = Vec::new();
        for (name, digest) in images {
            let missing = || Error::NotFound(digest.to_string());
            let (manifest, text) = self.own_manifest(&self.image(digest)?.ok_or_else(missing)?)?;
            let selected = Digest::of(&text);
            let parts = manifest
                .layers
                .iter()
                .chain([&manifest.config])
                .map(|part| &part.digest);
            for blob in parts.chain([&selected, digest]) {
                match fs::hard_link(self.blob(blob), directory.join(blob_path(blob))) {
                    Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                    linked => linked.map_err(Error::file(directory))?,
                }
            }
            let media_type = if selected == *digest {
                OCI_MANIFEST
            } else {
                OCI_INDEX
            };
            let tag = name.as_ref().and_then(|name| name.with_tag(name.tag()?));
            entries.push(Descriptor {
                annotations: tag.map(|tag| [(IMAGE_NAME.to_owned(), tag.to_string())].into()),
                ..Descriptor::new(media_type, &self.document(digest)?.ok_or_else(missing)?)
            });
        }
        let write = || {
            fs::write(directory.join(LAYOUT), r#"{"imageLayoutVersion":"1.0.0"}"#)?;
            fs::write(
                directory.join(INDEX),
                serde_json::to_vec(&Index::new(entries))?,
            )
        };
        write().map_err(Error::file(directory))
    }

    /// Adds the images of such a directory. A tag that this node has already stays as it is. Blocks.
    ///
    /// # Errors
    /// When the directory cannot be read, or an image in it is incomplete.
    pub fn load_layout(&self, directory: &Path) -> Result<(), Error> {
        let usage = self.usage();
        let _guard = usage.blocking_read();
        for entry in fs::read_dir(directory.join(BLOBS)).map_err(Error::file(directory))? {
            let mut blob = self.writer(u64::MAX)?;
            let copied =
                entry.and_then(|entry| io::copy(&mut File::open(entry.path())?, &mut blob));
            copied.map_err(Error::file(directory))?;
            blob.finish()?;
        }
        self.sync()?;
        let index = fs::read(directory.join(INDEX)).map_err(Error::file(directory))?;
        for (name, digest) in names(&read(&INDEX, &index)?)?.into_iter().rev() {
            self.image(&digest)?
                .ok_or_else(|| Error::NotFound(name.short()))?;
            let is_taken = name.digest().is_none() && self.resolve(&name)?.is_some();
            self.tag(
                &if is_taken {
                    Name::unnamed(&digest)
                } else {
                    name
                },
                &digest,
            )?;
        }
        Ok(())
    }
}
