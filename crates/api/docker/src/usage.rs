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
    if !version.is_before(52) {
        add_summaries(&mut usage, parameters.is_set("verbose"));
    }
    version.adapt_usage(&mut usage);
    Ok(Json(usage))
}

/// Adds the fields of API 1.52 to the lists of earlier versions.
fn add_summaries(usage: &mut Value, has_items: bool) {
    type Measure = fn(&Value) -> (bool, u64);
    // Whether an object is in use, and the bytes that only it has.
    let kinds: [(_, _, Measure); 4] = [
        ("Images", "ImageUsage", |it| {
            (
                number(&it["Containers"]) > 0,
                number(&it["Size"]).saturating_sub(number(&it["SharedSize"])),
            )
        }),
        ("Containers", "ContainerUsage", |it| {
            (
                it["State"] != "exited" && it["State"] != "created",
                number(&it["SizeRw"]),
            )
        }),
        ("Volumes", "VolumeUsage", |it| {
            (
                number(&it["UsageData"]["RefCount"]) > 0,
                number(&it["UsageData"]["Size"]),
            )
        }),
        ("BuildCache", "BuildCacheUsage", |_| (false, 0)),
    ];
    for (list, name, measure) in kinds {
        let Some(items) = usage[list].as_array() else {
            continue;
        };
        let all = items.iter().map(measure);
        let unused = all.clone().filter(|(is_used, _)| !is_used);
        usage[name] = json!({
            "TotalCount": items.len(),
            "ActiveCount": items.len() - unused.clone().count(),
            "TotalSize": if list == "Images" { number(&usage["LayersSize"]) } else { all.map(|it| it.1).sum() },
            "Reclaimable": unused.map(|it| it.1).sum::<u64>(),
            "Items": has_items.then_some(items),
        });
    }
}

/// 0 for a size that is not known.
fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or_default()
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
    let objects = Objects::load(engine, all, &[]).await?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summaries_count_what_a_prune_would_free() {
        let volume =
            |size: i64, users: u64| json!({"UsageData": {"Size": size, "RefCount": users}});
        let mut usage =
            json!({"Volumes": [volume(5, 1), volume(7, 0), volume(-1, 0)], "Images": null});
        add_summaries(&mut usage, false);
        let expected = json!({"TotalCount": 3, "ActiveCount": 1, "TotalSize": 12, "Reclaimable": 7, "Items": null});
        assert_eq!(
            (&usage["VolumeUsage"], &usage["ImageUsage"]),
            (&expected, &Value::Null)
        );
    }
}
