//! The last step of a dump's restore. It is the leader's work, so it waits for its task for as long as that takes.

use std::time::Duration;

use api::{BackupStep, TaskCommand};
use backup::Activity;
use control::backups::REPEAT;
use control::backups::{self, Subject};
use control::{BackupRecord, LoadState, Volume};
use model::Id;
use raft::Manager;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::session::BackupSession;
use crate::ThisNode;
use crate::backup::failed;
use crate::managed::gather::api_of;
use crate::refusal::Refusal;

/// Time for which a command waits for a task to get its image and become healthy on an empty volume.
const START_TIMEOUT: Duration = Duration::from_mins(10);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Starts the loads that are due, while this manager is the leader.
pub(super) async fn lead(agent: &ThisNode, manager: &Manager) {
    loop {
        let (index, state) = manager.indexed_state();
        let due = backups::due_loads(&state).map(|(volume, task, command)| {
            (
                volume.clone(),
                TaskCommand {
                    task: task.to_string(),
                    command: command.to_owned(),
                    load: String::new(),
                },
            )
        });
        let due = Vec::from_iter(due);
        drop(state);
        for (volume, command) in &due {
            if let Err(error) = start(agent, volume, command.clone()).await {
                warn!(volume = volume.name, %error, "cannot begin to load a dump");
                sleep(ANSWER_TIMEOUT).await;
            }
        }
        sleep(POLL_INTERVAL).await;
        if due.is_empty() {
            let _ = manager.changed(index).await;
        }
    }
}

async fn start(agent: &ThisNode, volume: &Volume, command: TaskCommand) -> Result<(), Refusal> {
    let Some(node) = volume.owner else {
        return Ok(());
    };
    // Managers may not know yet that the task with the earlier files has ended.
    if !matches!(timeout(ANSWER_TIMEOUT, api_of(agent, node).processes(&command.task)).await, Ok(Ok(it)) if !it.is_empty())
    {
        return Ok(());
    }
    let (session, subject) = (
        BackupSession::latest(agent, Activity::default()).await?,
        Subject::Volume(volume.id),
    );
    let taking = session.manager.command(|draft| {
        let is_due = subject
            .record(draft)
            .is_some_and(|it| it.load == LoadState::Due);
        if is_due {
            subject.change(draft, |it| it.load = LoadState::Running);
        }
        Ok(is_due)
    });
    if taking.await? {
        tokio::spawn(run(session, (node, subject), volume.name.clone(), command));
    }
    Ok(())
}

async fn run(
    session: BackupSession,
    (node, subject): (Id, Subject),
    name: String,
    command: TaskCommand,
) {
    let result = session
        .ask(node, BackupStep::Load(name.clone(), command))
        .await;
    let error = result.err().map(|it| {
        format!("volume {name} is incomplete: {it}; {REPEAT} (any earlier files are kept as {name}.old-…)")
    });
    let end = |it: &mut BackupRecord, now| {
        // Otherwise another restore has begun.
        if it.load == LoadState::Running {
            it.load = if error.is_some() {
                LoadState::Incomplete
            } else {
                LoadState::Done
            };
            // Only a backup ends the failure of another.
            if error.is_some() || it.error.contains(REPEAT) || it.error.is_empty() {
                it.answer(0, error.as_deref().map_or(Ok(()), Err), now);
            } else {
                it.progress.clear();
            }
        }
    };
    if let Err(error) = session.record(&[subject], end).await {
        warn!(volume = name, %error, "the result of loading a dump is lost");
    }
}

/// Follows a load for the command that has asked for it.
pub(super) async fn wait(session: &BackupSession, name: &str) -> Result<(), Refusal> {
    let (start, mut leadership) = (Instant::now(), session.manager.leadership());
    leadership.mark_unchanged();
    while matches!(leadership.has_changed(), Ok(false)) {
        let record = session
            .manager
            .state()
            .named::<Volume>(name)
            .filter(|it| !it.services.is_empty())
            .map(|it| it.backup.clone());
        let record = record.ok_or_else(|| {
            failed(format!(
                "the service of volume {name} was removed before it had loaded the dump"
            ))
        })?;
        session.activity.send_replace(match record.load {
            LoadState::Done => return Ok(()),
            LoadState::Incomplete => return Err(failed(record.error)),
            LoadState::Due if start.elapsed() > START_TIMEOUT => {
                return Err(failed(format!(
                    "the task of volume {name} has not started: the dump is loaded as soon as the task runs; see `netctl backup status`"
                )));
            }
            LoadState::Due => format!("waiting for the task of {name}"),
            LoadState::Running => format!("loading the dump of {name}"),
        });
        sleep(POLL_INTERVAL).await;
    }
    Err(failed(
        "the leader has changed before the dump was loaded: see `netctl backup status`",
    ))
}
