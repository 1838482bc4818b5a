//! Containers as they are to be.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::cgroup::Cgroup;
use super::mount::Mount;

/// Settings of a task's container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct Container {
    /// Name of the image. Managers add the digest that it stands for.
    pub image: String,
    /// Replaces the image's entrypoint; `null` for that of the image.
    pub entrypoint: Option<Vec<String>>,
    /// Further groups of its user.
    pub groups: Vec<String>,
    /// Volumes and directories of the host.
    pub mounts: Vec<Mount>,
    /// Whether its root file system is read-only.
    pub read_only: bool,
    /// Whether process 1 is one that passes signals on and reaps.
    pub init: bool,
    /// Whether it has a terminal.
    pub tty: bool,
    /// Further names for `/etc/hosts`.
    pub hosts: Vec<ExtraHost>,
    /// Search domains for names.
    pub dns_search: Vec<String>,
    /// Options of `/etc/resolv.conf`.
    pub dns_options: Vec<String>,
    /// Kernel parameters of its namespaces.
    pub sysctls: BTreeMap<String, String>,
    /// Resource limits of its processes, by name: `nofile`.
    pub ulimits: BTreeMap<String, Ulimit>,
    /// Name servers for names outside of the cluster; those of the node if there are none. This and all that follows is left out
    /// where it says nothing.
    #[serde(skip_serializing_if = "is_default")]
    pub dns_servers: Vec<IpAddr>,
    /// Login for the registry of the image. It is never returned; an update without one keeps it.
    #[serde(skip_serializing_if = "is_default")]
    pub login: Option<RegistryLogin>,
    /// Where its output goes, by Docker's names: `json-file`, `local`, `none`, `journald`, `syslog`, `fluentd` or `gelf`; by default the node's.
    #[serde(skip_serializing_if = "is_default")]
    pub log_driver: Option<String>,
    /// Options of the log driver.
    #[serde(skip_serializing_if = "is_default")]
    pub log_options: BTreeMap<String, String>,
    /// Whether it has all capabilities, devices and system calls. Its root can do what the host's can.
    #[serde(skip_serializing_if = "is_default")]
    pub privileged: bool,
    /// Devices of the host.
    #[serde(skip_serializing_if = "is_default")]
    pub devices: Vec<Device>,
    /// Whether it sees the processes of the host.
    #[serde(skip_serializing_if = "is_default")]
    pub host_processes: bool,
    /// Whether it shares the host's memory segments and message queues.
    #[serde(skip_serializing_if = "is_default")]
    pub host_ipc: bool,
    /// Whether no filter refuses system calls that its capabilities allow.
    #[serde(skip_serializing_if = "is_default")]
    pub unfiltered: bool,
    /// AppArmor profile, or `unconfined`; empty for netd's own.
    #[serde(default)]
    pub apparmor: String,
    /// Whether its processes gain no privileges from programs with a set-user-ID bit or capabilities.
    #[serde(skip_serializing_if = "is_default")]
    pub no_new_privileges: bool,
    /// Whether its standard input stays open.
    #[serde(skip_serializing_if = "is_default")]
    pub open_stdin: bool,
    /// From -1000 to 1000: which processes are killed first when the host has no memory left.
    #[serde(skip_serializing_if = "is_default")]
    pub oom_score: i32,
    /// Size of `/dev/shm` in bytes; 0 for 64 MiB.
    #[serde(skip_serializing_if = "is_default")]
    pub shm_size: u64,
    /// Settings of its cgroup besides the limits of CPU time, memory and processes.
    #[serde(skip_serializing_if = "is_default")]
    pub cgroup: Cgroup,
    /// Its NIS domain name, and the domain of its host name in `/etc/hosts`.
    #[serde(skip_serializing_if = "is_default")]
    pub domain_name: String,
    /// Names in `/etc/hosts` for the node that it runs on: Docker's `host-gateway`.
    #[serde(skip_serializing_if = "is_default")]
    pub gateway_hosts: Vec<String>,
    /// Annotations for the OCI runtime.
    #[serde(skip_serializing_if = "is_default")]
    pub annotations: BTreeMap<String, String>,
    /// Seccomp profile in Docker's JSON format; empty for netd's own.
    #[serde(skip_serializing_if = "is_default")]
    pub seccomp: String,
    /// Rules of the device cgroup: `c 189:* rwm`.
    #[serde(skip_serializing_if = "is_default")]
    pub device_rules: Vec<String>,
    /// Devices by their names in the Container Device Interface: `nvidia.com/gpu=all`.
    #[serde(skip_serializing_if = "is_default")]
    pub cdi_devices: Vec<String>,
    /// Whether it shares the host's name.
    #[serde(skip_serializing_if = "is_default")]
    pub host_uts: bool,
    /// Whether it sees the host's cgroups; by default with cgroup v1 only.
    #[serde(skip_serializing_if = "is_default")]
    pub host_cgroups: Option<bool>,
    /// Replaces the list of the kernel's files that are hidden.
    #[serde(skip_serializing_if = "is_default")]
    pub masked_paths: Option<Vec<String>>,
    /// Replaces the list of the kernel's files that are read-only.
    #[serde(skip_serializing_if = "is_default")]
    pub read_only_paths: Option<Vec<String>>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// User name and password for a registry.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct RegistryLogin {
    /// The user.
    pub user: String,
    /// The password or token.
    pub password: String,
}

impl fmt::Debug for RegistryLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RegistryLogin({})", self.user)
    }
}

/// A device of the host in a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct Device {
    /// Its path on the host.
    pub source: String,
    /// Its path in the container.
    pub target: String,
    /// What the container may do with it: some of `r`, `w` and `m`.
    pub permissions: String,
}

/// A name in `/etc/hosts`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct ExtraHost {
    /// The name.
    pub name: String,
    /// Its address.
    pub address: IpAddr,
}

/// A resource limit of processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct Ulimit {
    /// The limit in force.
    pub soft: u64,
    /// Up to which a process may raise it.
    pub hard: u64,
}
