//! `netctl backup`, and the restores of `volume recover` and `cluster restore`.

use std::io::Write;
use std::time::SystemTime;

use api::cluster::{Contents, NodePlace};
use api::{
    BackupEvent, BackupOutcome, BackupSnapshot, Client, ClusterRestore, Feed, NodeApi as _,
    RepositoryAccess, VolumeNames, VolumeRestore,
};

use super::input::{confirm, read};
use super::line::Line;
use super::print::{self, say, warn};
use super::progress::until;
use crate::args::backup::{BackupVerb, FromRepository, RecoverNode};
use crate::cell;
use crate::failure::Failure;
use crate::message;
use crate::noun::backup::{ago, describe};

pub(super) async fn execute(
    client: &Client,
    verb: BackupVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match verb {
        BackupVerb::Enable(options) => {
            let detach = options.detach;
            let status = client.enable_backups(&options.spec()).await?;
            let next = status
                .next
                .map_or("on request".to_owned(), |it| format!("at {it}"));
            say(
                &[format!(
                    "Backups are enabled; the next ones are made {next}. Keep the password outside the cluster, too."
                )],
                out,
            )?;
            let is_new = status
                .items
                .iter()
                .any(|it| it.name == BackupSnapshot::STATE && it.last.is_none());
            if is_new {
                now(client, Vec::new(), detach, out).await
            } else {
                Ok(())
            }
        }
        BackupVerb::Disable => {
            client.disable_backups().await?;
            say(
                &["Backups are disabled. The repository stays as it is.".to_owned()],
                out,
            )
        }
        BackupVerb::Status { format } => {
            let status = client.backup_status().await?;
            print::object(&status, &format, describe, out)?;
            warn(&status.warnings);
            status
                .items
                .iter()
                .all(|it| it.remedy.is_empty())
                .then_some(())
                .ok_or(Failure::ChecksFailed)
        }
        BackupVerb::Ls { volume, list } => {
            print::rows(&client.list_backups(volume).await?, &list, out)
        }
        BackupVerb::Now { names, detach } => now(client, names, detach, out).await,
        BackupVerb::Check { quick } => {
            let count = follow(client.check_backups(quick).await?)
                .await?
                .snapshots
                .len();
            say(
                &[format!(
                    "The repositories have {count} backups, and no error was found."
                )],
                out,
            )
        }
        BackupVerb::Restore(options) => restore(client, &options.into(), out).await,
    }
}

/// Requests backups, and prints each result as it comes.
async fn now(
    client: &Client,
    names: Vec<String>,
    detach: bool,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let is_named = !names.is_empty();
    let (mut awaited, mut line) = (
        client.start_backups(&VolumeNames { names }).await?,
        Line::default(),
    );
    if !is_named {
        warn(&client.backup_status().await?.warnings);
    }
    let mut result = Ok(());
    while !detach && !awaited.is_empty() {
        // The progress of a backup is not in the state of managers.
        let (index, item) = until(None, async || {
            let all = client.backup_status().await?.items;
            let mut activities = Vec::from_iter(
                all.iter()
                    .map(|it| it.progress.as_str())
                    .filter(|it| !it.is_empty()),
            );
            // The volumes of one task share a backup.
            activities.dedup();
            if !activities.is_empty() {
                line.show(&activities.join("; "));
            }
            Ok(awaited.iter().enumerate().find_map(|(index, wanted)| {
                let item = all
                    .iter()
                    .find(|it| it.name == wanted.name && it.requested >= wanted.requested);
                let is_over = item.is_none_or(|it| {
                    it.answered >= wanted.requested || ["lost", "excluded"].contains(&&*it.state)
                });
                is_over.then(|| (index, item.cloned()))
            }))
        })
        .await?;
        line.clear();
        let name = awaited.remove(index).name;
        match item {
            Some(it) if ["excluded", "empty"].contains(&&*it.state) && !is_named => {}
            Some(it) if it.remedy.is_empty() && it.state != "excluded" => {
                let text = it.last.map(|_| {
                    format!(
                        "{name}: {} backed up, paused for {} ms",
                        cell::bytes(it.bytes),
                        it.pause_ms
                    )
                });
                say(text.as_slice(), out)?;
            }
            failed => {
                let reason = failed.map_or(
                    "no backup was made: the volume was removed, or backups were disabled; see `netctl backup status`".to_owned(),
                    |it| format!("{}: {}", it.state, it.message),
                );
                message::error(&format!("{name}: {reason}"));
                result = Err(Failure::Incomplete);
            }
        }
    }
    result
}

async fn restore(
    client: &Client,
    request: &VolumeRestore,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let outcome = follow(client.restore_volumes(request).await?).await?;
    warn(&outcome.warnings);
    let verb = if request.dry_run {
        "would be restored"
    } else {
        "is restored"
    };
    for it in &outcome.snapshots {
        let name = request.new_name.as_ref().unwrap_or(&it.name);
        say(
            &[format!(
                "{name} {verb} from backup {} of {} ({})",
                it.id,
                it.time,
                ago(it.time)
            )],
            out,
        )?;
    }
    Ok(())
}

/// Offers the newest backup of a volume whose owner is down or has lost it. Returns whether it is such a volume.
pub(super) async fn recover(
    client: &Client,
    name: &str,
    (node, at): (Option<String>, Option<api::Timestamp>),
    is_confirmed: bool,
    out: &mut impl Write,
) -> Result<bool, Failure> {
    if !client
        .backup_status()
        .await
        .is_ok_and(|it| it.spec.is_some())
    {
        return Ok(false);
    }
    let mut lost = client.cluster_volumes().await?;
    lost.retain(|it| it.backup.is_some() && (it.mountpoint.is_empty() || it.size_bytes == Some(0)));
    let Some(named) = lost.iter().find(|it| it.name == name) else {
        return Ok(false);
    };
    // They were on the same disk.
    let is_partner = |it: &api::Volume| {
        it.backup
            .as_ref()
            .is_some_and(|it| it.bytes > 0 && it.state != "excluded")
            && it
                .ownership
                .as_ref()
                .zip(named.ownership.as_ref())
                .is_some_and(|(one, other)| {
                    one.owner_id == other.owner_id
                        && one.services.iter().any(|it| other.services.contains(it))
                })
    };
    let request = VolumeRestore {
        volumes: lost
            .iter()
            .filter(|it| it.name == name || is_partner(it))
            .map(|it| it.name.clone())
            .collect(),
        node,
        at,
        recover: true,
        dry_run: true,
        ..VolumeRestore::default()
    };
    ask_and_restore(client, request, is_confirmed, out)
        .await
        .map(|()| true)
}

pub(super) async fn recover_node(
    client: &Client,
    options: RecoverNode,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let request = VolumeRestore {
        lost_node: Some(options.name),
        node: options.to,
        at: options.at,
        recover: true,
        dry_run: true,
        ..VolumeRestore::default()
    };
    ask_and_restore(client, request, options.yes, out).await
}

/// Names the backups of a dry run and the time that is lost with them, and restores them after one question.
async fn ask_and_restore(
    client: &Client,
    mut request: VolumeRestore,
    is_confirmed: bool,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let (plan, at) = (
        follow(client.restore_volumes(&request).await?).await?,
        request.at,
    );
    if !is_confirmed || plan.snapshots.is_empty() {
        warn(&plan.warnings);
    }
    if plan.snapshots.is_empty() {
        return say(&["There is nothing to restore.".to_owned()], out);
    }
    for it in plan.snapshots {
        let minutes = it.time.age(SystemTime::now()).as_secs() / 60 + 1;
        warn(&[format!(
            "the {} backup of {} is from {}: the changes of up to {minutes} min would be lost",
            at.map_or("newest", |_| "chosen"),
            it.name,
            it.time
        )]);
    }
    if !is_confirmed && !confirm("Restore? A lost node has to be off.") {
        return Err(Failure::Over(
            "nothing is restored: confirm, or use --yes".to_owned(),
        ));
    }
    request.dry_run = false;
    restore(client, &request, out).await
}

/// Returns the lines to print.
pub(super) async fn restore_cluster(
    client: &Client,
    options: FromRepository,
    place: NodePlace,
) -> Result<Vec<String>, Failure> {
    let FromRepository {
        from,
        password_file,
        credentials_file,
        cluster,
        snapshot,
    } = options;
    let location = from.unwrap_or_default();
    let password = password_file.map(|it| read(&it)).transpose()?.or_else(|| {
        std::env::var("RESTIC_PASSWORD")
            .ok()
            .map(String::into_bytes)
    });
    let password = password.ok_or_else(|| {
        Failure::Over("the repository needs its password: use --password-file".to_owned())
    })?;
    let variables = std::env::vars_os()
        .map(|(name, value)| format!("{}={}\n", name.display(), value.display()));
    let variables = String::from_iter(
        variables.filter(|it| it.starts_with("AWS_") && location.starts_with("s3:")),
    );
    if credentials_file.is_none() && !variables.is_empty() {
        warn(&[
            "the AWS_ variables of this shell become the cluster's keys for backups: to store other keys, use --credentials-file"
                .to_owned(),
        ]);
    }
    let credentials = credentials_file.map_or(Ok(variables.into_bytes()), |it| read(&it))?;
    let repository = RepositoryAccess {
        location,
        password: Contents(password),
        credentials: Contents(credentials),
    };
    let restored = client
        .restore_cluster(&ClusterRestore {
            place,
            repository,
            cluster,
            snapshot,
        })
        .await?;
    warn(&restored.warnings);
    let time = restored.snapshot.time;
    let status = client.backup_status().await?;
    warn(&status.warnings);
    let mut lines = vec![
        format!(
            "Cluster restored, with its stacks and secrets as of {time} ({}): this node is its manager.", ago(time) ),
"Volumes and directories get their newest backups; `netctl backup restore VOLUME --at TIME` then goes further back.".to_owned(),
"Scheduled jobs run from their next due time on.".to_owned(),
        String::new(),
    ];
    lines.extend(status.items.iter().filter(|it| !it.node.is_empty()).map(|it| match (&it.name, &it.node) {
        (name, _) if it.state == "excluded" && it.last.is_some() => format!("{name} is left out of backups, and has an earlier backup: see `netctl volume recover {name}`."),
        (name, _) if it.state == "excluded" => format!("{name} is left out of backups: see `netctl volume recover {name} NODE --empty`."),
        (name, node) => format!("{name} waits for a node named {node}, or goes to another node a minute after the last node has joined."),
    }));
    lines.extend([
        "`netctl backup status` shows the progress.".to_owned(),
        String::new(),
    ]);
    Ok(lines)
}

async fn follow(mut feed: Feed<BackupEvent>) -> Result<BackupOutcome, Failure> {
    let mut line = Line::default();
    let end = loop {
        match feed.next().await? {
            Some(BackupEvent::Progress(text)) if text.is_empty() => {}
            Some(BackupEvent::Progress(text)) => line.show(&text),
            Some(BackupEvent::Done(outcome)) => break Ok(outcome),
            Some(BackupEvent::Failed(reason)) => break Err(reason),
            None => break Err(
                "the result is unknown, because netd has closed the connection: repeat the command"
                    .to_owned(),
            ),
        }
    };
    line.clear();
    end.map_err(Failure::Over)
}
