//! Secrets and configs.

use api::cluster::{Change, Contents, Data, DataSpec};
use api::{DataKind, Resource};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::json::Body;
use crate::query::Parameters;
use crate::server::Engine;
use crate::spec::Labels;

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Spec {
    name: String,
    labels: Labels,
    data: Option<Contents>,
    driver: Option<Driver>,
    templating: Option<Driver>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Driver {
    name: String,
}

impl Spec {
    fn wire(self) -> Result<DataSpec> {
        if let Some(driver) = self.driver.filter(|it| !it.name.is_empty()) {
            let text = format!("netd has no driver for secrets: {}", driver.name);
            return Err(Error::unsupported(text));
        }
        let templating = self.templating.unwrap_or_default().name;
        if !["", "golang"].contains(&templating.as_str()) {
            return Err(Error::invalid(format!(
                "invalid templating driver: {templating}"
            )));
        }
        Ok(DataSpec {
            name: self.name,
            labels: self.labels,
            data: self.data.unwrap_or(Contents(Vec::new())),
            template: !templating.is_empty(),
        })
    }
}

async fn list(engine: &Engine, kind: DataKind, parameters: Parameters) -> Result<Json<Value>> {
    let filters = parameters.filters(&["id", "label", "name", "names"])?;
    let prefixes = filters.prefixes(&["id", "name", "names"]);
    let all = engine
        .client
        .list_data(kind, filters.stated_label(), prefixes)
        .await?
        .into_iter();
    let all = all.filter(|it| {
        filters.any("id", |id| it.id.starts_with(id))
            && filters.any("name", |name| it.name.starts_with(name))
            && filters.any("names", |name| it.name == name)
            && filters.labels("label", &it.labels)
    });
    Ok(Json(all.map(|it| describe(&it)).collect()))
}

async fn show(engine: &Engine, kind: DataKind, name: &str) -> Result<Json<Value>> {
    let found = engine.client.data(kind, name).await?;
    Ok(Json(describe(&found)))
}

async fn create(engine: &Engine, kind: DataKind, spec: Spec) -> Result<(StatusCode, Json<Value>)> {
    let created = engine
        .client
        .create_data(kind, &spec.wire()?)
        .await
        .map_err(Error::of_managers)?;
    Ok((StatusCode::CREATED, Json(json!({"ID": created.id}))))
}

async fn update(
    engine: &Engine,
    kind: DataKind,
    name: &str,
    parameters: Parameters,
    spec: Spec,
) -> Result<StatusCode> {
    let version = parameters.number("version")?;
    let version = version.ok_or_else(|| Error::invalid("invalid version ''"))?;
    let spec = spec.wire()?;
    let change = Change { version, spec };
    engine
        .client
        .update_data(kind, name, &change)
        .await
        .map_err(Error::of_managers)?;
    Ok(StatusCode::OK)
}

async fn remove(engine: &Engine, kind: DataKind, name: &str) -> Result<StatusCode> {
    engine
        .client
        .remove(Resource::Data(kind), name)
        .await
        .map_err(Error::of_managers)?;
    Ok(StatusCode::NO_CONTENT)
}

fn describe(it: &Data) -> Value {
    let mut spec = json!({"Name": it.name, "Labels": it.labels});
    if let Some(data) = &it.data {
        spec["Data"] = json!(data);
    }
    if it.template {
        spec["Templating"] = json!({"Name": "golang"});
    }
    json!({
        "ID": it.id,
        "Version": {"Index": it.version},
        "CreatedAt": it.created,
        "UpdatedAt": it.updated,
        "Spec": spec,
    })
}

/// The same handlers for both kinds.
macro_rules! handlers {
    ($kind:path: $list:ident $show:ident $create:ident $update:ident $remove:ident) => {
        pub(crate) async fn $list(
            State(engine): State<Engine>,
            parameters: Parameters,
        ) -> Result<Json<Value>> {
            list(&engine, $kind, parameters).await
        }

        pub(crate) async fn $show(
            State(engine): State<Engine>,
            Path(name): Path<String>,
        ) -> Result<Json<Value>> {
            show(&engine, $kind, &name).await
        }

        pub(crate) async fn $create(
            State(engine): State<Engine>,
            Body(spec): Body<Spec>,
        ) -> Result<(StatusCode, Json<Value>)> {
            create(&engine, $kind, spec).await
        }

        pub(crate) async fn $update(
            State(engine): State<Engine>,
            Path(name): Path<String>,
            parameters: Parameters,
            Body(spec): Body<Spec>,
        ) -> Result<StatusCode> {
            update(&engine, $kind, &name, parameters, spec).await
        }

        pub(crate) async fn $remove(
            State(engine): State<Engine>,
            Path(name): Path<String>,
        ) -> Result<StatusCode> {
            remove(&engine, $kind, &name).await
        }
    };
}

handlers!(DataKind::Secret: secrets secret create_secret update_secret remove_secret);
handlers!(DataKind::Config: configs config create_config update_config remove_config);
