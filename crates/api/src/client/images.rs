//! Images of the node.

use std::io::{self, Read, Write};

use crate::body::Channel;
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Bytes, Incoming};
use hyper::{Method, StatusCode};
use serde::de::DeserializeOwned;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use super::lines::Lines;
use super::{Client, ClientError, refusal};
use crate::cluster::Reference;
use crate::{Image, ImageOutline, ImagePull, ImageTag, Pruned, PullEvent, RegistryCheck, path};

/// Size of the parts in which archives are sent.
const STEP: usize = 1 << 20;
/// Parts that may wait.
const QUEUE: usize = 4;

/// What happens while an image is pulled.
#[derive(Debug)]
pub struct PullEvents(Lines);

impl Client {
    /// All images.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn images(&self) -> Result<Vec<Image>, ClientError> {
        self.get(path::IMAGES).await
    }

    /// One image, by name, digest, ID or the beginning of its ID.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn image(&self, name: &str) -> Result<Image, ClientError> {
        self.get(&path::of(path::IMAGES, name)).await
    }

    /// Pulls an image from its registry.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn pull_image(&self, pull: &ImagePull) -> Result<PullEvents, ClientError> {
        self.transfer_image(path::IMAGES, pull).await
    }

    /// Asks a registry whether it accepts a login.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn check_login(&self, check: &RegistryCheck) -> Result<Reference, ClientError> {
        self.post(path::REGISTRY_LOGIN, check).await
    }

    /// The digest that a service with this image would get.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn image_digest(&self, image: &ImagePull) -> Result<ImageOutline, ClientError> {
        self.post(path::IMAGE_DIGEST, image).await
    }

    /// Uploads an image to its registry, with the same events.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn push_image(&self, push: &ImagePull) -> Result<PullEvents, ClientError> {
        self.transfer_image(path::IMAGE_PUSH, push).await
    }

    async fn transfer_image(
        &self,
        path: &str,
        wanted: &ImagePull,
    ) -> Result<PullEvents, ClientError> {
        let body = serde_json::to_vec(wanted).map_err(|source| malformed(path, source))?;
        let body = Full::new(Bytes::from(body));
        let body = self.open((Method::POST, path), body).await?;
        Ok(PullEvents(Lines::new(self, path.to_owned(), body)))
    }

    /// Adds the images of an archive.
    ///
    /// # Errors
    /// See [`ClientError`]. An archive that cannot be read to its end is refused.
    pub async fn load_images(
        &self,
        archive: impl Read + Send + 'static,
    ) -> Result<Vec<Image>, ClientError> {
        self.send_archive(path::IMAGE_ARCHIVE, archive).await
    }

    /// Makes an image of an archive with the files of a root directory, by instructions of a Dockerfile.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn import_image(
        &self,
        name: Option<&str>,
        changes: &[String],
        archive: impl Read + Send + 'static,
    ) -> Result<Image, ClientError> {
        let changes = changes.iter().map(|it| ("change", it.as_str()));
        let query: Vec<_> = name
            .map(|it| ("name", it))
            .into_iter()
            .chain(changes)
            .collect();
        let path = path::with(path::IMAGE_IMPORT, &query);
        self.send_archive(&path, archive).await
    }

    /// Sends an archive, and returns the answer.
    pub(super) async fn send_archive<T: DeserializeOwned>(
        &self,
        path: &str,
        mut archive: impl Read + Send + 'static,
    ) -> Result<T, ClientError> {
        let (mut parts, body) = Channel::<Bytes, io::Error>::new(QUEUE);
        let runtime = Handle::current();
        // It ends with the connection.
        spawn_blocking(move || {
            loop {
                let mut part = Vec::with_capacity(STEP);
                match Read::by_ref(&mut archive)
                    .take(STEP as u64)
                    .read_to_end(&mut part)
                {
                    Ok(0) => return,
                    Ok(_) => {
                        let sent = runtime.block_on(parts.send_data(part.into()));
                        if sent.is_err() {
                            return;
                        }
                    }
                    Err(error) => {
                        parts.abort(error);
                        return;
                    }
                }
            }
        });
        let answer = self.open((Method::POST, path), body).await?;
        self.read(path, answer).await
    }

    /// Writes images as an archive.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn save_images(
        &self,
        names: &[String],
        archive: &mut impl Write,
    ) -> Result<(), ClientError> {
        let names: Vec<_> = names.iter().map(|name| ("name", name.as_str())).collect();
        let path = path::with(path::IMAGE_ARCHIVE, &names);
        self.receive_archive(&path, archive).await
    }

    /// Writes an archive that the node sends.
    pub(super) async fn receive_archive(
        &self,
        path: &str,
        archive: &mut impl Write,
    ) -> Result<(), ClientError> {
        let body = Full::new(Bytes::new());
        let mut body = self.open((Method::GET, path), body).await?;
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| self.hung_up(error.into()))?;
            let part = frame.into_data().unwrap_or_default();
            archive
                .write_all(&part)
                .map_err(|error| self.hung_up(error.into()))?;
        }
        archive.flush().map_err(|error| self.hung_up(error.into()))
    }

    /// Gives an image another name.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn tag_image(&self, image: &str, name: &str) -> Result<Image, ClientError> {
        let path = path::of(path::IMAGES, image) + path::TAG;
        let name = name.to_owned();
        let tag = serde_json::to_vec(&ImageTag { name });
        let tag = tag.map_err(|source| malformed(&path, source))?;
        self.ask((Method::POST, &path), tag.into(), self.timeout)
            .await
    }

    /// Takes a name from its image, whose files are removed with the last one. An ID stands for all its names.
    ///
    /// # Errors
    /// See [`ClientError`]; status 409 without `force` for the last name of an image that a container uses, and for the ID of one
    /// with several names.
    pub async fn remove_image(&self, name: &str, force: bool) -> Result<Pruned, ClientError> {
        let mut path = path::of(path::IMAGES, name) + path::REMOVE;
        if force {
            path = path::with(&path, &[("force", "true")]);
        }
        self.ask((Method::POST, &path), Bytes::new(), self.timeout)
            .await
    }

    /// Removes files that no image needs; with `all` also images that no task uses.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn prune_images(&self, all: bool) -> Result<Pruned, ClientError> {
        let all = [("all", if all { "true" } else { "false" })];
        let path = path::with(path::IMAGE_PRUNE, &all);
        self.ask((Method::POST, &path), Bytes::new(), self.timeout)
            .await
    }

    /// Sends a request that may take any time, and returns the body of the answer. Both may be of any length.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn open<B>(&self, question: (Method, &str), body: B) -> Result<Incoming, ClientError>
    where
        B: Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let stream = self.connect().await?;
        let answer = self.answer(stream, question, body).await;
        let answer = answer.map_err(|error| self.hung_up(error))?;
        let status = answer.status();
        if status == StatusCode::OK {
            return Ok(answer.into_body());
        }
        let body = answer.into_body().collect().await;
        let body = body.map_err(|error| self.hung_up(error.into()))?;
        Err(refusal(status, &body.to_bytes()))
    }

    async fn read<T: DeserializeOwned>(
        &self,
        path: &str,
        body: Incoming,
    ) -> Result<T, ClientError> {
        let body = body.collect().await;
        let body = body.map_err(|error| self.hung_up(error.into()))?;
        serde_json::from_slice(&body.to_bytes()).map_err(|source| malformed(path, source))
    }
}

fn malformed(request: &str, source: serde_json::Error) -> ClientError {
    ClientError::Malformed {
        request: request.to_owned(),
        source,
    }
}

impl PullEvents {
    /// The next event; `None` at the end of the stream.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn next(&mut self) -> Result<Option<PullEvent>, ClientError> {
        self.0.next().await
    }
}
