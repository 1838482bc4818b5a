//! Volumes of the node.

use api::{Volume, VolumeSpec};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::container::volumes_of_ended_tasks;
use crate::error::{Error, Result};
use crate::json::Body;
use crate::query::Parameters;
use crate::server::Engine;
use crate::spec::Labels;
use crate::version::Version;

/// Length of the names that volumes without a name get.
const ANONYMOUS: usize = 64;

pub(crate) fn is_anonymous(name: &str) -> bool {
    name.len() == ANONYMOUS && name.bytes().all(|it| it.is_ascii_hexdigit())
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Create {
    name: String,
    driver: String,
    driver_opts: Labels,
    labels: Labels,
}

pub(crate) fn describe(it: &Volume) -> Value {
    json!({
        "Name": it.name,
        "Driver": it.driver,
        "Mountpoint": it.mountpoint,
        "CreatedAt": it.created_at,
        "Labels": it.labels,
        "Scope": "local",
        "Options": it.options,
    })
}

pub(crate) async fn list(
    State(engine): State<Engine>,
    parameters: Parameters,
) -> Result<Json<Value>> {
    let filters = parameters.filters(&["dangling", "driver", "label", "name"])?;
    let asks_for_use = !filters.values("dangling").is_empty();
    let containers = if asks_for_use {
        engine.client.container_history().await?
    } else {
        Vec::new()
    };
    let all = engine.client.volumes().await?.into_iter();
    let all = all.filter(|it| {
        filters.any("name", |name| it.name.contains(name))
            && filters.any("driver", |driver| it.driver == driver)
            && filters.any("dangling", |wanted| {
                ["true", "1"].contains(&wanted) == is_unused(it, &containers)
            })
            && filters.labels("label", &it.labels)
    });
    let all: Vec<_> = all.map(|it| describe(&it)).collect();
    Ok(Json(json!({"Volumes": all, "Warnings": null})))
}

/// The containers of ended tasks keep their volumes, as in Swarm.
fn is_unused(volume: &Volume, containers: &[api::Container]) -> bool {
    volume.is_unused() && !volumes_of_ended_tasks(containers).contains(&&volume.name)
}

pub(crate) async fn show(
    State(engine): State<Engine>,
    Path(name): Path<String>,
) -> Result<Json<Value>> {
    Ok(Json(describe(&engine.client.volume(&name).await?)))
}

pub(crate) async fn create(
    State(engine): State<Engine>,
    Body(wanted): Body<Create>,
) -> Result<(StatusCode, Json<Value>)> {
    if !["", "local"].contains(&wanted.driver.as_str()) {
        let text = format!(
            "error looking up volume plugin {0}: plugin \"{0}\" not found",
            wanted.driver
        );
        return Err(Error::not_found(text));
    }
    let spec = VolumeSpec {
        name: (!wanted.name.is_empty()).then_some(wanted.name),
        options: wanted.driver_opts,
        labels: wanted.labels,
    };
    let created = engine.client.create_volume(&spec).await?;
    Ok((StatusCode::CREATED, Json(describe(&created))))
}

pub(crate) async fn update() -> Error {
    Error::unsupported("netd has no cluster volumes")
}

pub(crate) async fn remove(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<StatusCode> {
    match engine
        .client
        .remove_volume(&name)
        .await
        .map_err(Error::from)
    {
        Err(error) if error.status() == StatusCode::NOT_FOUND && parameters.is_set("force") => {}
        removed => drop(removed?),
    }
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn prune(
    State(engine): State<Engine>,
    Extension(version): Extension<Version>,
    parameters: Parameters,
) -> Result<Json<Value>> {
    let filters = parameters.filters(&["all", "label", "label!"])?;
    let has_all = version.prunes_named_volumes()
        || filters
            .values("all")
            .iter()
            .any(|it| ["true", "1"].contains(&it.as_str()));
    let containers = engine.client.container_history().await?;
    let (mut removed, mut freed) = (Vec::new(), 0_u64);
    for volume in engine.client.volumes().await? {
        let has_no_name =
            is_anonymous(&volume.name) || volume.labels.contains_key(Volume::ANONYMOUS);
        let is_meant = (has_all || has_no_name) && is_unused(&volume, &containers);
        if is_meant && filters.labels("label", &volume.labels) {
            let size = engine.client.volume_size(&volume.name).await;
            // One that has been taken meanwhile stays.
            if engine.client.remove_volume(&volume.name).await.is_ok() {
                freed = freed.saturating_add(size.map_or(0, |it| it.bytes));
                removed.push(volume.name);
            }
        }
    }
    Ok(Json(
        json!({"VolumesDeleted": removed, "SpaceReclaimed": freed}),
    ))
}
