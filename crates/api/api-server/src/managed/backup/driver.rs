//! Does the work that `control::backups` asks for, while this manager is the leader, and records its results.

use std::path::Path;
use std::time::Duration;

use api::{BackupSnapshot, BackupStep, TaskCommand, VolumeToSave};
use backup::{Activity, RepositoryError};
use control::backups::{self, Subject, Work};
use control::{LoadState, Node, Service, State};
use model::Id;
use raft::Manager;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::warn;

use super::repositories::path_of;
use super::session::{BackupSession, good};
use super::{load, recovery, state, survey};
use crate::ThisNode;
use crate::backup::failed;
use crate::refusal::Refusal;

/// Least time between two looks at the state, and the most while a request waits.
const PAUSE: Duration = Duration::from_millis(50);
const TICK: Duration = Duration::from_secs(1);
/// Time between two entries of the log with the activity of one piece of work.
const PROGRESS: Duration = Duration::from_secs(2);

/// Runs until netd ends.
pub async fn run_backups(agent: ThisNode) {
    let mut managers = agent.manager.clone();
    loop {
        let manager = managers.borrow_and_update().clone();
        let driving = async {
            if let Some(manager) = manager {
                let mut leadership = manager.leadership();
                while leadership.wait_for(|it| it.is_leader()).await.is_ok() {
                    tokio::select! {
                        () = async { loop { lead(&agent, &manager).await; } } => {}
                        () = load::lead(&agent, &manager) => {}
                        changed = leadership.changed() => if changed.is_err() { break },
                    }
                }
            }
            std::future::pending().await
        };
        if tokio::select! { changed = managers.changed() => changed.is_err(), () = driving => true }
        {
            return;
        }
    }
}

/// Ends, with all its work, when the settings change.
async fn lead(agent: &ThisNode, manager: &Manager) {
    let settings = |state: &State| state.backups().map(|it| it.settings.clone());
    let (first, mut running, mut tasks) = (settings(&manager.state()), Vec::new(), JoinSet::new());
    loop {
        let (index, state) = manager.indexed_state();
        if settings(&state) != first {
            return;
        }
        while let Some(work) = backups::next_work(&state, &running, manager.now())
            && let Ok(session) = BackupSession::new(agent, state.clone(), Activity::default())
        {
            running.push(work.clone());
            tasks.spawn(attempt(session, work));
        }
        let is_waiting = first.is_some()
            && backups::subjects(&state)
                .iter()
                .filter_map(|subject| subject.record(&state))
                .any(control::BackupRecord::is_pending);
        drop(state);
        sleep(PAUSE).await;
        tokio::select! {
            _ = manager.changed(index) => {}
            () = sleep(TICK), if is_waiting => {}
            Some(ended) = tasks.join_next() => match ended {
                Ok(work) => running.retain(|it| *it != work),
                Err(_) => return sleep(TICK).await,
            },
        }
    }
}

async fn attempt(session: BackupSession, work: Work) -> Work {
    let subjects = work.subjects();
    let reporting = async {
        loop {
            sleep(PROGRESS).await;
            let text = session.activity.borrow().clone();
            // The next one may get through.
            let _ = session
                .record(&subjects, |it, _| {
                    if it.requested > 0 {
                        it.progress.clone_from(&text);
                    }
                })
                .await;
        }
    };
    let result =
        tokio::select! { result = execute(&session, &work) => result, never = reporting => never };
    let result = result.map_err(|it| it.to_string());
    let recording = session.manager.command(|draft| {
        if draft
            .backups()
            .is_some_and(|it| it.settings == session.backups.settings)
        {
            subjects
                .iter()
                .for_each(|it| answer(draft, &session.state, (&work, *it), &result));
        }
        Ok(())
    });
    if let Err(error) = recording.await {
        warn!(%error, "the result of a backup is lost, so it is repeated");
        sleep(TICK).await;
    }
    work
}

/// Records the result of the attempt that has begun in the state `before`.
fn answer(
    draft: &mut control::Draft,
    before: &State,
    (work, subject): (&Work, Subject),
    result: &Result<Vec<BackupSnapshot>, String>,
) {
    let (now, requested) = (
        draft.time(),
        subject.record(before).map_or(0, |it| it.requested),
    );
    let name = subject.name(before);
    subject.change(draft, |record| {
        record.answer(
            requested,
            result.as_ref().map(drop).map_err(String::as_str),
            now,
        );
        if let Ok(snapshots) = result {
            let own = snapshots.iter().find(|it| it.name == name);
            record.is_excluded =
                own.is_none() && matches!(subject, Subject::Volume(_) | Subject::Data(_));
            if let Some(own) = own.filter(|_| !matches!(work, Work::Restore(..))) {
                record.set_last(good(own));
                // The owner makes no backup while it has a dump to load.
                if subject
                    .record(before)
                    .is_some_and(|it| it.load == record.load)
                {
                    record.load = LoadState::Done;
                }
            }
        }
    });
}

async fn execute(session: &BackupSession, work: &Work) -> Result<Vec<BackupSnapshot>, Refusal> {
    let state = &session.state;
    match work {
        Work::Save(node, subjects) => {
            if subjects.iter().any(|it| it.data(state).is_some()) {
                check_name(state, *node)?;
            }
            let has_failed = |subject: &&Subject| {
                subject
                    .record(state)
                    .is_some_and(|record| record.failures > 0)
            };
            session
                .doubt_keys(&Vec::from_iter(
                    subjects
                        .iter()
                        .filter(has_failed)
                        .map(|subject| path_of(state, *subject)),
                ))
                .await?;
            let step = BackupStep::Save(
                subjects
                    .iter()
                    .map(|subject| to_save(state, *subject))
                    .collect(),
            );
            let saved = session.ask(*node, step).await?;
            check_undamaged(session)?;
            let Some(error) = saved.warnings.first() else {
                return Ok(saved.snapshots);
            };
            // The attempt has failed, but a restore has to take these files.
            for subject in subjects {
                let name = subject.name(state);
                if let Some(files) = saved.snapshots.iter().find(|it| it.name == name) {
                    session
                        .record(&[*subject], |record, _| record.set_last(good(files)))
                        .await?;
                }
            }
            Err(failed(error))
        }
        Work::Restore(node, subjects) => recovery::restore_awaited(session, *node, subjects).await,
        Work::Survey => {
            let (new, result) = survey::run(session).await?;
            let requesting = session.manager.command(|draft| {
                let mut wanted = Vec::from_iter(
                    new.iter()
                        .copied()
                        .filter(|subject| subject.is_covered(draft)),
                );
                // A restore from nothing finds data by the managers' state.
                wanted.extend((!wanted.is_empty()).then_some(Subject::State));
                backups::request(draft, &wanted);
                Ok(())
            });
            requesting.await?;
            result.map(|()| Vec::new())
        }
        Work::State => {
            let saved = state::save(session).await?;
            check_undamaged(session).map(|()| vec![saved])
        }
        Work::Retention => expire(session).await.map(|()| Vec::new()),
    }
}

/// A node's own data goes by its name. Of two nodes with one name, the second may lack the files, or be another's machine.
fn check_name(state: &State, node: Id) -> Result<(), Refusal> {
    let host = state.node_name(node);
    let mut all = state.all::<Node>();
    match all.find(|other| other.id != node && other.description.hostname == host) {
        Some(earlier) => Err(failed(format!(
            "two nodes are named {host}: if the new node lacks the files of the old node, run `netctl node recover {host}`; then remove the old node with `netctl node rm {}`",
            earlier.id
        ))),
        None => Ok(()),
    }
}

/// New backups share data with the damaged ones, and an old one may be the last that can be restored.
fn check_undamaged(session: &BackupSession) -> Result<(), Refusal> {
    let text = "the repository is damaged, so new backups may not restore and old backups are not pruned: repair the repository with restic and run `netctl backup check`, or name a new repository";
    session
        .backups
        .check
        .error
        .is_empty()
        .then_some(())
        .ok_or_else(|| failed(text))
}

/// Applies the retention to the repositories that still get backups. A fault of one does not keep it from the others.
async fn expire(session: &BackupSession) -> Result<(), Refusal> {
    check_undamaged(session)?;
    let (state, subjects) = (&session.state, backups::subjects(&session.state));
    let paths = std::collections::BTreeSet::from_iter(
        subjects.iter().map(|subject| path_of(state, *subject)),
    );
    let (listing, mut result) = session.verify(paths.clone()).await?;
    let last = subjects
        .iter()
        .filter_map(|subject| Some(&*subject.record(state)?.last.as_ref()?.snapshot));
    let spared =
        Vec::from_iter(last.chain(session.backups.images.as_ref().map(|(_, id)| id.as_str())));
    for path in listing.found.iter().filter(|path| paths.contains(*path)) {
        let count = listing
            .snapshots
            .iter()
            .filter(|snapshot| snapshot.repository == *path)
            .count();
        result = result.and(expire_in(session, path, count, &spared).await);
    }
    result
}

/// The same for one repository, which has `count` snapshots.
async fn expire_in(
    session: &BackupSession,
    path: &str,
    count: usize,
    spared: &[&str],
) -> Result<(), Refusal> {
    let (repository, keep) = (session.repository(path)?, session.backups.settings.keep);
    let mut result = Ok(());
    // The last attempt may have left nothing to forget, and its fault would go unseen.
    if session.backups.retention.failures > 0 {
        result = repository.prune().await;
    }
    if result.is_ok() && count > keep[0] as usize {
        result = repository.expire(&session.cluster, keep, spared).await;
    }
    if matches!(result, Err(RepositoryError::Restic { .. }))
        && let Err(RepositoryError::Restic { output, .. }) = repository.check(true).await
        && output.contains("contains errors")
    {
        let error = format!("{path}: {output}");
        session
            .record(&[Subject::Check], |record, now| {
                record.answer(0, Err(&error), now)
            })
            .await?;
    }
    result.map_err(|error| failed(format!("{path}: {error}")))
}

/// Without a task that could run its command, only the files are backed up.
fn to_save(state: &State, subject: Subject) -> VolumeToSave {
    let label = |name| subject.label(state, name).map(|(value, _)| value);
    let dump = subject
        .label(state, backups::COMMAND)
        .filter(|_| subject.dump_obstacle(state).is_none());
    let (data, had_data) = (
        subject.data(state),
        subject.record(state).is_some_and(|record| record.had_data),
    );
    let writers = data.iter().flat_map(|data| &data.services);
    let writers = Vec::from_iter(writers.filter_map(|name| state.named::<Service>(name)));
    let tied = writers.iter().flat_map(|service| service.holding_ties());
    let is_inner =
        |path: &String| data.is_some_and(|data| Path::new(path).starts_with(&data.source));
    VolumeToSave {
        inner: tied.map(|tie| tie.source).filter(is_inner).collect(),
        name: subject.name(state).to_owned(),
        source: data.map(|data| data.source.clone()),
        repository: path_of(state, subject),
        may_be_missing: data.is_some_and(|data| !had_data && !data.has_files || writers.is_empty()),
        label: label(backups::LABEL)
            .filter(|value| *value != "false")
            .map(str::to_owned),
        had_data,
        dump: dump.and_then(|(command, task)| {
            Some(TaskCommand {
                task: task?.to_string(),
                command: command.to_owned(),
                load: label(backups::LOAD).unwrap_or_default().to_owned(),
            })
        }),
    }
}
