//! Downloads from one registry or mirror into the store.

use bytes::Bytes;
use http::header::{ACCEPT, HeaderMap, LINK, RANGE};
use http::{Method, StatusCode};
use reqwest::RequestBuilder;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use super::{Progress, panicked};
use crate::blob::BlobWriter;
use crate::digest::Digest;
use crate::distribution::{Backoff, RegistryError, Session};
use crate::document::{
    DOCKER_INDEX, DOCKER_MANIFEST, Descriptor, MAX_DOCUMENT, OCI_INDEX, OCI_MANIFEST, read,
};
use crate::error::Error;
use crate::name::Name;
use crate::store::Store;

/// Parts of a blob that may wait for the disk.
const QUEUE: usize = 64;
/// Maximum number of pages in a list of tags.
const MAX_PAGES: usize = 1000;

/// A place that may have an image.
pub(super) struct Source<'a> {
    pub(super) session: Session,
    pub(super) name: &'a Name,
    pub(super) store: &'a Store,
}

enum Part {
    /// The registry starts from the beginning.
    Restart,
    Data(Bytes),
    End,
}

impl Source<'_> {
    /// The digest of a name. It asks by HEAD, which Docker Hub does not count as a pull.
    pub(super) async fn resolve(&self, name: &Name) -> Result<Digest, Error> {
        if let Some(digest) = name.digest() {
            return Ok(digest);
        }
        let tag = name.tag().unwrap_or_default();
        let stated = match self.manifest(Method::HEAD, tag).await {
            Ok((headers, _)) => {
                let digest = headers.get("docker-content-digest");
                digest.and_then(|it| it.to_str().ok()?.parse().ok())
            }
            // Some registries and caches know only GET.
            Err(error) if matches!(error.status().map(u16::from), Some(400 | 403 | 405 | 501)) => {
                None
            }
            Err(error) => return Err(Error::pull(name)(error)),
        };
        if let Some(digest) = stated {
            return Ok(digest);
        }
        let answer = self.manifest(Method::GET, tag).await;
        self.store.write(&answer.map_err(Error::pull(name))?.1)
    }

    pub(super) async fn tags(&self) -> Result<Vec<Name>, Error> {
        let (session, name) = (&self.session, self.name);
        let (mut names, mut page) = (Vec::new(), "tags/list".to_owned());
        for _ in 0..MAX_PAGES {
            let answer = session.fetch((Method::GET, &page), &|it| it, MAX_DOCUMENT);
            let (headers, text) = answer.await.map_err(Error::pull(name))?;
            let list: serde_json::Value = read(&"the list of tags", &text)?;
            let tags = list["tags"].as_array().into_iter().flatten();
            names.extend(tags.filter_map(|it| name.with_tag(it.as_str()?)));
            let link = headers.get(LINK).and_then(|it| it.to_str().ok());
            match link.and_then(|it| it.split(['<', '>']).nth(1)) {
                Some(next) => page = next.to_owned(),
                None => break,
            }
        }
        Ok(names)
    }

    /// Downloads a manifest or index, unless the store has it.
    pub(super) async fn document(&self, digest: &Digest) -> Result<Vec<u8>, Error> {
        if let Some(text) = self.store.document(digest)? {
            return Ok(text);
        }
        let answer = self.manifest(Method::GET, &digest.to_string()).await;
        let (_, text) = answer.map_err(Error::pull(self.name))?;
        let (expected, actual) = (digest.clone(), self.store.write(&text)?);
        if expected != actual {
            return Err(Error::WrongDigest { expected, actual });
        }
        Ok(text)
    }

    async fn manifest(
        &self,
        method: Method,
        reference: &str,
    ) -> Result<(HeaderMap, Vec<u8>), RegistryError> {
        let types = [OCI_INDEX, OCI_MANIFEST, DOCKER_INDEX, DOCKER_MANIFEST].join(", ");
        let accept = |request: RequestBuilder| request.header(ACCEPT, &types);
        let target = format!("manifests/{reference}");
        let answer = self.session.fetch((method, &target), &accept, MAX_DOCUMENT);
        answer.await
    }

    /// Downloads a blob, unless the store has it.
    pub(super) async fn blob(
        &self,
        blob: &Descriptor,
        progress: &(dyn Fn(Progress) + Send + Sync),
    ) -> Result<(), Error> {
        let _guard = self.store.lock(&blob.digest).await;
        let report = |done| {
            progress(Progress {
                blob: blob.digest.clone(),
                done,
                total: blob.size,
            });
        };
        let file = self.store.blob(&blob.digest);
        if std::fs::metadata(&file).is_ok_and(|file| file.len() == blob.size) {
            report(blob.size);
            return Ok(());
        }
        let mut backoff = Backoff::new();
        loop {
            let (store, digest, size) = (self.store.clone(), blob.digest.clone(), blob.size);
            let writer = spawn_blocking(move || store.resume(&digest, size)).await;
            let writer = writer.unwrap_or_else(panicked)?;
            report(writer.size());
            let Err(error) = self.download(blob, writer, &report).await? else {
                return Ok(());
            };
            let waited = backoff.wait(&self.session, error).await;
            waited.map_err(Error::registry(self.name))?;
        }
    }

    /// Appends the rest of a blob, and finishes it. The inner error is the registry's.
    async fn download(
        &self,
        blob: &Descriptor,
        mut writer: BlobWriter,
        report: &(dyn Fn(u64) + Sync),
    ) -> Result<Result<(), RegistryError>, Error> {
        let start = writer.size();
        let (parts, mut queue) = mpsc::channel::<Part>(QUEUE);
        let writing = spawn_blocking(move || {
            while let Some(part) = queue.blocking_recv() {
                match part {
                    Part::Restart => writer.restart()?,
                    Part::Data(data) => writer.write(&data)?,
                    Part::End => return writer.finish().map(|_| ()),
                }
            }
            // The rest follows with the next attempt.
            Ok(())
        });
        let range = |request: RequestBuilder| match start {
            0 => request,
            start => request.header(RANGE, format!("bytes={start}-")),
        };
        let received = async {
            if start < blob.size {
                let target = format!("blobs/{}", blob.digest);
                let mut response = self.session.send(Method::GET, &target, &range).await?;
                let mut done = start;
                if response.status() != StatusCode::PARTIAL_CONTENT {
                    // The writer has ended only if it has failed, which is reported below.
                    let _ = parts.send(Part::Restart).await;
                    done = 0;
                }
                while let Some(part) = self.session.part(&mut response).await? {
                    done += part.len() as u64;
                    if parts.send(Part::Data(part)).await.is_err() {
                        return Ok(());
                    }
                    report(done);
                }
                if done < blob.size {
                    return Err(RegistryError::Truncated);
                }
            }
            let _ = parts.send(Part::End).await;
            Ok(())
        };
        let received = received.await;
        drop(parts);
        writing.await.unwrap_or_else(panicked)?;
        Ok(received)
    }
}
