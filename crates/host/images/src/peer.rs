//! Copying images from the stores of other nodes.

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use crate::digest::Digest;
use crate::document::{Descriptor, Document, MAX_DOCUMENT, Manifest, read};
use crate::error::Error;
use crate::name::Name;
use crate::store::{Image, Store};

/// Other nodes, whose stores may have what this one does not.
pub trait Peers: Send + Sync {
    /// Opens a blob; `None` if no other node has it. The channel is closed after the last part, also when the other node
    /// fails.
    fn open(&self, blob: &Digest) -> impl Future<Output = Option<mpsc::Receiver<Bytes>>> + Send;
}

impl Store {
    /// Copies the image with this digest from other nodes, and gives it a name; `None` if they do not have all of it.
    ///
    /// # Errors
    /// When the store cannot be written.
    pub async fn copy(
        &self,
        name: &Name,
        digest: &Digest,
        peers: &impl Peers,
    ) -> Result<Option<Image>, Error> {
        let usage = self.usage();
        let _guard = usage.read().await;
        let Some(manifest) = self.copy_manifest(digest, peers).await? else {
            return Ok(None);
        };
        for blob in [manifest.config].iter().chain(&manifest.layers) {
            if !self.copy_blob(blob, peers).await? {
                return Ok(None);
            }
        }
        let (store, name, digest) = (self.clone(), name.clone(), digest.clone());
        let finished = spawn_blocking(move || {
            store.sync()?;
            // The name may stand for a newer image elsewhere later.
            store.add_name(&name, &digest, true)?;
            store.image(&digest)
        });
        let panicked = |_| Err(Error::Layers("image operation panicked"));
        finished.await.unwrap_or_else(panicked)
    }

    async fn copy_manifest(
        &self,
        digest: &Digest,
        peers: &impl Peers,
    ) -> Result<Option<Manifest>, Error> {
        let Some(text) = self.copy_document(digest, peers).await? else {
            return Ok(None);
        };
        let selected = match read(digest, &text)? {
            Document::Manifest(manifest) => return Ok(Some(manifest)),
            Document::Index(index) => index.select()?.digest.clone(),
        };
        let text = self.copy_document(&selected, peers).await?;
        text.map(|text| read(&selected, &text)).transpose()
    }

    async fn copy_document(
        &self,
        digest: &Digest,
        peers: &impl Peers,
    ) -> Result<Option<Vec<u8>>, Error> {
        if let Some(text) = self.document(digest)? {
            return Ok(Some(text));
        }
        let Some(mut parts) = peers.open(digest).await else {
            return Ok(None);
        };
        let mut text = Vec::new();
        while let Some(part) = parts.recv().await {
            text.extend_from_slice(&part);
            if text.len() as u64 > MAX_DOCUMENT {
                return Ok(None);
            }
        }
        // The other node may have ended early.
        if Digest::of(&text) != *digest {
            return Ok(None);
        }
        self.write(&text)?;
        Ok(Some(text))
    }

    /// Copies a blob unless it is there. Returns whether it is there then.
    async fn copy_blob(&self, blob: &Descriptor, peers: &impl Peers) -> Result<bool, Error> {
        let _guard = self.lock(&blob.digest).await;
        let file = self.blob(&blob.digest);
        if std::fs::metadata(&file).is_ok_and(|file| file.len() == blob.size) {
            return Ok(true);
        }
        let Some(mut parts) = peers.open(&blob.digest).await else {
            return Ok(false);
        };
        let (store, digest, size) = (self.clone(), blob.digest.clone(), blob.size);
        let writing = spawn_blocking(move || {
            let mut writer = store.resume(&digest, size)?;
            writer.restart()?;
            while let Some(part) = parts.blocking_recv() {
                writer.write(&part)?;
            }
            if writer.size() < size {
                return Ok(false);
            }
            writer.finish().map(|_| true)
        });
        let panicked = |_| Err(Error::Layers("image operation panicked"));
        match writing.await.unwrap_or_else(panicked) {
            // Other nodes may have another answer, and the registry has.
            Err(Error::WrongDigest { .. } | Error::TooLarge { .. }) => Ok(false),
            written => written,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use tempfile::TempDir;

    use super::*;
    use crate::testing::{Entry, archive, layer};

    /// A store in the place of other nodes. It ends early after so many parts.
    struct Other(Store, usize);

    impl Peers for Other {
        async fn open(&self, blob: &Digest) -> Option<mpsc::Receiver<Bytes>> {
            let content = std::fs::read(self.0.blob(blob)).ok()?;
            let (sender, parts) = mpsc::channel(100);
            for part in content.chunks(100).take(self.1) {
                sender.try_send(Bytes::copy_from_slice(part)).ok()?;
            }
            Some(parts)
        }
    }

    fn store() -> (TempDir, Store) {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::open(directory.path()).unwrap();
        (directory, store)
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn an_image_is_copied_whole_or_not_at_all() {
        let (_one, other) = store();
        let layers = [
            layer(&[Entry::File("a", b"x")]),
            layer(&[Entry::File("b", b"y")]),
        ];
        let (loading, archive) = (other.clone(), archive("app:1", &layers));
        let loaded = spawn_blocking(move || loading.load(Cursor::new(archive)).unwrap());
        let (name, image) = loaded.await.unwrap().remove(0);
        let (_two, own) = store();
        let early = own
            .copy(&name, &image.digest, &Other(other.clone(), 10))
            .await;
        assert!(early.unwrap().is_none());
        assert!(own.list().unwrap().is_empty());
        let copied = own.copy(&name, &image.digest, &Other(other, 100)).await;
        assert_eq!(copied.unwrap().unwrap().layers, image.layers);
        assert_eq!(own.find("app:1").unwrap().id, image.id);
        let missing = own
            .copy(&name, &Digest::of(b"x"), &Other(own.clone(), 100))
            .await;
        assert!(missing.unwrap().is_none());
    }
}
