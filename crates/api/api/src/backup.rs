//! Backups of volumes and of the managers' state.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::cluster::{Contents, NodePlace};

/// The settings of backups. In a request, `null` keeps the present value or the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct BackupSpec {
    /// The location below which the restic repositories are.
    pub repository: Option<String>,
    /// Name of the secret with their password.
    pub password_secret: Option<String>,
    /// In a request: gives all repositories that password in place of the present one.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub change_password: bool,
    /// Name of the secret with the keys of its server; empty for none.
    pub credentials_secret: Option<String>,
    /// A cron expression, or `manual`.
    pub schedule: Option<String>,
    /// The zone of that expression.
    pub time_zone: Option<String>,
    /// Number of newest backups that stay.
    pub keep_last: Option<u32>,
    /// Number of days of which one stays.
    pub keep_daily: Option<u32>,
    /// The same for weeks.
    pub keep_weekly: Option<u32>,
    /// The same for months.
    pub keep_monthly: Option<u32>,
    /// The longest pause of a task.
    pub max_pause_ms: Option<u64>,
    /// The longest run of a command that dumps or loads.
    pub command_timeout_ms: Option<u64>,
}

/// The backups of a cluster, as its managers know them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BackupStatus {
    /// `null` unless backups are enabled.
    pub spec: Option<BackupSpec>,
    /// The next scheduled time.
    pub next: Option<Timestamp>,
    /// Each volume and tied directory, and the work for the whole cluster.
    pub items: Vec<BackupItem>,
    /// The data that no backup covers.
    pub warnings: Vec<String>,
}

/// The backups of one thing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BackupItem {
    /// A volume with an owner, `VOLUME@NODE`, `/PATH@NODE`, `(state)`, `(nodes)`, `(retention)` or `(check)`.
    pub name: String,
    /// The node with the files.
    pub node: String,
    /// The path of its repository below the location.
    #[serde(default)]
    pub repository: String,
    /// The cron expression of its label `netd.backup.schedule`; empty if it follows the cluster's schedule.
    #[serde(default)]
    pub schedule: String,
    /// `none`, `ok`, `empty`, `pending`, `running`, `failed`, `overdue`, `lost`, `incomplete`, `disabled` or `excluded`.
    pub state: String,
    /// The error, else the present activity.
    pub message: String,
    /// The next command; empty unless this is a problem of the cluster.
    pub remedy: String,
    /// The activity of the present attempt.
    pub progress: String,
    /// The moment of the last good backup.
    pub last: Option<Timestamp>,
    /// The length of its files.
    pub bytes: u64,
    /// The time for which it has paused tasks.
    pub pause_ms: u64,
    /// Counts requests.
    pub requested: u64,
    /// That count at the start of the last attempt that has ended.
    pub answered: u64,
}

/// A backup in the repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BackupSnapshot {
    /// The start of restic's identifier.
    #[serde(rename = "ID")]
    pub id: String,
    /// The name of a [`BackupItem`], or [`Self::IMAGES`].
    pub name: String,
    /// ID of the cluster that has made it.
    pub cluster: String,
    /// The moment whose data it has.
    pub time: Timestamp,
    /// Whether it is the output of a command.
    pub is_dump: bool,
    /// The number of its files, without directories.
    pub files: u64,
    /// Their length.
    pub bytes: u64,
    /// The time for which it has paused tasks.
    pub pause_ms: u64,
    /// The number of volumes that were backed up at this moment, since a task writes them all.
    pub volumes: u64,
    /// The path of its repository below the location; empty for a backup of format 9.
    #[serde(default)]
    pub repository: String,
}

impl BackupSnapshot {
    /// The name of the managers' state, which no volume can have.
    pub const STATE: &str = "(state)";
    /// The name of the images that no registry has.
    pub const IMAGES: &str = "(images)";
}

/// The answer to a [`ClusterRestore`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RestoredCluster {
    /// The backup of its state.
    #[serde(flatten)]
    pub snapshot: BackupSnapshot,
    /// Its differences from the old cluster, and dangers to that.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A step of long work with the repository. The last one is `Done` or `Failed`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupEvent {
    /// The present activity; at least once a second.
    Progress(String),
    /// The work has succeeded.
    Done(BackupOutcome),
    /// It has failed for this reason.
    Failed(String),
}

/// The result of such work.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BackupOutcome {
    /// Those that it has made, restored or checked.
    pub snapshots: Vec<BackupSnapshot>,
    /// For the operator.
    pub warnings: Vec<String>,
    /// The answer to [`BackupStep::Survey`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub survey: Option<NodeSurvey>,
}

/// The data on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeSurvey {
    /// Its local volumes.
    pub volumes: Vec<FoundVolume>,
    /// The paths of the request and of its tasks' writable binds, each with whether it has files.
    pub paths: BTreeMap<String, bool>,
    /// The writable binds and network volumes of each standalone container.
    pub uncovered: BTreeMap<String, Vec<String>>,
    /// The names of its standalone containers' images that no registry has, by their digests.
    pub images: BTreeMap<String, String>,
}

/// A volume of a [`NodeSurvey`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct FoundVolume {
    /// Its name.
    pub name: String,
    /// The services whose tasks write it there.
    pub services: Vec<String>,
    /// The standalone containers that write it.
    pub containers: Vec<String>,
    /// Its labels about backups, and those that all these containers have.
    pub labels: BTreeMap<String, String>,
    /// Whether netd has made its name up.
    pub is_unnamed: bool,
    /// Whether it mounts a device or a directory of the node.
    pub is_on_device: bool,
    /// Whether anything has written to it.
    pub is_written: bool,
}

/// A request to restore volumes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct VolumeRestore {
    /// Their names. All that a task writes beside them is restored, too.
    pub volumes: Vec<String>,
    /// Restores only the named ones.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub only: bool,
    /// Takes a backup of the volume or directory with this name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// In place of names: recovers all that the node with this name has had.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_node: Option<String>,
    /// Takes the newest backup up to this time.
    pub at: Option<Timestamp>,
    /// Takes the backup with this ID.
    pub snapshot: Option<String>,
    /// Takes the output of `netd.backup.command` in place of the files.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub dump: bool,
    /// Restores into a new volume.
    pub new_name: Option<String>,
    /// The node for a new or lost volume.
    pub node: Option<String>,
    /// Gives up an owner that is down, with its tasks.
    pub recover: bool,
    /// Only names the backups.
    pub dry_run: bool,
}

/// All that opens the repositories of a location.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct RepositoryAccess {
    /// As restic takes it.
    pub location: String,
    /// Its password.
    pub password: Contents,
    /// Lines of `NAME=VALUE`, or for SFTP a private key and known hosts; may be empty.
    pub credentials: Contents,
}

/// A node's key to one repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeKey {
    /// Its password.
    pub password: Contents,
    /// The start of restic's identifier of it.
    #[serde(rename = "ID")]
    pub id: String,
}

/// A request to create a cluster from a repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ClusterRestore {
    /// The addresses of this node.
    pub place: NodePlace,
    /// The repository.
    pub repository: RepositoryAccess,
    /// The start of the lost cluster's ID, if the repository has several.
    pub cluster: Option<String>,
    /// ID of the backup of its state, if not the newest.
    pub snapshot: Option<String>,
}

/// A manager's request for a node's part in a backup or a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeBackup {
    /// The location. Only a manager gets its password, to read backups of format 9.
    pub repository: RepositoryAccess,
    /// The keys for the work, by the paths of their repositories.
    #[serde(default)]
    pub keys: BTreeMap<String, NodeKey>,
    /// ID of the cluster.
    pub cluster: String,
    /// See [`BackupSpec`].
    pub max_pause_ms: u64,
    /// See [`BackupSpec`].
    pub command_timeout_ms: u64,
    /// The work.
    pub step: BackupStep,
}

/// The work of a [`NodeBackup`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupStep {
    /// Backs up volumes at one moment. The outcome lacks those that their own label leaves out.
    Save(Vec<VolumeToSave>),
    /// Fetches snapshots for the volumes with these names, or the directories with these paths. The node keeps them, and refuses other restores, until the feed is closed.
    Fetch(Vec<(String, BackupSnapshot)>),
    /// Gives the volumes the files of that fetch.
    Install(Vec<(String, BackupSnapshot)>),
    /// Has a task read the dump that was fetched for the volume with this name.
    Load(String, TaskCommand),
    /// Lists the node's data, and looks at these paths.
    Survey(Vec<String>),
}

/// A volume of [`BackupStep::Save`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct VolumeToSave {
    /// The name of its backups.
    pub name: String,
    /// The name of the volume on its node, or the path of a directory; `null` for a volume with an owner.
    #[serde(default)]
    pub source: Option<String>,
    /// The path of its repository.
    #[serde(default)]
    pub repository: String,
    /// The tied directories inside this one, whose files the backup has to have.
    #[serde(default)]
    pub inner: Vec<String>,
    /// Whether it is a directory that need not exist: no task has written it yet, or its services are removed.
    #[serde(default)]
    pub may_be_missing: bool,
    /// The value of `netd.backup` in its services. Only `true` overrides a `false` of the volume.
    pub label: Option<String>,
    /// Whether its last backup was not empty.
    pub had_data: bool,
    /// The command whose output is stored beside its files.
    pub dump: Option<TaskCommand>,
}

/// A shell command beside a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TaskCommand {
    /// ID of the task.
    pub task: String,
    /// The text for `sh -c`.
    pub command: String,
    /// For a dump the command that is to load it, which the shell has to support too.
    pub load: String,
}

impl TaskCommand {
    /// The program and its arguments. A failure inside a pipe has to count.
    #[must_use]
    pub fn arguments(&self) -> Vec<String> {
        let script = r#"if (set -o pipefail) 2>/dev/null; then set -o pipefail; else case "$0 $1" in *[!\|]\|[!\|]*)
            command -v bash >/dev/null && exec bash -o pipefail -c "$0"
            echo 'this shell cannot report a failure inside a pipe: do without one, in the dump and the load' >&2; exit 2
        esac; fi; shift; eval "$0""#;
        ["sh", "-c", script, &self.command, &self.load]
            .map(str::to_owned)
            .into()
    }
}
