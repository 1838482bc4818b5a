//! Volumes of this node.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use api::body::Channel;
use api::{Archive, DiskSize, VolumeOwner, VolumeSpec};
use http_body_util::BodyExt as _;
use runtime::{Volume, VolumeError, VolumeSettings, size_bytes};
use tokio::time::timeout;

use super::refusal::Refusal;
use crate::Handle;
use node::images::blocking;

/// An export ends when its client takes nothing for so long: containers are paused meanwhile.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Parts of an export that may wait for the client.
const QUEUE: usize = 4;

pub(crate) async fn list(agent: &Handle) -> Result<Vec<api::Volume>, Refusal> {
    let all = agent.containers.volumes().await?;
    let assignment = agent.containers.assigned().get();
    let node = assignment.all::<control::Node>().next();
    let membership = agent.membership.as_ref();
    let is_member = membership.is_some_and(|it| it.status().is_some() || it.problem().is_some());
    let ownership = |name: &str| {
        // Until a manager answers, only the marker shows that a service may keep its data here.
        if node.is_none() && is_member {
            agent.containers.volume_store().marker(name)?;
            return Some(VolumeOwner {
                services: vec!["(unknown)".to_owned()],
                ..VolumeOwner::default()
            });
        }
        let mut owned = assignment.all::<control::Volume>();
        let volume = owned.find(|it| it.name == name && it.owner == node.map(|it| it.id))?;
        Some(VolumeOwner {
            owner: node?.description.hostname.clone(),
            services: volume.services.clone(),
            ..VolumeOwner::default()
        })
    };
    let volume = |it: (Volume, _)| api::Volume {
        ownership: ownership(&it.0.name),
        ..describe(it)
    };
    Ok(all.into_iter().map(volume).collect())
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

pub(crate) async fn export(agent: &Handle, name: &str) -> Result<Archive, Refusal> {
    let mut export = agent.containers.export_volume(name.to_owned()).await?;
    let (mut parts, body) = Channel::new(QUEUE);
    tokio::spawn(async move {
        let error = loop {
            match export.read().await {
                Ok(Some(part)) => match timeout(STALL_TIMEOUT, parts.send_data(part)).await {
                    Ok(Ok(())) => {}
                    Ok(Err(_)) | Err(_) => break "the client has stopped reading".to_owned(),
                },
                Ok(None) => return,
                Err(error) => break model::chain(&error),
            }
        };
        tracing::warn!(error, "the export of a volume has failed");
        parts.abort(io::Error::other(error));
    });
    Ok(body.boxed_unsync())
}

pub(crate) async fn import(
    agent: &Handle,
    name: &str,
    mut archive: Archive,
) -> Result<api::Volume, Refusal> {
    let mut import = agent.containers.import_volume(name.to_owned()).await?;
    while let Some(frame) = archive.frame().await {
        let frame = frame.map_err(|error| VolumeError::Archive(error.to_string()))?;
        import.write(&frame.into_data().unwrap_or_default()).await;
    }
    // It is completed without the client: containers are stopped.
    let finished = tokio::spawn(import.finish()).await;
    finished.map_err(|error| Refusal::Failed(error.to_string()))??;
    show(agent, name).await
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
        ..api::Volume::default()
    }
}
