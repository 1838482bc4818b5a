//! Limits and networks of containers, and what they have changed.

use api::cluster::Resources;
use api::{Commit, Connecting, DiskSize, FileChange, FileChangeKind, Image};
use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, Query, State};
use axum::response::Response;
use images::{ChangeKind, Name};
use serde::Deserialize;

use super::{Answer, files};
use crate::Handle;
use crate::managed::network::emit;
use crate::managed::read;
use crate::refusal::Refusal;

pub(super) async fn limit(
    State(agent): State<Handle>,
    Path(name): Path<String>,
    body: Bytes,
) -> Answer<api::Container> {
    let limits: Resources = read(&body)?;
    let container = agent.containers.own(&name)?;
    agent.containers.set_limits(&container, limits).await?;
    Ok(Json(agent.containers.describe(&container)))
}

pub(super) async fn connect(
    State(agent): State<Handle>,
    Path(name): Path<String>,
    body: Bytes,
) -> Answer<api::Container> {
    let wanted: Connecting = read(&body)?;
    let container = agent.containers.own(&name)?;
    let network = wanted.network.clone();
    agent.containers.connect(&container, wanted).await?;
    emit(&agent, "connect", &network);
    Ok(Json(agent.containers.describe(&container)))
}

#[derive(Debug, Deserialize)]
pub(super) struct Disconnecting {
    network: String,
}

pub(super) async fn disconnect(
    State(agent): State<Handle>,
    Path(name): Path<String>,
    Query(query): Query<Disconnecting>,
) -> Answer<api::Container> {
    let container = agent.containers.own(&name)?;
    let network = &query.network;
    agent.containers.disconnect(&container, network).await?;
    emit(&agent, "disconnect", network);
    Ok(Json(agent.containers.describe(&container)))
}

pub(super) async fn changes(
    State(agent): State<Handle>,
    Path(name): Path<String>,
) -> Answer<Vec<FileChange>> {
    let container = agent.containers.own(&name)?;
    let changes = agent.containers.changes(&container).await?;
    let changes = changes.into_iter().map(|it| FileChange {
        path: it.path.to_string_lossy().into_owned(),
        kind: match it.kind {
            ChangeKind::Modified => FileChangeKind::Modified,
            ChangeKind::Added => FileChangeKind::Added,
            ChangeKind::Removed => FileChangeKind::Removed,
        },
    });
    Ok(Json(changes.collect()))
}

pub(super) async fn size(
    State(agent): State<Handle>,
    Path(name): Path<String>,
) -> Answer<DiskSize> {
    let bytes = agent.containers.lookup(&name)?.changed_bytes().await?;
    Ok(Json(DiskSize { bytes }))
}

pub(super) async fn export(
    State(agent): State<Handle>,
    Path(name): Path<String>,
) -> Result<Response, Refusal> {
    let container = agent.containers.own(&name)?;
    let open = agent.containers.files(&container, false).await?;
    files::send("/", &container.record().name, open)
}

pub(super) async fn commit(
    State(agent): State<Handle>,
    Path(name): Path<String>,
    body: Bytes,
) -> Answer<Image> {
    let wanted: Commit = read(&body)?;
    let image = wanted.name.as_deref().map(str::parse::<Name>).transpose();
    let image = image.map_err(images::Error::from)?;
    if image.as_ref().is_some_and(|it| it.digest().is_some()) {
        let text = "a new image is named without a digest";
        return Err(Refusal::Unusable(text.to_owned()));
    }
    let container = agent.containers.own(&name)?;
    let commit = images::Commit {
        name: image,
        author: wanted.author,
        comment: wanted.comment,
        ..images::Commit::default()
    };
    let wanted = (commit, &*wanted.changes, !wanted.no_pause);
    let (name, found) = agent.containers.commit(&container, wanted).await?;
    Ok(Json(crate::image::image(found, vec![name.short()])))
}

pub(super) async fn rename(
    State(agent): State<Handle>,
    Path(name): Path<String>,
    Query(query): Query<Renaming>,
) -> Answer<api::Container> {
    let container = agent.containers.own(&name)?;
    agent.containers.rename(&container, &query.name).await?;
    Ok(Json(agent.containers.describe(&container)))
}

#[derive(Debug, Deserialize)]
pub(super) struct Renaming {
    name: String,
}

#[derive(Debug, Deserialize)]
pub(super) struct Restarting {
    restart: api::RestartPolicy,
    #[serde(default)]
    max_restarts: u64,
}

pub(super) async fn set_restart_policy(
    State(agent): State<Handle>,
    Path(name): Path<String>,
    Query(query): Query<Restarting>,
) -> Answer<api::Container> {
    let container = agent.containers.own(&name)?;
    let policy = (query.restart, query.max_restarts);
    agent
        .containers
        .set_restart_policy(&container, policy)
        .await?;
    Ok(Json(agent.containers.describe(&container)))
}
