//! Volumes of all nodes, and their owners.

pub(super) mod existing;

use std::collections::BTreeMap;
use std::time::Duration;

use api::cluster::Reference;
use api::{Archive, Client, ClientError, NodeApi as _, VolumeMove, VolumeNames, VolumeOwner};
use control::{
    Key, MoveProgress, MoveState, Node, NodeState, State, Task, TaskState, Volume, VolumeUsers,
    command,
};
use model::Id;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::reference;
use super::swarm_claims;
use crate::ThisNode;
use crate::refusal::Refusal;

/// Time for a node to list its volumes, and then to measure them.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// The API of any node of the cluster, through the leader.
pub(super) fn client(agent: &ThisNode, node: Id) -> Client {
    let others = agent.others.clone();
    Client::with_dial("its API", move || {
        let others = others.clone();
        Box::pin(async move { others.connect(&node.to_string()).await })
    })
}

pub(crate) fn refused(state: &State, node: Id) -> impl Fn(ClientError) -> Refusal {
    let node = state.node_name(node);
    move |error| Refusal::OtherNode {
        node: node.clone(),
        error: Box::new(error),
    }
}

/// The volumes of the nodes that answer, or of `only` one, with the sizes of those that are to be measured.
async fn ask_all(
    agent: &ThisNode,
    state: &State,
    (only, limit): (Option<Id>, Duration),
    measures: impl Fn(&str) -> bool + Clone + Send + Sync + 'static,
) -> BTreeMap<Id, Vec<api::Volume>> {
    let mut asked = JoinSet::new();
    for node in state.all::<Node>().filter(|node| {
        node.status.state != NodeState::Down && only.is_none_or(|only| only == node.id)
    }) {
        let (id, client, measures) = (node.id, client(agent, node.id), measures.clone());
        asked.spawn(async move {
            // The way leads through the leader, which may be changing.
            let listing = async {
                for _ in 0..4 {
                    if let Ok(all) = client.volumes().await {
                        return Some(all);
                    }
                    sleep(ANSWER_TIMEOUT / 10).await;
                }
                None
            };
            let mut all = timeout(limit, listing).await.ok()??;
            let end = Instant::now() + ANSWER_TIMEOUT;
            for volume in all
                .iter_mut()
                .filter(|it| measures(&it.name) && it.options.is_empty())
            {
                let Ok(size) = timeout_at(end, client.volume_size(&volume.name)).await else {
                    break;
                };
                volume.size_bytes = size.ok().map(|it| it.bytes);
            }
            Some((id, all))
        });
    }
    asked.join_all().await.into_iter().flatten().collect()
}

pub(crate) async fn list(
    agent: &ThisNode,
    node: Option<String>,
) -> Result<Vec<api::Volume>, Refusal> {
    let manager = agent.manager()?;
    let state = manager.latest().await?;
    let only = node
        .map(|name| state.find::<Node>(&name))
        .transpose()?
        .map(|node| node.id);
    let mut nodes = ask_all(agent, &state, (only, ANSWER_TIMEOUT), |_| true).await;
    let state = manager.state();
    let records: Vec<&std::sync::Arc<Volume>> = match only {
        Some(node) => state.candidates(Key::Node(node)).collect(),
        None => state.all().collect(),
    };
    for volume in records {
        let Some(owner) = volume
            .owner
            .filter(|owner| only.is_none_or(|only| only == *owner))
        else {
            continue;
        };
        let listed = nodes.entry(owner).or_default();
        if listed.iter().all(|it| it.name != volume.name) {
            listed.push(api::Volume {
                name: volume.name.clone(),
                driver: "local".to_owned(),
                ..api::Volume::default()
            });
        }
    }
    let mut all = Vec::new();
    let users = VolumeUsers::of(&state);
    for (node, volumes) in nodes {
        all.extend(volumes.into_iter().map(|it| api::Volume {
            node: Some(state.node_name(node)),
            backup: backup(&state, &it.name, node),
            ownership:
                Some(claim(&state, &users, &it.name)).filter(|it| *it != VolumeOwner::default()),
            ..it
        }));
    }
    all.sort_by(|one, other| (&one.name, &one.node).cmp(&(&other.name, &other.node)));
    Ok(all)
}

fn backup(state: &State, name: &str, node: Id) -> Option<api::BackupItem> {
    let owned = state
        .named::<Volume>(name)
        .filter(|it| it.owner == Some(node));
    let name = owned.map_or_else(
        || format!("{name}@{}", state.node_name(node)),
        |volume| volume.name.clone(),
    );
    super::backup::status::item(state, control::backups::Subject::named(state, &name)?)
}

pub(super) fn ownership(
    state: &State,
    services: Vec<String>,
    name: &str,
) -> Result<VolumeOwner, Refusal> {
    let volume = state.named::<Volume>(name);
    let Some((volume, owner)) = volume.and_then(|it| Some((it, it.owner?))) else {
        let (noun, name) = ("owner of volume", name.to_owned());
        return Err(Refusal::NotFound { noun, name });
    };
    let on_its_way = |to, phase: &str, progress: MoveProgress| VolumeMove {
        to: state.node_name(to),
        state: phase.to_owned(),
        copied_bytes: progress.copied_bytes,
        total_bytes: progress.total_bytes,
        copied_files: progress.copied_files,
        total_files: progress.total_files,
        expected_pause_seconds: progress.pause_ms.div_ceil(1000),
    };
    let moving = volume.moving.as_ref().map(|it| {
        let phase = match it.state {
            MoveState::Copying | MoveState::Copied => "copying",
            MoveState::Stopping => "stopping",
            MoveState::Verifying | MoveState::Verified => "verifying",
        };
        on_its_way(it.to, phase, it.progress)
    });
    let is_down = state
        .get::<Node>(owner)
        .is_none_or(|it| it.status.state == NodeState::Down);
    let lost = volume.arrival.filter(|_| is_down && !volume.has_failed_here()).map(|it| {
        let from = state.node_name(it.from);
        format!("the owner has gone down right after the move, and may have newer data: if the owner is off, recover from {name}.old-… on {from}, which lacks all writes since the move")
    });
    let moving = moving.or_else(|| {
        volume
            .arrival
            .filter(|_| !volume.has_failed_here() && !is_down)
            .map(|_| on_its_way(owner, "starting", MoveProgress::default()))
    });
    let is_returning = volume.moving.as_ref().is_some_and(|it| it.is_return);
    let failure = volume
        .failure
        .as_ref()
        .filter(|_| moving.is_none() || is_returning);
    Ok(VolumeOwner {
        owner: state.node_name(owner),
        owner_id: owner.to_string(),
        services,
        error: failure.map(|it| it.reason.clone()).or(lost),
        moving,
        is_on_device: false,
        is_awaited: false,
        is_returning: false,
        is_scheduled: volume
            .services
            .iter()
            .filter_map(|it| state.named::<control::Service>(it))
            .any(|it| it.runs.is_some() && it.spec.mode.tasks_at_a_time(1) > 0),
    })
}

/// As [`ownership`], also for a name without an owner.
fn claim(state: &State, users: &VolumeUsers<'_>, name: &str) -> VolumeOwner {
    let mut services = users.naming(name);
    if services.is_empty() && state.named::<Volume>(name).is_some_and(|it| it.is_restored) {
        services.push(crate::volume::UNKNOWN.to_owned());
    }
    let mut claim = ownership(state, services, name).unwrap_or_else(|_| VolumeOwner {
        services: [users.naming(name), in_reserve_for(state, name)].concat(),
        ..VolumeOwner::default()
    });
    if claim.services.is_empty() && state.is_borrowed(name) {
        claim.services.push("(takeover)".to_owned());
    }
    claim
}

/// The services that may need the copy which a move has left behind: only a task that runs shows that the owner has the files.
fn in_reserve_for(state: &State, name: &str) -> Vec<String> {
    let volume = name
        .rsplit_once(".old-")
        .and_then(|(it, _)| state.named::<Volume>(it));
    let is_up = |id| {
        state
            .get::<Node>(id)
            .is_some_and(|it| it.status.state != NodeState::Down)
    };
    let runs = |id: &Id| {
        state
            .get::<Task>(*id)
            .is_some_and(|it| it.status.state == TaskState::Running)
    };
    let doubtful = volume.filter(|it| {
        it.arrival.is_some() || !it.users.keys().any(runs) || !it.owner.is_none_or(is_up)
    });
    doubtful
        .map(|it| VolumeUsers::of(state).naming(&it.name))
        .unwrap_or_default()
}

fn is_on_device(state: &State, name: &str) -> bool {
    state
        .named::<Volume>(name)
        .is_some_and(|it| it.owner.is_none())
}

pub(crate) async fn claims(
    agent: &ThisNode,
    names: &VolumeNames,
) -> Result<Vec<VolumeOwner>, Refusal> {
    let state = agent.manager()?.latest().await?;
    let (users, awaited) = (VolumeUsers::of(&state), command::awaited_volumes(&state));
    Ok(names
        .names
        .iter()
        .map(|it| VolumeOwner {
            is_on_device: is_on_device(&state, it),
            is_awaited: awaited.contains(it),
            is_returning: state.is_returning(it),
            ..claim(&state, &users, it)
        })
        .collect())
}

/// The reasons why volumes stay on a node that they have to leave.
pub(crate) fn stuck_on(state: &State, node: Id) -> Vec<String> {
    let owned = state
        .candidates::<Volume>(Key::Node(node))
        .filter(|it| it.owner == Some(node) && it.moving.is_none());
    let stuck = owned
        .filter_map(|it| Some((it, it.failure.as_ref()?)))
        .filter(|(it, _)| state.has_to_leave(it));
    stuck
        .map(|(it, failure)| format!("volume {} cannot leave: {}", it.name, failure.reason))
        .collect()
}

/// The reason why a task stays on a node that its constraints exclude.
pub(super) fn held_back(state: &State, task: Id) -> Option<String> {
    let mut volumes = state.volumes_of(task);
    volumes.find_map(|it| {
        let reason = match &it.failure {
            _ if it.moving.is_some() || it.arrival.is_some() => return None,
            Some(failure) => &failure.reason,
            None if state.has_to_leave(it) => return None,
            None => "see `netctl volume move`",
        };
        Some(format!(
            "volume {} keeps the task on a node that its constraints exclude: {reason}",
            it.name
        ))
    })
}

pub(crate) async fn owner(agent: &ThisNode, name: &str) -> Result<VolumeOwner, Refusal> {
    let state = agent.manager()?.latest().await?;
    ownership(&state, VolumeUsers::of(&state).naming(name), name)
}

pub(crate) async fn move_to(
    agent: &ThisNode,
    name: &str,
    node: &str,
) -> Result<VolumeOwner, Refusal> {
    let manager = agent.manager()?;
    let moving = manager.command(|draft| {
        let to = find_node(draft, node)?;
        command::move_volume(draft, name, to)?;
        Ok(ownership(draft, VolumeUsers::of(draft).naming(name), name))
    });
    moving.await?
}

pub(crate) async fn recover(
    agent: &ThisNode,
    name: &str,
    node: Option<String>,
    empty: bool,
) -> Result<Reference, Refusal> {
    let manager = agent.manager()?;
    let state = manager.latest().await?;
    let node = node.map(|it| find_node(&state, &it)).transpose()?;
    if let Some(data) = state.named::<control::NodeData>(name) {
        return super::backup::keep_present(agent, data, node, empty).await;
    }
    if let Some(node) = node {
        check_recovery(agent, &state, (name, node), empty).await?;
    }
    let recovering = manager.command(|draft| command::recover_volume(draft, name, node));
    Ok(reference(recovering.await?))
}

/// Refuses a copy without files, unless the client has asked for that, and the owner has none either.
async fn check_recovery(
    agent: &ThisNode,
    state: &State,
    (name, node): (&str, Id),
    empty: bool,
) -> Result<(), Refusal> {
    let has_files = async |node| {
        let client = client(agent, node);
        match client.volume(name).await {
            Err(error) if error.status() == Some(404) => return Ok(false),
            found => found.map_err(refused(state, node))?,
        };
        // A device is not measured, and a large volume not in time.
        let size = timeout(ANSWER_TIMEOUT, client.volume_size(name)).await;
        Ok::<_, Refusal>(!size.is_ok_and(|it| it.is_ok_and(|it| it.bytes == 0)))
    };
    let owner = state
        .named::<Volume>(name)
        .and_then(|it| state.get::<Node>(it.owner?));
    let owner = owner.filter(|it| it.id != node && it.status.state != NodeState::Down);
    let there = state.node_name(node);
    match (has_files(node).await?, empty, owner) {
        (true, true, _) => Err(Refusal::Unusable(format!(
            "node {there} has a volume {name}: omit --empty to use its files, or first delete them with `netctl volume rm --node {there} {name}`"
        ))),
        (false, false, _) => Err(Refusal::Unusable(format!(
            "node {there} has no files of volume {name}: import a backup there first, or use --empty"
        ))),
        (false, true, Some(owner)) if has_files(owner.id).await.unwrap_or(true) => {
            Err(Refusal::Busy(format!(
                "volume {name} has files on {}, which is up, and none on {there}: a recovery would start without the files; run `netctl volume move {name} {there}`",
                owner.description.hostname
            )))
        }
        _ => Ok(()),
    }
}

pub(crate) async fn remove(
    agent: &ThisNode,
    name: &str,
    node: &str,
) -> Result<api::Volume, Refusal> {
    let manager = agent.manager()?;
    let state = manager.latest().await?;
    let node = find_node(&state, node)?;
    let removed = client(agent, node).remove_volume(name).await;
    let removed = removed.map_err(refused(&state, node))?;
    if state
        .named::<Volume>(name)
        .is_some_and(|it| it.contender.is_some())
    {
        manager
            .command(|draft| {
                command::forget_contender(draft, node, Some(name));
                Ok(())
            })
            .await?;
    }
    let is_owned = || {
        manager
            .state()
            .named::<Volume>(name)
            .is_some_and(|it| it.owner == Some(node))
    };
    let end = Instant::now() + ANSWER_TIMEOUT;
    // The node reports the removal.
    while is_owned() && Instant::now() < end {
        sleep(Duration::from_millis(50)).await;
    }
    Ok(removed)
}

/// Of the nodes with a name, the one that is up: the machine has joined again.
pub(super) fn find_node(state: &State, name: &str) -> Result<Id, control::FindError> {
    let up = state
        .all::<Node>()
        .filter(|it| it.description.hostname == name && it.status.state != NodeState::Down);
    match up.collect::<Vec<_>>()[..] {
        [only] => Ok(only.id),
        _ => Ok(state.find::<Node>(name)?.id),
    }
}

/// The named node, else the volume's owner; `None` for this node.
fn place(state: &State, name: &str, node: Option<&str>) -> Result<Option<Id>, Refusal> {
    if let Some(node) = node {
        return Ok(Some(find_node(state, node)?));
    }
    let owner = state.named::<Volume>(name).and_then(|it| it.owner);
    owner
        .map(|it| crate::volume::check_in_use(state, name, it).map(|()| it))
        .transpose()
}

pub(crate) async fn export(
    agent: &ThisNode,
    name: &str,
    node: Option<String>,
) -> Result<Archive, Refusal> {
    let state = agent.manager()?.latest().await?;
    let Some(node) = place(&state, name, node.as_deref())? else {
        return crate::volume::export(agent, name).await;
    };
    let archive = client(agent, node).export_volume(name).await;
    archive.map_err(refused(&state, node))
}

pub(crate) async fn import(
    agent: &ThisNode,
    name: &str,
    node: Option<String>,
    archive: Archive,
) -> Result<api::Volume, Refusal> {
    let manager = agent.manager()?;
    let state = manager.latest().await?;
    if is_on_device(&state, name) {
        return Err(runtime::VolumeError::Mount(name.to_owned()).into());
    }
    let is_in_dockerd = swarm_claims::volumes(agent, &state).await.contains(name);
    let own = async |node| {
        let owning = manager.command(|draft| {
            command::own_imported(draft, name, node, is_in_dockerd);
            Ok(())
        });
        owning.await
    };
    let Some(node) = place(&state, name, node.as_deref())? else {
        let imported = crate::volume::import(agent, name, archive).await?;
        let assignment = agent.containers.assigned().get();
        let this = assignment.all::<Node>().next().map(|it| it.id);
        if let Some(node) = this {
            own(node).await?;
        }
        return Ok(imported);
    };
    let before = state
        .named::<Volume>(name)
        .filter(|volume| volume.owner == Some(node));
    if before.is_some_and(|volume| volume.moving.is_some()) {
        return Err(Refusal::Busy(format!(
            "volume {name} is moving to another node: wait until `netctl volume ls` shows the end of the move"
        )));
    }
    let imported = client(agent, node).import_volume(name, archive).await;
    let imported = imported.map_err(refused(&state, node))?;
    if before.is_none() {
        own(node).await?;
    }
    Ok(imported)
}
