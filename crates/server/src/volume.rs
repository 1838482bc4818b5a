//! Volumes of this node.

use std::path::PathBuf;

use api::{DiskSize, VolumeSpec, path};
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::routing::{get, post};
use axum::{Json, Router};
use runtime::{Volume, VolumeSettings, size_bytes};

use super::managed::read;
use super::refusal::Refusal;
use crate::Handle;
use node::images::blocking;

type Answer<T> = Result<Json<T>, Refusal>;

pub(super) fn router() -> Router<Handle> {
    let of = |order: &str| format!("{}/{{name}}{order}", path::VOLUMES);
    Router::new()
        .route(path::VOLUMES, get(list).post(create))
        .route(&of(""), get(show))
        .route(&of(path::SIZE), get(size))
        .route(&of(path::REMOVE), post(remove))
}

async fn list(State(agent): State<Handle>) -> Answer<Vec<api::Volume>> {
    let all = agent.containers.volumes().await?;
    Ok(Json(all.into_iter().map(describe).collect()))
}

async fn show(State(agent): State<Handle>, Path(name): Path<String>) -> Answer<api::Volume> {
    Ok(Json(describe(agent.containers.volume(name).await?)))
}

async fn size(State(agent): State<Handle>, Path(name): Path<String>) -> Answer<DiskSize> {
    let volume = describe(agent.containers.volume(name).await?);
    if !volume.options.is_empty() {
        let text = format!("volume {} is a mount, which is not measured", volume.name);
        return Err(Refusal::Unusable(text));
    }
    let bytes = blocking(move || Ok(size_bytes(volume.mountpoint.as_ref()))).await?;
    Ok(Json(DiskSize { bytes }))
}

async fn create(State(agent): State<Handle>, body: Bytes) -> Answer<api::Volume> {
    let VolumeSpec {
        name,
        options,
        labels,
    } = read(&body)?;
    let settings = VolumeSettings { options, labels };
    let created = agent.containers.create_volume(name, settings).await?;
    let created = describe(created);
    emit(&agent, "create", &created.name);
    Ok(Json(created))
}

async fn remove(State(agent): State<Handle>, Path(name): Path<String>) -> Answer<api::Volume> {
    let removed = agent.containers.remove_volume(name).await?;
    emit(&agent, "destroy", &removed.name);
    Ok(Json(describe((removed, Vec::new()))))
}

/// Notes what has happened to a volume.
fn emit(agent: &Handle, action: &str, name: &str) {
    let events = agent.containers.events();
    events.object("volume", action, (name, name));
}

fn describe((volume, used_by): (Volume, Vec<String>)) -> api::Volume {
    let text = |path: PathBuf| path.to_string_lossy().into_owned();
    api::Volume {
        name: volume.name,
        driver: "local".to_owned(),
        mountpoint: text(volume.directory),
        created_at: volume.created.map(Into::into),
        options: volume.settings.options,
        labels: volume.settings.labels,
        used_by,
    }
}
