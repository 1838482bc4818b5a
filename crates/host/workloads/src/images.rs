//! The images of this node, for its API and its tasks.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use images::{Credentials, Digest, Error, Image, Name, Progress, Registry, Settings, Store};
use model::spec::{Container, RegistryLogin};
use runtime::{Executor, Root};
use tokio::task::spawn_blocking;
use tracing::info;

use crate::host::{CONTAINERS, RECORD, TASKS, shim};
use model::chain;

mod peers;
mod resolve;

pub use peers::{ImagePeers, Lease, PeerReply};

/// Where images are, in the state directory.
const DIRECTORY: &str = "images";

/// The images of this node. The store is opened when it is first needed.
#[derive(Clone, Debug)]
pub struct Images {
    state: PathBuf,
    store: Arc<Mutex<Option<Store>>>,
    /// Knows which images tasks use.
    executor: Executor,
    /// They may have what this node lacks.
    others: Arc<dyn ImagePeers>,
    /// Images of tasks that are about to start.
    reserved: Arc<Mutex<Vec<Digest>>>,
    /// How registries are reached.
    registries: Settings,
    /// The manager on this node, while there is one.
    manager: Arc<OnceLock<ManagerState>>,
}

struct ManagerState(Box<dyn Fn() -> Option<control::State> + Send + Sync>);

impl fmt::Debug for ManagerState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ManagerState")
    }
}

/// Keeps an image until its task has started.
#[derive(Debug)]
pub struct Reservation {
    image: Digest,
    reserved: Arc<Mutex<Vec<Digest>>>,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut reserved = self.reserved.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(position) = reserved.iter().position(|it| *it == self.image) {
            reserved.swap_remove(position);
        }
    }
}

impl Images {
    pub fn new(state: &Path) -> Self {
        Self {
            state: state.to_owned(),
            store: Arc::default(),
            executor: Executor::new(shim(), state.join(TASKS)),
            others: Arc::new(peers::Alone),
            reserved: Arc::default(),
            registries: Settings::default(),
            manager: Arc::default(),
        }
    }

    /// Reaches registries like this.
    pub fn with_registries(self, registries: Settings) -> Self {
        Self { registries, ..self }
    }

    /// Keeps the images of this manager's services when the disk is short of space. Only the first call counts.
    pub fn keep_for(&self, state: impl Fn() -> Option<control::State> + Send + Sync + 'static) {
        self.manager.get_or_init(|| ManagerState(Box::new(state)));
    }

    /// Gets images from these nodes before it asks a registry.
    #[must_use]
    pub fn with_peers(self, others: Arc<dyn ImagePeers>) -> Self {
        Self { others, ..self }
    }

    /// The files of all images.
    ///
    /// # Errors
    /// When the directory cannot be used.
    pub fn store(&self) -> Result<Store, Error> {
        let mut store = self.store.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(store) = &*store {
            return Ok(store.clone());
        }
        let opened = Store::open(&self.state.join(DIRECTORY))?;
        *store = Some(opened.clone());
        Ok(opened)
    }

    /// The client for registries.
    ///
    /// # Errors
    /// As [`store`](Self::store).
    pub fn registry(&self) -> Result<Registry, Error> {
        Ok(Registry::new(self.store()?, self.registries.clone()))
    }

    /// Pulls an image from its registry.
    ///
    /// # Errors
    /// When the registry refuses or does not answer.
    pub async fn pull(
        &self,
        name: &Name,
        credentials: Option<&Credentials>,
        progress: &(dyn Fn(Progress) + Send + Sync),
    ) -> Result<Image, Error> {
        self.registry()?.pull(name, credentials, progress).await
    }

    /// Uploads an image.
    ///
    /// # Errors
    /// When the node does not have it, or the registry refuses.
    pub async fn push(
        &self,
        name: &Name,
        credentials: Option<&Credentials>,
        progress: &(dyn Fn(Progress) + Send + Sync),
    ) -> Result<Image, Error> {
        let store = self.store()?;
        let digest = self.registry()?.push(name, credentials, progress).await?;
        let found = blocking(move || store.image(&digest)).await?;
        found.ok_or_else(|| Error::NotFound(name.short()))
    }

    /// Makes an image ready for a container: copies it from another node or its registry if this node does not have it, and
    /// extracts its layers.
    ///
    /// # Errors
    /// When no node and no registry has the image, or it cannot be extracted.
    pub async fn prepare(&self, container: &Container) -> Result<(Root, Reservation), Error> {
        let name: Name = container.image.parse()?;
        let credentials = container.login.as_ref().map(credentials);
        let (image, reservation) = loop {
            let image = self.fetch(&name, credentials.as_ref()).await?;
            let reservation = self.reserve(&image.digest);
            // It may have been removed before it was reserved.
            let (store, digest) = (self.store()?, image.digest.clone());
            if blocking(move || store.image(&digest)).await?.is_some() {
                break (image, reservation);
            }
        };
        Ok((self.extract(image).await?, reservation))
    }

    /// Finds an image in the cluster, or pulls it unless another node is doing that.
    async fn fetch(&self, name: &Name, credentials: Option<&Credentials>) -> Result<Image, Error> {
        /// Pulls of other nodes to wait for: they may fail, or be for another platform.
        const MAX_WAITS: u32 = 3;
        let (mut lease, mut waits) = (None, 0);
        let newer = self.newer(name, credentials).await?;
        loop {
            // Also with the lease: that of another node may have ended just before.
            let found = match &newer {
                Some(digest) => self.copy(name, digest).await?,
                None => self.find(name, credentials).await?,
            };
            if let Some(image) = found {
                return Ok(image);
            }
            if lease.is_some() || waits == MAX_WAITS {
                info!(image = name.short(), "pulling an image");
                return self.pull(name, credentials, &|_| {}).await;
            }
            lease = self.others.lease(name).await;
            waits += 1;
        }
    }

    /// Removes unused images of services if the disk is short of space.
    async fn make_room(&self) {
        let images = self.clone();
        let making_room = blocking(move || images.store()?.make_room(|| images.needed()));
        match making_room.await {
            Ok(removed) => {
                for name in removed {
                    info!(
                        image = name.short(),
                        "an unused image is removed: the disk is nearly full"
                    );
                }
            }
            Err(error) => info!(error = chain(&error), "unused images stay"),
        }
    }

    /// Makes the image of a container ready, which is kept as long as the container.
    ///
    /// # Errors
    /// When it has gone all the same, or cannot be extracted.
    pub async fn root(&self, digest: &str) -> Result<Root, Error> {
        let gone = || Error::NotFound(digest.to_owned());
        let wanted: Digest = digest.parse().map_err(|_| gone())?;
        let store = self.store()?;
        let image = blocking(move || store.image(&wanted)).await?;
        self.extract(image.ok_or_else(gone)?).await
    }

    /// Extracts the layers of an image that have not been before.
    ///
    /// # Errors
    /// When they cannot be.
    pub async fn extract(&self, image: Image) -> Result<Root, Error> {
        let store = self.store()?;
        let root = blocking(move || {
            Ok(Root {
                names: store.unpack(&image)?,
                layers: store.layers(),
                image: image.digest,
                defaults: image.defaults,
            })
        });
        root.await
    }

    fn reserve(&self, image: &Digest) -> Reservation {
        let mut reserved = self.reserved.lock().unwrap_or_else(PoisonError::into_inner);
        reserved.push(image.clone());
        Reservation {
            image: image.clone(),
            reserved: self.reserved.clone(),
        }
    }

    /// Finds an image on this node, or copies it from another one.
    pub async fn find(
        &self,
        name: &Name,
        credentials: Option<&Credentials>,
    ) -> Result<Option<Image>, Error> {
        let (store, wanted) = (self.store()?, name.clone());
        let own = blocking(move || match store.resolve(&wanted)? {
            Some(digest) => store.image(&digest),
            None => Ok(None),
        });
        if let Some(image) = own.await? {
            return Ok(Some(image));
        }
        match self.current_or_known(name, credentials).await? {
            (Some(digest), _) => self.copy(name, &digest).await,
            (None, _) => {
                self.make_room().await;
                Ok(None)
            }
        }
    }

    async fn copy(&self, name: &Name, digest: &Digest) -> Result<Option<Image>, Error> {
        self.make_room().await;
        self.store()?.copy(name, digest, self).await
    }

    /// Copies an image from other nodes to keep it; `None` if they do not have all of it.
    ///
    /// # Errors
    /// When the store cannot be written.
    pub async fn copy_to_keep(&self, name: &Name, digest: &Digest) -> Result<Option<Image>, Error> {
        let image = self.copy(&name.at(digest), digest).await?;
        if image.is_some() && name.digest().is_none() {
            let (store, name, digest) = (self.store()?, name.clone(), digest.clone());
            blocking(move || store.tag_copy(&name, &digest)).await?;
        }
        Ok(image)
    }

    /// On a manager, the images that are [named in](named_in) its state; on a worker, none.
    pub fn named_by_managers(&self) -> Vec<Name> {
        let state = self.manager.get().and_then(|manager| manager.0());
        named_in(&state.unwrap_or_default()).collect()
    }

    /// The digests of images that must stay: those that are [`used`](Self::used), those that this node keeps for the cluster,
    /// and on a manager all that a service or a rollback may need. This blocks.
    ///
    /// # Errors
    /// When the tasks or the kept images cannot be listed.
    pub fn needed(&self) -> Result<BTreeSet<Digest>, Error> {
        let mut needed = self.used()?;
        needed.extend(self.store()?.kept()?.into_iter().map(|(_, digest)| digest));
        needed.extend(self.named_by_managers().iter().filter_map(Name::digest));
        Ok(needed)
    }

    /// All images, once for each name. One whose name was removed or has moved on is there without, while a task uses it, or
    /// it is among those `of_containers`. This blocks.
    ///
    /// # Errors
    /// When the store or the tasks cannot be read.
    pub fn list(
        &self,
        of_containers: BTreeSet<Digest>,
    ) -> Result<Vec<(Option<Name>, Image)>, Error> {
        let store = self.store()?;
        let mut unnamed = of_containers;
        unnamed.extend(self.executor.used_images().map_err(|_| Error::Tasks)?);
        let mut all = Vec::new();
        for (name, image) in store.list()? {
            unnamed.remove(&image.digest);
            all.push((Some(name), image));
        }
        let unnamed = unnamed.iter().filter_map(|it| store.image(it).ok()?);
        all.extend(unnamed.map(|image| (None, image)));
        Ok(all)
    }

    /// The digests of images that tasks use.
    ///
    /// # Errors
    /// When the tasks cannot be listed.
    pub fn used(&self) -> Result<BTreeSet<Digest>, Error> {
        // A task that starts meanwhile is in one of both.
        let reserved = self
            .reserved
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        let mut used = self.executor.used_images().map_err(|_| Error::Tasks)?;
        used.extend(of_containers(&self.state).map_err(|_| Error::Tasks)?);
        used.extend(reserved);
        Ok(used)
    }

    /// Removes files that no image needs, and returns their size.
    ///
    /// # Errors
    /// When something cannot be removed.
    pub async fn collect(&self) -> Result<u64, Error> {
        let (store, images) = (self.store()?, self.clone());
        blocking(move || store.collect(|| images.needed())).await
    }
}

/// The images of all services, of their previous specifications, and of saved releases. A name may be there several times.
pub fn named_in(state: &control::State) -> impl Iterator<Item = Name> {
    let services = state.all::<control::Service>();
    services
        .flat_map(|service| {
            service
                .previous
                .as_deref()
                .into_iter()
                .chain([&service.spec])
        })
        .chain(state.saved_specs())
        .filter_map(|spec| spec.task.process.container.as_ref()?.image.parse().ok())
}

/// The images in the records of standalone containers.
fn of_containers(state: &Path) -> std::io::Result<Vec<Digest>> {
    let entries = match std::fs::read_dir(state.join(CONTAINERS)) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?.collect::<Result<Vec<_>, _>>()?,
    };
    let image = |entry: &std::fs::DirEntry| {
        let text = std::fs::read(entry.path().join(RECORD)).ok()?;
        let record: serde_json::Value = serde_json::from_slice(&text).ok()?;
        record["Image"].as_str()?.parse().ok()
    };
    Ok(entries.iter().filter_map(image).collect())
}

/// A login as registries take it.
pub fn credentials(login: &RegistryLogin) -> Credentials {
    Credentials {
        user: login.user.clone(),
        password: login.password.clone(),
    }
}

/// Does what waits for the disk.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let done = spawn_blocking(work).await;
    done.unwrap_or(Err(Error::Layers("image operation panicked")))
}
