//! Secrets and configs.

use api::DataKind;
use api::cluster::{Change, Contents, Data, DataSpec, Reference};
use control::command;
use control::{Config, Meta, Secret};
use model::spec::{ConfigSpec, Labels, SecretSpec};

use super::{reference, timestamp};
use crate::ThisNode;
use crate::list_filter::ListFilter;
use crate::refusal::Refusal;

pub(crate) async fn list(
    agent: &ThisNode,
    kind: DataKind,
    label: Option<String>,
    prefixes: &[String],
) -> Result<Vec<Data>, Refusal> {
    let filter = ListFilter::new(label.as_deref(), prefixes)?;
    let state = agent.manager()?.latest().await?;
    Ok(match kind {
        DataKind::Secret => {
            let all = filter.select(&state, |secret: &Secret| [&secret.spec.labels]);
            all.into_iter().map(|found| secret(found)).collect()
        }
        DataKind::Config => {
            let all = filter.select(&state, |config: &Config| [&config.spec.labels]);
            all.into_iter().map(|found| config(found)).collect()
        }
    })
}

pub(crate) async fn show(agent: &ThisNode, kind: DataKind, name: &str) -> Result<Data, Refusal> {
    let state = agent.manager()?.latest().await?;
    Ok(match kind {
        DataKind::Secret => secret(&*state.find(name)?),
        DataKind::Config => config(&*state.find(name)?),
    })
}

pub(crate) async fn create(
    agent: &ThisNode,
    kind: DataKind,
    spec: &DataSpec,
) -> Result<Reference, Refusal> {
    let manager = agent.manager()?;
    let creating = manager.command(|draft| match kind {
        DataKind::Secret => command::create_secret(draft, secret_spec(spec.clone())),
        DataKind::Config => command::create_config(draft, config_spec(spec.clone())),
    });
    Ok(reference(creating.await?))
}

pub(crate) async fn update(
    agent: &ThisNode,
    kind: DataKind,
    name: &str,
    change: &Change<DataSpec>,
) -> Result<Reference, Refusal> {
    let manager = agent.manager()?;
    let updating = manager.command(|draft| {
        let Change { version, spec } = change.clone();
        match kind {
            DataKind::Secret => {
                let id = draft.find::<Secret>(name)?.id;
                command::update_secret(draft, id, version, secret_spec(spec)).map(|()| id)
            }
            DataKind::Config => {
                let id = draft.find::<Config>(name)?.id;
                command::update_config(draft, id, version, config_spec(spec)).map(|()| id)
            }
        }
    });
    Ok(reference(updating.await?))
}

pub(super) fn secret_spec(spec: DataSpec) -> SecretSpec {
    SecretSpec {
        name: spec.name,
        labels: spec.labels,
        data: spec.data.0,
        is_template: spec.template,
    }
}

pub(super) fn config_spec(spec: DataSpec) -> ConfigSpec {
    ConfigSpec {
        name: spec.name,
        labels: spec.labels,
        data: spec.data.0,
        is_template: spec.template,
    }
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
