//! Pulling images from registries and their mirrors.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use http::Method;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::timeout;
use tracing::debug;

use crate::digest::Digest;
use crate::distribution::{Access, Credentials, DOCKER_HUB, Session, Settings, is_denied};
use crate::document::{Config, Descriptor, Document, MAX_DOCUMENT, Manifest, read};
use crate::error::Error;
use crate::name::{Name, registry_of};
use crate::outline::Outline;
use crate::platform::Platform;
use crate::store::{Image, Store};

mod source;

use source::Source;

/// Blobs that are transferred at the same time, as in Docker.
pub(crate) const PARALLEL: usize = 3;
/// Time for a mirror to name a digest before the next source is asked, too.
const MIRROR_TIMEOUT: Duration = Duration::from_secs(1);

/// State of the transfer of a blob.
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
#[derive(Clone, Debug)]
pub struct Registry {
    store: Store,
    settings: Arc<Settings>,
    platform: Option<Platform>,
}

impl Registry {
    /// Pulls images into `store`.
    #[must_use]
    pub fn new(store: Store, settings: Settings) -> Self {
        Self {
            store,
            settings: Arc::new(settings),
            platform: None,
        }
    }

    /// Pulls images for this platform only, which need not be that of the node.
    #[must_use]
    pub fn for_platform(self, platform: Option<Platform>) -> Self {
        Self { platform, ..self }
    }

    /// Pulls an image. Documents and blobs that the store has are not downloaded again.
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
        let sources = self.sources(name, credentials);
        let mut sources = sources.as_slice();
        let (digest, manifest) = loop {
            match self.manifest(&sources[0], name).await {
                Err(error) if sources.len() > 1 => skip(&sources[0], &error),
                found => break found?,
            }
            sources = &sources[1..];
        };
        if manifest.config.size > MAX_DOCUMENT {
            return Err(Error::TooLarge {
                what: manifest.config.digest.to_string(),
                limit: MAX_DOCUMENT,
            });
        }
        if let Some(wanted) = &self.platform {
            blob(sources, manifest.config.clone(), progress).await?;
            let id = &manifest.config.digest;
            let config: Config = read(id, &self.store.document(id)?.unwrap_or_default())?;
            if wanted.distance(&config.platform()).is_none() {
                return Err(Error::Platform {
                    wanted: wanted.to_string(),
                    available: config.platform().to_string(),
                });
            }
        }
        let blobs = [manifest.config].into_iter().chain(manifest.layers);
        let downloads = stream::iter(blobs).map(|it| blob(sources, it, progress));
        let downloads = downloads.buffer_unordered(PARALLEL);
        downloads.try_collect::<Vec<()>>().await?;
        let store = self.store.clone();
        let name = name
            .digest()
            .map_or_else(|| name.clone(), |_| name.at(&digest));
        let finished = spawn_blocking(move || {
            let image = store.image(&digest)?;
            let image = image.ok_or_else(|| Error::NotFound(name.short()))?;
            store.sync()?;
            store.add_name(&name, &digest, true)?;
            Ok(image)
        });
        finished.await.unwrap_or_else(panicked)
    }

    /// Downloads the manifest for the platform, and returns the digest that the name is to stand for.
    async fn manifest(
        &self,
        source: &Source<'_>,
        name: &Name,
    ) -> Result<(Digest, Manifest), Error> {
        let top = source.resolve(name).await?;
        let index = match read(&top, &source.document(&top).await?)? {
            Document::Manifest(manifest) => return Ok((top, manifest)),
            Document::Index(index) => index,
        };
        let platform = self.platform.clone().unwrap_or_else(Platform::own);
        let selected = &index.select_for(&platform)?.digest;
        let manifest = read(selected, &source.document(selected).await?)?;
        // In the store an index stands for the node's own platform.
        let is_own = index.select().is_ok_and(|it| it.digest == *selected);
        Ok((if is_own { top } else { selected.clone() }, manifest))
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
        let mut slow = None;
        for mirror in self.mirrors(name) {
            let mut asking = Box::pin(async move { mirror.resolve(name).await });
            match timeout(MIRROR_TIMEOUT, &mut asking).await {
                Ok(Ok(digest)) => return Ok(digest),
                Ok(Err(_)) => {}
                Err(_) => slow = slow.or(Some(asking)),
            }
        }
        let origin = self.origin(name, credentials);
        let mut asking = std::pin::pin!(origin.resolve(name));
        let Some(mut slow) = slow else {
            return asking.await;
        };
        // The mirror may be the only one that the node can reach.
        tokio::select! {
        answer = &mut asking => match answer { Ok(digest) => Ok(digest), Err(error) => slow.await.or(Err(error)) },
        answer = &mut slow => match answer { Ok(digest) => Ok(digest), Err(_) => asking.await },
        }
    }

    /// Media type and platforms of the image with this digest. Downloads what the store lacks to know them.
    ///
    /// # Errors
    /// As [`pull`](Self::pull).
    pub async fn outline(
        &self,
        (name, digest): (&Name, &Digest),
        credentials: Option<&Credentials>,
    ) -> Result<Option<Outline>, Error> {
        let mut outcome = Ok(None);
        for source in self.sources(name, credentials) {
            let downloading = async {
                source.document(digest).await?;
                let missing = self.store.outline(digest)?.and_then(|it| it.missing);
                if let Some(config) = missing.filter(|it| it.size <= MAX_DOCUMENT) {
                    source.blob(&config, &|_| {}).await?;
                }
                self.store.outline(digest)
            };
            outcome = downloading.await;
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }

    /// The names with all tags of an image's repository.
    ///
    /// # Errors
    /// When the registry refuses or does not answer.
    pub async fn tags(
        &self,
        name: &Name,
        credentials: Option<&Credentials>,
    ) -> Result<Vec<Name>, Error> {
        let listed = self.origin(name, credentials).tags().await;
        // A mirror may list only the tags that it has seen.
        if listed.is_err() {
            for mirror in self.mirrors(name) {
                if let Ok(names) = mirror.tags().await {
                    return Ok(names);
                }
            }
        }
        listed
    }

    /// Asks a registry, by host and port, whether it accepts a login.
    ///
    /// # Errors
    /// [`Error::Login`] if it does not; others when it does not answer.
    pub async fn check_login(&self, registry: &str, login: &Credentials) -> Result<(), Error> {
        let place = (registry_of(registry)?, "");
        let session = Session::new(&self.settings, place, Access::Login, Some(login));
        let answer = session.fetch((Method::GET, "/v2/"), &|it| it, MAX_DOCUMENT);
        match answer.await {
            Ok(_) => Ok(()),
            Err(error) if error.status().is_some_and(is_denied) => {
                Err(Error::Login(registry.to_owned()))
            }
            Err(source) => Err(Error::Registry {
                image: registry.to_owned(),
                source: Box::new(source),
            }),
        }
    }

    pub(crate) const fn store(&self) -> &Store {
        &self.store
    }

    pub(crate) fn session(
        &self,
        name: &Name,
        access: Access,
        credentials: Option<&Credentials>,
    ) -> Session {
        let place = (name.registry(), name.repository());
        Session::new(&self.settings, place, access, credentials)
    }

    /// The mirrors of an image, and then its own registry.
    fn sources<'a>(&'a self, name: &'a Name, credentials: Option<&Credentials>) -> Vec<Source<'a>> {
        let mut all = self.mirrors(name);
        all.push(self.origin(name, credentials));
        all
    }

    /// Mirrors get no login: it is for the image's own registry.
    fn mirrors<'a>(&'a self, name: &'a Name) -> Vec<Source<'a>> {
        let mirror = |host: &String| {
            let place = (host.as_str(), name.repository());
            Source {
                session: Session::new(&self.settings, place, Access::Mirror, None),
                name,
                store: &self.store,
            }
        };
        let hosts = self.settings.mirrors.iter();
        let hosts = hosts.filter(|_| name.registry() == DOCKER_HUB);
        hosts.map(mirror).collect()
    }

    fn origin<'a>(&'a self, name: &'a Name, credentials: Option<&Credentials>) -> Source<'a> {
        Source {
            session: self.session(name, Access::Pull, credentials),
            name,
            store: &self.store,
        }
    }
}

/// Downloads a blob from the first source that has it.
async fn blob(
    sources: &[Source<'_>],
    blob: Descriptor,
    progress: &(dyn Fn(Progress) + Send + Sync),
) -> Result<(), Error> {
    let mut outcome = Ok(());
    for source in sources {
        outcome = source.blob(&blob, progress).await;
        match &outcome {
            Ok(()) | Err(Error::File { .. }) => break,
            Err(error) => skip(source, error),
        }
    }
    outcome
}

fn skip(source: &Source<'_>, error: &Error) {
    let (image, registry) = (source.name.short(), &source.session.registry);
    debug!(image, registry, %error, "a registry does not have the image");
}

pub(crate) fn panicked<T>(_: JoinError) -> Result<T, Error> {
    Err(Error::Layers("image operation panicked"))
}

#[cfg(test)]
mod tests;
