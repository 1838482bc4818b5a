//! `netctl volume`.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use api::{Client, ClientError, NodeApi as _, Reason, Subject, Volume, VolumeOwner, read_archive};
use tokio::time::sleep;

use super::changes::{Changes, MAX_WAIT};
use super::each::each;
use super::image::{archive, write_archive};
use super::print::{self, say, warn};
use crate::args::Verbs;
use crate::args::volume::{Place, VolumeVerb};
use crate::failure::Failure;
use crate::judge::is_job;
use crate::message;
use crate::noun::volume::{describe, progress};

const POLL: Duration = Duration::from_millis(100);
/// Time for the leader to place the tasks of a volume that has new files.
const DECISION_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a move is followed while managers do not answer: they may be electing a leader.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);

/// Does what was asked, and prints the names of volumes.
pub(super) async fn execute(
    client: &Client,
    verb: VolumeVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match verb {
        // The names are for `volume rm`, which acts on this node.
        VolumeVerb::Known(Verbs::Ls { list, .. }) if list.quiet => {
            print::rows(&client.volumes().await?, &list, out)
        }
        VolumeVerb::Known(Verbs::Ls { list, .. }) => {
            print::rows(&list_all(client).await?, &list, out)
        }
        VolumeVerb::Known(Verbs::Inspect { names, format }) => {
            let found = each(&names, |name| find(client, name)).await?;
            found.show(&format, describe, out)
        }
        VolumeVerb::Create(create) => {
            let volume = client.create_volume(&create.spec()).await?;
            say(&[volume.name], out)
        }
        VolumeVerb::Rm { names, node } => remove(client, &names, node.as_deref(), out).await,
        VolumeVerb::Prune { all: _ } => {
            let mut all = client.volumes().await?;
            all.retain(Volume::is_unused);
            let names: Vec<_> = all.into_iter().map(|it| it.name).collect();
            remove(client, &names, None, out).await
        }
        VolumeVerb::Move { name, node, detach } => {
            let begun = client.move_volume(&name, &node).await?;
            match &begun.moving {
                _ if detach => {}
                Some(moving) => follow(client, &name, &moving.to).await?,
                // It is there already, and others may join it.
                None => {
                    for (other, ownership) in partners(client, (&name, &begun)).await? {
                        if let Some(moving) = ownership.moving.filter(|it| it.to == begun.owner) {
                            follow(client, &other, &moving.to).await?;
                        }
                    }
                }
            }
            say(&[name], out)
        }
        VolumeVerb::Recover {
            name,
            node,
            at: at @ Some(_),
            yes,
            ..
        } => {
            if !super::backup::recover(client, &name, (node, at), yes, out).await? {
                return Err(Failure::Over(format!(
                    "volume {name} is not lost, or has no backup: see `netctl backup restore --at`"
                )));
            }
            warn(&without_tasks(client, &name).await);
            Ok(())
        }
        VolumeVerb::Recover {
            name,
            node,
            empty,
            yes,
            ..
        } => recover(client, name, node, (empty, yes), out).await,
        VolumeVerb::Export { volume, output } => export(client, volume, output, out).await,
        VolumeVerb::Import { volume, input } => {
            let archive = read_archive(archive(input)?);
            let imported = if is_routed(client, &volume).await? {
                client.import_volume_on(&volume.name, volume.node, archive)
            } else {
                client.import_volume(&volume.name, archive)
            };
            let name = imported.await?.name;
            warn(&without_tasks(client, &name).await);
            say(&[name], out)
        }
    }
}

async fn recover(
    client: &Client,
    name: String,
    node: Option<String>,
    (empty, yes): (bool, bool),
    out: &mut impl Write,
) -> Result<(), Failure> {
    let before = client.volume_owner(&name).await;
    match client.recover_volume(&name, node.clone(), empty).await {
        Err(error)
            if error.status() == Some(400)
                && !empty
                && super::backup::recover(client, &name, (node.clone(), None), yes, out)
                    .await? =>
        {
            warn(&without_tasks(client, &name).await);
            return Ok(());
        }
        recovered => recovered?,
    };
    let items = client.backup_status().await.unwrap_or_default().items;
    let last = items
        .iter()
        .find(|it| it.name == name)
        .and_then(|it| it.last);
    warn(
        last.map(|it| {
            format!("the backup of {it} is not used for volume {name}: to use the backup, run `netctl backup restore {name}`")
        })
        .as_slice(),
    );
    if let Some((before, node)) = before
        .ok()
        .zip(node)
        .filter(|(it, node)| it.owner != *node && it.owner_id != *node)
    {
        let mut left = partners(client, (&name, &before)).await?;
        left.retain(|_, it| it.owner_id == before.owner_id);
        let text = |other| {
            format!(
                "the services of volume {name} also have volume {other} on {}: see `netctl volume recover {other} {node}`",
                before.owner
            )
        };
        warn(&Vec::from_iter(left.keys().map(text)));
    }
    warn(&without_tasks(client, &name).await);
    say(&[name], out)
}

/// A warning for each service of a volume that does not start with its new files. Only a manager can tell.
async fn without_tasks(client: &Client, volume: &str) -> Vec<String> {
    let reason = async |name: &str| {
        let service = client
            .service(name)
            .await
            .ok()
            .filter(|it| it.desired > 0 && !is_job(it))?;
        let mut tasks = client.tasks_of(&service.id).await.ok()?;
        tasks.retain(|task| !task.is_canary());
        tasks.retain(|it| matches!(it.desired_state.as_str(), "ready" | "running"));
        match tasks.iter().find(|it| it.node_id.is_empty()) {
            Some(task) => Some(format!("{name} waits: {}", task.error)),
            None => tasks.is_empty().then(|| {
                format!("{name} has ended for good: start the service with `netctl service update --force {name}`")
            }),
        }
    };
    let (mut warnings, start) = (Vec::new(), Instant::now());
    for name in client
        .volume_owner(volume)
        .await
        .unwrap_or_default()
        .services
    {
        while let Some(warning) = reason(&name).await {
            if start.elapsed() > DECISION_TIMEOUT {
                warnings.push(warning);
                break;
            }
            sleep(POLL).await;
        }
    }
    warnings
}

/// The other volumes of a volume's services.
async fn partners(
    client: &Client,
    (name, ownership): (&str, &VolumeOwner),
) -> Result<BTreeMap<String, VolumeOwner>, ClientError> {
    let all = client
        .cluster_volumes()
        .await?
        .into_iter()
        .filter_map(|it| Some((it.name, it.ownership?)));
    let is_partner =
        |it: &VolumeOwner| it.services.iter().any(|it| ownership.services.contains(it));
    Ok(all
        .filter(|(other, it)| other != name && is_partner(it))
        .collect())
}

/// Whether the node is no manager, or runs a release without volumes of the cluster.
fn is_local(error: &ClientError) -> bool {
    error.status() == Some(404)
        || matches!(
            error,
            ClientError::Refused {
                reason: Reason::NoManager | Reason::NoCluster,
                ..
            }
        )
}

/// The volumes of all nodes on a manager; otherwise those of this node.
async fn list_all(client: &Client) -> Result<Vec<Volume>, ClientError> {
    let error = match client.cluster_volumes().await {
        Err(error @ ClientError::Refused { .. }) => error,
        answer => return answer,
    };
    if !is_local(&error) {
        message::warning(&format!("only this node's volumes are listed: {error}"));
    }
    client.volumes().await
}

/// This node's copy of a volume, else the owner's.
async fn find(client: &Client, name: &str) -> Result<Volume, ClientError> {
    let local = client.volume(name).await;
    let Ok(ownership) = client.volume_owner(name).await else {
        return local;
    };
    let owner = Some(ownership.owner.clone());
    if let Ok(volume) = local {
        let ownership = Some(ownership);
        return Ok(Volume {
            ownership,
            ..volume
        });
    }
    let mut all = client.cluster_volumes().await?.into_iter();
    all.find(|it| it.name == name && it.node == owner)
        .map_or(local, Ok)
}

/// Whether managers pick the node. Without a quorum they refuse: this node's copy may be outdated.
async fn is_routed(client: &Client, volume: &Place) -> Result<bool, ClientError> {
    match client.volume_owner(&volume.name).await {
        Err(error) if is_local(&error) && volume.node.is_none() => {
            match client.check_volume(&volume.name).await {
                Ok(checked) => warn(&checked.warnings),
                // A release without the check.
                Err(error) if error.status() == Some(404) => {}
                Err(error) => return Err(error),
            }
        }
        Err(error) if !is_local(&error) => return Err(error),
        Ok(it)
            if volume
                .node
                .as_ref()
                .is_some_and(|node| *node != it.owner && *node != it.owner_id) =>
        {
            warn(&[format!(
                "the data of volume {} is on {}: --node selects another copy, which tasks do not use",
                volume.name, it.owner
            )]);
            return Ok(true);
        }
        Ok(_) | Err(_) => return Ok(true),
    }
    Ok(false)
}

async fn remove(
    client: &Client,
    names: &[String],
    node: Option<&str>,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let remove = async |name: &str| {
        let removed = match node {
            Some(node) => client.remove_volume_on(name, node),
            None => client.remove_volume(name),
        };
        let removed = removed.await?;
        let services = removed
            .ownership
            .map(|it| it.services.join(", "))
            .unwrap_or_default();
        if !services.is_empty() {
            warn(&[format!(
                "volume {name} is removed, although these services mount the volume: {services}"
            )]);
        }
        Ok(removed.name)
    };
    each(names, remove).await?.report(out)
}

/// Shows the progress of a move until it has ended.
async fn follow(client: &Client, name: &str, to: &str) -> Result<(), Failure> {
    let (mut shown, mut heard) = (String::new(), Instant::now());
    let mut changes = Changes::of_one(client, Subject::Volume, name);
    loop {
        match changes.look(MAX_WAIT, client.volume_owner(name)).await {
            Ok(now) => {
                heard = Instant::now();
                // It is on its way back if it has an error.
                let Some(moving) = now.moving.filter(|it| it.to == to || now.error.is_some())
                else {
                    let has_arrived = now.owner == to && now.error.is_none();
                    let error = now
                        .error
                        .unwrap_or_else(|| "the move was cancelled".to_owned());
                    let error = format!("volume {name} stays on {}: {error}", now.owner);
                    return has_arrived.then_some(()).ok_or(Failure::Over(error));
                };
                let line = progress(&moving);
                if line != shown {
                    // A closed standard error is no reason to stop.
                    message::note(&format!("{name}: {line}"));
                    shown = line;
                }
            }
            Err(error) if error.status() == Some(404) || heard.elapsed() > SILENCE_TIMEOUT => {
                return Err(error.into());
            }
            Err(_) => {}
        }
    }
}

/// Keeps a second export from writing the same file.
fn lock(file: &Path) -> Result<fs::File, Failure> {
    let opened = fs::File::options().create(true).append(true).open(file);
    let opened = opened.map_err(|source| Failure::File {
        file: file.to_owned(),
        source,
    })?;
    match opened.try_lock() {
        Err(fs::TryLockError::WouldBlock) => Err(Failure::Over(format!(
            "another export writes {}: wait for its end, or name another file with --output",
            file.display()
        ))),
        // Some file systems have no locks.
        Ok(()) | Err(fs::TryLockError::Error(_)) => Ok(opened),
    }
}

/// A file is replaced only by a complete archive: it may be the last backup.
async fn export(
    client: &Client,
    volume: Place,
    file: Option<PathBuf>,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let is_routed = is_routed(client, &volume).await?;
    // The links in /dev and /proc name open files, which a rename would not reach.
    let is_link =
        |it: &PathBuf| it.is_symlink() && !it.starts_with("/dev") && !it.starts_with("/proc");
    let target = file
        .clone()
        .filter(is_link)
        .and_then(|it| it.canonicalize().ok());
    let file = target.or(file).filter(|it| it.as_os_str() != "-");
    let is_plain = |it: &PathBuf| fs::symlink_metadata(it).map_or(true, |it| it.is_file());
    let part = file
        .clone()
        .filter(is_plain)
        .map(|it| it.with_added_extension("part"));
    let lock = part.as_ref().map(|it| lock(it)).transpose()?;
    if let Some((part, old)) = lock
        .as_ref()
        .zip(file.as_ref().and_then(|it| it.metadata().ok()))
    {
        // Some file systems have no modes, and only root gives files away.
        let _ = fchown(part, Some(old.uid()), Some(old.gid()));
        let _ = part.set_permissions(old.permissions());
    }
    let written = write_archive(part.clone().or(file.clone()), out, async |mut to| {
        let archive = if is_routed {
            client.export_volume_on(&volume.name, volume.node)
        } else {
            client.export_volume(&volume.name)
        };
        client.write_archive(archive.await?, &mut to).await
    });
    let written = written.await.map_err(|failure| {
        // The owner, the reader or the disk may be at fault.
        if let Failure::Client(ClientError::NotAnswering { source, .. }) = &failure {
            return Failure::Over(format!("the archive is incomplete: {source}"));
        }
        failure
    });
    let Some((part, file)) = part.zip(file) else {
        return written;
    };
    let written = written.and_then(|()| {
        check_trailer(&part)
            .map_err(|error| Failure::Over(format!("the archive is incomplete: {error}")))
    });
    if written.is_err() {
        // The first error is the one to report.
        let _ = fs::remove_file(part);
        return written;
    }
    let kept = fs::File::open(&part).and_then(|it| it.sync_all());
    let kept = kept.and_then(|()| fs::rename(part, &file));
    kept.map_err(|source| Failure::Write { file, source })
}

/// A proxy that speaks HTTP/1.0 with netd passes an aborted answer on as a complete one.
fn check_trailer(file: &Path) -> io::Result<()> {
    const BLOCK: u64 = 512;
    let (file, mut end) = (fs::File::open(file)?, 0);
    for entry in tar::Archive::new(&file).entries_with_seek()? {
        let entry = entry?;
        end = entry.raw_file_position().saturating_add(entry.size());
    }
    let is_complete = file.metadata()?.len().saturating_sub(end) >= 2 * BLOCK;
    is_complete
        .then_some(())
        .ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zeros_in_a_file_are_no_trailer() {
        let (mut archive, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_ustar());
        header.set_size(2048);
        archive
            .append_data(&mut header, "page", &[0; 2048][..])
            .unwrap();
        let (bytes, file) = (
            archive.into_inner().unwrap(),
            tempfile::NamedTempFile::new().unwrap(),
        );
        for length in (0..=bytes.len()).step_by(256) {
            fs::write(&file, &bytes[..length]).unwrap();
            assert_eq!(
                check_trailer(file.path()).is_ok(),
                length == bytes.len(),
                "{length}"
            );
        }
    }
}
