//! Does the work that `control::backups` asks for, while this manager is the leader, and records its results.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use api::{BackupSnapshot, BackupStep, TaskCommand, VolumeToSave};
use backup::{Activity, RepositoryError};
use control::backups::{self, Subject, Work};
use control::{LoadState, State, Volume};
use raft::Manager;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::warn;

use super::session::{BackupSession, good};
use super::{load, restore};
use crate::ThisNode;
use crate::backup::failed;
use crate::managed::cluster;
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
        let is_waiting = first.is_some() && state.all::<Volume>().any(|it| it.backup.is_pending());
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
                .for_each(|it| answer(draft, &session.state, *it, &result));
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
    subject: Subject,
    result: &Result<Vec<BackupSnapshot>, String>,
) {
    let (now, requested) = (
        draft.time(),
        subject.record(before).map_or(0, |it| it.requested),
    );
    let name = super::status::name(before, subject);
    subject.change(draft, |record| {
        record.answer(
            requested,
            result.as_ref().map(drop).map_err(String::as_str),
            now,
        );
        if let Ok(snapshots) = result {
            let own = snapshots.iter().find(|it| it.name == name);
            record.is_excluded = own.is_none() && matches!(subject, Subject::Volume(_));
            if let Some(own) = own {
                record.set_last(good(own));
                // The owner makes no backup while it has a dump to load.
                if subject
                    .record(before)
                    .is_some_and(|it| it.load == record.load && !it.awaits_restore)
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
        Work::Save(node, volumes) => {
            let step = BackupStep::Save(volumes.iter().map(|it| to_save(state, it)).collect());
            let saved = session.ask(*node, step).await?;
            check_undamaged(session).map(|()| saved.snapshots)
        }
        Work::Restore(node, volumes) => restore::lost(session, *node, volumes).await,
        Work::State => {
            let (time, data) = (
                SystemTime::now().into(),
                cluster::back_up(&session.agent).await?.data.0,
            );
            let snapshot = BackupSnapshot {
                id: String::new(),
                name: BackupSnapshot::STATE.to_owned(),
                cluster: session.cluster.clone(),
                time,
                is_dump: true,
                files: 1,
                bytes: data.len() as u64,
                pause_ms: 0,
                volumes: 1,
            };
            let saved = session.repository()?.save_state(&data, snapshot).await?;
            check_undamaged(session).map(|()| vec![saved])
        }
        Work::Retention => expire(session).await.map(|()| Vec::new()),
    }
}

/// New backups share data with the damaged ones, and an old one may be the last that can be restored.
fn check_undamaged(session: &BackupSession) -> Result<(), Refusal> {
    let text = "the repository is damaged, so new backups may not restore and old ones are kept: repair it and run `netctl backup check`, or name a new one";
    session
        .backups
        .check
        .error
        .is_empty()
        .then_some(())
        .ok_or_else(|| failed(text))
}

async fn expire(session: &BackupSession) -> Result<(), Refusal> {
    check_undamaged(session)?;
    let (all, keep, repository) = (
        session.verified_snapshots().await?,
        session.backups.settings.keep,
        session.repository()?,
    );
    let subjects = backups::subjects(&session.state);
    let spared = Vec::from_iter(
        subjects
            .iter()
            .filter_map(|it| Some(&*it.record(&session.state)?.last.as_ref()?.snapshot)),
    );
    let mut result = Ok(());
    // The last attempt may have left nothing to forget, and its fault would go unseen.
    if session.backups.retention.failures > 0 {
        result = repository.prune().await;
    }
    if result.is_ok() && all.len() > keep[0] as usize {
        result = repository.expire(&session.cluster, keep, &spared).await;
    }
    if matches!(result, Err(RepositoryError::Restic { .. }))
        && let Err(RepositoryError::Restic { output, .. }) = repository.check(true).await
        && output.contains("contains errors")
    {
        session
            .record(&[Subject::Check], |it, now| it.answer(0, Err(&output), now))
            .await?;
    }
    Ok(result?)
}

/// Without a task that could run its command, only a volume's files are backed up.
fn to_save(state: &State, volume: &Arc<Volume>) -> VolumeToSave {
    let label = backups::label(state, volume, backups::LABEL).map(|(it, _)| it);
    let dump = backups::label(state, volume, backups::COMMAND)
        .filter(|_| backups::dump_obstacle(state, volume).is_none());
    VolumeToSave {
        name: volume.name.clone(),
        label: label.filter(|it| *it != "false").map(str::to_owned),
        had_data: volume.backup.had_data,
        dump: dump.and_then(|(command, task)| {
            Some(TaskCommand {
                task: task?.to_string(),
                command: command.to_owned(),
                load: backups::label(state, volume, backups::LOAD)
                    .map(|it| it.0.to_owned())
                    .unwrap_or_default(),
            })
        }),
    }
}
