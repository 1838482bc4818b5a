//! Containers that belong to one node, not to a service.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::cluster::{Cgroup, Resources, TaskSpec};
use crate::{Protocol, Timestamp};

/// A container that is to be. Of its task, secrets, configs, placement and restarts mean nothing here.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct ContainerSpec {
    /// Its name, unique on the node; `null` for any.
    pub name: Option<String>,
    /// What runs. Its networks are those of the node, `host` for the host's own, or `none`.
    pub task: TaskSpec,
    /// Its addresses on networks that only the node has; any that is free unless given.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub addresses: BTreeMap<String, IpAddr>,
    /// Settings of its interfaces, by network.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub interfaces: BTreeMap<String, InterfaceSpec>,
    /// The container whose PID namespace it joins.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pid_container: Option<String>,
    /// The container whose IPC namespace and `/dev/shm` it joins.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ipc_container: Option<String>,
    /// Ports of the node that lead to it.
    pub ports: Vec<ContainerPort>,
    /// Ports that it listens on besides those of its image and its published ones, such as `80/tcp`: notes for clients. Earlier
    /// releases do not know them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub exposed: Vec<String>,
    /// Sources of its bind mounts that are created at each start if they are missing.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub make_directories: Vec<String>,
    /// When it is started again after its end.
    pub restart: RestartPolicy,
    /// How often it is after failures; 0 is always.
    pub max_restarts: u64,
    /// Whether it is removed at its end.
    pub auto_remove: bool,
    /// Whether clients can write to its standard input.
    pub open_stdin: bool,
    /// Whether that ends with the first client's.
    #[serde(skip_serializing_if = "is_false")]
    pub stdin_once: bool,
    /// Settings as a client of Docker has stated them, in its JSON. They are for such clients only, and not known to earlier
    /// releases.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub docker: Option<String>,
}

impl ContainerSpec {
    /// Moves `CreateSource` of its mounts to `MakeDirectories`, the form in which nodes store it.
    pub fn list_directories(&mut self) {
        for mount in self.task.container.iter_mut().flat_map(|it| &mut it.mounts) {
            if std::mem::take(&mut mount.create_source) {
                self.make_directories.extend(mount.source.clone());
            }
        }
    }
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
const fn is_false(it: &bool) -> bool {
    !*it
}

/// Settings of a container's interface on one network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct InterfaceSpec {
    /// Its MAC address.
    pub mac: Option<String>,
    /// Link-local addresses that it has besides its own.
    pub link_local: Vec<IpAddr>,
    /// Containers that it knows by further names: the container of each name.
    pub links: BTreeMap<String, String>,
    /// Its IPv6 address, whatever its IPv4 address is.
    #[serde(rename = "IPv6Address")]
    pub ipv6_address: Option<std::net::Ipv6Addr>,
    /// Options for drivers of Docker, which are kept for its clients.
    pub driver_options: BTreeMap<String, String>,
    /// Kept for Docker's clients: all networks of a container share one gateway.
    pub gateway_priority: i64,
}

impl InterfaceSpec {
    /// Whether nothing is stated.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// New limits of a container. They replace all of the former ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct ContainerUpdate {
    /// CPU time, memory and processes.
    pub resources: Resources,
    /// The other settings of its cgroup.
    pub cgroup: Cgroup,
    /// The new value of [`ContainerSpec::docker`].
    pub docker: Option<String>,
}

impl ContainerUpdate {
    /// An update that changes nothing.
    #[must_use]
    pub fn of(spec: &ContainerSpec) -> Self {
        let container = spec.task.container.as_ref();
        Self {
            resources: spec.task.resources.clone(),
            cgroup: container.map(|it| it.cgroup.clone()).unwrap_or_default(),
            docker: spec.docker.clone(),
        }
    }
}

/// One more network for a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct Connecting {
    /// The network.
    pub network: String,
    /// More names that the container goes by there.
    pub aliases: Vec<String>,
    /// Its address; any that is free unless given.
    pub address: Option<IpAddr>,
    /// Settings of its interface.
    #[serde(skip_serializing_if = "InterfaceSpec::is_empty")]
    pub interface: InterfaceSpec,
}

/// An image that is to be made of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct Commit {
    /// Its name; without one it is known by its ID.
    pub name: Option<String>,
    /// Instructions of a Dockerfile that say how its containers run, such as `CMD ["nginx"]`.
    pub changes: Vec<String>,
    /// Who has made it.
    pub author: String,
    /// What has changed.
    pub comment: String,
    /// Whether the container's processes go on meanwhile.
    pub no_pause: bool,
}

/// Size of some files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DiskSize {
    /// The sum of their lengths; a file with several links counts once.
    pub bytes: u64,
}

/// A file that a container has changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FileChange {
    /// Its path.
    pub path: String,
    /// What has become of it.
    pub kind: FileChangeKind,
}

words! {
    /// What has become of a file.
    FileChangeKind {
        /// It is another, or has other files in it.
        #[default]
        Modified "modified",
        /// It is new.
        Added "added",
        /// It has been removed.
        Removed "removed",
    }
}

words! {
    /// When a container is started again after its end.
    RestartPolicy {
        /// Never.
        #[default]
        No "no",
        /// When it has failed.
        OnFailure "on-failure",
        /// Always; after a reboot also if it was stopped before.
        Always "always",
        /// Always, unless it was stopped.
        UnlessStopped "unless-stopped",
    }
}

/// A port of the node that leads to a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct ContainerPort {
    /// The address that answers; `null` for all of the node.
    #[serde(default)]
    pub address: Option<IpAddr>,
    /// What clients dial; `null` for any that is free.
    #[serde(default)]
    pub port: Option<u16>,
    /// End of a range that begins with `port`, of which the first free port is taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_port: Option<u16>,
    /// What the container listens on.
    pub target: u16,
    /// The protocol.
    pub protocol: Protocol,
}

/// A container of the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Container {
    /// 64 hexadecimal digits.
    #[serde(rename = "ID")]
    pub id: String,
    /// Its name.
    pub name: String,
    /// The image as it was named.
    pub image: String,
    /// The digest of that.
    pub image_digest: String,
    /// What it runs besides the image's entrypoint.
    pub command: Vec<String>,
    /// When it was made.
    pub created: Timestamp,
    /// `created`, `running`, `paused`, `restarting` or `exited`.
    pub state: ContainerState,
    /// Whether it works, if it has a health check: `starting`, `healthy` or `unhealthy`.
    pub health: String,
    /// How many of its tests have failed since the last success, and the last ones.
    #[serde(default)]
    pub health_tests: HealthTests,
    /// When it was started last.
    pub started: Option<Timestamp>,
    /// When it ended last.
    pub finished: Option<Timestamp>,
    /// Its last exit code; 128 and the signal's number if it was killed.
    pub exit: Option<i32>,
    /// Whether its last end was for want of memory.
    pub out_of_memory: bool,
    /// Why it could not be started.
    pub error: String,
    /// Its first process, as the host numbers it.
    pub pid: Option<i32>,
    /// How often it has been started again by itself.
    pub restarts: u64,
    /// Its addresses, while it runs, by network.
    pub addresses: BTreeMap<String, Vec<IpAddr>>,
    /// Its MAC addresses, while it runs, by network.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub macs: BTreeMap<String, String>,
    /// Its published ports.
    pub ports: Vec<ContainerPort>,
    /// The file of its log on the host, for the driver `json-file`. Lists of containers lack it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub log_path: String,
    /// Its settings, merged with those of its image.
    pub spec: ContainerSpec,
}

words! {
    /// What a container does.
    ContainerState {
        /// It has not been started yet.
        #[default]
        Created "created",
        /// It runs.
        Running "running",
        /// Its processes are stopped where they are.
        Paused "paused",
        /// It has ended, and is about to be started again.
        Restarting "restarting",
        /// It has ended.
        Exited "exited",
    }
}

impl ContainerState {
    /// Whether it runs, or will by itself.
    #[must_use]
    pub const fn is_active(self) -> bool {
        matches!(self, Self::Running | Self::Paused | Self::Restarting)
    }
}

/// What tests of a container have shown.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HealthTests {
    /// How many have failed since the last success.
    pub failures: u32,
    /// The last ones.
    pub last: Vec<HealthTest>,
}

/// A test that has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HealthTest {
    /// When it began.
    pub start: Timestamp,
    /// When it ended.
    pub end: Timestamp,
    /// Its exit code; -1 without one.
    pub exit: i32,
    /// The beginning of what it has written.
    pub output: String,
}

/// A file of a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FileStat {
    /// Its name, without the directory.
    pub name: String,
    /// Its size in bytes.
    pub size: u64,
    /// Type and permissions, as in `stat(2)`.
    pub mode: u32,
    /// When it was changed last.
    pub modified: Timestamp,
    /// Where it leads if it is a symbolic link; else empty.
    pub target: String,
}

impl FileStat {
    /// Whether it is a directory.
    #[must_use]
    pub const fn is_directory(&self) -> bool {
        self.mode & 0o170_000 == 0o040_000
    }
}

/// How a container is stopped.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct Stop {
    /// The signal that asks it to end; that of its spec or image unless given.
    pub signal: Option<String>,
    /// How many milliseconds it may take before it is killed; those of its spec unless given.
    pub grace_ms: Option<u64>,
}

/// A further process for a container or a task of the node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct Exec {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// Variables besides those of the container.
    pub environment: Vec<String>,
    /// Where it starts; as the container unless given.
    pub directory: Option<String>,
    /// Who it is; as the container unless given.
    pub user: Option<String>,
    /// Whether it has a terminal.
    pub tty: bool,
    /// Whether it has all capabilities.
    #[serde(skip_serializing_if = "is_false")]
    pub privileged: bool,
    /// The attribute `execID` of its events.
    #[serde(rename = "ID", skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
}

/// What a container or a task of the node uses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Usage {
    /// The container's name.
    pub name: String,
    /// Processor time since its start, in nanoseconds.
    pub cpu_ns: u64,
    /// Memory in bytes, without files that could be dropped.
    pub memory: u64,
    /// Its limit; `null` without one.
    pub memory_limit: Option<u64>,
    /// Processes and threads.
    pub pids: u64,
    /// What its interfaces have carried; none for one on the host's network.
    #[serde(default)]
    pub interfaces: BTreeMap<String, Traffic>,
    /// Bytes that it has read from disks, and written.
    #[serde(default)]
    pub disk_read: u64,
    #[serde(default)]
    pub disk_written: u64,
    /// Processes that the kernel has killed for want of memory.
    #[serde(default)]
    pub oom_kills: u64,
}

/// What an interface has carried.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Traffic {
    /// Received bytes.
    pub received_bytes: u64,
    /// Received packets.
    pub received_packets: u64,
    /// Sent bytes.
    pub sent_bytes: u64,
    /// Sent packets.
    pub sent_packets: u64,
}

/// A process of a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Process {
    /// Its number on the host.
    #[serde(rename = "PID")]
    pub pid: u32,
    /// The number of its user.
    #[serde(rename = "UID")]
    pub uid: u32,
    /// Its program with arguments.
    pub command: String,
}

/// The processes of a container in the output of ps(1).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ProcessTable {
    /// Headers of the columns.
    pub titles: Vec<String>,
    /// One row for each process.
    pub processes: Vec<Vec<String>>,
}
