//! This node's part in backups and restores.

use std::fs::{self, File};
use std::io::{Read as _, Seek as _};
use std::time::Duration;

use api::{BackupEvent, BackupOutcome, BackupStep, Exec, Feed, NodeBackup, Output, TaskCommand};
use backup::layout::SHARED;
use tokio::time::timeout;
use workloads::containers::Repositories;

use crate::backup::{as_lease, failed, open};
use crate::refusal::Refusal;
use crate::{ThisNode, volume};

/// Bytes of a command's error output that are reported.
const MAX_ERRORS: usize = 600;

pub(crate) async fn serve(
    agent: &ThisNode,
    request: &NodeBackup,
) -> Result<Feed<BackupEvent>, Refusal> {
    let (agent, request) = (agent.clone(), request.clone());
    Ok(as_lease(|activity| async move {
        let (mut repositories, mut outcome) = (Repositories::new(), BackupOutcome::default());
        let shared = (!request.repository.password.0.is_empty()).then_some((SHARED, None));
        for (path, key) in request
            .keys
            .iter()
            .map(|(path, key)| (path.as_str(), Some(key)))
            .chain(shared)
        {
            repositories.insert(
                path.to_owned(),
                open(&agent, &request.repository, (path, key), &activity)?,
            );
        }
        match &request.step {
            BackupStep::Save(volumes) => {
                (outcome.snapshots, outcome.warnings) = agent
                    .containers
                    .back_up(&request, volumes, &repositories, &activity)
                    .await
                    .map_err(failed)?;
            }
            BackupStep::Fetch(volumes) => {
                let fetching = agent
                    .containers
                    .fetch_backups(volumes, &repositories, &activity);
                return Ok((outcome, Some(fetching.await.map_err(failed)?)));
            }
            BackupStep::Install(volumes) => {
                for (name, _) in volumes.iter().filter(|(name, _)| !name.starts_with('/')) {
                    volume::check_restart(&agent, name).await?;
                }
                activity.send_replace("replacing the files".to_owned());
                agent
                    .containers
                    .install_backups(volumes)
                    .await
                    .map_err(failed)?;
            }
            BackupStep::Survey(paths) => {
                outcome.survey = Some(agent.containers.survey(paths).await?)
            }
            BackupStep::Load(volume, command) => {
                activity.send_replace(format!("loading the dump of {volume}"));
                let limit = Duration::from_millis(request.command_timeout_ms);
                let loaded = timeout(limit, load(&agent, volume, command)).await;
                loaded.map_err(|_| {
                    failed(format!(
                        "the command of netd.backup.load has not ended within {limit:?}"
                    ))
                })??;
            }
        }
        Ok((outcome, None))
    }))
}

/// Has a command fail that leaves its input of `size` bytes unread. The writer cannot tell: pipes hold a small dump.
fn reading(size: u64, command: &TaskCommand) -> Vec<String> {
    /// Programs may stop before the padding of an archive.
    const MAX_UNREAD: u64 = 64 << 10;
    let script = r#""$@" || exit; if [ "$(wc -c)" -ge "$0" ] 2>/dev/null; then echo 'it has ended without reading the dump' >&2; exit 1; fi"#;
    let shell = ["sh", "-c", script, &size.clamp(1, MAX_UNREAD).to_string()].map(str::to_owned);
    [shell.into(), command.arguments()].concat()
}

async fn load(agent: &ThisNode, volume: &str, command: &TaskCommand) -> Result<(), Refusal> {
    agent.containers.volume_store().find(volume)?;
    let path = agent.containers.volume_store().dump(volume);
    let dump = File::open(&path).map_err(failed)?;
    let size = dump.metadata().map_err(failed)?.len();
    let exec = Exec {
        command: reading(size, command),
        ..Exec::default()
    };
    let (mut input, mut output) = super::exec(agent, &command.task, &exec).await?;
    let writing = async {
        let mut part = vec![0; 64 << 10];
        while let length @ 1.. = (&dump).read(&mut part).map_err(failed)?
            && input.write(&part[..length]).await.is_ok()
        {}
        // A command that has ended early says why.
        let _ = input.end().await;
        std::future::pending().await
    };
    let ending = async {
        let mut errors = Vec::new();
        let reason = loop {
            match output.next().await.map_err(failed)? {
                Some(Output::Output(_)) => {}
                Some(Output::Error(text)) => {
                    errors.extend(text.iter().take(MAX_ERRORS - errors.len()))
                }
                Some(Output::End(0)) if (&dump).stream_position().map_err(failed)? < size => {
                    break "it has ended without reading the dump".to_owned();
                }
                Some(Output::End(0)) => return fs::remove_file(&path).map_err(failed),
                Some(Output::End(code)) => {
                    break format!(
                        "exit status {code}: {}",
                        String::from_utf8_lossy(&errors).trim()
                    );
                }
                Some(Output::Failed(reason)) => break reason,
                None => break "its task has ended".to_owned(),
            }
        };
        Err(failed(format!("the command of netd.backup.load: {reason}")))
    };
    tokio::select! { failure = writing => failure, end = ending => end }
}
