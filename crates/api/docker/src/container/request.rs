//! What clients send of a container.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Deserializer};

use super::endpoints::EndpointSettings;
use super::resources::Resources;
use crate::spec::{self, HealthConfig, Labels, Ulimit};

/// A container to create.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Create {
    pub(super) hostname: String,
    pub(super) domainname: String,
    pub(super) user: String,
    pub(super) network_disabled: bool,
    /// Clients before API 1.44 state it here.
    pub(super) mac_address: String,
    pub(super) exposed_ports: Set,
    pub(super) tty: bool,
    pub(super) open_stdin: bool,
    pub(super) stdin_once: bool,
    pub(super) env: Vec<String>,
    #[serde(deserialize_with = "words")]
    pub(super) cmd: Option<Vec<String>>,
    pub(super) healthcheck: Option<HealthConfig>,
    pub(super) image: String,
    pub(super) volumes: Set,
    pub(super) working_dir: String,
    #[serde(deserialize_with = "words")]
    pub(super) entrypoint: Option<Vec<String>>,
    pub(super) labels: Labels,
    pub(super) stop_signal: String,
    pub(super) stop_timeout: Option<i64>,
    #[serde(deserialize_with = "crate::json::both")]
    pub(super) host_config: (HostConfig, Resources),
    pub(super) networking_config: NetworkingConfig,
}

/// A set, as Go writes it.
pub(super) type Set = BTreeMap<String, spec::Nothing>;

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct HostConfig {
    pub(super) binds: Vec<String>,
    pub(super) log_config: LogConfig,
    pub(super) network_mode: String,
    pub(super) port_bindings: BTreeMap<String, Vec<PortBinding>>,
    pub(super) restart_policy: Restart,
    pub(super) runtime: String,
    pub(super) auto_remove: bool,
    pub(super) volumes_from: Vec<String>,
    pub(super) mounts: Vec<spec::Mount>,
    pub(super) cap_add: Vec<String>,
    pub(super) cap_drop: Vec<String>,
    pub(super) dns: Vec<IpAddr>,
    pub(super) dns_options: Vec<String>,
    pub(super) dns_search: Vec<String>,
    pub(super) extra_hosts: Vec<String>,
    pub(super) group_add: Vec<String>,
    pub(super) ipc_mode: String,
    pub(super) pid_mode: String,
    pub(super) privileged: bool,
    pub(super) publish_all_ports: bool,
    pub(super) readonly_rootfs: bool,
    pub(super) security_opt: Vec<String>,
    pub(super) tmpfs: Labels,
    pub(super) shm_size: u64,
    pub(super) sysctls: Labels,
    pub(super) devices: Vec<DeviceMapping>,
    pub(super) ulimits: Vec<Ulimit>,
    pub(super) init: Option<bool>,
    pub(super) oom_score_adj: i32,
    pub(super) device_requests: Vec<DeviceRequest>,
    pub(super) device_cgroup_rules: Vec<String>,
    pub(super) links: Vec<String>,
    pub(super) annotations: Labels,
    pub(super) volume_driver: String,
    #[serde(rename = "UTSMode")]
    pub(super) uts_mode: String,
    pub(super) cgroupns_mode: String,
    pub(super) masked_paths: Option<Vec<String>>,
    pub(super) readonly_paths: Option<Vec<String>>,
    /// Only checked here: each start takes it from the stored `HostConfig`.
    #[serde(rename = "ConsoleSize")]
    _console_size: [u16; 2],
}

/// GPUs, or devices by their CDI names.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct DeviceRequest {
    pub(super) driver: String,
    /// -1 is all.
    pub(super) count: i64,
    #[serde(rename = "DeviceIDs")]
    pub(super) device_ids: Vec<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct LogConfig {
    #[serde(rename = "Type")]
    pub(super) kind: String,
    pub(super) config: Labels,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct PortBinding {
    pub(super) host_ip: String,
    pub(super) host_port: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Restart {
    pub(super) name: String,
    pub(super) maximum_retry_count: u64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct DeviceMapping {
    pub(super) path_on_host: String,
    pub(super) path_in_container: String,
    pub(super) cgroup_permissions: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct NetworkingConfig {
    pub(super) endpoints_config: BTreeMap<String, EndpointSettings>,
}

/// A command: its words, or one of them.
fn words<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Vec<String>>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Words {
        One(String),
        All(Vec<String>),
    }
    let mut words = match Words::deserialize(deserializer)? {
        Words::One(word) => vec![word],
        Words::All(words) => words,
    };
    if words == [""] {
        // As in `--entrypoint ""`.
        words.clear();
    }
    Ok(Some(words))
}
