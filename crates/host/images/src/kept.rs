//! The list of images that this node keeps for its cluster: `kept.json`.
//!
//! It is on disk because a node that restarts must not give up the last copy of an image before it has heard of a manager.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;

use crate::digest::Digest;
use crate::document::read;
use crate::error::Error;
use crate::name::Name;
use crate::store::Store;

const FILE: &str = "kept.json";

/// Full names of images with their digests.
pub type KeptImages = BTreeSet<(String, Digest)>;

impl Store {
    /// The images that this node keeps for its cluster. Some may not be there yet. Blocks.
    ///
    /// # Errors
    /// When the list cannot be read.
    pub fn kept(&self) -> Result<KeptImages, Error> {
        let path = self.root().join(FILE);
        match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(KeptImages::new()),
            text => read(&path.display(), &text.map_err(Error::file(&path))?),
        }
    }

    /// Replaces the list of [`kept`](Self::kept), also a damaged one. Blocks.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn keep(&self, images: &KeptImages) -> Result<(), Error> {
        if self.kept().is_ok_and(|kept| kept == *images) {
            return Ok(());
        }
        self.replace_file(FILE, images)
    }

    /// Gives a copy from another node its tag, unless an image was loaded on this node under that tag. Blocks.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn tag_copy(&self, tag: &Name, digest: &Digest) -> Result<(), Error> {
        if self.loaded(tag).is_some() {
            return Ok(());
        }
        self.add_name(tag, digest, true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Entry, image, layer};

    #[test]
    fn the_list_outlasts_a_restart_and_replaces_a_damaged_one() {
        let directory = tempfile::tempdir().unwrap();
        let open = || Store::open(directory.path()).unwrap();
        assert_eq!(open().kept().unwrap(), KeptImages::new());
        fs::write(directory.path().join(FILE), "[[").unwrap();
        assert!(open().kept().is_err());
        let images = KeptImages::from([("app:1".to_owned(), Digest::of(b""))]);
        open().keep(&images).unwrap();
        assert_eq!(open().kept().unwrap(), images);
    }

    #[test]
    fn a_copy_takes_the_tag_of_a_copy_but_not_of_a_loaded_image() {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::open(directory.path()).unwrap();
        let [old, new] = [b"1", b"2"].map(|content| {
            let parts = image(&[layer(&[Entry::File("a", content)])]);
            store.write(&parts.manifest).unwrap()
        });
        let tag: Name = "app:1".parse().unwrap();
        store.tag_copy(&tag, &old).unwrap();
        store.tag_copy(&tag, &new).unwrap();
        assert_eq!(store.resolve(&tag).unwrap(), Some(new.clone()));
        assert_eq!(store.loaded(&tag), None);
        store.tag(&tag, &old).unwrap();
        store.tag_copy(&tag, &new).unwrap();
        assert_eq!(store.resolve(&tag).unwrap(), Some(old));
    }
}
