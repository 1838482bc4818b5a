//! Secrets and configs.

use api::cluster::{Change, Contents, Data, DataSpec, Reference};
use api::path;
use axum::body::Bytes;
use axum::extract::Path;
use axum::routing::{get, post};
use axum::{Json, Router};
use control::command;
use control::{Config, Meta, Secret, Stored};
use model::spec::{ConfigSpec, Labels, SecretSpec};

use super::{Answer, OnManager, read, reference, remove, timestamp};
use crate::Handle;

pub(super) fn router() -> Router<Handle> {
    let one = |collection: &str| format!("{collection}/{{name}}");
    let update = |collection: &str| format!("{collection}/{{name}}{}", path::UPDATE);
    let removal = |collection: &str| format!("{collection}/{{name}}{}", path::REMOVE);
    Router::new()
        .route(
            path::SECRETS,
            get(|manager| list(manager, secret)).post(create_secret),
        )
        .route(
            &one(path::SECRETS),
            get(|manager, name| show(manager, name, secret)),
        )
        .route(&update(path::SECRETS), post(update_secret))
        .route(&update(path::CONFIGS), post(update_config))
        .route(
            &removal(path::SECRETS),
            post(|manager, name| remove::<Secret>(manager, name, command::remove_secret)),
        )
        .route(
            path::CONFIGS,
            get(|manager| list(manager, config)).post(create_config),
        )
        .route(
            &one(path::CONFIGS),
            get(|manager, name| show(manager, name, config)),
        )
        .route(
            &removal(path::CONFIGS),
            post(|manager, name| remove::<Config>(manager, name, command::remove_config)),
        )
}

async fn list<T: Stored + 'static>(
    OnManager(manager): OnManager,
    wire: fn(&T) -> Data,
) -> Answer<Vec<Data>> {
    let state = manager.latest().await?;
    let mut all: Vec<_> = state.all::<T>().map(|it| wire(it)).collect();
    all.sort_by(|first, second| first.name.cmp(&second.name));
    Ok(Json(all))
}

async fn show<T: Stored>(
    OnManager(manager): OnManager,
    Path(name): Path<String>,
    wire: fn(&T) -> Data,
) -> Answer<Data> {
    let found = manager.latest().await?.find::<T>(&name)?;
    Ok(Json(wire(&found)))
}

fn secret_spec(spec: DataSpec) -> SecretSpec {
    SecretSpec {
        name: spec.name,
        labels: spec.labels,
        data: spec.data.0,
        is_template: spec.template,
    }
}

fn config_spec(spec: DataSpec) -> ConfigSpec {
    ConfigSpec {
        name: spec.name,
        labels: spec.labels,
        data: spec.data.0,
        is_template: spec.template,
    }
}

async fn update_secret(
    OnManager(manager): OnManager,
    Path(name): Path<String>,
    body: Bytes,
) -> Answer<Reference> {
    let change: Change<DataSpec> = read(&body)?;
    let spec = secret_spec(change.spec);
    let updating = manager.command(|draft| {
        let id = draft.find::<Secret>(&name)?.id;
        command::update_secret(draft, id, change.version, spec.clone())?;
        Ok(id)
    });
    Ok(reference(updating.await?))
}

async fn update_config(
    OnManager(manager): OnManager,
    Path(name): Path<String>,
    body: Bytes,
) -> Answer<Reference> {
    let change: Change<DataSpec> = read(&body)?;
    let spec = config_spec(change.spec);
    let updating = manager.command(|draft| {
        let id = draft.find::<Config>(&name)?.id;
        command::update_config(draft, id, change.version, spec.clone())?;
        Ok(id)
    });
    Ok(reference(updating.await?))
}

async fn create_secret(OnManager(manager): OnManager, body: Bytes) -> Answer<Reference> {
    let spec = secret_spec(read(&body)?);
    let creating = manager.command(|draft| command::create_secret(draft, spec.clone()));
    Ok(reference(creating.await?))
}

async fn create_config(OnManager(manager): OnManager, body: Bytes) -> Answer<Reference> {
    let spec = config_spec(read(&body)?);
    let creating = manager.command(|draft| command::create_config(draft, spec.clone()));
    Ok(reference(creating.await?))
}

fn secret(it: &Secret) -> Data {
    Data {
        template: it.spec.is_template,
        ..data(it.id, &it.meta, (&it.spec.name, &it.spec.labels))
    }
}

fn config(it: &Config) -> Data {
    Data {
        data: Some(Contents(it.spec.data.clone())),
        template: it.spec.is_template,
        ..data(it.id, &it.meta, (&it.spec.name, &it.spec.labels))
    }
}

fn data(id: model::Id, meta: &Meta, (name, labels): (&str, &Labels)) -> Data {
    Data {
        id: id.to_string(),
        name: name.to_owned(),
        labels: labels.clone(),
        created: timestamp(meta.created),
        updated: timestamp(meta.updated),
        data: None,
        template: false,
        version: meta.version,
    }
}
