//! Builds of images from a Dockerfile.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::cluster::RegistryLogin;
use crate::{ErrorBody, Image};

/// The options of a build.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct BuildSpec {
    /// Names of the new image.
    pub tags: Vec<String>,
    /// The Dockerfile's path in the context; `Dockerfile` unless given.
    pub dockerfile: Option<String>,
    /// Values for `ARG`.
    pub arguments: BTreeMap<String, String>,
    /// Labels of the new image.
    pub labels: BTreeMap<String, String>,
    /// The last stage to build.
    pub target: Option<String>,
    /// Whether all steps run, also those that are cached.
    pub skips_cache: bool,
    /// Whether base images are pulled even if the node has them.
    pub pulls: bool,
    /// Whether the new layers are merged into one.
    pub squashes: bool,
    /// The platform, which has to be the node's.
    pub platform: Option<String>,
    /// Whether `RUN` has no network instead of the default network of containers.
    pub is_offline: bool,
    /// Whether `RUN` has the host's network instead.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_host_network: bool,
    /// Further entries of `/etc/hosts`.
    pub hosts: Vec<(String, IpAddr)>,
    /// Names in `/etc/hosts` for the node's address: `host-gateway`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub gateway_hosts: Vec<String>,
    /// Limits of `RUN`.
    pub limits: BuildLimits,
    /// Logins by the host and port of their registry.
    pub logins: BTreeMap<String, RegistryLogin>,
}

/// Limits of the commands of a build.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct BuildLimits {
    /// Memory.
    pub memory_bytes: Option<i64>,
    /// Memory and swap together; -1 for unlimited swap.
    pub memory_swap_bytes: Option<i64>,
    /// The size of `/dev/shm`.
    pub shm_bytes: Option<i64>,
    /// Relative CPU weight.
    pub cpu_shares: Option<i64>,
    /// The period of the CPU quota.
    pub cpu_period_us: Option<i64>,
    /// CPU time in each period.
    pub cpu_quota_us: Option<i64>,
    /// Allowed CPUs: `0-3,8`.
    pub cpus: Option<String>,
    /// Allowed memory nodes.
    pub memory_nodes: Option<String>,
    /// The parent of the control group.
    pub cgroup_parent: Option<String>,
    /// Soft and hard resource limits by name: `nofile`.
    pub ulimits: BTreeMap<String, (i64, i64)>,
}

/// Progress of a build.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BuildEvent {
    /// Text of the builder or of a command.
    Output(String),
    /// The image is on the node; nothing follows.
    Done(Box<Image>),
    /// The build has failed; nothing follows.
    Failed(ErrorBody),
}
