//! The problems of volumes and backups.

use super::nodes::down_key;
use super::{Code, Problem, netctl};
use crate::backups::{self, BackupState, Subject};
use crate::object::{BackupRecord, Node, Service, Volume};
use crate::state::{Key, State};
use crate::time::Time;
use crate::volumes::unnamed::may_have;

pub(super) fn of_volumes(state: &State, now: Time) -> impl Iterator<Item = Problem> {
    state.candidates::<Volume>(Key::Notable).flat_map(move |volume| {
        let problem = |code, cause: String, since| {
            let next = netctl(&["volume", "ls", "--no-trunc"]);
            Problem::new(code, &volume.name, &cause, since, next)
        };
        // The problem lasts through further attempts.
        let failure = volume.failure.as_ref();
        let stuck = failure.filter(|_| state.has_to_leave(volume)).map(|failure| {
            let cause = format!(
                "volume {} cannot leave: {}; remove the cause and repeat the drain, or use `netctl volume move`",
                volume.name, failure.reason
            );
            problem(Code::VolumeStuck, cause, failure.time)
        });
        let contested = other_copy(state, volume);
        stuck
            .into_iter()
            .chain(contested.map(|cause| problem(Code::VolumeContested, cause, now)))
    })
}

/// The reason why a volume's files may be outdated, or unused although they are newer.
fn other_copy(state: &State, volume: &Volume) -> Option<String> {
    let name = &volume.name;
    let has_lost_it = |service: &Service| {
        let holder = service.volume_holder();
        let is_own = |path: &String| {
            model::spec::unnamed_volume(service.spec.name.as_str(), holder, path) == *name
        };
        may_have(service, name) && !service.unnamed_volumes.iter().any(is_own)
    };
    if volume.is_restored
        && let Some(service) = state.all::<Service>().find(|any| has_lost_it(any))
    {
        return Some(format!(
            "this volume may have newer files of {} than the volumes in the backup; to use these files, mount the volume by its name; otherwise remove the volume",
            service.spec.name
        ));
    }
    let other = state.get::<Node>(volume.contender?.node)?;
    Some(format!(
        "{} has another copy than the owner {}: netd cannot tell which of the two copies is newer; compare the copies, and pick one with `netctl volume recover {name} NODE`",
        other.description.hostname,
        state.node_name(volume.owner?)
    ))
}

pub(super) fn of_backups(state: &State, now: Time) -> impl Iterator<Item = Problem> {
    notable_subjects(state).filter_map(move |subject| of_backup(state, subject, now))
}

/// Whether a backup can become overdue.
pub(super) fn has_due_backup(state: &State) -> bool {
    let mut records = notable_subjects(state).filter_map(|subject| subject.record(state));
    records.any(BackupRecord::is_pending)
}

fn notable_subjects(state: &State) -> impl Iterator<Item = Subject> {
    backups::subjects_among(state, state.candidates(Key::Notable))
}

fn of_backup(state: &State, subject: Subject, now: Time) -> Option<Problem> {
    let record = subject.record(state)?;
    let assessment = backups::assess(state, subject, record, now);
    let code = match assessment.state {
        BackupState::Failed => Code::BackupFailed,
        BackupState::Overdue => Code::BackupOverdue,
        BackupState::Lost | BackupState::Incomplete => Code::RestoreIncomplete,
        BackupState::None
        | BackupState::Ok
        | BackupState::Empty
        | BackupState::Pending
        | BackupState::Running
        | BackupState::Disabled
        | BackupState::Excluded => return None,
    };
    let cause = match subject {
        Subject::Volume(_) | Subject::Data(_) | Subject::State => {
            format!("{}; {}", assessment.message, last_backup(record))
        }
        Subject::Survey | Subject::Retention | Subject::Check => assessment.message,
    };
    let mut problem = Problem::new(code, subject.name(state), &cause, now, assessment.next);
    if let Some(node) = subject.node(state).filter(|node| state.is_down(*node)) {
        problem.effect_of = Some(down_key(node));
        if code == Code::BackupFailed {
            problem.next = netctl(&["backup", "status"]);
        }
    }
    Some(problem)
}

pub(super) fn last_backup(record: &BackupRecord) -> String {
    let seconds = record.last.as_ref().map(|last| last.time.0 / 1000);
    let time = seconds.and_then(|seconds| jiff::Timestamp::from_second(seconds.cast_signed()).ok());
    time.map_or("it has no backup".to_owned(), |time| {
        format!("its last backup is from {time}")
    })
}
