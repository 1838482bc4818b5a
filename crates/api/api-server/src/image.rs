//! Images of this node.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};

use api::body::Channel;
use api::cluster::Reference;
use api::{
    Archive, BlobProgress, ErrorBody, Feed, Image, ImageOutline, ImagePull, ImageStep, ImageTag,
    Pruned, PullEvent, RegistryCheck,
};
use http_body_util::BodyExt as _;
use hyper::body::Bytes;
use images::{Commit, Credentials, Digest, Name, Platform, ProcessDefaults};
use tokio::runtime::Handle as Runtime;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use super::refusal::Refusal;
use crate::Handle;
use model::chain;
use workloads::containers::Scope;
use workloads::images::blocking;

/// Parts of a stream that may wait.
const QUEUE: usize = 16;
/// Events that may wait for a client.
const EVENTS: usize = 1024;

pub(crate) async fn list(agent: &Handle) -> Result<Vec<Image>, Refusal> {
    let node = agent.clone();
    let all = blocking(move || all(&node)).await?;
    let shared = shared_blobs(&all);
    let mut images: BTreeMap<String, Image> = BTreeMap::new();
    for (name, found) in all {
        let entry = images.entry(found.digest.to_string());
        let entry = entry.or_insert_with(|| Image {
            layers: Vec::new(),
            config: None,
            history: Vec::new(),
            shared_layers: found
                .layers
                .iter()
                .filter(|it| shared.contains(&it.blob))
                .map(|it| (it.blob.to_string(), it.size))
                .collect(),
            ..image(found, Vec::new())
        });
        entry.names.extend(name.map(|it| it.short()));
    }
    let mut images: Vec<_> = images.into_values().collect();
    images.sort_by(|one, other| one.names.cmp(&other.names));
    Ok(images)
}

/// Blobs of layers that belong to more than one image.
fn shared_blobs(all: &[(Option<Name>, images::Image)]) -> BTreeSet<Digest> {
    let (mut owners, mut shared) = (BTreeMap::new(), BTreeSet::new());
    for (_, image) in all {
        for layer in &image.layers {
            if *owners.entry(&layer.blob).or_insert(&image.digest) != &image.digest {
                shared.insert(layer.blob.clone());
            }
        }
    }
    shared
}

/// All images, with those of containers that have lost their names. This blocks.
fn all(agent: &Handle) -> Result<Vec<(Option<Name>, images::Image)>, images::Error> {
    let containers = agent.containers.list().into_iter();
    let used = containers.filter_map(|it| it.record().image.parse().ok());
    agent.images.list(used.collect())
}

/// One of [`all`], by name or ID. This blocks.
fn one(agent: &Handle, text: &str) -> Result<images::Image, images::Error> {
    match agent.images.store()?.find(text) {
        Err(error @ images::Error::NotFound(_)) => {
            let mut images = all(agent)?.into_iter().map(|(_, image)| image);
            images.find(|it| it.has_id(text)).ok_or(error)
        }
        found => found,
    }
}

pub(crate) async fn find(agent: &Handle, name: &str) -> Result<Image, Refusal> {
    let (store, agent) = (agent.images.store()?, agent.clone());
    let name = name.to_owned();
    let found = blocking(move || {
        let found = one(&agent, &name)?;
        let names = store.list()?.into_iter();
        let names = names.filter(|(_, image)| image.digest == found.digest);
        let names = names.map(|(name, _)| name.short()).collect();
        Ok(image(found, names))
    });
    Ok(found.await?)
}

pub(crate) async fn pull(agent: &Handle, wanted: &ImagePull) -> Result<Feed<PullEvent>, Refusal> {
    transfer(agent.clone(), wanted.clone(), Direction::Pull)
}

pub(crate) async fn push(agent: &Handle, wanted: &ImagePull) -> Result<Feed<PullEvent>, Refusal> {
    transfer(agent.clone(), wanted.clone(), Direction::Push)
}

pub(crate) async fn check_login(
    agent: &Handle,
    check: &RegistryCheck,
) -> Result<Reference, Refusal> {
    let RegistryCheck { registry, login } = check.clone();
    let login = Credentials {
        user: login.user,
        password: login.password,
    };
    let asked = agent.images.registry()?;
    asked.check_login(&registry, &login).await?;
    Ok(Reference { id: registry })
}

pub(crate) async fn digest(agent: &Handle, wanted: &ImagePull) -> Result<ImageOutline, Refusal> {
    let login = credentials(wanted);
    let name: Name = wanted.name.parse().map_err(images::Error::from)?;
    let (digest, outline) = Box::pin(agent.images.outline(&name, login.as_ref())).await?;
    let outline = outline.map(|it| ImageOutline {
        id: String::new(),
        media_type: it.media_type,
        size: it.size,
        platforms: it.platforms.iter().map(ToString::to_string).collect(),
    });
    Ok(ImageOutline {
        id: digest.to_string(),
        ..outline.unwrap_or_default()
    })
}

fn credentials(wanted: &ImagePull) -> Option<Credentials> {
    (!wanted.user.is_empty()).then(|| Credentials {
        user: wanted.user.clone(),
        password: wanted.password.clone(),
    })
}

/// Whether an image comes from its registry or goes there.
enum Direction {
    Pull,
    Push,
}

/// Pulls or pushes an image; the response is its progress.
fn transfer(
    agent: Handle,
    wanted: ImagePull,
    direction: Direction,
) -> Result<Feed<PullEvent>, Refusal> {
    let name: Name = wanted.name.parse().map_err(images::Error::from)?;
    let credentials = credentials(&wanted);
    let platform = (!wanted.platform.is_empty()).then(|| wanted.platform.parse::<Platform>());
    let platform = platform.transpose();
    let platform = platform.map_err(|error| Refusal::Unusable(error.to_string()))?;
    let registry = agent.images.registry()?.for_platform(platform);
    let (events, feed) = Feed::new(EVENTS);
    tokio::spawn(async move {
        let progress = |now: images::Progress| {
            let event = PullEvent::Progress(BlobProgress {
                blob: now.blob.to_string(),
                done: now.done,
                total: now.total,
            });
            // A slow client sees fewer steps.
            events.offer(event);
        };
        let (images, credentials) = (&agent.images, credentials.as_ref());
        let done = async {
            let names = match direction {
                Direction::Pull if wanted.all_tags => registry.tags(&name, credentials).await?,
                Direction::Pull | Direction::Push => vec![name.clone()],
            };
            let mut last = Err(images::Error::NotFound(name.short()));
            for name in names {
                let short = name.short();
                let (action, found) = match direction {
                    Direction::Pull if wanted.is_copy => {
                        let found = images.find(&name, credentials).await?;
                        (
                            "pull",
                            found.ok_or_else(|| images::Error::NotFound(name.short())),
                        )
                    }
                    Direction::Pull => ("pull", registry.pull(&name, credentials, &progress).await),
                    Direction::Push => ("push", images.push(&name, credentials, &progress).await),
                };
                let found = match found {
                    // A repository may have tags for other platforms.
                    Err(error @ images::Error::Platform { .. }) => {
                        last = last.map_err(|_| error);
                        continue;
                    }
                    found => found?,
                };
                if matches!(direction, Direction::Pull) {
                    // Its first container starts at once.
                    images.extract(found.clone()).await?;
                }
                let events = agent.containers.events();
                events.object("image", action, (&short, &short));
                last = Ok(image(found, vec![short]));
            }
            last
        };
        let last = match done.await {
            Ok(it) => PullEvent::Done(Box::new(it)),
            Err(error) => PullEvent::Failed(ErrorBody {
                message: chain(&error),
            }),
        };
        // The client may have gone; the image stays.
        let _ = events.send(vec![last]).await;
    });
    Ok(feed)
}

/// Reads the body of a request on another thread.
struct BodyReader {
    parts: mpsc::Receiver<io::Result<Bytes>>,
    part: Bytes,
}

impl Read for BodyReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.part.is_empty() {
            match self.parts.blocking_recv() {
                Some(part) => self.part = part?,
                None => return Ok(0),
            }
        }
        let count = buffer.len().min(self.part.len());
        buffer[..count].copy_from_slice(&self.part.split_to(count));
        Ok(count)
    }
}

/// Gives the body of a request to `work` on another thread.
async fn receive<T: Send + 'static>(
    mut body: Archive,
    work: impl FnOnce(BodyReader) -> Result<T, images::Error> + Send + 'static,
) -> Result<T, Refusal> {
    let (sender, parts) = mpsc::channel(QUEUE);
    let reader = BodyReader {
        parts,
        part: Bytes::new(),
    };
    let working = spawn_blocking(move || work(reader));
    while let Some(frame) = body.frame().await {
        let part = frame.map(|frame| frame.into_data().unwrap_or_default());
        // When the work has ended, the client still sends: it reads the answer only after that.
        let is_over = part.is_err();
        let _ = sender.send(part).await;
        if is_over {
            break;
        }
    }
    drop(sender);
    let done = working.await;
    Ok(done.map_err(|error| Refusal::Failed(error.to_string()))??)
}

pub(crate) async fn load(agent: &Handle, body: Archive) -> Result<Vec<Image>, Refusal> {
    let store = agent.images.store()?;
    let loaded = receive(body, move |archive| store.load(archive)).await?;
    let images = loaded
        .into_iter()
        .map(|(name, it)| image(it, vec![name.short()]));
    let images: Vec<_> = images.collect();
    images.iter().for_each(|it| emit(agent, "load", it));
    Ok(images)
}

/// Notes what has happened to an image.
fn emit(agent: &Handle, action: &str, image: &Image) {
    let name = image.names.first().map_or("", String::as_str);
    let events = agent.containers.events();
    events.object("image", action, (&image.id, name));
}

/// The name and the settings of an image that is to be made of an archive.
fn read_import(
    name: Option<&str>,
    changes: &[String],
) -> Result<(Option<Name>, ProcessDefaults), Refusal> {
    let name = name.map(str::parse::<Name>).transpose();
    let name = name.map_err(images::Error::from)?;
    let mut defaults = ProcessDefaults::default();
    for change in changes {
        defaults.follow(change)?;
    }
    if name.as_ref().is_some_and(|it| it.digest().is_some()) {
        let text = "a new image is named without a digest";
        return Err(Refusal::Unusable(text.to_owned()));
    }
    Ok((name, defaults))
}

pub(crate) async fn import(
    agent: &Handle,
    name: Option<String>,
    message: Option<String>,
    changes: &[String],
    body: Archive,
) -> Result<Image, Refusal> {
    let store = agent.images.store()?;
    let (name, defaults) = match read_import(name.as_deref(), changes) {
        Ok(wanted) => wanted,
        Err(refusal) => {
            // The client reads the answer when it has sent the archive.
            receive(body, |mut archive| {
                io::copy(&mut archive, &mut io::sink()).map_err(images::Error::ReadArchive)
            })
            .await?;
            return Err(refusal);
        }
    };
    let wanted = Commit {
        name,
        defaults,
        comment: message.unwrap_or_default(),
        ..Commit::default()
    };
    let importing = receive(body, move |archive| store.import(wanted, archive));
    let (name, found) = importing.await?;
    let made = image(found, vec![name.short()]);
    emit(agent, "import", &made);
    Ok(made)
}

/// Sends what is written to it as the body of a response.
struct BodyWriter {
    parts: api::body::Sender<Bytes, io::Error>,
    runtime: Runtime,
}

impl Write for BodyWriter {
    fn write(&mut self, part: &[u8]) -> io::Result<usize> {
        let sent = self.parts.send_data(Bytes::copy_from_slice(part));
        let sent = self.runtime.block_on(sent);
        sent.map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) async fn save(agent: &Handle, names: &[String]) -> Result<Archive, Refusal> {
    let store = agent.images.store()?;
    let (node, names) = (agent.clone(), names.to_vec());
    if names.is_empty() {
        return Err(Refusal::Unusable(
            "name is missing: the image to save".to_owned(),
        ));
    }
    let (found, images) = blocking(move || {
        let find = |name: &String| {
            let is_name = |it: &Name| it.digest().is_none();
            let named = name.parse().ok().filter(is_name);
            let named = named.filter(|it| store.resolve(it).is_ok_and(|it| it.is_some()));
            Ok((named, one(&node, name)?))
        };
        let images = names
            .iter()
            .map(find)
            .collect::<Result<Vec<_>, images::Error>>()?;
        Ok((store, images))
    })
    .await?;
    let (parts, body) = Channel::new(QUEUE);
    let runtime = Runtime::current();
    spawn_blocking(move || {
        let writer = io::BufWriter::with_capacity(1 << 18, BodyWriter { parts, runtime });
        if let Err(error) = found.save(&images, writer) {
            // The client sees that the archive has no end.
            tracing::warn!(error = chain(&error), "an archive of images is incomplete");
        }
    });
    Ok(body.boxed_unsync())
}

pub(crate) async fn tag(agent: &Handle, name: &str, tag: &ImageTag) -> Result<Image, Refusal> {
    let new: Name = tag.name.parse().map_err(images::Error::from)?;
    if new.digest().is_some() {
        let text = "refusing to create a tag with a digest reference";
        return Err(Refusal::Unusable(text.to_owned()));
    }
    let store = agent.images.store()?;
    let (node, old, short) = (agent.clone(), name.to_owned(), new.short());
    blocking(move || store.tag(&new, &one(&node, &old)?.digest)).await?;
    let found = find(agent, name).await?;
    let events = agent.containers.events();
    events.object("image", "tag", (&found.id, &short));
    Ok(found)
}

/// The name of a container, or task, that has the image with this digest.
fn user_of(agent: &Handle, image: &str) -> Option<String> {
    let mut all = agent.containers.describe_all(Scope::Tasks).into_iter();
    all.find(|it| it.image_digest == image).map(|it| it.name)
}

/// Refuses to remove an image that is still needed under this name.
async fn check_removal(agent: &Handle, name: &str) -> Result<(), Refusal> {
    let found = find(agent, name).await?;
    let is_name = found.names.iter().any(|it| {
        let wanted = name.parse::<Name>();
        wanted.is_ok_and(|wanted| wanted.short() == *it)
    });
    // Names with a digest go with the last tag.
    let is_digest = is_name && name.contains('@');
    if found.tags().count() > 1 || is_digest && found.names.len() > 1 {
        if is_name {
            return Ok(());
        }
        let text = format!(
            "conflict: unable to delete {name} (must be forced) - image is referenced in multiple repositories"
        );
        return Err(Refusal::InUse(text));
    }
    let Some(user) = user_of(agent, &found.digest) else {
        return Ok(());
    };
    let what = if is_name {
        format!("remove repository reference \"{name}\" (must force)")
    } else {
        format!("delete {name} (must be forced)")
    };
    let text =
        format!("conflict: unable to {what} - container {user} is using its referenced image");
    Err(Refusal::InUse(text))
}

pub(crate) async fn remove(agent: &Handle, name: &str, force: bool) -> Result<Pruned, Refusal> {
    if !force {
        check_removal(agent, name).await?;
    }
    let store = agent.images.store()?;
    let removed = name.to_owned();
    let removing = blocking(move || {
        let name = removed.as_str();
        if let Ok(parsed) = name.parse::<Name>()
            && let Some(digest) = store.resolve(&parsed)?
            && store.untag(&parsed).is_ok()
        {
            let is_tag = parsed.digest().is_none();
            return untag_dangling(&store, |it| is_tag && *it == digest);
        }
        // An ID stands for the image with all its names.
        let image = store.find(name)?;
        for (each, other) in store.list()? {
            if other.id == image.id {
                store.untag(&each)?;
            }
        }
        Ok(())
    });
    removing.await?;
    let events = agent.containers.events();
    events.object("image", "untag", (name, name));
    let freed = match agent.images.collect().await {
        // The next removal takes the files.
        Err(images::Error::Busy) => 0,
        freed => freed?,
    };
    Ok(Pruned { freed })
}

pub(crate) async fn prune(agent: &Handle, all: bool) -> Result<Pruned, Refusal> {
    let (store, images) = (agent.images.store()?, agent.images.clone());
    let removing = blocking(move || {
        // A rollback may need an image that no registry has.
        let kept = images.needed()?;
        if !all {
            return untag_dangling(&store, |it| !kept.contains(it));
        }
        let all = store.list()?.into_iter();
        let mut unused = all.filter(|(_, image)| !kept.contains(&image.digest));
        unused.try_for_each(|(name, _)| store.untag(&name))
    });
    removing.await?;
    let freed = agent.images.collect().await?;
    Ok(Pruned { freed })
}

/// Removes the names of chosen images that have no tag. This blocks.
fn untag_dangling(
    store: &images::Store,
    is_chosen: impl Fn(&Digest) -> bool,
) -> Result<(), images::Error> {
    let (tags, others): (Vec<_>, Vec<_>) =
        (store.list()?.into_iter()).partition(|(name, _)| name.digest().is_none());
    let tagged: BTreeSet<_> = tags.into_iter().map(|(_, it)| it.digest).collect();
    let is_meant = |it: &images::Image| !tagged.contains(&it.digest) && is_chosen(&it.digest);
    let mut meant = others.iter().filter(|(_, it)| is_meant(it));
    meant.try_for_each(|(name, _)| store.untag(name))
}

pub(super) fn image(image: images::Image, names: Vec<String>) -> Image {
    let size = image.size();
    let mut sizes = image.layers.iter().map(|layer| layer.size);
    let history = image.history.into_iter().map(|step| ImageStep {
        created: step.created,
        command: step.created_by.unwrap_or_default(),
        comment: step.comment.unwrap_or_default(),
        size: if step.empty_layer {
            0
        } else {
            sizes.next().unwrap_or_default()
        },
    });
    let history = history.collect();
    let defaults = image.defaults;
    let keys = |map: Option<BTreeMap<String, serde_json::Value>>| {
        map.unwrap_or_default().into_keys().collect()
    };
    Image {
        id: image.id.to_string(),
        names,
        digest: image.digest.to_string(),
        created: image.created,
        size,
        platform: image.platform.to_string(),
        entrypoint: defaults.entrypoint.unwrap_or_default(),
        command: defaults.cmd.unwrap_or_default(),
        environment: defaults.env.unwrap_or_default(),
        user: defaults.user,
        directory: defaults.working_dir,
        ports: keys(defaults.exposed_ports),
        volumes: keys(defaults.volumes),
        labels: defaults.labels.unwrap_or_default(),
        stop_signal: defaults.stop_signal,
        layers: image
            .layers
            .iter()
            .map(|it| it.content.to_string())
            .collect(),
        config: Some(image.config),
        author: image.author,
        comment: image.comment,
        parent: image.parent,
        history,
        shared_layers: BTreeMap::new(),
    }
}
