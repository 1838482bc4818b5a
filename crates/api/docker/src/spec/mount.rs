//! Mounts of containers and services.

use api::cluster as wire;
use serde::{Deserialize, Serialize};

use super::container::stated;
use super::{Labels, is_default, word};
use crate::error::{Error, Result};

/// Permissions of a tmpfs that states none.
const TMPFS_MODE: u32 = 0o1777;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Mount {
    #[serde(rename = "Type")]
    kind: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    source: String,
    target: String,
    #[serde(skip_serializing_if = "is_default")]
    read_only: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    consistency: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    bind_options: Option<BindOptions>,
    #[serde(skip_serializing_if = "Option::is_none")]
    volume_options: Option<VolumeOptions>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tmpfs_options: Option<TmpfsOptions>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct BindOptions {
    #[serde(skip_serializing_if = "String::is_empty")]
    propagation: String,
    #[serde(skip_serializing_if = "is_default")]
    non_recursive: bool,
    #[serde(skip_serializing_if = "is_default")]
    create_mountpoint: bool,
    #[serde(skip_serializing_if = "is_default")]
    read_only_non_recursive: bool,
    #[serde(skip_serializing_if = "is_default")]
    read_only_force_recursive: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct VolumeOptions {
    #[serde(skip_serializing_if = "is_default")]
    no_copy: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    subpath: String,
    #[serde(skip_serializing_if = "Labels::is_empty")]
    labels: Labels,
    #[serde(skip_serializing_if = "Option::is_none")]
    driver_config: Option<VolumeDriver>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct VolumeDriver {
    #[serde(skip_serializing_if = "String::is_empty")]
    name: String,
    #[serde(skip_serializing_if = "Labels::is_empty")]
    options: Labels,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct TmpfsOptions {
    #[serde(skip_serializing_if = "is_default")]
    size_bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    mode: Option<u32>,
    /// Each is a name, with or without a value.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    options: Vec<Vec<String>>,
}

/// A mount in netd's form.
pub(crate) fn mount(mount: &Mount) -> Result<wire::Mount> {
    let volume = mount.volume_options.clone().unwrap_or_default();
    let driver = volume.driver_config.unwrap_or_default();
    if !["", "local"].contains(&driver.name.as_str()) {
        let name = driver.name;
        return Err(Error::not_found(format!("plugin \"{name}\" not found")));
    }
    let memory = mount.tmpfs_options.clone().unwrap_or_default();
    for option in &memory.options {
        let read = wire::Mount::from_tmpfs("/", &option.join("="));
        read.map_err(|error| Error::invalid(format!("invalid TmpfsOptions: {error}")))?;
    }
    let bind = mount.bind_options.clone().unwrap_or_default();
    let bind_recursive = match (
        bind.non_recursive,
        bind.read_only_non_recursive,
        bind.read_only_force_recursive,
    ) {
        (false, false, false) => None,
        (true, _, false) => Some(wire::BindRecursive::Disabled),
        (false, true, false) => mount.read_only.then_some(wire::BindRecursive::Writable),
        (false, false, true) => Some(wire::BindRecursive::ReadOnly),
        (_, _, true) => {
            let text =
                "ReadOnlyForceRecursive conflicts with NonRecursive and ReadOnlyNonRecursive";
            return Err(Error::invalid(text.to_owned()));
        }
    };
    Ok(wire::Mount {
        bind_recursive,
        subpath: stated(&volume.subpath),
        kind: word(&mount.kind, "mount type")?,
        source: stated(&mount.source),
        target: mount.target.clone(),
        read_only: mount.read_only,
        propagation: stated(&bind.propagation),
        volume_options: driver.options,
        volume_labels: volume.labels,
        no_copy: volume.no_copy,
        tmpfs_size: memory.size_bytes,
        tmpfs_mode: memory.mode.filter(|it| *it != 0),
        tmpfs_options: memory.options.iter().map(|it| it.join("=")).collect(),
        create_source: bind.create_mountpoint,
    })
}

impl Mount {
    pub(crate) fn of(mount: &wire::Mount) -> Self {
        let mode = mount.tmpfs_mode.filter(|it| *it != TMPFS_MODE);
        let has_memory = mount.tmpfs_size != 0 || mode.is_some() || !mount.tmpfs_options.is_empty();
        let option = |it: &String| it.splitn(2, '=').map(str::to_owned).collect();
        let has_driver = !mount.volume_options.is_empty();
        let has_options = mount.no_copy
            || has_driver
            || !mount.volume_labels.is_empty()
            || mount.subpath.is_some();
        let recursive = mount.bind_recursive.unwrap_or_default();
        let is_special = mount.propagation.is_some()
            || mount.create_source
            || recursive != wire::BindRecursive::Enabled;
        let is_memory = mount.kind == wire::MountKind::Tmpfs;
        Self {
            kind: mount.kind.as_str().to_owned(),
            source: mount.source.clone().unwrap_or_default(),
            target: mount.target.clone(),
            read_only: mount.read_only,
            consistency: String::new(),
            bind_options: is_special.then(|| BindOptions {
                propagation: mount.propagation.clone().unwrap_or_default(),
                create_mountpoint: mount.create_source,
                non_recursive: recursive == wire::BindRecursive::Disabled,
                read_only_non_recursive: recursive == wire::BindRecursive::Writable,
                read_only_force_recursive: recursive == wire::BindRecursive::ReadOnly,
            }),
            volume_options: has_options.then(|| VolumeOptions {
                no_copy: mount.no_copy,
                subpath: mount.subpath.clone().unwrap_or_default(),
                labels: mount.volume_labels.clone(),
                driver_config: has_driver.then(|| VolumeDriver {
                    name: "local".to_owned(),
                    options: mount.volume_options.clone(),
                }),
            }),
            tmpfs_options: (is_memory && has_memory).then_some(TmpfsOptions {
                size_bytes: mount.tmpfs_size,
                mode,
                options: mount.tmpfs_options.iter().map(option).collect(),
            }),
        }
    }
}
