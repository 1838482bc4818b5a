//! What netd and the shim of a task say to each other: files in the task's directory.
//!
//! netd writes [`TASK`] and starts `netd-shim DIRECTORY`. The shim keeps [`STATUS`] and [`LOG`] there, and listens
//! on [`CONTROL`]: each byte that it reads is a signal for the task, or [`stream::ATTACH`], and a connection ends when the task
//! has ended and its status is on disk.
#![forbid(unsafe_code)]

pub mod cgroup;
pub mod descriptor;
mod socket_path;
pub mod stream;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use socket_path::SocketPath;

/// What runs: a [`Task`] as JSON.
pub const TASK: &str = "task.json";
/// How it is: a [`Status`] as JSON.
pub const STATUS: &str = "status.json";
/// What it has said, an [`Entry`] as JSON a line; `log.1`, `log.2` and so on are older.
pub const LOG: &str = "log";
/// The socket that takes signals.
pub const CONTROL: &str = "control.sock";

/// The socket on which a task with [`Task::listeners`] listens for netd.
pub const PROXY_SOCKET: &str = "proxy.sock";

/// A directory in memory that only the task sees. The host has an empty directory there.
pub const SECRETS: &str = "/run/secrets";

/// The specification of a container, as its OCI runtime reads it.
pub const SPEC: &str = "config.json";
/// A link to a copy of the container's runtime. No other runtime can use the container, and its package may be removed.
pub const RUNTIME_COPY: &str = "runtime-copy";

/// An empty file, which shows that the task was told to end.
pub const STOPPED: &str = "stopped";

/// A process on the host's file system, in namespaces and control groups of its own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Task {
    /// The program and its arguments; not empty.
    pub command: Vec<String>,
    /// `NAME=value`, or `NAME` to remove it; the last of a name counts.
    pub environment: Vec<String>,
    /// Where it starts; `/` unless given.
    pub directory: Option<PathBuf>,
    /// Who it is: a name or a number, with a group behind a colon; root unless given.
    pub user: Option<String>,
    /// What it takes for the host's name.
    pub hostname: Option<String>,
    /// Its network namespace as a file; the host's unless given.
    pub network: Option<PathBuf>,
    /// TCP ports. With any, only their listeners are in [`Self::network`], and the process stays in the host's namespace. It inherits
    /// the listeners from descriptor 3 on, and that of [`PROXY_SOCKET`] after them.
    pub listeners: Vec<u16>,
    /// The name of its control groups, unique on the host.
    pub group: String,
    /// What it may use.
    pub limits: Limits,
    /// Further settings of a container's control groups.
    pub tuning: Vec<cgroup::Setting>,
    /// Files that only it sees.
    pub files: Vec<Mount>,
    /// Directories of the host to hide.
    pub hidden: Vec<PathBuf>,
    /// Capability bounding set, as bits; no limit unless given. With a limit, `/sys` is read-only.
    pub capabilities: Option<u64>,
    /// What is kept of its output.
    pub log: Logging,
    /// The signal that its spec names for a stop. With the next field, it serves a shutdown without managers or netd.
    pub stop_signal: Option<String>,
    /// Time from that signal to SIGKILL; missing if an earlier release has started the task.
    pub stop_grace: Option<Duration>,
    /// The container that it is; a process on the host's file system unless given. Its process is that of [`SPEC`] then.
    pub container: Option<Container>,
}

/// What is kept of a task's output, and where it goes besides.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Logging {
    /// Whether nothing is kept.
    pub is_off: bool,
    /// Size at which a file of the log is put aside; 10 MB unless given.
    pub max_bytes: Option<u64>,
    /// Number of files; 3 unless given.
    pub max_files: Option<u32>,
    /// Another place that gets each line.
    pub copy: Option<LogCopy>,
    /// A collector that gets each line. It is no [`LogCopy`], as release 0.8 must be able to read this.
    pub collector: Option<Collector>,
    /// Bytes that may wait for either; 8 MiB unless given.
    pub buffer_bytes: Option<u64>,
    /// Lines that may wait.
    pub buffer_lines: Option<u64>,
    /// A hard link to the current file; those to older ones end in `.1`, `.2` and so on.
    pub link: Option<PathBuf>,
    /// The member `attrs` of each entry, unless it is empty.
    pub attributes: BTreeMap<String, String>,
}

/// A server that collects logs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Collector {
    /// `tcp://HOST:PORT`, `udp://HOST:PORT` or `unix://PATH`.
    pub address: String,
    /// The format of messages.
    pub protocol: Protocol,
    /// Fields of each message.
    pub fields: BTreeMap<String, String>,
    /// Whether the task starts although the server cannot be reached.
    pub is_optional: bool,
    /// Further attempts to send a line.
    pub retries: u64,
    /// Time between them.
    pub retry_wait: Duration,
    /// Time for a write or an acknowledgement; no limit unless given.
    pub timeout: Option<Duration>,
    /// Another time for an acknowledgement.
    pub read_timeout: Option<Duration>,
    /// Age at which a connection is replaced, so that the server's name is resolved again.
    pub reconnect: Option<Duration>,
}

/// The protocol of a [`Collector`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Protocol {
    /// Fluentd's Forward protocol.
    Forward {
        /// The tag of each event.
        tag: String,
        /// Whether times have nanoseconds.
        is_precise: bool,
        /// Whether the server acknowledges each event.
        wants_ack: bool,
    },
    /// Graylog's GELF.
    Gelf {
        /// Of datagrams: `gzip`, `zlib` or `none`.
        compression: String,
        /// Its level, from 0 to 9.
        level: u32,
    },
}

/// A log of the host, or of another one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LogCopy {
    /// That of systemd-journald, with these fields.
    Journal(Vec<(String, String)>),
    /// That of a syslog daemon.
    Syslog {
        /// `unix:///path`, `udp://host:port` or `tcp://host:port`; the host's own unless given.
        address: Option<String>,
        /// Its name: `daemon`.
        facility: String,
        /// What stands before each line.
        tag: String,
        /// `rfc3164`, `rfc5424` or `rfc5424micro`; empty for the format of a local daemon.
        #[serde(default)]
        format: String,
    },
}

/// How a container is started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Container {
    /// The program of the OCI runtime.
    pub runtime: PathBuf,
    /// Its options in front of each command.
    #[serde(default)]
    pub options: Vec<String>,
    /// Whether the container has a terminal.
    pub has_terminal: bool,
    /// Whether clients can write to its standard input.
    pub has_input: bool,
    /// Whether it starts only when a client is attached, so that the client misses nothing.
    pub awaits_client: bool,
}

/// A further process beside a task's own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Exec {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// Variables besides those of the task.
    pub environment: Vec<String>,
    /// Where it starts; as the task unless given.
    pub directory: Option<PathBuf>,
    /// Who it is; as the task unless given.
    pub user: Option<String>,
    /// Whether it has a terminal. Processes on the host's file system have none.
    pub has_terminal: bool,
    /// Whether it has all capabilities.
    pub is_privileged: bool,
    /// For a container: the process by the OCI runtime specification, in the place of all this.
    pub process: Option<serde_json::Value>,
}

/// What a task may use; 0 is anything.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Limits {
    /// Memory in bytes.
    pub memory_bytes: u64,
    /// Processor time in billionths of a CPU.
    pub nano_cpus: u64,
    /// Processes and threads.
    pub pids: u64,
}

/// A file that a task sees in the place of another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// The file.
    pub source: PathBuf,
    /// Where the task sees it.
    pub target: PathBuf,
}

/// How a task is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// The first process of its namespaces, as the host numbers it.
    pub pid: Option<i32>,
    /// When it has started.
    pub started: Option<SystemTime>,
    /// Its end; `None` while it runs.
    pub end: Option<End>,
    /// Its control groups.
    pub groups: Vec<PathBuf>,
    /// Limits without which a release before 0.6 has started it: `memory`, `cpu`, `pids`.
    pub unlimited: Vec<String>,
}

/// The end of a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct End {
    /// When it was.
    pub time: SystemTime,
    /// How it was.
    pub exit: Exit,
    /// Whether processes of it were killed for want of memory.
    pub out_of_memory: bool,
}

/// How a task has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Exit {
    /// By itself, with this code.
    Code(i32),
    /// By this signal.
    Signal(i32),
    /// It could not be run, for this reason.
    Failed(String),
}

impl Exit {
    /// The exit code that a shell would report.
    #[must_use]
    pub const fn shell_code(&self) -> Option<i32> {
        match self {
            Self::Code(code) => Some(*code),
            Self::Signal(signal) => Some(128 + *signal),
            Self::Failed(_) => None,
        }
    }
}

/// A line of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry<'a> {
    /// A line of text with its line feed, or a part of a line that is very long.
    #[serde(borrow)]
    pub log: Cow<'a, str>,
    /// [`STDOUT`] or [`STDERR`].
    #[serde(borrow)]
    pub stream: Cow<'a, str>,
    /// When it was read, as RFC 3339 in UTC.
    #[serde(borrow)]
    pub time: Cow<'a, str>,
}

/// The name of a task's standard output in its log.
pub const STDOUT: &str = "stdout";
/// That of its standard error.
pub const STDERR: &str = "stderr";

/// Exit code of `netd-shim stat`, `pack` and `unpack` when there is nothing at the path.
pub const NOT_FOUND: u8 = 3;
/// The same when there is no directory.
pub const NO_DIRECTORY: u8 = 4;

/// Name of the variable that gives `netd-shim unpack` an owner for all files, as `UID:GID`.
pub const OWNER: &str = "NETD_OWNER";

/// A file of a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileStat {
    /// Its name, without the directory.
    pub name: PathBuf,
    /// Its size in bytes.
    pub size: u64,
    /// Type and permissions, as in `stat(2)`.
    pub mode: u32,
    /// When it was changed last.
    pub modified: SystemTime,
    /// Where it leads if it is a symbolic link; else empty.
    pub target: PathBuf,
}

/// The name of a file of the log, by its age: 0 is the current one.
#[must_use]
pub fn log_name(age: u32) -> String {
    match age {
        0 => LOG.to_owned(),
        age => format!("{LOG}.{age}"),
    }
}

/// The age of a file of the log; `None` for other files.
#[must_use]
pub fn log_age(name: &str) -> Option<u32> {
    match name.strip_prefix(LOG)? {
        "" => Some(0),
        rest => rest.strip_prefix('.')?.parse().ok(),
    }
}

/// The names of the files of the log in a directory, the newest first. The last one is missing unless files are put aside just now.
#[must_use]
pub fn log_names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let ages = entries.filter_map(|entry| log_age(entry.file_name().to_str()?));
    match ages.max() {
        Some(oldest) => (0..=oldest + 1).map(log_name).collect(),
        None => Vec::new(),
    }
}

/// Reads what [`write`] has written.
///
/// # Errors
/// When the file cannot be read, or is none of these.
pub fn read<T: DeserializeOwned>(path: &Path) -> io::Result<T> {
    Ok(serde_json::from_slice(&fs::read(path)?)?)
}

/// Writes a file for root alone. Whoever reads it sees all of it or what was there before.
///
/// # Errors
/// When it cannot be written.
pub fn write<T: Serialize>(path: &Path, value: &T) -> io::Result<()> {
    let new = path.with_extension("new");
    let mut file = File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&new)?;
    file.write_all(&serde_json::to_vec(value)?)?;
    fs::rename(new, path)
}
