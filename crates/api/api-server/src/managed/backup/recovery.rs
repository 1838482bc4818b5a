//! Brings back the data of lost nodes: by itself in a restored cluster, and on `netctl node recover`. Neither replaces files that
//! the new node has, since those may be newer.

use std::collections::BTreeSet;

use api::{BackupOutcome, BackupSnapshot, VolumeRestore};
use control::backups::{self, Subject};
use control::{Node, State};
use model::Id;

use super::choice::{Pick, pick};
use super::restore::{Until, holders, install, warnings};
use super::session::BackupSession;
use super::survey;
use crate::backup::failed;
use crate::managed::volume::find_node;
use crate::refusal::Refusal;

/// Restores a group without a command, in a restored cluster.
pub(super) async fn restore_awaited(
    session: &BackupSession,
    node: Id,
    group: &[Subject],
) -> Result<Vec<BackupSnapshot>, Refusal> {
    let state = &session.state;
    let present = present(session, node, group).await?;
    let is_copy = |subject: Subject| subject.data(state).is_some_and(|data| !data.is_directory());
    if present.len() == group.len() && present.iter().all(|(subject, _)| is_copy(*subject)) {
        // Only the machine itself can have brought volumes into netd's directory.
        let settling = session.manager.command(|draft| {
            group
                .iter()
                .filter_map(|subject| subject.data(state))
                .for_each(|data| backups::settle_on(draft, data.id, node, false));
            Ok(())
        });
        settling.await?;
        return Ok(Vec::new());
    } else if let Some(found) = present.first() {
        return Err(failed(conflict(state, *found)));
    }
    let picks = pick(session, &request_for(state, group, None), &[]).await?;
    install(session, node, picks.clone(), Until::Installed).await?;
    Ok(picks.iter().map(Pick::for_client).collect())
}

fn request_for(state: &State, group: &[Subject], at: Option<api::Timestamp>) -> VolumeRestore {
    let volumes = group
        .iter()
        .map(|subject| subject.name(state).to_owned())
        .collect();
    VolumeRestore {
        volumes,
        at,
        recover: true,
        ..VolumeRestore::default()
    }
}

/// The members of a group of which a node that is up has files, each with that node.
async fn present(
    session: &BackupSession,
    node: Id,
    group: &[Subject],
) -> Result<Vec<(Subject, Id)>, Refusal> {
    let state = &session.state;
    let data = Vec::from_iter(group.iter().filter_map(|subject| subject.data(state)));
    let mut sources = BTreeSet::new();
    if !data.is_empty() {
        let paths = data
            .iter()
            .filter(|data| data.is_directory())
            .map(|data| data.source.clone());
        let found = survey::ask(session, node, paths.collect()).await?;
        sources.extend(
            found
                .paths
                .into_iter()
                .filter_map(|(path, has_files)| has_files.then_some(path)),
        );
        sources.extend(
            found
                .volumes
                .into_iter()
                .filter_map(|volume| volume.is_written.then_some(volume.name)),
        );
    }
    let holder = |subject: Subject| match (subject.data(state), subject.volume(state)) {
        (Some(data), _) => sources.contains(&data.source).then_some(node),
        (None, volume) => {
            // The tasks of a global service have made a copy on each node.
            let volume = volume?;
            let is_shared =
                backups::sharers(state, volume).next().is_some() && !volume.backup.awaits_restore;
            holders(state, &volume.name).find(|holder| !is_shared && !state.is_down(*holder))
        }
    };
    Ok(group
        .iter()
        .filter_map(|subject| Some((*subject, holder(*subject)?)))
        .collect())
}

fn conflict(state: &State, (subject, holder): (Subject, Id)) -> String {
    let (name, holder) = (subject.name(state), state.node_name(holder));
    let replacing = if subject.data(state).is_some() && subject.host(state) == holder {
        format!("netctl backup restore {name}")
    } else {
        format!("netctl volume recover {name}")
    };
    format!(
        "node {holder} has files of {name}: to use these files, run `netctl volume recover {name} {holder}`; to use the backup, run `{replacing}`"
    )
}

/// Restores all that the node with this name or identifier has had. A group that fails does not keep the others from it.
pub(super) async fn restore_node(
    session: &BackupSession,
    name: &str,
    request: &VolumeRestore,
) -> Result<BackupOutcome, Refusal> {
    let state = &session.state;
    let wanted = request
        .node
        .as_ref()
        .map(|name| find_node(state, name))
        .transpose()?;
    let host = state.find::<Node>(name).map_or_else(
        |_| name.to_owned(),
        |node| node.description.hostname.clone(),
    );
    let mut lost = lost_with(state, &host)?;
    let (mut outcome, mut errors) = (BackupOutcome::default(), Vec::new());
    while let Some(first) = lost.pop_first() {
        let group = backups::lost_together(state, first);
        lost.retain(|subject| !group.contains(subject));
        // Each group sees the tasks that those before it have brought.
        let session = &BackupSession::latest(&session.agent, session.activity.clone()).await?;
        match restore_group(session, &group, wanted, request).await {
            Ok(done) => {
                outcome.snapshots.extend(done.snapshots);
                outcome.warnings.extend(done.warnings);
            }
            Err(error) => errors.push(error.to_string()),
        }
    }
    if errors.is_empty() || request.dry_run && !outcome.snapshots.is_empty() {
        outcome.warnings.extend(errors);
        return Ok(outcome);
    }
    let restored = Vec::from_iter(
        outcome
            .snapshots
            .iter()
            .map(|snapshot| snapshot.name.as_str()),
    )
    .join(", ");
    errors.extend((!restored.is_empty()).then(|| format!("only these are restored: {restored}")));
    Err(failed(errors.join("\n")))
}

/// The files that were on a node which is down, removed or installed again.
fn lost_with(state: &State, host: &str) -> Result<BTreeSet<Subject>, Refusal> {
    let mut records = state
        .all::<Node>()
        .filter(|node| node.description.hostname == host)
        .peekable();
    let is_up = records.peek().is_some() && records.all(|node| !state.is_down(node.id));
    let is_lost = |subject: &Subject| {
        let is_awaited = subject
            .record(state)
            .is_some_and(|record| record.awaits_restore);
        let is_gone = subject.volume(state).map_or(!is_up, |volume| {
            volume.owner.is_some_and(|owner| state.is_down(owner))
        });
        subject.host(state) == host && (is_gone || is_awaited)
    };
    let lost = BTreeSet::from_iter(backups::subjects(state).into_iter().filter(is_lost));
    match (lost.is_empty(), is_up) {
        (false, _) => Ok(lost),
        (true, true) => Err(Refusal::Busy(format!(
            "node {host} is up: to replace its files, see `netctl backup restore`"
        ))),
        (true, false) => Err(Refusal::Unusable(format!(
            "no data was on a node {host}: see the nodes in `netctl backup status`"
        ))),
    }
}

async fn restore_group(
    session: &BackupSession,
    group: &[Subject],
    wanted: Option<Id>,
    request: &VolumeRestore,
) -> Result<BackupOutcome, Refusal> {
    let state = &session.state;
    let name = group.first().map_or("", |subject| subject.name(state));
    // No task waits for a node's own copy.
    let is_optional = group
        .iter()
        .all(|subject| subject.data(state).is_some_and(|data| !data.is_directory()));
    let passed_over = |reason: String| {
        let outcome = is_optional.then(|| BackupOutcome {
            warnings: vec![reason.clone()],
            ..BackupOutcome::default()
        });
        outcome.ok_or(Refusal::Busy(reason))
    };
    if group.iter().all(|subject| !subject.is_covered(state)) {
        return passed_over(format!(
            "{name} is left out of backups: see `netctl volume recover {name} NODE --empty`"
        ));
    }
    let node = match backups::new_place(state, group, wanted) {
        Ok(node) => node,
        Err(reason) => {
            return passed_over(format!(
                "no node can take {name}: {reason}. `netctl backup restore {name} --as NAME` fetches its files"
            ));
        }
    };
    if let Some(found) = present(session, node, group).await?.first() {
        return passed_over(conflict(state, *found));
    }
    let step = request_for(state, group, request.at);
    let picks = pick(session, &step, &[]).await?;
    if picks.is_empty() {
        return passed_over(format!(
            "{name} has no backup: see `netctl volume recover {name} NODE --empty`"
        ));
    }
    let outcome = BackupOutcome {
        snapshots: picks.iter().map(Pick::for_client).collect(),
        warnings: warnings(session, &step, &picks, node),
        survey: None,
    };
    if !request.dry_run {
        install(session, node, picks, Until::Loaded).await?;
    }
    Ok(outcome)
}
