//! Containers that belong to one node, not to a service.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::cluster::TaskSpec;
use crate::{Protocol, Timestamp};

/// A container that is to be. Of its task, secrets, configs, placement and restarts mean nothing here.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct ContainerSpec {
    /// Its name, unique on the node; `null` for any.
    pub name: Option<String>,
    /// What runs. Its networks are those of the node, `host` for the host's own, or `none`.
    pub task: TaskSpec,
    /// Its addresses on networks that only the node has; any that is free unless given. Earlier releases do not know them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub addresses: BTreeMap<String, IpAddr>,
    /// Ports of the node that lead to it.
    pub ports: Vec<ContainerPort>,
    /// Ports that it listens on besides those of its image and its published ones, such as `80/tcp`: notes for clients. Earlier
    /// releases do not know them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub exposed: Vec<String>,
    /// Directories of the host that are made now if they are missing. They are not kept.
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
    /// Whether that ends with the first client's. Earlier releases do not know it.
    #[serde(skip_serializing_if = "is_false")]
    pub stdin_once: bool,
    /// Settings as a client of Docker has stated them, in its JSON. They are for such clients only, and not known to earlier
    /// releases.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub docker: Option<String>,
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
const fn is_false(it: &bool) -> bool {
    !*it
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
    /// Its published ports.
    pub ports: Vec<ContainerPort>,
    /// How it was to be.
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
