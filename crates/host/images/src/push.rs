//! Uploading images to registries. A blob goes in one request: not every registry takes parts.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, LOCATION};
use http::{Method, StatusCode};
use reqwest::{Body, RequestBuilder};
use tokio::fs::File;
use tokio::io::AsyncReadExt as _;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};

use crate::digest::Digest;
use crate::distribution::{Access, Backoff, Credentials, RegistryError, Session};
use crate::document::{Descriptor, MAX_DOCUMENT, Manifest, OCI_MANIFEST, read};
use crate::error::Error;
use crate::name::Name;
use crate::registry::{PARALLEL, Progress, Registry, panicked};

/// Bytes that are read from the disk at a time.
const PART: usize = 256 << 10;
/// Time between two reports of progress.
const REPORT: Duration = Duration::from_millis(100);
/// Time without progress after which an upload is given up. Registries verify a blob before they answer.
const STALLED: Duration = Duration::from_secs(300);

impl Registry {
    /// Uploads an image for the platform of this node. Blobs that the registry has are not uploaded again. Returns the digest that
    /// the name stands for there. From then on the registry decides what the name means for services.
    ///
    /// # Errors
    /// When the node does not have the image, or the registry refuses or does not answer.
    pub async fn push(
        &self,
        name: &Name,
        credentials: Option<&Credentials>,
        progress: &(dyn Fn(Progress) + Send + Sync),
    ) -> Result<Digest, Error> {
        let store = self.store().clone();
        let usage = store.usage();
        let _guard = usage.read().await;
        let wanted = name.clone();
        let found = spawn_blocking(move || {
            let missing = || Error::NotFound(wanted.short());
            let top = store.resolve(&wanted)?.ok_or_else(missing)?;
            let digest = store.selected(&top)?.ok_or_else(missing)?;
            let text = store.document(&digest)?.ok_or_else(missing)?;
            Ok((top, digest, text))
        });
        let (top, digest, text) = found.await.unwrap_or_else(panicked)?;
        let manifest: Manifest = read(&digest, &text)?;
        let session = self.session(name, Access::Push, credentials);
        let blobs = [manifest.config].into_iter().chain(manifest.layers);
        let uploads = stream::iter(blobs).map(|blob| self.upload(&session, blob, progress));
        let uploads = uploads.buffer_unordered(PARALLEL).try_collect::<Vec<()>>();
        uploads.await.map_err(Error::registry(name))?;

        let kind = manifest.media_type.as_deref().unwrap_or(OCI_MANIFEST);
        let body = |request: RequestBuilder| request.header(CONTENT_TYPE, kind).body(text.clone());
        let reference = name.tag().map_or_else(|| digest.to_string(), str::to_owned);
        let target = format!("manifests/{reference}");
        let pushed = session.fetch((Method::PUT, &target), &body, MAX_DOCUMENT);
        pushed.await.map_err(Error::registry(name))?;
        let (store, name) = (self.store().clone(), name.clone());
        let noted = spawn_blocking(move || store.mark_pushed(&name, &top));
        noted.await.unwrap_or_else(panicked)?;
        Ok(digest)
    }

    async fn upload(
        &self,
        session: &Session,
        blob: Descriptor,
        progress: &(dyn Fn(Progress) + Send + Sync),
    ) -> Result<(), RegistryError> {
        let report = |done| {
            progress(Progress {
                blob: blob.digest.clone(),
                done,
                total: blob.size,
            });
        };
        let file = self.store().blob(&blob.digest);
        let mut backoff = Backoff::new();
        while let Err(error) = attempt(session, &blob, &file, &report).await {
            backoff.wait(session, error).await?;
        }
        report(blob.size);
        Ok(())
    }
}

/// Uploads a blob unless the registry has it.
async fn attempt(
    session: &Session,
    blob: &Descriptor,
    file: &Path,
    report: &(dyn Fn(u64) + Sync),
) -> Result<(), RegistryError> {
    let digest = blob.digest.to_string();
    let target = format!("blobs/{digest}");
    let is_absent = |it: StatusCode| it.is_client_error() && it != StatusCode::TOO_MANY_REQUESTS;
    match session.send(Method::HEAD, &target, &|it| it).await {
        // The reason for a refusal comes with the next answer, which has a body.
        Err(error) if error.status().is_some_and(is_absent) => {}
        answer => return answer.map(drop),
    }
    report(0);
    let empty = |request: RequestBuilder| request.header(CONTENT_LENGTH, 0);
    let started = session.send(Method::POST, "blobs/uploads/", &empty).await?;
    let location = started.headers().get(LOCATION);
    let location = location.and_then(|it| started.url().join(it.to_str().ok()?).ok());
    let mut location = location.ok_or(RegistryError::Lacks("location for an upload"))?;
    location.query_pairs_mut().append_pair("digest", &digest);

    let sent = Arc::new(AtomicU64::new(0));
    let body = |request: RequestBuilder| {
        request
            .header(CONTENT_TYPE, "application/octet-stream")
            .header(CONTENT_LENGTH, blob.size)
            .body(content(file, sent.clone()))
    };
    let mut sending = Box::pin(session.send(Method::PUT, location.as_str(), &body));
    let (mut done, mut since) = (0, Instant::now());
    while since.elapsed() < STALLED {
        if let Ok(answer) = timeout(REPORT, &mut sending).await {
            return answer.map(drop);
        }
        let now = sent.load(Ordering::Relaxed);
        if now != done {
            (done, since) = (now, Instant::now());
            // The blob is complete when the registry says so.
            report(done.min(blob.size.saturating_sub(1)));
        }
    }
    Err(RegistryError::Silent(session.registry.clone()))
}

/// A file as a body, which counts its bytes in `sent`.
fn content(file: &Path, sent: Arc<AtomicU64>) -> Body {
    sent.store(0, Ordering::Relaxed);
    let parts = stream::once(File::open(file.to_owned())).map_ok(|file| {
        stream::try_unfold(file, |mut file| async move {
            let mut part = Vec::with_capacity(PART);
            let count = file.read_buf(&mut part).await?;
            std::io::Result::Ok((count > 0).then_some((part, file)))
        })
    });
    Body::wrap_stream(parts.try_flatten().inspect_ok(move |part| {
        sent.fetch_add(part.len() as u64, Ordering::Relaxed);
    }))
}
