//! Disk usage of images, containers and volumes: `docker system df`.

use std::collections::BTreeMap;

use api::{Container, Image};
use axum::extract::State;
use axum::{Extension, Json};
use serde_json::{Value, json};

use crate::container::{Objects, add_size, is_ended_task, summary, volumes_of_ended_tasks};
use crate::error::{Error, Result};
use crate::query::Parameters;
use crate::server::Engine;
use crate::version::Version;
use crate::{image, volume};

const TYPES: [&str; 4] = ["container", "image", "volume", "build-cache"];

pub(crate) async fn show(
    State(engine): State<Engine>,
    Extension(version): Extension<Version>,
    parameters: Parameters,
) -> Result<Json<Value>> {
    let types = parameters.all("type");
    if let Some(other) = types.iter().find(|it| !TYPES.contains(&it.as_str())) {
        return Err(Error::invalid(format!("unknown object type: {other}")));
    }
    let is_wanted = |kind: &str| types.is_empty() || types.iter().any(|it| it == kind);
    let mut usage = json!({"LayersSize": 0, "Images": null, "Containers": null, "Volumes": null, "BuildCache": []});
    let all = engine.client.container_history().await?;
    if is_wanted("image") {
        let images = engine.client.images().await?;
        usage["LayersSize"] = json!(layers_size(&images));
        usage["Images"] = images
            .iter()
            .map(|it| of_image(it, &all, version))
            .collect();
    }
    if is_wanted("container") {
        usage["Containers"] = containers(&engine, &all).await?;
    }
    if is_wanted("volume") {
        usage["Volumes"] = volumes(&engine, &all).await?;
    }
    version.adapt_usage(&mut usage);
    Ok(Json(usage))
}

/// Size of all images, with each layer counted once.
fn layers_size(images: &[Image]) -> u64 {
    let own = |it: &Image| it.size.saturating_sub(it.shared_size());
    let shared: BTreeMap<_, _> = images.iter().flat_map(|it| &it.shared_layers).collect();
    images.iter().map(own).sum::<u64>() + shared.into_values().sum::<u64>()
}

fn of_image(image: &Image, containers: &[Container], version: Version) -> Value {
    let uses = |it: &&Container| it.image_digest == image.digest && !is_ended_task(it);
    let mut entry = image::summary(image, version);
    entry["SharedSize"] = json!(image.shared_size());
    entry["Containers"] = json!(containers.iter().filter(uses).count());
    entry
}

async fn containers(engine: &Engine, all: &[Container]) -> Result<Value> {
    let objects = Objects::load(engine).await?;
    let mut entries = Vec::new();
    for container in all {
        let mut entry = summary(container, &objects);
        add_size(engine, (container, &objects), &mut entry).await;
        entries.push(entry);
    }
    Ok(entries.into())
}

async fn volumes(engine: &Engine, containers: &[Container]) -> Result<Value> {
    let needed = volumes_of_ended_tasks(containers);
    let mut entries = Vec::new();
    for found in engine.client.volumes().await? {
        let size = engine.client.volume_size(&found.name).await;
        let size = size.map_or_else(|_| json!(-1), |it| json!(it.bytes));
        let mut entry = volume::describe(&found);
        let ended = needed.iter().filter(|it| ***it == found.name).count();
        entry["UsageData"] = json!({"Size": size, "RefCount": found.used_by.len() + ended});
        entries.push(entry);
    }
    Ok(entries.into())
}
