//! Builds of images, by buildah.
//!
//! `RUN` has a place on the default network of containers, unless the request names another network (`network`).
//! buildah reaches no registry. netd finds or pulls the images that a Dockerfile names, copies them into buildah's storage, and
//! translates the instructions (`dockerfile`). The result is loaded into the node's store.
//!
//! | in the state directory | content |
//! |---|---|
//! | `build/` | locked by all builds together, or by one prune |
//! | `build/cache/` | buildah's storage: base images, and the layers of earlier builds |
//! | `build/running/ID/` | the context and the temporary files of one build |

mod base;
mod buildah;
mod context;
mod dockerfile;
mod links;
mod mount_points;
mod network;
mod settings;
mod work;
mod wrapper;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use api::{Archive, BuildEvent, BuildSpec, Feeder};
use dataplane::Namespace;
use http_body_util::BodyExt as _;
use images::{Credentials, Image, Name, Platform};
use runtime::NoRuntime;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tracing::warn;

use crate::containers::{BuildNetwork, Containers, StartError};
use crate::images::Images;
use buildah::Buildah;
use context::Context;
use dockerfile::{Base, Dockerfile, Translation, Translator};
use network::Network;
use work::Work;

pub use buildah::{Version, installed};
pub use dockerfile::BadDockerfile;
pub use wrapper::run_as_runtime;

const DIRECTORY: &str = "build";
/// Files of one build, in its directory.
const CONTEXT: &str = "context";
const DOCKERFILE: &str = "Dockerfile";
const ARCHIVE: &str = "archive.tar";
const BASE: &str = "base";
const RESULT: &str = "id";
/// The cache may take this part of its file system, and at least [`MIN_CACHE_BYTES`].
const CACHE_DIVISOR: u64 = 10;
const MIN_CACHE_BYTES: u64 = 2 << 30;

/// The reason why a build has no result. The node's images keep their names.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    /// The program is not installed.
    #[error("this node has no buildah, which builds images: apt install buildah")]
    NoBuildah,
    /// It has this version.
    #[error("this node has buildah {0}, and builds need {oldest} or later", oldest = Version::OLDEST)]
    OldBuildah(String),
    /// An instruction is malformed, or cannot be built here.
    #[error(transparent)]
    Dockerfile(#[from] BadDockerfile),
    /// `RUN` needs one.
    #[error(transparent)]
    NoRuntime(#[from] NoRuntime),
    /// The node cannot give it a place on the default network.
    #[error("connect the build to the default network: {0}; see `netctl doctor`")]
    Network(StartError),
    /// The context is no archive, or is incomplete.
    #[error("read the build context")]
    Context(#[source] io::Error),
    /// The context lacks it. The words are Docker's.
    #[error("Cannot locate specified Dockerfile: {0}")]
    NoDockerfile(String, #[source] io::Error),
    /// A value of the request or of the Dockerfile is malformed.
    #[error("invalid {what}: `{value}`")]
    Invalid {
        /// The kind of value.
        what: &'static str,
        /// The value.
        value: String,
    },
    /// The store has images for one platform.
    #[error(
        "netd builds for the node's platform only, which is {}, not {wanted}",
        Platform::own()
    )]
    Platform {
        /// The other platform.
        wanted: String,
    },
    /// A base image cannot be had, or the result cannot be stored.
    #[error(transparent)]
    Image(#[from] images::Error),
    /// buildah has failed with this message.
    #[error("{0}")]
    Buildah(String),
    /// The image would lose the files behind this link.
    #[error("COPY cannot put a directory at {}, which is a link: copy its files to the link's target", .0.display())]
    ReplacedLink(PathBuf),
    /// The client has gone.
    #[error("the build was cancelled")]
    Cancelled,
    /// A build uses the cache.
    #[error("a build is running")]
    Busy,
    /// The host refuses a file or a process.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Starts builds on this node.
#[derive(Debug)]
pub struct Builder {
    directory: PathBuf,
    images: Images,
    containers: Containers,
}

/// A build whose context has arrived.
#[derive(Debug)]
pub struct Build {
    spec: BuildSpec,
    tags: Vec<Name>,
    dockerfile: Dockerfile,
    context: Context,
    /// Options of `buildah build`.
    options: Vec<String>,
    network: Network,
    /// The directory of its cache.
    cache: PathBuf,
    buildah: Buildah,
    images: Images,
    containers: Containers,
    work: Work,
}

impl Builder {
    /// A builder with its files below `state`, an absolute path.
    #[must_use]
    pub fn new(state: &Path, images: Images, containers: Containers) -> Self {
        Self {
            directory: state.join(DIRECTORY),
            images,
            containers,
        }
    }

    /// Receives the whole context, since clients read no answer before they have sent it, and checks the request.
    ///
    /// # Errors
    /// When the request cannot be built on this node.
    pub async fn receive(self, spec: BuildSpec, mut context: Archive) -> Result<Build, BuildError> {
        let runtime = Handle::current();
        blocking(move || {
            let work = Work::create(&self.directory)?;
            let mut file = File::create(work.path.join(ARCHIVE))?;
            while let Some(frame) = runtime.block_on(context.frame()) {
                let part = frame.map_err(BuildError::Context)?.into_data();
                file.write_all(&part.unwrap_or_default())?;
            }
            let cache = work.cache(spec.skips_cache)?;
            let buildah = Buildah::find(&cache, &work.path)?;
            let wrapper = wrapper::wrap(&work.path, &self.containers.runtime()?.program, &spec)?;
            let (options, network) = (buildah::options(&spec, &wrapper)?, Network::of(&spec)?);
            let tags = spec
                .tags
                .iter()
                .map(|it| tag(it))
                .collect::<Result<_, _>>()?;
            spec.platform.as_deref().map_or(Ok(()), check_platform)?;
            work.extract().map_err(BuildError::Context)?;
            let context = Context::open(&work.path)?;
            let text = context.take_dockerfile(spec.dockerfile.as_deref())?;
            Ok(Build {
                dockerfile: Dockerfile::parse(&text, &spec)?,
                context,
                spec,
                tags,
                options,
                network,
                cache,
                buildah,
                images: self.images,
                containers: self.containers,
                work,
            })
        })
        .await
    }

    /// Removes the files and containers of builds that have ended with an earlier netd. Blocks.
    pub fn remove_interrupted(self) {
        if let Err(error) = work::remove_interrupted(&self.directory) {
            warn!(%error, "the files of an interrupted build stay");
        }
    }

    /// Removes the cache, and returns its size in bytes.
    ///
    /// # Errors
    /// When a build is running.
    pub async fn prune(self) -> Result<u64, BuildError> {
        blocking(move || work::prune(&self.directory)).await
    }
}

impl Build {
    /// Builds the image, and returns it with its names. Stops when the receiver of `output` has gone.
    ///
    /// # Errors
    /// When a step fails.
    pub async fn run(
        self,
        output: &Feeder<BuildEvent>,
    ) -> Result<(Image, Vec<String>), BuildError> {
        let names = self.tags.iter().map(Name::short).collect();
        let build = Arc::new(self);
        let built = build.build(output).await;
        let limited = blocking(move || {
            let disk = rustix::fs::fstatvfs(&build.work.lock).map_err(io::Error::from)?;
            Ok(build.work.limit_cache(
                (disk.f_blocks * disk.f_frsize / CACHE_DIVISOR).max(MIN_CACHE_BYTES),
            )?)
        });
        match limited.await {
            Ok(true) => {
                output.offer(BuildEvent::Output(
                    "The build cache was over its limit, and is emptied\n".to_owned(),
                ));
            }
            Ok(false) => {}
            Err(error) => warn!(%error, "cannot limit the build cache"),
        }
        Ok((built?, names))
    }

    async fn build(self: &Arc<Self>, output: &Feeder<BuildEvent>) -> Result<Image, BuildError> {
        let (mut ids, mut bases) = (Vec::new(), BTreeMap::new());
        for name in self.dockerfile.images() {
            let image = tokio::select! {
                image = self.base(name, output) => image?,
                () = output.closed() => return Err(BuildError::Cancelled),
            };
            let (config, layers, id) = (
                image.config.clone(),
                image.layers.len(),
                self.copy(image).await?,
            );
            ids.push((name, id.clone()));
            bases.insert(name.to_owned(), Base { id, config, layers });
        }
        let build = self.clone();
        let translation = blocking(move || build.translate(&bases)).await?;
        if !translation.unused.is_empty() {
            let names = Vec::from_iter(translation.unused.iter().map(String::as_str)).join(" ");
            // Docker's words.
            let warning = format!("[Warning] One or more build-args [{names}] were not consumed\n");
            output.offer(BuildEvent::Output(warning));
        }
        self.run_steps(&translation, &ids, output).await?;

        if self.spec.skips_cache {
            self.work.make_current(&self.cache)?;
        }
        let id = fs::read_to_string(self.work.path.join(RESULT))?;
        let archive = self.work.path.join(ARCHIVE);
        self.buildah.export(id.trim(), self.tags.first()).await?;
        let (store, tags) = (self.images.store()?, self.tags.clone());
        blocking(move || {
            if let Some(link) = links::replaced(&archive, translation.base_layers)? {
                return Err(BuildError::ReplacedLink(link));
            }
            translation.settings.amend(&archive)?;
            let loaded = store.load(File::open(archive)?)?.pop();
            let (_, image) = loaded.ok_or(images::Error::NotFound(id))?;
            for tag in tags.iter().skip(1) {
                store.tag(tag, &image.digest)?;
            }
            Ok(image)
        })
        .await
    }

    /// Runs buildah. The build has its place on the default network only meanwhile.
    async fn run_steps(
        &self,
        translation: &Translation,
        ids: &[(&str, String)],
        output: &Feeder<BuildEvent>,
    ) -> Result<(), BuildError> {
        let place = if self.network == Network::Default && translation.has_run {
            let created = BuildNetwork::create(&self.containers).await;
            Some(created.map_err(BuildError::Network)?)
        } else {
            None
        };
        let namespace = place.as_ref().map(BuildNetwork::namespace);
        let mut options = self.options.clone();
        options.extend(
            self.network
                .options(namespace.as_ref().map(Namespace::path)),
        );
        options.extend(network::hosts(&self.spec, self.containers.node_address()));
        let built = self
            .buildah
            .build(&options, &translation.arguments, ids, output)
            .await;
        if let Some(place) = place {
            place.remove().await;
        }
        built
    }

    /// Writes buildah's Dockerfile.
    fn translate(&self, bases: &BTreeMap<String, Base>) -> Result<Translation, BuildError> {
        let translator = Translator {
            file: &self.dockerfile,
            spec: &self.spec,
            network: self.network,
            bases,
            context: &self.context,
            version: self.buildah.version,
        };
        let translation = translator.translate()?;
        fs::write(self.work.path.join(DOCKERFILE), &translation.text)?;
        Ok(translation)
    }

    /// Finds an image on the node or in the cluster, or pulls it.
    async fn base(&self, text: &str, output: &Feeder<BuildEvent>) -> Result<Image, BuildError> {
        let (store, wanted) = (self.images.store()?, text.to_owned());
        let own = blocking(move || Ok(store.find(&wanted)?)).await.ok();
        // An ID has nothing to pull.
        if let Some(image) = own.filter(|it| !self.spec.pulls || it.has_id(text)) {
            return Ok(image);
        }
        let name: Name = text.parse().map_err(images::Error::from)?;
        let login = self.spec.logins.get(name.registry()).map(|it| Credentials {
            user: it.user.clone(),
            password: it.password.clone(),
        });
        output.offer(BuildEvent::Output(format!("Pulling {}\n", name.short())));
        if !self.spec.pulls
            && let Some(image) = self.images.find(&name, login.as_ref()).await?
        {
            return Ok(image);
        }
        Ok(self.images.pull(&name, login.as_ref(), &|_| {}).await?)
    }

    /// Copies an image into buildah's storage unless it is there, and returns its ID there.
    async fn copy(&self, image: Image) -> Result<String, BuildError> {
        let (store, directory) = (self.images.store()?, self.work.path.join(BASE));
        let id = blocking(move || Ok(base::describe(&store, &image, &directory)?)).await?;
        if !self.buildah.has(id.hex()).await {
            self.buildah.import().await?;
        }
        Ok(id.hex().to_owned())
    }
}

fn tag(text: &str) -> Result<Name, BuildError> {
    let name: Name = text.parse().map_err(images::Error::from)?;
    match name.digest() {
        None => Ok(name),
        Some(_) => Err(invalid("tag", text)),
    }
}

fn check_platform(wanted: &str) -> Result<(), BuildError> {
    let own = Platform::own();
    let parsed = wanted.parse::<Platform>();
    let parsed = parsed.map_err(|_| invalid("platform", wanted))?;
    // Base images are the node's, and so have its lowest variant.
    let lowest = own.variant.as_deref().unwrap_or("v1");
    if (parsed.os, parsed.architecture) == (own.os, own.architecture)
        && parsed.variant.is_none_or(|it| it == lowest)
    {
        return Ok(());
    }
    let wanted = wanted.to_owned();
    Err(BuildError::Platform { wanted })
}

fn invalid(what: &'static str, value: &str) -> BuildError {
    let value = value.to_owned();
    BuildError::Invalid { what, value }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, BuildError> + Send + 'static,
) -> Result<T, BuildError> {
    spawn_blocking(work).await.map_err(io::Error::other)?
}
