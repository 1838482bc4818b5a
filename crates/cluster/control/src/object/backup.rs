//! The settings of backups, and their results.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::Id;
use model::spec::Labels;
use serde::{Deserialize, Serialize};

use super::Meta;
use crate::Time;
use crate::ca::UnlockKey;
use crate::schedule::Schedule;

/// Delays before the attempts after a failure. They are few, since each may pause a task.
const RETRIES: [Duration; 3] = [
    Duration::from_mins(1),
    Duration::from_mins(10),
    Duration::from_hours(1),
];
/// Time after which a backup is overdue: if it has not begun, and if it has not ended.
const OVERDUE: [Duration; 2] = [Duration::from_hours(1), Duration::from_hours(24)];
const MAX_ERROR: usize = 1024;

/// The backups of a cluster. Each volume has a record of its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backups {
    /// Disabled ones are remembered for the next time.
    pub is_enabled: bool,
    pub settings: BackupSettings,
    pub schedule: Schedule,
    /// The clusters from which this one was restored, the latest first. It reads their backups, and never removes one.
    pub ancestors: Vec<Id>,
    /// Of the managers' state.
    pub state: BackupRecord,
    /// Of the removal of old backups.
    pub retention: BackupRecord,
    /// Of the last check of the repository.
    pub check: BackupRecord,
    /// The errors of the last checks of earlier repositories, by their IDs.
    pub damaged: BTreeMap<String, String>,
    /// The keys of nodes derive from it. Only data of format 9 has none, until its migration.
    #[serde(default)]
    pub key_seed: Option<UnlockKey>,
    /// The secret whose password workers have been sent in format 9.
    #[serde(default)]
    pub exposed_password: Option<Id>,
    /// The paths of the repositories, each with the identifier of its nodes' key. That is empty until the key is known to work.
    #[serde(default)]
    pub repositories: BTreeMap<String, String>,
    /// Of the nodes' lists of their data.
    #[serde(default)]
    pub survey: BackupRecord,
    #[serde(default)]
    pub uncovered: Uncovered,
    /// The images of standalone containers that no registry has, by their digests. The name is empty unless a manager has given it.
    #[serde(default)]
    pub container_images: BTreeMap<String, String>,
    /// The hash of the list of images that was last stored, and the identifier of that snapshot.
    #[serde(default)]
    pub images: Option<(String, String)>,
}

/// The findings of the last survey about files that no backup has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uncovered {
    /// The sources of writable binds that have had no files on any node.
    pub unwritten: BTreeSet<String>,
    /// The writable binds and network volumes of standalone containers, by `CONTAINER on NODE`.
    pub of_containers: BTreeMap<String, Vec<String>>,
}

/// Files of one node that are no volume with an owner: a tied directory, or the node's own copy of a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeData {
    pub id: Id,
    pub meta: Meta,
    /// `SOURCE@NODE`.
    pub name: String,
    /// An absolute path, or the name of a volume.
    pub source: String,
    /// The host name of the node: a machine that joins again has another identifier.
    pub node: String,
    /// The services that write it, or have last done so.
    pub services: Vec<String>,
    /// The standalone containers that write it.
    pub containers: Vec<String>,
    /// The labels about backups that the node has found on the volume or its containers.
    pub labels: Labels,
    /// Whether it is a volume whose name netd has made up.
    pub is_unnamed: bool,
    /// Whether it is a volume that mounts a device or a directory of the node. No restore replaces those files.
    pub is_on_device: bool,
    /// Whether a task has written there, so that it has to exist.
    pub has_files: bool,
    pub backup: BackupRecord,
}

impl NodeData {
    /// A record that is not committed yet, without writers.
    #[must_use]
    pub fn new(source: &str, node: &str) -> Self {
        Self {
            id: Id::new(0),
            meta: Meta::default(),
            name: Self::name_of(source, node),
            source: source.to_owned(),
            node: node.to_owned(),
            services: Vec::new(),
            containers: Vec::new(),
            labels: Labels::new(),
            is_unnamed: false,
            is_on_device: false,
            has_files: false,
            backup: BackupRecord::default(),
        }
    }

    #[must_use]
    pub fn is_directory(&self) -> bool {
        self.source.starts_with('/')
    }

    pub(crate) fn name_of(source: &str, node: &str) -> String {
        format!("{source}@{node}")
    }
}

impl Backups {
    pub(crate) fn new(settings: BackupSettings, schedule: Schedule) -> Self {
        let [state, retention, check, survey] = Default::default();
        Self {
            is_enabled: true,
            settings,
            schedule,
            ancestors: Vec::new(),
            damaged: [].into(),
            state,
            retention,
            check,
            key_seed: None,
            exposed_password: None,
            repositories: BTreeMap::new(),
            survey,
            uncovered: Uncovered::default(),
            container_images: BTreeMap::new(),
            images: None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSettings {
    /// Its location, as restic takes it.
    pub repository: String,
    /// restic's identifier of it.
    pub repository_id: String,
    /// The secret with its password.
    pub password: Id,
    /// The secret with the keys of its server.
    pub credentials: Option<Id>,
    /// The numbers of last, daily, weekly and monthly backups that stay.
    pub keep: [u32; 4],
    pub max_pause: Duration,
    pub command_timeout: Duration,
}

impl BackupSettings {
    pub fn secrets(&self) -> impl Iterator<Item = Id> + use<> {
        self.credentials.into_iter().chain([self.password])
    }
}

/// Requests for backups of one thing, and their results.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRecord {
    /// Counts requests.
    pub requested: u64,
    /// That count at the start of the last attempt that has ended.
    pub answered: u64,
    /// The time of the oldest request without an answer.
    pub due: Option<Time>,
    /// The activity of the present attempt.
    pub progress: String,
    pub last: Option<GoodBackup>,
    /// Empty unless the last attempt has failed.
    pub error: String,
    /// Failures in a row.
    pub failures: u32,
    pub retry: Option<Time>,
    /// Whether the last good backup was not empty, in whichever repository.
    pub had_data: bool,
    /// Whether the last attempt has passed the volume over: for a label on the owner's disk, or for lack of a backup to restore.
    pub is_excluded: bool,
    /// Whether the labels of its last writers leave it out.
    pub is_opted_out: bool,
    pub load: LoadState,
    /// Whether the volume is lost with its cluster. Requests are then for its restore.
    pub awaits_restore: bool,
    /// From the label `netd.backup.schedule`. It takes the place of the cluster's schedule.
    #[serde(default)]
    pub schedule: Option<Schedule>,
}

/// The progress of a dump into its volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum LoadState {
    /// The volume's files are its data.
    #[default]
    Done,
    /// The dump lies beside an empty volume. The leader has it loaded as soon as a task runs.
    Due,
    /// Its command has begun, and is never repeated on the same files.
    Running,
    /// The restore has failed, or is replacing the files.
    Incomplete,
}

/// A complete snapshot in the repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GoodBackup {
    /// The start of its identifier.
    pub snapshot: String,
    /// The moment whose files it has.
    pub time: Time,
    pub bytes: u64,
    pub pause_ms: u64,
}

impl BackupRecord {
    #[must_use]
    pub const fn is_pending(&self) -> bool {
        self.requested > self.answered
    }

    #[must_use]
    pub fn is_overdue(&self, now: Time) -> bool {
        self.due
            .is_some_and(|it| now.since(it) > OVERDUE[usize::from(!self.progress.is_empty())])
    }

    pub(crate) fn request(&mut self, now: Time) {
        self.requested += 1;
        (self.due, self.retry) = (self.due.or(Some(now)), None);
    }

    /// Ends the attempt that has begun after so many requests.
    pub fn answer(&mut self, requested: u64, result: Result<(), &str>, now: Time) {
        self.answered = requested.max(self.answered).min(self.requested);
        self.due = self.is_pending().then_some(now);
        self.progress.clear();
        (self.error, self.retry, self.failures) = match result {
            Ok(()) => (String::new(), None, 0),
            Err(error) => (
                error[..error.floor_char_boundary(MAX_ERROR)].to_owned(),
                RETRIES.get(self.failures as usize).map(|it| now.after(*it)),
                self.failures.saturating_add(1),
            ),
        };
    }

    pub fn set_last(&mut self, last: GoodBackup) {
        (self.had_data, self.last) = (last.bytes > 0, Some(last));
    }

    /// Forgets requests and failures.
    pub(crate) fn reset(&mut self) {
        (self.requested, self.awaits_restore) = (0, false);
        self.schedule = None;
        self.answer(0, Ok(()), Time::default());
    }

    /// Notes that the volume has files again.
    pub(crate) fn end_wait(&mut self) {
        if std::mem::take(&mut self.awaits_restore) {
            self.is_excluded = false;
            self.answer(self.requested, Ok(()), Time::default());
        }
    }
}
