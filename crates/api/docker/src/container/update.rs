//! `docker update`: settings that can change while a container runs.

use api::ContainerUpdate;
use axum::Json;
use axum::extract::{Path, State};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::host_config::update_cpu_time;
use super::request::Restart;
use super::resources::Resources;
use crate::error::Result;
use crate::json::{Body, from_value};
use crate::server::Engine;
use crate::spec::word;

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Update {
    restart_policy: Restart,
}

pub(crate) async fn update(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    Body(request): Body<Option<Map<String, Value>>>,
) -> Result<Json<Value>> {
    let (client, mut request) = (&engine.client, request.unwrap_or_default());
    let restart = from_value::<Update>(request.clone().into())?.restart_policy;
    // A malformed request is refused whether or not there is such a container.
    from_value::<Resources>(request.clone().into())?;
    let policy = (!restart.name.is_empty()).then(|| word(&restart.name, "restart policy"));
    let policy = policy.transpose()?;
    let container = client.container(&name).await?;
    let mut spec = container.spec.clone();
    spec.docker = update_cpu_time(&container, &mut request);
    from_value::<Resources>(request.into())?.apply(&mut spec.task)?;
    let (before, after) = (
        ContainerUpdate::of(&container.spec),
        ContainerUpdate::of(&spec),
    );
    let mut warnings = Vec::new();
    if after != before {
        warnings = client.update_container(&name, &after).await?.warnings;
    }
    if let Some(policy) = policy {
        let max = restart.maximum_retry_count;
        client.set_restart_policy(&name, policy, max).await?;
    }
    Ok(Json(json!({"Warnings": warnings})))
}
