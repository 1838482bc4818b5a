//! The state of the backups of one thing, and the command that leads on.

use std::time::Duration;

use super::{LABEL, LOAD, Subject, lost_together, new_place};
use crate::object::{BackupRecord, LoadState};
use crate::state::State;
use crate::time::Time;

/// A part of each error after which a dump has to be restored again.
pub const REPEAT: &str = "repeat the restore";
/// Time after its last backup for which `doctor` names a volume that is left out.
const NEW_EXCLUSION: Duration = Duration::from_hours(30 * 24);
const UNFINISHED_LOAD: &str = "the restore of its dump has not ended, so the volume may be incomplete: repeat the restore unless it still runs (if the restore has replaced no files, `netctl backup now` succeeds)";
const EXCLUDED_BY_NODE: &str = "the volume was removed, or created with netd.backup=false; if it still exists and needs backups, label its service netd.backup=true";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assessment {
    pub state: BackupState,
    /// The error, else the present activity.
    pub message: String,
    /// The next command; empty unless the state is a problem.
    pub next: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupState {
    None,
    Ok,
    Empty,
    Pending,
    Running,
    Failed,
    Overdue,
    Lost,
    Incomplete,
    Disabled,
    Excluded,
}

impl BackupState {
    /// The word in `netctl backup status`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Ok => "ok",
            Self::Empty => "empty",
            Self::Pending => "pending",
            Self::Running => "running",
            Self::Failed => "failed",
            Self::Overdue => "overdue",
            Self::Lost => "lost",
            Self::Incomplete => "incomplete",
            Self::Disabled => "disabled",
            Self::Excluded => "excluded",
        }
    }

    fn with(self, message: &str) -> Assessment {
        Assessment {
            state: self,
            message: message.to_owned(),
            next: String::new(),
        }
    }

    fn needing(self, message: &str, arguments: &[&str]) -> Assessment {
        Assessment {
            next: crate::command_line::netctl(arguments),
            ..self.with(message)
        }
    }
}

#[must_use]
pub fn assess(state: &State, subject: Subject, record: &BackupRecord, now: Time) -> Assessment {
    of_files(state, subject, record, now).unwrap_or_else(|| progress(state, subject, record, now))
}

/// The state of a volume or directory that gets no backups just now.
fn of_files(
    state: &State,
    subject: Subject,
    record: &BackupRecord,
    now: Time,
) -> Option<Assessment> {
    let (name, host) = (subject.name(state), subject.host(state));
    let recover_node = ["node", "recover", &host];
    Some(match subject.volume(state) {
        _ if host.is_empty() => return None,
        _ if record.awaits_restore && record.is_excluded => BackupState::Lost.needing(
            &format!(
                "the repository has no backup of it; `netctl volume recover {name} NODE --empty` starts without the files"
            ),
            &["volume", "recover", "--help"],
        ),
        _ if record.awaits_restore => {
            BackupState::Lost.needing(&awaited(state, subject, record), &recover_node)
        }
        Some(volume) if record.load == LoadState::Due => {
            let message = format!("its dump is loaded as soon as a task with the label {LOAD} runs");
            match volume.services.first() {
                Some(service) => {
                    BackupState::Incomplete.needing(&message, &["service", "ps", service])
                }
                None => BackupState::Incomplete.needing(&message, &["service", "ls"]),
            }
        }
        Some(_) if record.load != LoadState::Done => {
            let error = Some(record.error.as_str()).filter(|error| error.contains(REPEAT));
            let message = error.unwrap_or(UNFINISHED_LOAD);
            BackupState::Incomplete.needing(message, &["backup", "restore", name])
        }
        _ if !subject.is_covered(state) => {
            let last = record.last.as_ref();
            let is_new = last.is_some_and(|last| now.since(last.time) < NEW_EXCLUSION);
            let reason = is_new.then_some("the label netd.backup=false has ended its backups");
            BackupState::Excluded.with(reason.unwrap_or_default())
        }
        None if subject.node(state).is_none() => {
            BackupState::Lost.needing(&format!("node {host} is not in the cluster"), &recover_node)
        }
        Some(_) | None => return None,
    })
}

fn progress(state: &State, subject: Subject, record: &BackupRecord, now: Time) -> Assessment {
    let again: &[&str] = match subject {
        Subject::Volume(_) | Subject::Data(_) => &["backup", "now", subject.name(state)],
        Subject::Check => &["backup", "check"],
        Subject::State | Subject::Survey | Subject::Retention => &["backup", "now"],
    };
    let is_accepted = || {
        subject
            .label(state, LABEL)
            .is_some_and(|(value, _)| value == "allow-empty")
    };
    match &record.last {
        Some(_) if state.backups().is_none() => BackupState::Disabled.with(""),
        _ if !record.error.is_empty() => BackupState::Failed.needing(&record.error, again),
        _ if record.is_overdue(now) => BackupState::Overdue.needing(
            "it waits for other backups, a move or a slow repository",
            &["backup", "status"],
        ),
        _ if !record.progress.is_empty() => BackupState::Running.with(&record.progress),
        _ if record.is_pending() => BackupState::Pending.with(""),
        _ if record.is_excluded => BackupState::Excluded.with(EXCLUDED_BY_NODE),
        None if subject != Subject::Retention => BackupState::None.with(""),
        Some(last) if last.bytes == 0 && !is_accepted() => BackupState::Empty.with(""),
        Some(_) | None => BackupState::Ok.with(""),
    }
}

/// The state of files that a restored cluster has yet to get.
fn awaited(state: &State, subject: Subject, record: &BackupRecord) -> String {
    let known = [&record.progress, &record.error]
        .into_iter()
        .find(|text| !text.is_empty());
    known.cloned().unwrap_or_else(|| match new_place(state, &lost_together(state, subject), None) {
        Ok(_) => "it is restored when a node with the name of its former node joins, or a minute after the last node has joined".to_owned(),
        Err(reason) => format!("it waits for a node for its tasks: {reason}"),
    })
}
