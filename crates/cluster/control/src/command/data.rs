//! Secrets and configs. Their data never changes: otherwise tasks of one service could have different data.

use model::Id;
use model::spec::{ConfigSpec, DataFile, Process, SecretSpec};

use super::{CommandError, check_version};
use crate::draft::Draft;
use crate::object::{Config, Kind, Meta, Secret, Service, Stored};
use crate::state::Key;
use crate::template;

/// Creates a secret and returns its identifier.
///
/// # Errors
/// When the spec is invalid, or its name is taken.
pub fn create_secret(draft: &mut Draft, spec: SecretSpec) -> Result<Id, CommandError> {
    spec.check()?;
    if spec.is_template {
        template::check_data(&spec.name, &spec.data)?;
    }
    let (id, meta) = (draft.new_id(), Meta::default());
    draft.check_name((Kind::Secret, id), &spec.name)?;
    draft.put(Secret { id, meta, spec });
    Ok(id)
}

/// Changes the labels of a secret. The spec may omit the data.
///
/// # Errors
/// When anything else would change.
pub fn update_secret(
    draft: &mut Draft,
    id: Id,
    version: u64,
    spec: SecretSpec,
) -> Result<(), CommandError> {
    let secret = draft.existing::<Secret>(id)?;
    let before = (&secret.spec.name, &secret.spec.data);
    check_same(before, (&spec.name, &spec.data))?;
    check_version(&*secret, version)?;
    draft.change(id, |secret: &mut Secret| secret.spec.labels = spec.labels);
    Ok(())
}

/// Removes a secret.
///
/// # Errors
/// When a service uses it.
pub fn remove_secret(draft: &mut Draft, id: Id) -> Result<(), CommandError> {
    check_unused::<Secret>(draft, id, |process| &process.secrets)?;
    super::upkeep::check_secret_removal(draft, id)?;
    super::alert::check_secret_removal(draft, id)?;
    draft.remove::<Secret>(id);
    Ok(())
}

/// Creates a config and returns its identifier.
///
/// # Errors
/// When the spec is invalid, or its name is taken.
pub fn create_config(draft: &mut Draft, spec: ConfigSpec) -> Result<Id, CommandError> {
    spec.check()?;
    if spec.is_template {
        template::check_data(&spec.name, &spec.data)?;
    }
    let (id, meta) = (draft.new_id(), Meta::default());
    draft.check_name((Kind::Config, id), &spec.name)?;
    draft.put(Config { id, meta, spec });
    Ok(id)
}

/// Changes the labels of a config. The spec may omit the data.
///
/// # Errors
/// When anything else would change.
pub fn update_config(
    draft: &mut Draft,
    id: Id,
    version: u64,
    spec: ConfigSpec,
) -> Result<(), CommandError> {
    let config = draft.existing::<Config>(id)?;
    let before = (&config.spec.name, &config.spec.data);
    check_same(before, (&spec.name, &spec.data))?;
    check_version(&*config, version)?;
    draft.change(id, |config: &mut Config| config.spec.labels = spec.labels);
    Ok(())
}

/// Removes a config.
///
/// # Errors
/// When a service uses it.
pub fn remove_config(draft: &mut Draft, id: Id) -> Result<(), CommandError> {
    check_unused::<Config>(draft, id, |process| &process.configs)?;
    draft.existing::<Config>(id)?;
    draft.remove::<Config>(id);
    Ok(())
}

type NameAndData<'a> = (&'a String, &'a Vec<u8>);

fn check_same(before: NameAndData<'_>, after: NameAndData<'_>) -> Result<(), CommandError> {
    let same = before.0 == after.0 && (after.1.is_empty() || before.1 == after.1);
    same.then_some(()).ok_or(CommandError::OnlyLabels)
}

fn check_unused<T: Stored>(
    draft: &Draft,
    id: Id,
    files: fn(&Process) -> &Vec<DataFile>,
) -> Result<(), CommandError> {
    let object = draft.existing::<T>(id)?;
    let uses = |service: &Service| {
        let of_canary = service.live_canary().map(|canary| &canary.task);
        let specs = of_canary.into_iter().chain([&service.spec.task]);
        let mut files = specs.flat_map(|spec| files(&spec.process));
        files.any(|file| file.id == id)
    };
    let users = draft
        .candidates::<Service>(Key::Data(id))
        .filter(|service| uses(service));
    let services: Vec<_> = users.map(|it| it.spec.name.to_string()).collect();
    if services.is_empty() {
        return Ok(());
    }
    let name = object.name().unwrap_or_default().to_owned();
    Err(CommandError::DataUsed {
        kind: T::KIND,
        name,
        services,
    })
}

#[cfg(test)]
mod tests;
