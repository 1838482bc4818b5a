//! Images of a node.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ErrorBody;
use crate::cluster::RegistryLogin;

/// A login that a registry is to check.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct RegistryCheck {
    /// Host and port.
    pub registry: String,
    /// The login.
    pub login: RegistryLogin,
}

/// The manifest, or index of manifests, that the name of an image stands for. Only the digest is known of an image that is on
/// another node alone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImageOutline {
    /// Its digest.
    #[serde(rename = "ID")]
    pub id: String,
    /// Its media type.
    pub media_type: String,
    /// Its length in bytes.
    pub size: u64,
    /// What the image runs on: `linux/arm64/v8`.
    pub platforms: Vec<String>,
}

/// The answer to the creation or update of a service or a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Accepted {
    /// The object.
    #[serde(rename = "ID")]
    pub id: String,
    /// Settings that may not have the effect that was meant.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// An image that the node has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Image {
    /// The digest of its configuration.
    #[serde(rename = "ID")]
    pub id: String,
    /// Its names: `nginx:latest`.
    pub names: Vec<String>,
    /// The digest that its names stand for.
    pub digest: String,
    /// When it was built; `null` if it does not say so.
    pub created: Option<String>,
    /// Size of its compressed layers in bytes.
    pub size: u64,
    /// What it runs on: `linux/amd64`.
    pub platform: String,
    /// The program of its containers with its first arguments.
    pub entrypoint: Vec<String>,
    /// Further arguments, or the program.
    pub command: Vec<String>,
    /// Variables of its containers.
    pub environment: Vec<String>,
    /// The user of its containers; root if empty.
    pub user: String,
    /// Where they start; `/` if empty.
    pub directory: String,
    /// Ports that they listen on: `80/tcp`.
    pub ports: Vec<String>,
    /// Directories whose data is in volumes.
    pub volumes: Vec<String>,
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// The signal that asks its containers to end; left out if the image states none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_signal: Option<String>,
    /// The digests of its uncompressed layers, the lowest first. Lists of images lack them, and the history.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub layers: Vec<String>,
    /// Its settings as it states them, in Docker's form. Lists of images lack them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config: Option<serde_json::Value>,
    /// Its author.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub author: String,
    /// The note of its last build step.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub comment: String,
    /// The ID of the image whose container it was committed from.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub parent: String,
    /// How it was built, the first step first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<ImageStep>,
    /// Sizes in bytes of the compressed layers that other images have, too, by digest. Only lists of images have them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub shared_layers: BTreeMap<String, u64>,
}

impl Image {
    /// Its names without a digest. An image that has none is dangling.
    pub fn tags(&self) -> impl Iterator<Item = &String> {
        self.names.iter().filter(|it| !it.contains('@'))
    }

    /// The part of its size that other images have, too.
    #[must_use]
    pub fn shared_size(&self) -> u64 {
        self.shared_layers.values().sum()
    }
}

/// A step of the build of an image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImageStep {
    /// When; `null` if the image does not say so.
    pub created: Option<String>,
    /// The command.
    pub command: String,
    /// The author's note.
    pub comment: String,
    /// The size of its compressed layer in bytes.
    pub size: u64,
}

/// An image to pull.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct ImagePull {
    /// Its name.
    pub name: String,
    /// User of the registry; empty for none.
    pub user: String,
    /// The user's password or token.
    pub password: String,
    /// Whether it is copied from another node of the cluster, not from its registry.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_copy: bool,
    /// The platform to pull, like `linux/arm64`; empty for that of the node.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub platform: String,
    /// Whether all tags of the repository are pulled. The last one is reported.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub all_tags: bool,
}

impl std::fmt::Debug for ImagePull {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ImagePull({}, {})", self.name, self.user)
    }
}

/// Another name for an image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct ImageTag {
    /// The name.
    pub name: String,
}

/// What happens while an image is pulled: a JSON object a line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PullEvent {
    /// A blob arrives.
    Progress(BlobProgress),
    /// The image is there; nothing follows.
    Done(Box<Image>),
    /// It cannot be pulled; nothing follows.
    Failed(ErrorBody),
}

/// State of the download of a blob.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BlobProgress {
    /// Its digest.
    pub blob: String,
    /// Bytes that are there.
    pub done: u64,
    /// Its size.
    pub total: u64,
}

/// What was removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Pruned {
    /// Bytes of disk space that are free again.
    pub freed: u64,
}
