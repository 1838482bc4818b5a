//! Restores of volumes and directories.
//!
//! ```text
//! pick the node and the backups ─► the node fetches all, and replaces the files ─► it becomes the owner ─► tasks load dumps
//! ```

use std::collections::BTreeSet;

use api::{BackupEvent, BackupOutcome, BackupStep, Feed, VolumeRestore};
use backup::layout::{self, SHARED};
use cluster_node::Membership;
use control::backups::{self, Subject};
use control::{LoadState, NodeData, NodeVolumes, State, Volume, command};
use model::Id;

use super::choice::{Pick, check_loadable, pick};
use super::session::{BackupSession, good};
use super::{load, recovery};
use crate::ThisNode;
use crate::backup::{as_feed, failed};
use crate::managed::volume::find_node;
use crate::refusal::Refusal;

/// The step that a restore waits for.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Until {
    Installed,
    Loaded,
}

pub(crate) async fn volumes(
    agent: &ThisNode,
    request: &VolumeRestore,
) -> Result<Feed<BackupEvent>, Refusal> {
    let (agent, mut request) = (agent.clone(), request.clone());
    let is_for_one =
        request.new_name.is_some() || request.snapshot.is_some() || request.from.is_some();
    if request.volumes.is_empty() == request.lost_node.is_none()
        || is_for_one && request.volumes.len() != 1
    {
        return Err(Refusal::Unusable(
            "name a volume to restore: --as, --from and --snapshot take exactly one volume"
                .to_owned(),
        ));
    }
    Ok(as_feed(|activity| async move {
        let session = BackupSession::latest(&agent, activity).await?;
        if let Some(host) = &request.lost_node {
            return recovery::restore_node(&session, host, &request).await;
        }
        let named = request
            .volumes
            .iter()
            .map(|name| full_name(&session.state, name, request.node.as_deref()));
        request.volumes = named.collect::<Result<_, _>>()?;
        let from = request
            .from
            .as_ref()
            .map(|name| full_name(&session.state, name, None));
        request.from = from.transpose()?;
        let named = request.volumes.clone();
        let node = place(&session, &mut request)?;
        let picks = pick(&session, &request, &named).await?;
        if !request.only && !request.recover && request.new_name.is_none() {
            check_moments(&session.state, &picks)?;
        }
        let warnings = warnings(&session, &request, &picks, node);
        let snapshots = picks.iter().map(Pick::for_client).collect();
        if !request.dry_run {
            install(&session, node, picks, Until::Loaded).await?;
        }
        Ok(BackupOutcome {
            snapshots,
            warnings,
            survey: None,
        })
    }))
}

/// The name in `netctl backup status`, for a path or a volume without an owner that only one node has, or the `wanted` one.
pub(super) fn full_name(
    state: &State,
    name: &str,
    wanted: Option<&str>,
) -> Result<String, Refusal> {
    let source = if name.len() > 1 {
        name.trim_end_matches('/')
    } else {
        name
    };
    let all = state
        .all::<NodeData>()
        .filter(|data| data.source == source && wanted.is_none_or(|node| data.node == node));
    match &Vec::from_iter(all.map(|data| data.name.as_str()))[..] {
        _ if state.named::<Volume>(name).is_some() => Ok(name.to_owned()),
        [] if name.starts_with('/') && !name.contains('@') => Err(Refusal::Unusable(format!(
            "no service is tied to {name}: name it as PATH@NODE, as in `netctl backup ls`"
        ))),
        [] => Ok(name.to_owned()),
        [only] => Ok((*only).to_owned()),
        several => Err(Refusal::Unusable(format!(
            "several nodes have {name}: name one of {}",
            several.join(", ")
        ))),
    }
}

pub(super) fn holders(state: &State, name: &str) -> impl Iterator<Item = Id> {
    state
        .all::<NodeVolumes>()
        .filter(move |listed| listed.names.contains(name))
        .map(|listed| listed.id)
}

/// The node that gets the files. The request gains the names that have to come back with its own.
fn place(session: &BackupSession, request: &mut VolumeRestore) -> Result<Id, Refusal> {
    let state = &session.state;
    let wanted = request
        .node
        .as_ref()
        .map(|name| find_node(state, name))
        .transpose()?;
    let this = session
        .agent
        .membership
        .as_ref()
        .and_then(Membership::status)
        .ok_or(Refusal::NoCluster)?
        .node;
    if let Some(name) = &request.new_name {
        if !model::spec::is_volume_name(name) {
            return Err(runtime::VolumeError::Name(name.clone()).into());
        } else if state.named::<Volume>(name).is_some() || holders(state, name).next().is_some() {
            return Err(Refusal::Busy(format!(
                "volume {name} exists: --as takes a new name"
            )));
        }
        return Ok(wanted.unwrap_or(this));
    }
    let mut nodes = Vec::from_iter(wanted);
    for name in request.volumes.clone() {
        let (node, group) = match Subject::named(state, &name) {
            Some(subject) => place_known(state, subject, request, nodes.first().copied())?,
            None if state.named::<Volume>(&name).is_some() => {
                return Err(runtime::VolumeError::Mount(name).into());
            }
            None => {
                match name.rsplit_once('@') {
                    _ if wanted.is_some() => {}
                    Some((_, host)) => nodes.push(find_node(state, host)?),
                    None => {
                        nodes.extend(holders(state, &name).filter(|node| !state.is_down(*node)))
                    }
                }
                continue;
            }
        };
        nodes.push(node);
        request
            .volumes
            .extend(group.iter().map(|subject| subject.name(state).to_owned()));
    }
    request.volumes.sort();
    request.volumes.dedup();
    nodes.dedup();
    if nodes.len() > 1 {
        let nodes = Vec::from_iter(nodes.iter().map(|node| state.node_name(*node))).join(" and ");
        return Err(Refusal::Busy(format!(
            "a restore works on one node, and these volumes are on {nodes}: restore the volumes of each node separately; `netctl backup status` shows their nodes"
        )));
    }
    Ok(nodes.pop().unwrap_or(this))
}

/// The node for files that have a record, and all that is restored with them.
fn place_known(
    state: &State,
    subject: Subject,
    request: &VolumeRestore,
    wanted: Option<Id>,
) -> Result<(Id, Vec<Subject>), Refusal> {
    let (name, volume) = (subject.name(state), subject.volume(state));
    let node = subject.node(state).filter(|node| !state.is_down(*node));
    let is_awaited = subject
        .record(state)
        .is_some_and(|record| record.awaits_restore);
    if volume
        .is_some_and(|volume| volume.moving.is_some() || volume.arrival.is_some() && node.is_some())
    {
        return Err(Refusal::Busy(format!(
            "volume {name} is moving to another node: wait until `netctl volume ls` shows the end of the move"
        )));
    }
    match node {
        Some(node) if !is_awaited => {
            volume.map_or(Ok(()), |_| crate::volume::check_in_use(state, name, node))?;
            let mut group = if request.only {
                Vec::new()
            } else {
                backups::together(state, subject)
            };
            group.retain(|other| !other.is_on_device(state));
            Ok((node, group))
        }
        None if !request.recover => {
            let host = subject.host(state);
            Err(Refusal::Busy(format!(
                "{name} is on {host}, which is down: see `netctl node recover {host}`, or use --as"
            )))
        }
        Some(_) | None => {
            let group = backups::lost_together(state, subject);
            let node = backups::new_place(state, &group, wanted);
            Ok((
                node.map_err(|reason| Refusal::Busy(format!("no node can take {name}: {reason}")))?,
                group,
            ))
        }
    }
}

/// Refuses to give a task the files of different moments.
fn check_moments(state: &State, picks: &[Pick]) -> Result<(), Refusal> {
    for pick in picks {
        let partners = Subject::named(state, &pick.name)
            .into_iter()
            .flat_map(|subject| backups::together(state, subject));
        let names = BTreeSet::from_iter(partners.map(|subject| subject.name(state)));
        let is_other = |other: &&Pick| {
            names.contains(other.name.as_str())
                && other.name != pick.name
                && (other.snapshot.time != pick.snapshot.time || pick.snapshot.name != pick.name)
        };
        if let Some(other) = picks.iter().find(is_other) {
            return Err(Refusal::Unusable(format!(
                "{} and {} are written together, and these backups are not of one moment: choose a moment with --at, or restore each with --only",
                pick.name, other.name
            )));
        }
    }
    Ok(())
}

pub(super) fn warnings(
    session: &BackupSession,
    request: &VolumeRestore,
    picks: &[Pick],
    node: Id,
) -> Vec<String> {
    let (state, mut all) = (&session.state, Vec::new());
    let host = state.node_name(node);
    for Pick {
        name,
        snapshot,
        new_name,
    } in picks
    {
        if snapshot.cluster != session.cluster {
            all.push(format!(
                "the backup of {name} is from cluster {}",
                snapshot.cluster
            ));
        }
        let Some(subject) = Subject::named(state, name).filter(|_| new_name.is_none()) else {
            all.push(format!(
                "{} goes to node {host}",
                new_name.as_ref().unwrap_or(name)
            ));
            all.extend(
                new_name
                    .is_none()
                    .then(|| format!("no service mounts {name}")),
            );
            continue;
        };
        let volume = subject.volume(state);
        if subject.node(state) != Some(node) {
            all.push(format!("{name} goes to node {host}"));
        }
        if volume.is_some_and(|volume| {
            volume.services.is_empty() && backups::sharers(state, volume).next().is_none()
        }) {
            all.push(format!("no service mounts volume {name}"));
        }
        if subject
            .record(state)
            .and_then(|record| record.last.as_ref())
            .is_some_and(|last| last.time > good(snapshot).time)
        {
            all.push(format!("a recovery of {name} would take a later backup than this one: once you have checked the restored files, run `netctl backup now {name}`"));
        }
        for service in volume
            .into_iter()
            .flat_map(|volume| backups::left_out(state, volume, node))
        {
            all.push(format!(
                "no task of {service} runs on {host}, so it does not see the files of {name}"
            ));
        }
        for other in backups::together(state, subject)
            .into_iter()
            .map(|other| other.name(state))
        {
            match picks.iter().find(|pick| pick.name == other) {
                None if request.volumes.iter().any(|name| name == other) => {}
                None => all.push(format!(
                    "the task of {name} keeps the present files of {other}"
                )),
                Some(pick) if pick.snapshot.time > snapshot.time => all.push(format!(
                    "the backup of {name} is older than that of {other}"
                )),
                Some(_) => {}
            }
        }
    }
    let without = request
        .volumes
        .iter()
        .filter(|name| picks.iter().all(|pick| pick.name != **name));
    all.extend(without.map(|name| {
        let remedy = format!("see `netctl volume recover {name} NODE --empty`");
        format!(
            "{name} has no backup: {}",
            if request.recover {
                &remedy
            } else {
                "it stays as it is"
            }
        )
    }));
    all
}

pub(super) async fn install(
    session: &BackupSession,
    node: Id,
    mut picks: Vec<Pick>,
    until: Until,
) -> Result<(), Refusal> {
    check_jobs(&session.state, &picks)?;
    // A key opens a whole repository, so a worker gets none to that of format 9, or to that of other data.
    let needs_copies = !session.is_manager(node);
    let is_foreign =
        |pick: &Pick| pick.snapshot.repository == SHARED || pick.snapshot.name != pick.name;
    for pick in picks
        .iter_mut()
        .filter(|pick| needs_copies && is_foreign(pick))
    {
        let repository = session.prepare(&layout::path_of(&pick.name)).await?;
        pick.snapshot = repository.copy(&session.access(), &pick.snapshot).await?;
    }
    let steps = Vec::from_iter(picks.iter().map(Pick::for_node));
    let lease = session.lease(node, BackupStep::Fetch(steps.clone())).await;
    if lease.is_err() {
        session
            .doubt_keys(&Vec::from_iter(
                picks.iter().map(|pick| pick.snapshot.repository.clone()),
            ))
            .await?;
    }
    let (session, lease) = (session.clone(), lease?);
    // Up to here the client can cancel. The rest is completed without it.
    let finishing = tokio::spawn(async move {
        let _lease = lease;
        let dumps = Vec::from_iter(
            picks
                .iter()
                .filter(|pick| pick.is_loaded())
                .map(|pick| &pick.name),
        );
        let state = session.manager.latest().await?;
        // Services may have changed during the fetch.
        check_jobs(&state, &picks)?;
        dumps
            .iter()
            .try_for_each(|name| check_loadable(&state, name))?;
        let subjects = Vec::from_iter(dumps.iter().filter_map(|name| Subject::named(&state, name)));
        // After a failure only the node knows whether it has replaced the files. Its next backup shows that.
        session
            .record(&subjects, |record, _| record.load = LoadState::Incomplete)
            .await?;
        session.ask(node, BackupStep::Install(steps)).await?;
        session.manager.latest().await?;
        session
            .manager
            .command(|draft| {
                picks
                    .iter()
                    .try_for_each(|pick| take_over(draft, node, pick))
            })
            .await?;
        for name in dumps.into_iter().filter(|_| until == Until::Loaded) {
            load::wait(&session, name).await?;
        }
        Ok(())
    });
    finishing.await.map_err(failed)?
}

/// The node waits for single tasks only. A run whose files are lost cannot end without the restore.
fn check_jobs(state: &State, picks: &[Pick]) -> Result<(), Refusal> {
    let volumes = picks
        .iter()
        .filter(|pick| pick.new_name.is_none())
        .filter_map(|pick| state.named::<Volume>(&pick.name));
    for volume in volumes.filter(|it| it.owner.is_some_and(|it| !state.is_down(it))) {
        if let Some(job) = backups::job_in_steps(state, volume) {
            return Err(Refusal::Busy(format!(
                "job {} is in a run of several tasks with volume {}: wait for its end, or scale it to 0",
                job.spec.name, volume.name
            )));
        }
    }
    Ok(())
}

/// Makes the node the place of files that were lost, unless they have come back meanwhile.
fn take_over(
    draft: &mut control::Draft,
    node: Id,
    pick: &Pick,
) -> Result<(), command::CommandError> {
    let name = pick.new_name.as_ref().unwrap_or(&pick.name);
    if let Some(id) = draft.named::<NodeData>(name).map(|data| data.id) {
        backups::settle_on(draft, id, node, false);
        return Ok(());
    }
    if let Some(subject) = Subject::named(draft, name) {
        subject.change(draft, |record| {
            record.load = if pick.is_loaded() {
                LoadState::Due
            } else {
                LoadState::Done
            }
        });
    }
    match draft.named::<Volume>(name).and_then(|volume| volume.owner) {
        None => {
            let is_in_dockerd = draft
                .swarm_claims()
                .contains(&model::spec::SwarmClaim::Volume(name.clone()));
            command::own_imported(draft, name, node, is_in_dockerd);
        }
        Some(owner) if owner == node => {}
        Some(owner) if draft.is_down(owner) => {
            let id = command::recover_volume(draft, name, Some(node))?;
            // A later volume of this name must not wait for that node.
            draft.change(owner, |listed: &mut NodeVolumes| {
                listed.names.retain(|other| other != name)
            });
            Subject::Volume(id).change(draft, |record| {
                record.last = None;
                if pick.snapshot.name == *name {
                    record.set_last(good(&pick.snapshot));
                }
                record.error.clear();
            });
        }
        Some(owner) => {
            let node = draft.node_name(owner);
            return Err(command::VolumeRefusal::InUse {
                name: name.clone(),
                node,
            }
            .into());
        }
    }
    Ok(())
}
