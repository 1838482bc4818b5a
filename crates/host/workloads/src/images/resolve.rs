//! The digest that a tag stands for.
//!
//! An image that was loaded on this node or a manager comes first, then the registry. If the registry fails, an image that was loaded
//! on a worker counts: a worker must not choose what others run while the registry knows the name. A copy from a registry may be old,
//! so it never answers a lookup. It serves only tasks and builds, with a warning.

use std::time::Duration;

use images::{Credentials, Digest, Error, Name, Outline, RegistryError};
use model::chain;
use tokio::time::timeout;
use tracing::warn;

use super::{Images, blocking};

/// Timeout for a registry while a client waits.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(4);
/// The same while a task waits, which could start with an older image.
const TASK_TIMEOUT: Duration = Duration::from_secs(10);

impl Images {
    /// The digest that a name stands for, and a warning if the image of a worker stands in for the registry's.
    ///
    /// # Errors
    /// When the registry fails, and no node has loaded an image under this name.
    pub async fn look_up(
        &self,
        name: &Name,
        credentials: Option<&Credentials>,
    ) -> Result<(Digest, Option<String>), Error> {
        let error = match self.current(name, credentials, CLIENT_TIMEOUT).await {
            Ok(digest) => return Ok((digest, None)),
            Err(error) => error,
        };
        let Some(digest) = self.others.loaded(name).await else {
            return Err(error);
        };
        let (image, error) = (name.short(), chain(&error));
        warn!(image, error, "an image that was loaded on a worker is used");
        let warning = format!(
            "image {image} could not be resolved in its registry: {error}. The image that was loaded on a worker is used."
        );
        Ok((digest, Some(warning)))
    }

    /// The name of an image with the digest that all tasks of a service get, and a warning if the tag could not be resolved. The
    /// name has no digest if no node has the image either.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub async fn pin(
        &self,
        name: &Name,
        credentials: Option<&Credentials>,
    ) -> Result<(String, Option<String>), Error> {
        let (digest, warning) = self.current_or_known(name, credentials).await?;
        let pinned = digest.map_or_else(|| name.short(), |it| name.at(&it).short());
        Ok((pinned, warning))
    }

    /// The name with its digest, if that needs neither the disk nor the network. This never blocks.
    pub fn try_pin(&self, name: &Name) -> Option<Name> {
        let loaded = || self.store.try_lock().ok()?.as_ref()?.loaded(name);
        Some(name.at(&name.digest().or_else(loaded)?))
    }

    /// A warning if tasks that resolve this tag would get a copy that may be old.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub async fn check(
        &self,
        name: &Name,
        credentials: Option<&Credentials>,
    ) -> Result<Option<String>, Error> {
        if self.known(name).await?.is_none() {
            return Ok(None);
        }
        Ok(self.current_or_known(name, credentials).await?.1)
    }

    /// The digest of an image, with its media type and platforms as far as this node or the registry knows them.
    ///
    /// # Errors
    /// When the tag cannot be resolved.
    pub async fn outline(
        &self,
        name: &Name,
        credentials: Option<&Credentials>,
    ) -> Result<(Digest, Option<Outline>), Error> {
        let (digest, _) = self.look_up(name, credentials).await?;
        let (store, registry) = (self.store()?, self.registry()?);
        let asking = registry.outline((name, &digest), credentials);
        if let Ok(Ok(outline)) = timeout(CLIENT_TIMEOUT, asking).await {
            return Ok((digest, outline));
        }
        // Without an answer the image is for all platforms.
        blocking(move || Ok((digest.clone(), store.outline(&digest)?))).await
    }

    /// The digest of a tag that this node has pulled or copied, if the tag has moved since.
    pub(super) async fn newer(
        &self,
        name: &Name,
        credentials: Option<&Credentials>,
    ) -> Result<Option<Digest>, Error> {
        if self.try_pin(name).is_some() {
            return Ok(None);
        }
        let Some(own) = self.own(name).await? else {
            return Ok(None);
        };
        let current = self.current(name, credentials, TASK_TIMEOUT).await;
        let current = current.inspect_err(|error| {
            let (image, error) = (name.short(), chain(error));
            warn!(image, error, "a task gets this node's copy of an image");
        });
        Ok(current.ok().filter(|it| *it != own))
    }

    /// The current digest; otherwise that of a copy, if there is one, and a warning.
    pub(super) async fn current_or_known(
        &self,
        name: &Name,
        credentials: Option<&Credentials>,
    ) -> Result<(Option<Digest>, Option<String>), Error> {
        let error = match self.current(name, credentials, CLIENT_TIMEOUT).await {
            Ok(digest) => return Ok((Some(digest), None)),
            Err(error) => chain(&error),
        };
        let (image, known) = (name.short(), self.known(name).await?);
        let result = if known.is_some() {
            warn!(image, error, "a node's copy of an image is used");
            "The copy that a node has is used, and may be out of date"
        } else {
            "Each node asks the registry by itself"
        };
        let warning =
            format!("image {image} could not be resolved in its registry: {error}. {result}.");
        Ok((known, Some(warning)))
    }

    async fn current(
        &self,
        name: &Name,
        credentials: Option<&Credentials>,
        limit: Duration,
    ) -> Result<Digest, Error> {
        let store = self.store()?;
        if let Some(digest) = name.digest().or_else(|| store.loaded(name)) {
            return Ok(digest);
        }
        if let Some(loaded) = self.others.resolve(name, false).await {
            return Ok(loaded);
        }
        let registry = self.registry()?;
        let answer = timeout(limit, Box::pin(registry.resolve(name, credentials))).await;
        answer.map_err(|_| Error::Registry {
            image: name.short(),
            source: Box::new(RegistryError::Silent(name.registry().to_owned())),
        })?
    }

    /// The digest of a copy on any node.
    async fn known(&self, name: &Name) -> Result<Option<Digest>, Error> {
        match self.own(name).await? {
            Some(digest) => Ok(Some(digest)),
            None => Ok(self.others.resolve(name, true).await),
        }
    }

    async fn own(&self, name: &Name) -> Result<Option<Digest>, Error> {
        let (store, name) = (self.store()?, name.clone());
        blocking(move || store.resolve(&name)).await
    }
}
