//! Pulling images from registries, by the OCI distribution specification.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use oci_client::client::{
    BlobResponse, Certificate, CertificateEncoding, ClientConfig, ClientProtocol,
};
use oci_client::errors::{OciDistributionError, OciErrorCode};
use oci_client::secrets::RegistryAuth;
use oci_client::{Client, Reference, RegistryOperation};
use tokio::sync::mpsc;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};
use tracing::debug;

use crate::blob::BlobWriter;
use crate::digest::Digest;
use crate::document::{
    DOCKER_INDEX, DOCKER_MANIFEST, Descriptor, Document, MAX_DOCUMENT, Manifest, OCI_INDEX,
    OCI_MANIFEST, read,
};
use crate::error::Error;
use crate::name::Name;
use crate::outline::Outline;
use crate::store::{Image, Store};

mod rate_limit;

/// Blobs that are transferred at the same time, as in Docker.
pub(crate) const PARALLEL: usize = 3;
/// Time after which a silent registry is given up.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The same for a mirror that is asked for a digest.
const MIRROR_TIMEOUT: Duration = Duration::from_secs(1);
/// Attempts for each blob or document.
const ATTEMPTS: u32 = 5;
/// Time until the second attempt. It doubles with each further one.
const PAUSE: Duration = Duration::from_secs(1);
/// Time after which a registry is not connected again: a user waits, who may have mistyped its name.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Parts of a blob that may wait for the disk.
const QUEUE: usize = 64;

/// HTTP status.
const NOT_FOUND: u16 = 404;

/// Where Docker's images are, as the names of images have it.
const DOCKER_HUB: [&str; 2] = ["docker.io", "index.docker.io"];

/// How registries are reached.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// Registries that are reached without TLS, by host and port. Those on loopback addresses are, too.
    pub insecure: Vec<String>,
    /// Registries with copies of Docker Hub's images, by host and port. They are asked first.
    pub mirrors: Vec<String>,
    /// Directories with certificates to trust besides those of the host: `HOST:PORT/*.crt`, as PEM.
    pub certificates: Vec<PathBuf>,
}

impl Settings {
    fn is_insecure(&self, registry: &str) -> bool {
        is_loopback(registry) || self.insecure.iter().any(|it| it == registry)
    }

    /// The certificates of authorities for one registry.
    fn authorities(&self, registry: &str) -> Vec<Certificate> {
        let files = self.certificates.iter().flat_map(|directory| {
            let entries = std::fs::read_dir(directory.join(registry));
            entries.into_iter().flatten().flatten()
        });
        let files = files.map(|file| file.path());
        let files = files.filter(|file| file.extension().is_some_and(|it| it == "crt"));
        let certificate = |file| {
            Some(Certificate {
                encoding: CertificateEncoding::Pem,
                data: std::fs::read(file).ok()?,
            })
        };
        files.filter_map(certificate).collect()
    }

    /// Where to look for an image: mirrors, then `None` for its own registry.
    fn places(&self, name: &Name) -> Vec<Option<String>> {
        let is_on_hub = DOCKER_HUB.contains(&name.registry());
        let mirrors = self.mirrors.iter().filter(|_| is_on_hub);
        mirrors.cloned().map(Some).chain([None]).collect()
    }
}

/// User name and password for a registry.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// The user.
    pub user: String,
    /// The password or token.
    pub password: String,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credentials({})", self.user)
    }
}

/// State of the download of a blob.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The blob.
    pub blob: Digest,
    /// Bytes that are there.
    pub done: u64,
    /// Its size.
    pub total: u64,
}

/// Pulls images into a store.
#[derive(Clone)]
pub struct Registry {
    store: Store,
    settings: Arc<Settings>,
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Registry")
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}

/// Requests about one image.
pub(crate) struct Request<'a> {
    pub(crate) client: Client,
    pub(crate) name: &'a Name,
    /// The registry that is asked in the place of the image's own.
    mirror: Option<String>,
    authentication: RegistryAuth,
    settings: &'a Settings,
    pub(crate) store: &'a Store,
    pub(crate) progress: &'a (dyn Fn(Progress) + Send + Sync),
}

impl Registry {
    /// Pulls images into `store`.
    #[must_use]
    #[expect(
        deprecated,
        reason = "it has no post-quantum algorithms; the one that has them needs a C compiler and CMake"
    )]
    pub fn new(store: Store, settings: Settings) -> Self {
        // Fails if the process has one already.
        let _ = rustls::crypto::ring::default_provider().install_default();
        Self {
            store,
            settings: Arc::new(settings),
        }
    }

    /// Pulls an image for the platform of this node. Blobs that the store has are not downloaded again.
    ///
    /// # Errors
    /// When the registry refuses or does not answer, or the image is not what it should be.
    pub async fn pull(
        &self,
        name: &Name,
        credentials: Option<&Credentials>,
        progress: &(dyn Fn(Progress) + Send + Sync),
    ) -> Result<Image, Error> {
        let usage = self.store.usage();
        let _guard = usage.read().await;
        let mut places = self.settings.places(name).into_iter();
        let (pull, (top, manifest)) = loop {
            let place = places.next().flatten();
            let is_last = place.is_none();
            let pull = self.request((name, place), credentials, progress);
            match pull.manifests().await {
                Err(error) if !is_last => {
                    debug!(image = name.short(), mirror = pull.mirror, %error, "a mirror does not have the image");
                }
                found => break (pull, found?),
            }
        };
        let blobs = [manifest.config].into_iter().chain(manifest.layers);
        let downloads = stream::iter(blobs).map(|blob| pull.blob(blob));
        let downloads = downloads.buffer_unordered(PARALLEL);
        downloads.try_collect::<Vec<()>>().await?;
        let (store, name) = (self.store.clone(), name.clone());
        let finished = spawn_blocking(move || {
            store.sync()?;
            store.add_name(&name, &top, true)?;
            let image = store.image(&top)?;
            image.ok_or_else(|| Error::NotFound(name.short()))
        });
        finished.await.unwrap_or_else(panicked)
    }

    /// The digest that a name stands for in its registry.
    ///
    /// # Errors
    /// As [`pull`](Self::pull).
    pub async fn resolve(
        &self,
        name: &Name,
        credentials: Option<&Credentials>,
    ) -> Result<Digest, Error> {
        let mut places = self.settings.places(name).into_iter();
        loop {
            let place = places.next().flatten();
            let is_last = place.is_none();
            let request = self.request((name, place), credentials, &|_| {});
            let asking = request.document(name);
            if is_last {
                return asking.await.map(|(_, digest)| digest);
            }
            // A client waits for the answer.
            if let Ok(Ok((_, digest))) = timeout(MIRROR_TIMEOUT, asking).await {
                return Ok(digest);
            }
        }
    }

    /// Downloads what the store lacks to know the platform of an image.
    ///
    /// # Errors
    /// As [`pull`](Self::pull).
    pub async fn complete(
        &self,
        (name, outline): (&Name, &Outline),
        credentials: Option<&Credentials>,
    ) -> Result<(), Error> {
        let Some(config) = outline
            .missing
            .as_ref()
            .filter(|it| it.size <= MAX_DOCUMENT)
        else {
            return Ok(());
        };
        let mut outcome = Ok(());
        for place in self.settings.places(name) {
            let request = self.request((name, place), credentials, &|_| {});
            outcome = match request.log_in(RegistryOperation::Pull).await {
                Ok(()) => request.blob(config.clone()).await,
                refused => refused,
            };
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }

    /// Asks a registry, by host and port, whether it accepts a login.
    ///
    /// # Errors
    /// [`Error::Login`] if it does not; others when it does not answer.
    pub async fn check_login(&self, registry: &str, login: &Credentials) -> Result<(), Error> {
        let name: Name = format!("{registry}/netd/login").parse()?;
        let request = self.request((&name, None), Some(login), &|_| {});
        let reference = request.reference(&name);
        let (client, login) = (&request.client, &request.authentication);
        let pull = RegistryOperation::Pull;
        let answer = match client.auth(&reference, login, pull).await {
            // Others check the password with each request.
            Ok(None) => client.fetch_manifest_digest(&reference, login).await,
            answer => answer.map(|_| String::new()),
        };
        match answer.map_err(|error| request.error(error)) {
            // There need not be such an image.
            Ok(_) | Err(Error::Missing { .. }) => Ok(()),
            Err(Error::Denied { .. }) => Err(Error::Login(registry.to_owned())),
            Err(error) => Err(error),
        }
    }

    pub(crate) const fn store(&self) -> &Store {
        &self.store
    }

    pub(crate) fn request<'a>(
        &'a self,
        (name, mirror): (&'a Name, Option<String>),
        credentials: Option<&Credentials>,
        progress: &'a (dyn Fn(Progress) + Send + Sync),
    ) -> Request<'a> {
        let registry = mirror.as_deref().unwrap_or_else(|| name.registry());
        // A password is for the image's own registry.
        let credentials = credentials.filter(|_| mirror.is_none());
        let client = Client::new(ClientConfig {
            protocol: if self.settings.is_insecure(registry) {
                ClientProtocol::Http
            } else {
                ClientProtocol::Https
            },
            extra_root_certificates: self.settings.authorities(registry),
            read_timeout: Some(TIMEOUT),
            connect_timeout: Some(TIMEOUT),
            user_agent: concat!("netd/", env!("CARGO_PKG_VERSION")),
            ..ClientConfig::default()
        });
        Request {
            client,
            name,
            mirror,
            authentication: credentials.map_or(RegistryAuth::Anonymous, |it| {
                RegistryAuth::Basic(it.user.clone(), it.password.clone())
            }),
            settings: &self.settings,
            store: &self.store,
            progress,
        }
    }
}

/// Whether a registry is on this host.
fn is_loopback(registry: &str) -> bool {
    let host = match registry.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
        _ => registry,
    };
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost" || address.is_ok_and(|it| it.is_loopback())
}

impl Request<'_> {
    /// An image as this registry is asked for it.
    pub(crate) fn reference(&self, name: &Name) -> Reference {
        let mut reference = name.reference().clone();
        if let Some(mirror) = &self.mirror {
            reference.set_mirror_registry(mirror.clone());
        }
        reference
    }

    pub(crate) fn error(&self, source: OciDistributionError) -> Error {
        let image = self.name.short();
        let has = |wanted: &[OciErrorCode]| {
            matches!(&source, OciDistributionError::RegistryError { envelope, .. }
                if envelope.errors.iter().any(|it| wanted.contains(&it.code)))
        };
        let missing = [
            OciErrorCode::ManifestUnknown,
            OciErrorCode::NameUnknown,
            OciErrorCode::NotFound,
        ];
        let is_missing = matches!(
            source,
            OciDistributionError::ImageManifestNotFoundError(_)
                | OciDistributionError::ServerError {
                    code: NOT_FOUND,
                    ..
                }
        );
        if is_missing || has(&missing) {
            return Error::Missing { image };
        }
        let is_refused = matches!(
            source,
            OciDistributionError::AuthenticationFailure(_)
                | OciDistributionError::UnauthorizedError { .. }
        );
        let refused = [OciErrorCode::Unauthorized, OciErrorCode::Denied];
        if is_refused || has(&refused) {
            return Error::Denied { image };
        }
        Error::Registry {
            image,
            source: Box::new(source),
        }
    }

    /// Logs in for what is to be done.
    pub(crate) async fn log_in(&self, operation: RegistryOperation) -> Result<(), Error> {
        let reference = self.reference(self.name);
        let asked = self
            .client
            .auth(&reference, &self.authentication, operation);
        asked.await.map(drop).map_err(|error| self.error(error))
    }

    /// Downloads the manifest for this node. The digest is that of the document that the name stands for.
    async fn manifests(&self) -> Result<(Digest, Manifest), Error> {
        let (text, top) = self.document(self.name).await?;
        let selected = match read(&top, &text)? {
            Document::Manifest(manifest) => return Ok((top, manifest)),
            Document::Index(index) => index.select()?.digest.clone(),
        };
        let (text, digest) = self.document(&self.name.at(&selected)).await?;
        Ok((top, read(&digest, &text)?))
    }

    /// Downloads a manifest or index into the store.
    async fn document(&self, name: &Name) -> Result<(Vec<u8>, Digest), Error> {
        let types = [OCI_INDEX, OCI_MANIFEST, DOCKER_INDEX, DOCKER_MANIFEST];
        let mut attempt = 1;
        let start = Instant::now();
        let reference = self.reference(name);
        let text = loop {
            let pulled = self
                .client
                .pull_manifest_raw(&reference, &self.authentication, &types);
            match pulled.await {
                Ok((text, _)) => break text,
                // The next place may answer at once.
                Err(error) if self.mirror.is_some() => return Err(self.error(error)),
                Err(error) if is_unreachable(&error) && start.elapsed() >= CONNECT_TIMEOUT => {
                    return Err(self.error(error));
                }
                Err(error) => {
                    let version = reference.digest().or(reference.tag()).unwrap_or_default();
                    self.pause(&mut attempt, error, &format!("manifests/{version}"))
                        .await?;
                }
            }
        };
        if text.len() as u64 > MAX_DOCUMENT {
            return Err(Error::TooLarge {
                what: name.short(),
                limit: MAX_DOCUMENT,
            });
        }
        let actual = self.store.write(&text)?;
        match name.digest() {
            Some(expected) if expected != actual => Err(Error::WrongDigest { expected, actual }),
            _ => Ok((text.into(), actual)),
        }
    }

    /// Downloads a blob, unless the store has it.
    async fn blob(&self, blob: Descriptor) -> Result<(), Error> {
        let _guard = self.store.lock(&blob.digest).await;
        let told = |done| {
            (self.progress)(Progress {
                blob: blob.digest.clone(),
                done,
                total: blob.size,
            });
        };
        let file = self.store.blob(&blob.digest);
        if std::fs::metadata(&file).is_ok_and(|file| file.len() == blob.size) {
            told(blob.size);
            return Ok(());
        }
        let mut attempt = 1;
        loop {
            let (store, digest, size) = (self.store.clone(), blob.digest.clone(), blob.size);
            let writer = spawn_blocking(move || store.resume(&digest, size)).await;
            let writer = writer.unwrap_or_else(panicked)?;
            told(writer.size());
            match self.download(&blob, writer, &told).await? {
                Ok(()) => return Ok(()),
                Err(error) => {
                    self.pause(&mut attempt, error, &format!("blobs/{}", blob.digest))
                        .await?;
                }
            }
        }
    }

    /// Appends the rest of a blob, and finishes it. The inner error is the registry's.
    async fn download(
        &self,
        blob: &Descriptor,
        writer: BlobWriter,
        told: &(impl Fn(u64) + Sync),
    ) -> Result<Result<(), OciDistributionError>, Error> {
        let start = writer.size();
        let (parts, mut queue) = mpsc::channel::<Part>(QUEUE);
        let writing = spawn_blocking(move || {
            let mut writer = writer;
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
        let received = async {
            if start < blob.size {
                let digest = blob.digest.to_string();
                let reference = self.reference(self.name);
                let response = self
                    .client
                    .pull_blob_stream_partial(&reference, &*digest, start, None);
                let (mut data, mut done) = match response.await? {
                    BlobResponse::Partial(data) => (data, start),
                    BlobResponse::Full(data) => {
                        // The writer has ended only if it has failed, which is told below.
                        let _ = parts.send(Part::Restart).await;
                        (data, 0)
                    }
                };
                while let Some(part) = data.stream.try_next().await? {
                    done += part.len() as u64;
                    if parts.send(Part::Data(part.into())).await.is_err() {
                        return Ok(());
                    }
                    told(done);
                }
                if done < blob.size {
                    let early = std::io::ErrorKind::UnexpectedEof;
                    return Err(std::io::Error::from(early).into());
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

    /// Waits before the next attempt, if there is one.
    async fn pause(
        &self,
        attempt: &mut u32,
        error: OciDistributionError,
        resource: &str,
    ) -> Result<(), Error> {
        if *attempt >= ATTEMPTS || !is_transient(&error) {
            return Err(self.error(error));
        }
        debug!(image = self.name.short(), %error, "retrying the registry");
        let told = self.retry_after(&error, resource).await?;
        sleep(told.max(PAUSE * (1 << (*attempt - 1)))).await;
        *attempt += 1;
        Ok(())
    }
}

enum Part {
    /// The registry starts from the beginning.
    Restart,
    Data(Vec<u8>),
    End,
}

/// Whether there was no connection.
fn is_unreachable(error: &OciDistributionError) -> bool {
    matches!(error, OciDistributionError::RequestError(error) if error.is_connect())
}

/// Whether another attempt may succeed.
fn is_transient(error: &OciDistributionError) -> bool {
    if rate_limit::is_reached(error) {
        return true;
    }
    if let OciDistributionError::RequestError(error) = error {
        return !error.is_builder();
    }
    if let OciDistributionError::ServerError { code, .. } = error {
        return *code >= 500;
    }
    matches!(error, OciDistributionError::IoError(_))
}

pub(crate) fn panicked<T>(_: JoinError) -> Result<T, Error> {
    Err(Error::Layers("image operation panicked"))
}

#[cfg(test)]
mod tests;
