//! Builds the images of services on the node that is asked.

use std::collections::VecDeque;

use api::cluster::RegistryLogin;
use api::{BuildEvent, BuildSpec, Client, ImagePull, NodeApi as _, read_archive};
use compose::{Build, Pull, Service};

use super::console::Console;
use super::context::{Context, DOCKERFILE};
use super::snapshot::Snapshot;
use crate::failure::Failure;
use crate::run::login;

/// Lines of a failed build that are repeated if its output was not shown.
const LAST_LINES: usize = 20;

/// The images that a deploy builds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Builds {
    /// All that have `build`.
    All,
    /// Those that do not exist, or have `pull_policy: build`.
    Missing,
    /// No image.
    None,
}

/// Builds the image of a service where that is due. Returns whether the service is to follow the node's tag, as after a build
/// whose deploy has failed. An image from before the service's last change may be outdated, or have been rolled back.
pub(super) async fn provide(
    client: &Client,
    (service, before): (&Service, &Snapshot),
    (builds, pulls): (Builds, bool),
    console: &mut Console<'_>,
) -> Result<bool, Failure> {
    let Some(build) = &service.build else {
        return Ok(false);
    };
    let name = &service.name;
    let is_due = builds == Builds::All || builds == Builds::Missing && service.pull == Pull::Build;
    if !is_due {
        if let Some(image) = find(client, build).await? {
            let built = image
                .created
                .as_deref()
                .and_then(|it| humantime::parse_rfc3339(it).ok());
            let mut deployed = before
                .services
                .values()
                .flat_map(|(it, _)| &it.spec.task.container);
            let is_deployed = deployed.any(|it| it.image.ends_with(&image.digest));
            if !is_deployed
                && !pulls
                && before
                    .service(name)
                    .is_some_and(|it| built < Some(it.updated.0))
            {
                console.warn(format!(
                    "the image {} of this node is older than the last change of {name}, and is not deployed: use --build for a new image, or --pull to deploy the older image",
                    tag(build)
                ));
                return Ok(false);
            }
            if builds == Builds::Missing {
                console.note(&format!(
                    "{name}: using the image {}; --build builds it again",
                    tag(build)
                ));
            }
            // A lookup would fail without the registry, and is needless if all services with the tag have the image.
            let own = before.service(name).and_then(|it| {
                it.spec
                    .task
                    .container
                    .as_ref()?
                    .image
                    .strip_suffix(&image.digest)
            });
            let mut all = before
                .services
                .values()
                .flat_map(|(it, _)| &it.spec.task.container);
            return Ok(own.is_none_or(|tag| {
                all.any(|it| it.image.starts_with(tag) && !it.image.ends_with(&image.digest))
            }));
        }
        if builds == Builds::None || build.has_image && is_published(client, build).await {
            return Ok(false);
        }
    }
    console.note(&format!("{name}: building {}", tag(build)));
    let built = run(client, build, pulls, console).await;
    built.map_err(|it| Failure::Over(format!("build of {name}: {}", it.explanation())))?;
    Ok(true)
}

fn tag(build: &Build) -> &str {
    build.spec.tags.first().map_or("", String::as_str)
}

async fn find(client: &Client, build: &Build) -> Result<Option<api::Image>, Failure> {
    match client.image(tag(build)).await {
        Ok(image) => Ok(Some(image)),
        Err(error) if error.status() == Some(404) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Whether its registry or another node has the image.
async fn is_published(client: &Client, build: &Build) -> bool {
    let (user, password) = login::credentials(tag(build)).unwrap_or_default();
    let image = ImagePull {
        name: tag(build).to_owned(),
        user,
        password,
        ..ImagePull::default()
    };
    client.image_digest(&image).await.is_ok()
}

async fn run(
    client: &Client,
    build: &Build,
    pulls: bool,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let context = Context::open(build)?;
    let logins = login::all().into_iter();
    let spec = BuildSpec {
        dockerfile: Some(DOCKERFILE.to_owned()),
        pulls: pulls || build.spec.pulls,
        logins: logins
            .map(|(host, (user, password))| (host, RegistryLogin { user, password }))
            .collect(),
        ..build.spec.clone()
    };
    let (archive, writer) = context.stream().map_err(Failure::Start)?;
    let events = client.build_image(&spec, read_archive(archive)).await;
    // A file that cannot be read ends the archive early; dropping the build cancels it.
    writer
        .await
        .map_err(|error| Failure::Start(error.into()))??;
    let (mut events, mut last) = (events?, VecDeque::new());
    while let Some(event) = events.next().await? {
        match event {
            BuildEvent::Output(text) if console.is_quiet() => {
                last.push_back(format!("\n  {}", text.trim_end()));
                last.drain(..last.len().saturating_sub(LAST_LINES));
            }
            BuildEvent::Output(text) => console.note(&format!("  {}", text.trim_end())),
            BuildEvent::Done(_) => return Ok(()),
            BuildEvent::Failed(error) => {
                return Err(Failure::Over(error.message + &String::from_iter(last)));
            }
        }
    }
    Err(Failure::Over(
        "netd stopped before the image was complete: repeat the deploy".to_owned(),
    ))
}
