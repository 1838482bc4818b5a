//! Limits and networks of containers, and what they have changed.

use api::{
    Accepted, Commit, Connecting, ContainerUpdate, DiskSize, FileChange, FileChangeKind, Image,
};
use images::{ChangeKind, Name};

use super::files;
use crate::Handle;
use crate::managed::network::emit;
use crate::refusal::Refusal;

pub(crate) async fn update(
    agent: &Handle,
    name: &str,
    update: &ContainerUpdate,
) -> Result<Accepted, Refusal> {
    let container = agent.containers.own(name)?;
    let warnings = agent.containers.update(&container, update).await?;
    let id = container.id.container_id();
    Ok(Accepted { id, warnings })
}

pub(crate) async fn connect(
    agent: &Handle,
    name: &str,
    wanted: &Connecting,
) -> Result<api::Container, Refusal> {
    let container = agent.containers.own(name)?;
    agent.containers.connect(&container, wanted.clone()).await?;
    emit(agent, "connect", &wanted.network);
    Ok(agent.containers.describe(&container))
}

pub(crate) async fn disconnect(
    agent: &Handle,
    name: &str,
    network: &str,
) -> Result<api::Container, Refusal> {
    let container = agent.containers.own(name)?;
    agent.containers.disconnect(&container, network).await?;
    emit(agent, "disconnect", network);
    Ok(agent.containers.describe(&container))
}

pub(crate) async fn changes(agent: &Handle, name: &str) -> Result<Vec<FileChange>, Refusal> {
    let container = agent.containers.own(name)?;
    let changes = agent.containers.changes(&container).await?;
    let changes = changes.into_iter().map(|it| FileChange {
        path: it.path.to_string_lossy().into_owned(),
        kind: match it.kind {
            ChangeKind::Modified => FileChangeKind::Modified,
            ChangeKind::Added => FileChangeKind::Added,
            ChangeKind::Removed => FileChangeKind::Removed,
        },
    });
    Ok(changes.collect())
}

pub(crate) async fn size(agent: &Handle, name: &str) -> Result<DiskSize, Refusal> {
    let bytes = agent.containers.lookup(name)?.changed_bytes().await?;
    Ok(DiskSize { bytes })
}

pub(crate) async fn export(agent: &Handle, name: &str) -> Result<api::Archive, Refusal> {
    let container = agent.containers.own(name)?;
    let open = agent.containers.files(&container, false).await?;
    agent.containers.lookup(name)?.emit("export");
    files::send("/", &container.record().name, open)
}

pub(crate) async fn commit(agent: &Handle, name: &str, wanted: &Commit) -> Result<Image, Refusal> {
    let image = wanted.name.as_deref().map(str::parse::<Name>).transpose();
    let image = image.map_err(images::Error::from)?;
    if image.as_ref().is_some_and(|it| it.digest().is_some()) {
        let text = "a new image is named without a digest";
        return Err(Refusal::Unusable(text.to_owned()));
    }
    let container = agent.containers.own(name)?;
    let commit = images::Commit {
        name: image,
        author: wanted.author.clone(),
        comment: wanted.comment.clone(),
        ..images::Commit::default()
    };
    let wanted = (commit, &*wanted.changes, !wanted.no_pause);
    let (name, found) = agent.containers.commit(&container, wanted).await?;
    Ok(crate::image::image(found, vec![name.short()]))
}

pub(crate) async fn rename(
    agent: &Handle,
    name: &str,
    new: &str,
) -> Result<api::Container, Refusal> {
    let container = agent.containers.own(name)?;
    agent.containers.rename(&container, new).await?;
    Ok(agent.containers.describe(&container))
}

pub(crate) async fn set_restart_policy(
    agent: &Handle,
    name: &str,
    restart: api::RestartPolicy,
    max_restarts: u64,
) -> Result<api::Container, Refusal> {
    let container = agent.containers.own(name)?;
    let policy = (restart, max_restarts);
    agent
        .containers
        .set_restart_policy(&container, policy)
        .await?;
    Ok(agent.containers.describe(&container))
}
