//! Builds of images on this node.

use api::{Archive, BuildEvent, BuildSpec, ErrorBody, Feed, Pruned};
use model::chain;
use workloads::build::{BuildError, Builder};

use crate::Handle;
use crate::refusal::Refusal;

/// Events that may wait for a client.
const QUEUE: usize = 64;

fn builder(agent: &Handle) -> Builder {
    Builder::new(
        &agent.host.state_dir,
        agent.images.clone(),
        agent.containers.clone(),
    )
}

/// Starts to remove what the builds of an earlier netd have left. Needs a tokio runtime.
pub fn remove_interrupted_builds(agent: &Handle) {
    let builder = builder(agent);
    tokio::task::spawn_blocking(move || builder.remove_interrupted());
}

pub(crate) async fn build(
    agent: &Handle,
    spec: &BuildSpec,
    context: Archive,
) -> Result<Feed<BuildEvent>, Refusal> {
    let build = builder(agent).receive(spec.clone(), context).await;
    let build = build.map_err(refusal)?;
    let (feeder, feed) = Feed::new(QUEUE);
    let events = agent.containers.events();
    tokio::spawn(async move {
        let last = match build.run(&feeder).await {
            Ok((image, names)) => {
                let image = crate::image::image(image, names);
                for name in &image.names {
                    events.object("image", "tag", (&image.id, name));
                }
                BuildEvent::Done(Box::new(image))
            }
            Err(error) => BuildEvent::Failed(ErrorBody {
                message: chain(&error),
            }),
        };
        // The client may have gone.
        let _ = feeder.send(vec![last]).await;
    });
    Ok(feed)
}

pub(crate) async fn prune(agent: &Handle) -> Result<Pruned, Refusal> {
    let freed = builder(agent).prune().await.map_err(refusal)?;
    Ok(Pruned { freed })
}

fn refusal(error: BuildError) -> Refusal {
    let text = chain(&error);
    match error {
        BuildError::Busy => Refusal::InUse(text),
        BuildError::Context(_)
        | BuildError::NoDockerfile(..)
        | BuildError::Dockerfile(_)
        | BuildError::Invalid { .. }
        | BuildError::Platform { .. } => Refusal::Unusable(text),
        BuildError::Image(error) => error.into(),
        BuildError::NoBuildah
        | BuildError::OldBuildah(_)
        | BuildError::NoRuntime(_)
        | BuildError::Network(_)
        | BuildError::Buildah(_)
        | BuildError::ReplacedLink(_)
        | BuildError::Cancelled
        | BuildError::Io(_) => Refusal::Failed(text),
    }
}
