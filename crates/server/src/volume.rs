//! Volumes of this node.

use std::path::PathBuf;

use api::{DiskSize, VolumeSpec};
use runtime::{Volume, VolumeSettings, size_bytes};

use super::refusal::Refusal;
use crate::Handle;
use node::images::blocking;

pub(crate) async fn list(agent: &Handle) -> Result<Vec<api::Volume>, Refusal> {
    let all = agent.containers.volumes().await?;
    Ok(all.into_iter().map(describe).collect())
}

pub(crate) async fn show(agent: &Handle, name: &str) -> Result<api::Volume, Refusal> {
    Ok(describe(agent.containers.volume(name.to_owned()).await?))
}

pub(crate) async fn size(agent: &Handle, name: &str) -> Result<DiskSize, Refusal> {
    let volume = describe(agent.containers.volume(name.to_owned()).await?);
    if !volume.options.is_empty() {
        let text = format!("volume {} is a mount, which is not measured", volume.name);
        return Err(Refusal::Unusable(text));
    }
    let bytes = blocking(move || Ok(size_bytes(volume.mountpoint.as_ref()))).await?;
    Ok(DiskSize { bytes })
}

pub(crate) async fn create(agent: &Handle, spec: &VolumeSpec) -> Result<api::Volume, Refusal> {
    let VolumeSpec {
        name,
        options,
        labels,
    } = spec.clone();
    let settings = VolumeSettings { options, labels };
    let created = agent.containers.create_volume(name, settings).await?;
    let created = describe(created);
    emit(agent, "create", &created.name);
    Ok(created)
}

pub(crate) async fn remove(agent: &Handle, name: &str) -> Result<api::Volume, Refusal> {
    let removed = agent.containers.remove_volume(name.to_owned()).await?;
    emit(agent, "destroy", &removed.name);
    Ok(describe((removed, Vec::new())))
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
