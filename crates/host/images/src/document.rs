//! The JSON documents of images, as far as netd reads them: those of the OCI image specification 1.1, which Docker's manifests
//! of version 2.2 equal.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use crate::digest::Digest;
use crate::error::Error;
use crate::platform::Platform;

pub(crate) const OCI_INDEX: &str = "application/vnd.oci.image.index.v1+json";
pub(crate) const OCI_MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
pub(crate) const OCI_CONFIG: &str = "application/vnd.oci.image.config.v1+json";
pub(crate) const OCI_LAYER: &str = "application/vnd.oci.image.layer.v1.tar";
pub(crate) const DOCKER_INDEX: &str = "application/vnd.docker.distribution.manifest.list.v2+json";
pub(crate) const DOCKER_MANIFEST: &str = "application/vnd.docker.distribution.manifest.v2+json";
/// Annotation of an image layout with the name of an image.
pub(crate) const REF_NAME: &str = "org.opencontainers.image.ref.name";
/// The same with the full name, as written by containerd and Docker.
pub(crate) const IMAGE_NAME: &str = "io.containerd.image.name";

/// Marks images whose name may stand for something newer in their registry.
pub(crate) const FROM_REGISTRY: &str = "netd.from-registry";

/// Maximum size of a document. Registries accept manifests of up to 4 MiB.
pub(crate) const MAX_DOCUMENT: u64 = 8 << 20;

/// Reference to content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Descriptor {
    #[serde(default)]
    pub(crate) media_type: String,
    pub(crate) digest: Digest,
    pub(crate) size: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) platform: Option<Platform>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) annotations: Option<BTreeMap<String, String>>,
}

impl Descriptor {
    pub(crate) fn new(media_type: &str, content: &[u8]) -> Self {
        Self {
            media_type: media_type.to_owned(),
            digest: Digest::of(content),
            size: content.len() as u64,
            platform: None,
            annotations: None,
        }
    }

    pub(crate) fn annotation(&self, name: &str) -> Option<&str> {
        self.annotations.as_ref()?.get(name).map(String::as_str)
    }
}

/// The document behind the name of an image.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub(crate) enum Document {
    /// The image for one platform.
    Manifest(Manifest),
    /// Images for several platforms.
    Index(Index),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Manifest {
    pub(crate) schema_version: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) media_type: Option<String>,
    pub(crate) config: Descriptor,
    #[serde(default, deserialize_with = "nullable")]
    pub(crate) layers: Vec<Descriptor>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Index {
    pub(crate) schema_version: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) media_type: Option<String>,
    pub(crate) manifests: Vec<Descriptor>,
}

impl Index {
    pub(crate) fn new(manifests: Vec<Descriptor>) -> Self {
        Self {
            schema_version: 2,
            media_type: Some(OCI_INDEX.to_owned()),
            manifests,
        }
    }

    /// The image for this node.
    pub(crate) fn select(&self) -> Result<&Descriptor, Error> {
        self.select_for(&Platform::own())
    }

    pub(crate) fn select_for(&self, wanted: &Platform) -> Result<&Descriptor, Error> {
        let ranked = self.manifests.iter().filter_map(|entry| {
            let platform = entry.platform.as_ref();
            Some((platform.map_or(Some(0), |it| wanted.distance(it))?, entry))
        });
        let best = ranked.min_by_key(|(distance, _)| *distance);
        best.map(|(_, entry)| entry).ok_or_else(|| {
            let all = self.manifests.iter().filter_map(|it| it.platform.as_ref());
            let all: Vec<_> = all.map(ToString::to_string).collect();
            Error::Platform {
                wanted: wanted.to_string(),
                available: all.join(", "),
            }
        })
    }
}

/// Configuration of an image.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Config {
    architecture: Option<String>,
    os: Option<String>,
    variant: Option<String>,
    pub(crate) created: Option<String>,
    pub(crate) author: Option<String>,
    pub(crate) comment: Option<String>,
    pub(crate) parent: Option<String>,
    #[serde(default)]
    pub(crate) config: Value,
    pub(crate) rootfs: RootFs,
    #[serde(default, deserialize_with = "lenient")]
    pub(crate) history: Vec<BuildStep>,
}

impl Config {
    pub(crate) fn platform(&self) -> Platform {
        Platform {
            os: self.os.clone().unwrap_or_default(),
            architecture: self.architecture.clone().unwrap_or_default(),
            variant: self.variant.clone().filter(|it| !it.is_empty()),
        }
    }
}

/// Reads `null` as Go does.
fn nullable<'de, D, T>(input: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + Default,
{
    Ok(Option::deserialize(input)?.unwrap_or_default())
}

/// Steps of a build; none if they cannot be read. No container needs them.
fn lenient<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<BuildStep>, D::Error> {
    let steps = Value::deserialize(input)?;
    Ok(serde_json::from_value(steps).unwrap_or_default())
}

/// A step of the build of an image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BuildStep {
    /// When, as RFC 3339.
    pub created: Option<String>,
    /// The command.
    pub created_by: Option<String>,
    /// The author's note.
    pub comment: Option<String>,
    /// Whether it has changed no files.
    #[serde(deserialize_with = "nullable")]
    pub empty_layer: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RootFs {
    #[serde(default, deserialize_with = "nullable")]
    pub(crate) diff_ids: Vec<Digest>,
}

/// How an image's containers run unless they are told otherwise.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ProcessDefaults {
    /// `USER` or `USER:GROUP`, names or numbers; root if empty.
    #[serde(deserialize_with = "nullable")]
    pub user: String,
    /// Variables, as `NAME=value`.
    pub env: Option<Vec<String>>,
    /// The program with its first arguments.
    pub entrypoint: Option<Vec<String>>,
    /// Further arguments, or the program.
    pub cmd: Option<Vec<String>>,
    /// Working directory; `/` if empty.
    #[serde(deserialize_with = "nullable")]
    pub working_dir: String,
    /// Labels.
    pub labels: Option<BTreeMap<String, String>>,
    /// Ports that the program listens on: `80/tcp`.
    pub exposed_ports: Option<BTreeMap<String, Value>>,
    /// Directories whose data outlives a container.
    pub volumes: Option<BTreeMap<String, Value>>,
    /// The signal that asks the program to end.
    pub stop_signal: Option<String>,
    /// How to find out whether the program works.
    pub healthcheck: Option<HealthCheck>,
}

/// Docker's extension for health checks. Times are in nanoseconds; 0 means the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct HealthCheck {
    /// `["CMD", …]`, `["CMD-SHELL", text]` or `["NONE"]`.
    pub test: Option<Vec<String>>,
    /// Time between two tests.
    #[serde(deserialize_with = "nullable")]
    pub interval: i64,
    /// Maximum duration of a test.
    #[serde(deserialize_with = "nullable")]
    pub timeout: i64,
    /// Time after the start during which failures do not count.
    #[serde(deserialize_with = "nullable")]
    pub start_period: i64,
    /// Time between two tests during the start.
    #[serde(deserialize_with = "nullable")]
    pub start_interval: i64,
    /// Consecutive failures after which the container is unhealthy.
    #[serde(deserialize_with = "nullable")]
    pub retries: i64,
}

/// Reads a document.
pub(crate) fn read<'a, T: Deserialize<'a>>(
    what: &impl fmt::Display,
    text: &'a [u8],
) -> Result<T, Error> {
    serde_json::from_slice(text).map_err(|source| Error::Document {
        what: what.to_string(),
        source,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn index(platforms: &[&str]) -> Index {
        let manifests = platforms.iter().map(|text| {
            let mut words = text.split('/').map(str::to_owned);
            let platform = Platform {
                os: words.next().unwrap(),
                architecture: words.next().unwrap(),
                variant: words.next(),
            };
            Descriptor {
                platform: Some(platform),
                ..Descriptor::new(OCI_MANIFEST, text.as_bytes())
            }
        });
        Index::new(manifests.collect())
    }

    #[test]
    fn the_image_for_this_platform_is_selected() {
        let own = Platform::own().to_string();
        let all = index(&["windows/amd64", "linux/s390x", &own, "unknown/unknown"]);
        assert_eq!(all.select().unwrap().digest, Digest::of(own.as_bytes()));
        let error = index(&["linux/s390x", "plan9/386"]).select().unwrap_err();
        let expected =
            format!("{own} in the manifest list entries: there is linux/s390x, plan9/386");
        assert!(error.to_string().ends_with(&expected), "{error}");
    }

    #[test]
    fn the_nearest_variant_that_runs_is_selected() {
        let all =
            "linux/arm/v5 linux/arm/v6 linux/arm/v8 linux/arm64/8 linux/amd64/v3 linux/amd64/v1";
        let all = index(&all.split(' ').collect::<Vec<_>>());
        for (wanted, expected) in [
            ("linux/arm/v7", "linux/arm/v6"),
            ("linux/aarch64", "linux/arm64/8"),
            ("amd64", "linux/amd64/v1"),
            ("linux/amd64/v2", "linux/amd64/v1"),
            ("linux/amd64/v4", "linux/amd64/v3"),
        ] {
            let selected = all.select_for(&wanted.parse().unwrap()).unwrap();
            assert_eq!(selected.digest, Digest::of(expected.as_bytes()), "{wanted}");
        }
        assert!(all.select_for(&"linux/arm/v4".parse().unwrap()).is_err());
        for bad in ["foobar", "linux/", "a/b/c/d"] {
            assert!(bad.parse::<Platform>().is_err(), "{bad}");
        }
    }

    #[test]
    fn nulls_of_docker_are_defaults() {
        let text =
            br#"{"User":null,"Env":null,"Cmd":["sh"],"Entrypoint":null,"Labels":null,"WorkingDir":"",
            "OnBuild":null,"Healthcheck":{"Test":["NONE"],"Retries":null}}"#;
        let defaults: ProcessDefaults = read(&"a test", text).unwrap();
        assert_eq!(defaults.cmd, Some(vec!["sh".to_owned()]));
        assert_eq!(defaults.env, None);
    }
}
