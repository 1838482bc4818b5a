//! Restores of volumes, and of a cluster.
//!
//! ```text
//! pick the node and the backups ─► the node fetches all, and replaces the files ─► it becomes the owner ─► tasks load dumps
//! ```

use std::sync::Arc;

use api::cluster::{Contents, Restoring};
use api::{
    BackupEvent, BackupOutcome, BackupSnapshot, BackupStep, ClusterRestore, Feed, VolumeRestore,
};
use backup::Activity;
use backup::snapshots::{NoChoice, keep_kind, newest};
use control::backups::{self, RestoreSource, Subject};
use control::{LoadState, NodeVolumes, State, Volume, command};
use membership::Membership;
use model::Id;

use super::load;
use super::session::{BackupSession, good};
use crate::ThisNode;
use crate::backup::{as_feed, failed, open};
use crate::managed::volume::find_node;
use crate::refusal::Refusal;

/// The name of a volume, and the backup that it gets.
type Pick = (String, BackupSnapshot);

/// The step that a restore waits for.
#[derive(Clone, Copy, PartialEq)]
enum Until {
    Installed,
    Loaded,
}

pub(crate) async fn volumes(
    agent: &ThisNode,
    request: &VolumeRestore,
) -> Result<Feed<BackupEvent>, Refusal> {
    let (agent, mut request) = (agent.clone(), request.clone());
    if request.volumes.is_empty()
        || request.volumes.len() > 1 && (request.new_name.is_some() || request.snapshot.is_some())
    {
        return Err(Refusal::Unusable(
            "name a volume; --as and --snapshot take only one".to_owned(),
        ));
    }
    Ok(as_feed(|activity| async move {
        let session = BackupSession::latest(&agent, activity).await?;
        let named = request.volumes.clone();
        let node = place(&session, &mut request)?;
        let picks = pick(&session, &request, &named).await?;
        let warnings = warnings(&session, &request, &picks, node);
        let snapshots = picks.iter().map(|(_, it)| it.clone()).collect();
        if !request.dry_run {
            install(&session, node, picks, Until::Loaded).await?;
        }
        Ok(BackupOutcome {
            snapshots,
            warnings,
        })
    }))
}

/// Restores volumes without a command, in a restored cluster. A machine of the old one may have brought newer files.
pub(super) async fn lost(
    session: &BackupSession,
    node: Id,
    volumes: &[Arc<Volume>],
) -> Result<Vec<BackupSnapshot>, Refusal> {
    let state = &session.state;
    let volumes = Vec::from_iter(volumes.iter().map(|it| it.name.clone()));
    for name in &volumes {
        if let Some(holder) = holders(state, name)
            .find(|it| !state.is_down(*it))
            .map(|it| state.node_name(it))
        {
            return Err(failed(format!(
                "node {holder} has files of {name}: to use those, run `netctl volume recover {name} {holder}`"
            )));
        }
    }
    let picks = pick(
        session,
        &VolumeRestore {
            volumes,
            recover: true,
            ..VolumeRestore::default()
        },
        &[],
    )
    .await?;
    install(session, node, picks.clone(), Until::Installed).await?;
    Ok(picks.into_iter().map(|(_, it)| it).collect())
}

fn holders(state: &State, name: &str) -> impl Iterator<Item = Id> {
    state
        .all::<NodeVolumes>()
        .filter(move |it| it.names.contains(name))
        .map(|it| it.id)
}

/// The node that gets the files. A recovery gains the volumes that have to come back with the named ones.
fn place(session: &BackupSession, request: &mut VolumeRestore) -> Result<Id, Refusal> {
    let state = &session.state;
    let wanted = request
        .node
        .as_ref()
        .map(|it| find_node(state, it))
        .transpose()?;
    let this = session
        .agent
        .membership
        .as_ref()
        .and_then(Membership::status)
        .ok_or(Refusal::NoCluster)?
        .node;
    if let Some(name) = &request.new_name {
        if state.named::<Volume>(name).is_some() || holders(state, name).next().is_some() {
            return Err(Refusal::Busy(format!(
                "volume {name} exists: --as takes a new name"
            )));
        }
        return Ok(wanted.unwrap_or(this));
    }
    let mut nodes = Vec::from_iter(wanted);
    for name in request.volumes.clone() {
        let Some(volume) = state.named::<Volume>(&name) else {
            nodes
                .extend(holders(state, &name).filter(|it| wanted.is_none() && !state.is_down(*it)));
            continue;
        };
        let owner = volume
            .owner
            .ok_or_else(|| runtime::VolumeError::Mount(name.clone()))?;
        if volume.moving.is_some() || volume.arrival.is_some() && !state.is_down(owner) {
            return Err(Refusal::Busy(format!("volume {name} is moving")));
        } else if !state.is_down(owner) {
            crate::volume::check_in_use(state, &name, owner)?;
            nodes.push(owner);
        } else if request.recover {
            let group = backups::lost_group(state, volume);
            let node = backups::new_owner(state, &group, nodes.first().copied());
            nodes.push(node.map_err(|it| {
                Refusal::Busy(format!("no node can take the tasks of volume {name}: {it}"))
            })?);
            request
                .volumes
                .extend(group.iter().map(|it| it.name.clone()));
        } else {
            let owner = state.node_name(owner);
            return Err(Refusal::Busy(format!(
                "volume {name} is on {owner}, which is down: see `netctl volume recover {name}`, or use --as"
            )));
        }
    }
    request.volumes.sort();
    request.volumes.dedup();
    nodes.dedup();
    if nodes.len() > 1 {
        let nodes = Vec::from_iter(nodes.iter().map(|it| state.node_name(*it))).join(" and ");
        return Err(Refusal::Busy(format!(
            "a restore works on one node, that of its volumes, and this one names {nodes}: see `netctl volume ls`"
        )));
    }
    Ok(nodes.pop().unwrap_or(this))
}

/// A volume without a backup is passed over, unless it is `required`.
async fn pick(
    session: &BackupSession,
    request: &VolumeRestore,
    required: &[String],
) -> Result<Vec<Pick>, Refusal> {
    let (state, mut all) = (&session.state, session.repository()?.snapshots().await?);
    let ancestors = session.backups.ancestors.iter().map(ToString::to_string);
    let clusters = Vec::from_iter([session.cluster.clone()].into_iter().chain(ancestors));
    all.retain(|it| !request.recover || clusters.contains(&it.cluster));
    if request.snapshot.is_none() {
        keep_kind(&mut all, |name| {
            request.dump && required.iter().any(|own| own == name)
        });
    }
    let pick = |name: &String| {
        let volume = state.named::<Volume>(name);
        if name == BackupSnapshot::STATE {
            return Err(Refusal::Unusable(format!(
                "{name} is no volume: see `netctl cluster restore`"
            )));
        } else if request.new_name.is_none()
            && volume.is_some_and(|it| backups::is_on_device(state, it))
        {
            return Err(Refusal::Unusable(format!(
                "volume {name} is on a device, whose files no restore replaces: `netctl backup restore {name} --as NAME` fetches its backup, and `netctl volume recover {name} NODE --empty` uses the device of that node"
            )));
        }
        // The record knows the last one whatever the clocks have done.
        let last = volume
            .and_then(|it| it.backup.last.as_ref())
            .filter(|_| request.at.is_none() && !request.dump);
        if let Some(it) = last.filter(|last| {
            request.snapshot.is_none()
                && !request.recover
                && all.iter().all(|it| it.id != last.snapshot)
        }) {
            return Err(Refusal::Unusable(format!(
                "the repository lacks {}, the last backup of {name}: see `netctl backup ls`, and choose another with --snapshot",
                it.snapshot
            )));
        }
        let last = last.and_then(|last| {
            all.iter()
                .find(|it| it.id == last.snapshot && it.cluster == session.cluster)
        });
        let snapshot = match (&request.snapshot, last) {
            (Some(id), _) => of_any_volume(&all, id).ok_or_else(|| NoChoice::None(name.clone())),
            (None, Some(last)) => Ok(last),
            (None, None) => newest(&all, (name, &request.volumes), &clusters, request.at),
        };
        let snapshot = snapshot.map_err(|it| {
            Refusal::Unusable(if request.recover {
                format!("{it}: `netctl volume recover {name} NODE --empty` gives its data up")
            } else {
                format!("{it}: see `netctl backup ls` and --snapshot")
            })
        })?;
        if request.snapshot.is_none() && required.contains(name) {
            check_choice(&all, snapshot, request.at)?;
        }
        if snapshot.is_dump && request.new_name.is_none() {
            check_loadable(state, name)?;
        }
        // From here on, the backup of another volume counts as one of the named volume.
        let snapshot = BackupSnapshot {
            name: name.clone(),
            ..snapshot.clone()
        };
        Ok((
            request.new_name.clone().unwrap_or_else(|| name.clone()),
            snapshot,
        ))
    };
    request
        .volumes
        .iter()
        .filter(|name| required.contains(name) || all.iter().any(|it| it.name == **name))
        .map(pick)
        .collect()
}

/// Leaves the choice to the operator where the newest backup of a volume may not be the wanted one.
fn check_choice(
    all: &[BackupSnapshot],
    newest: &BackupSnapshot,
    at: Option<api::Timestamp>,
) -> Result<(), Refusal> {
    let with_data = all
        .iter()
        .filter(|it| it.name == newest.name && it.bytes > 0)
        .max_by_key(|it| it.time);
    match with_data.filter(|_| newest.bytes == 0 && at.is_none()) {
        Some(it) => Err(Refusal::Unusable(format!(
            "the newest backup of {} is empty, and {} of {} is not: choose with --at, or with --snapshot of `backup restore`",
            it.name, it.id, it.time
        ))),
        None => Ok(()),
    }
}

fn of_any_volume<'a>(all: &'a [BackupSnapshot], id: &str) -> Option<&'a BackupSnapshot> {
    all.iter()
        .find(|snapshot| snapshot.name != BackupSnapshot::STATE && id.starts_with(&snapshot.id))
}

fn with_id<'a>(
    all: &'a [BackupSnapshot],
    name: &str,
    id: &str,
) -> Result<&'a BackupSnapshot, NoChoice> {
    all.iter()
        .find(|it| it.name == name && id.starts_with(&it.id))
        .ok_or_else(|| NoChoice::None(name.to_owned()))
}

fn check_loadable(state: &State, name: &str) -> Result<(), Refusal> {
    if let Some(reason) = state
        .named::<Volume>(name)
        .and_then(|it| backups::dump_obstacle(state, it))
    {
        return Err(Refusal::Unusable(format!(
            "that backup of {name} is a dump, and by now {reason}: undo that, or fetch it as a file with `netctl backup restore {name} --dump --as NAME`"
        )));
    }
    let has_tasks = |service: &String| {
        let service = state.named::<control::Service>(service);
        service.is_some_and(|it| state.tasks_of(it.id).any(|it| it.is_wanted()))
    };
    let volume = state
        .named::<Volume>(name)
        .filter(|it| it.services.iter().any(has_tasks));
    if volume
        .and_then(|it| backups::label(state, it, backups::LOAD))
        .is_some()
    {
        return Ok(());
    }
    Err(Refusal::Unusable(format!(
        "that backup of {name} is a dump, which a task has to load: its service needs a replica and the label {}; `netctl backup restore {name} --dump --as NAME` fetches it as a file, and `netctl volume recover {name} NODE --empty` gives a lost volume up",
        backups::LOAD
    )))
}

fn warnings(
    session: &BackupSession,
    request: &VolumeRestore,
    picks: &[Pick],
    node: Id,
) -> Vec<String> {
    let (state, mut all) = (&session.state, Vec::new());
    for (name, snapshot) in picks {
        let volume = state.named::<Volume>(name);
        if volume.and_then(|it| it.owner) != Some(node) {
            all.push(format!(
                "volume {name} goes to node {}",
                state.node_name(node)
            ));
        }
        if request.new_name.is_none()
            && volume.is_none_or(|it| {
                it.services.is_empty() && backups::sharers(state, it).next().is_none()
            })
        {
            all.push(format!("no service mounts volume {name}"));
        }
        if volume
            .and_then(|it| it.backup.last.as_ref())
            .is_some_and(|it| it.time > good(snapshot).time)
        {
            all.push(format!("a recovery of {name} would take a later backup: once these files are right, run `netctl backup now {name}`"));
        }
        for service in volume
            .into_iter()
            .flat_map(|it| backups::left_out(state, it, node))
        {
            all.push(format!(
                "no task of {service} runs on {}, so it does not see the files of {name}",
                state.node_name(node)
            ));
        }
        if snapshot.cluster != session.cluster {
            all.push(format!(
                "the backup of {name} is from cluster {}",
                snapshot.cluster
            ));
        }
        let partners = volume.into_iter().flat_map(|it| backups::group(state, it));
        for other in partners.map(|it| it.name.clone()) {
            match picks.iter().find(|(it, _)| *it == other) {
        None if request.volumes.contains(&other) => {}
        None => all.push(format!("the task of {name} keeps the present files of {other}: `netctl backup restore {name} {other}` gets them from one moment")),
        Some((_, it)) if it.time > snapshot.time => all.push(format!("the backup of {name} is older than that of {other}")),
        Some(_) => {}
    }
        }
    }
    if picks
        .windows(2)
        .any(|it| it[0].1.time != it[1].1.time && it[0].1.volumes.max(it[1].1.volumes) > 1)
        && !request.recover
    {
        all.push("these backups are not of one moment: see --at".to_owned());
    }
    let without = request
        .volumes
        .iter()
        .filter(|name| picks.iter().all(|(_, it)| it.name != **name));
    all.extend(without.map(|it| {
        format!("volume {it} has no backup: see `netctl volume recover {it} NODE --empty`")
    }));
    all
}

async fn install(
    session: &BackupSession,
    node: Id,
    picks: Vec<Pick>,
    until: Until,
) -> Result<(), Refusal> {
    check_jobs(&session.state, &picks)?;
    let (session, lease) = (
        session.clone(),
        session
            .lease(node, BackupStep::Fetch(picks.clone()))
            .await?,
    );
    // Up to here the client can cancel. The rest is completed without it.
    let finishing = tokio::spawn(async move {
        let _lease = lease;
        let dumps = Vec::from_iter(
            picks
                .iter()
                .filter(|(name, it)| is_loaded(name, it))
                .map(|(name, _)| name),
        );
        let state = session.manager.latest().await?;
        // Services may have changed during the fetch.
        check_jobs(&state, &picks)?;
        dumps.iter().try_for_each(|it| check_loadable(&state, it))?;
        let subjects = Vec::from_iter(
            dumps
                .iter()
                .filter_map(|it| Some(Subject::Volume(state.named::<Volume>(it)?.id))),
        );
        // After a failure only the node knows whether it has replaced the files. Its next backup shows that.
        session
            .record(&subjects, |it, _| it.load = LoadState::Incomplete)
            .await?;
        session
            .ask(node, BackupStep::Install(picks.clone()))
            .await?;
        take_over(&session, node, &picks).await?;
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
        .filter_map(|(name, _)| state.named::<Volume>(name));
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

/// Whether a task has to read the backup into the volume with this name.
fn is_loaded(name: &str, snapshot: &BackupSnapshot) -> bool {
    snapshot.is_dump && name == snapshot.name
}

/// Makes the node the owner of the volumes that were lost, unless one has got its files back meanwhile.
async fn take_over(session: &BackupSession, node: Id, picks: &[Pick]) -> Result<(), Refusal> {
    session.manager.latest().await?;
    let owning = session.manager.command(|draft| {
        for (name, snapshot) in picks {
            if let Some(id) = draft.named::<Volume>(name).map(|it| it.id) {
                Subject::Volume(id).change(draft, |it| {
                    it.load = if is_loaded(name, snapshot) {
                        LoadState::Due
                    } else {
                        LoadState::Done
                    }
                });
            }
            match draft.named::<Volume>(name).and_then(|it| it.owner) {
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
                    draft.change(owner, |it: &mut NodeVolumes| {
                        it.names.retain(|it| it != name)
                    });
                    Subject::Volume(id).change(draft, |it| {
                        it.set_last(good(snapshot));
                        it.error.clear();
                    });
                }
                Some(owner) => {
                    return Err(command::VolumeRefusal::InUse {
                        name: name.clone(),
                        node: draft.node_name(owner),
                    }
                    .into());
                }
            }
        }
        Ok(())
    });
    Ok(owning.await?)
}

pub(crate) async fn cluster(
    agent: &ThisNode,
    request: &ClusterRestore,
) -> Result<api::RestoredCluster, Refusal> {
    let access = &request.repository;
    let repository = open(agent, access, &Activity::default())?;
    let mut all = repository.snapshots().await?;
    all.retain(|it| {
        it.cluster
            .starts_with(request.cluster.as_deref().unwrap_or_default())
    });
    let name = BackupSnapshot::STATE;
    let snapshot = request.snapshot.as_ref().map_or_else(
        || newest(&all, (name, &[]), &[], None),
        |it| with_id(&all, name, it),
    );
    let snapshot = snapshot.map_err(|it| Refusal::Unusable(format!("{it}: see --cluster")))?;
    if let Some(later) = all.iter().find(|it| {
        request.snapshot.is_none()
            && it.name == name
            && it.cluster == snapshot.cluster
            && it.time > snapshot.time
    }) {
        return Err(Refusal::Unusable(format!(
            "backup {} is dated {}: set this machine's clock, or take that of {} with --snapshot {}",
            later.id, later.time, snapshot.time, snapshot.id
        )));
    }
    let restoring = Restoring {
        place: request.place.clone(),
        data: Contents(repository.state(snapshot).await?),
    };
    let source = RestoreSource {
        repository: access.location.clone(),
        password: access.password.0.clone(),
        credentials: access.credentials.0.clone(),
    };
    let restored = crate::managed::cluster::restore_with(agent, &restoring, Some(source)).await?;
    Ok(api::RestoredCluster {
        snapshot: snapshot.clone(),
        warnings: restored.warnings,
    })
}
