//! Volumes of all nodes, and their owners.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api::cluster::Reference;
use api::{Archive, Client, ClientError, NodeApi as _, VolumeMove, VolumeOwner};
use control::{MoveState, Node, NodeState, Service, State, Volume, command};
use model::Id;
use model::spec::ServiceSpec;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::reference;
use crate::ThisNode;
use crate::refusal::Refusal;

/// Time for a node to list its volumes, and then to measure them.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// The API of any node of the cluster, through the leader.
pub(super) fn client(agent: &ThisNode, node: Id) -> Client {
    let others = agent.images.others().clone();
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

/// The volumes of the nodes that answer.
async fn ask_all(
    agent: &ThisNode,
    state: &State,
    measures: bool,
) -> BTreeMap<Id, Vec<api::Volume>> {
    let mut asked = JoinSet::new();
    for node in state
        .all::<Node>()
        .filter(|it| it.status.state != NodeState::Down)
    {
        let (id, client) = (node.id, client(agent, node.id));
        asked.spawn(async move {
            let mut all = timeout(ANSWER_TIMEOUT, client.volumes()).await.ok()?.ok()?;
            let end = Instant::now() + ANSWER_TIMEOUT;
            for volume in all
                .iter_mut()
                .filter(|it| measures && it.options.is_empty())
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

/// The nodes that already have the volumes which a service is the first to claim.
pub(super) async fn copies(
    agent: &ThisNode,
    state: &State,
    spec: &ServiceSpec,
) -> BTreeMap<String, Vec<Id>> {
    let mut copies = BTreeMap::<_, Vec<_>>::new();
    if spec
        .task
        .process
        .container
        .as_ref()
        .is_none_or(|it| it.mounts.is_empty())
    {
        return copies;
    }
    let names = command::unknown_volumes(state, &Service::new(Id::new(0), spec.clone()));
    let names = BTreeSet::from_iter(names);
    if names.is_empty() {
        return copies;
    }
    let all = ask_all(agent, state, false).await.into_iter();
    let mut all: Vec<_> = all
        .flat_map(|(node, all)| all.into_iter().map(move |it| (node, it)))
        .collect();
    // A task that moved without its volume has left the older copy behind.
    all.sort_by_key(|(_, it)| std::cmp::Reverse(it.created_at.map(|it| it.0)));
    for (node, volume) in all {
        if names.contains(&volume.name) && volume.options.is_empty() {
            copies.entry(volume.name).or_default().push(node);
        }
    }
    copies
}

pub(crate) async fn list(agent: &ThisNode) -> Result<Vec<api::Volume>, Refusal> {
    let manager = agent.manager()?;
    let state = manager.latest().await?;
    let mut nodes = ask_all(agent, &state, true).await;
    let state = manager.state();
    for volume in state.all::<Volume>() {
        let Some(owner) = volume.owner else { continue };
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
    for (node, volumes) in nodes {
        all.extend(volumes.into_iter().map(|it| api::Volume {
            node: Some(state.node_name(node)),
            ownership: ownership(&state, &it.name).ok(),
            ..it
        }));
    }
    all.sort_by(|one, other| (&one.name, &one.node).cmp(&(&other.name, &other.node)));
    Ok(all)
}

pub(super) fn ownership(state: &State, name: &str) -> Result<VolumeOwner, Refusal> {
    let volume = state.named::<Volume>(name);
    let Some((volume, owner)) = volume.and_then(|it| Some((it, it.owner?))) else {
        let (noun, name) = ("owner of volume", name.to_owned());
        return Err(Refusal::NotFound { noun, name });
    };
    let moving = volume.moving.as_ref().map(|it| VolumeMove {
        to: state.node_name(it.to),
        state: match it.state {
            MoveState::Copying | MoveState::Copied => "copying",
            MoveState::Stopping => "stopping",
            MoveState::Verifying | MoveState::Verified => "verifying",
        }
        .to_owned(),
        copied_bytes: it.progress.copied_bytes,
        total_bytes: it.progress.total_bytes,
        expected_pause_seconds: it.progress.pause_ms.div_ceil(1000),
    });
    let failure = volume.failure.as_ref().filter(|_| moving.is_none());
    Ok(VolumeOwner {
        owner: state.node_name(owner),
        services: volume.services.clone(),
        error: failure.map(|it| it.reason.clone()),
        moving,
    })
}

pub(crate) async fn owner(agent: &ThisNode, name: &str) -> Result<VolumeOwner, Refusal> {
    let state = agent.manager()?.latest().await?;
    ownership(&state, name)
}

pub(crate) async fn move_to(
    agent: &ThisNode,
    name: &str,
    node: &str,
) -> Result<VolumeOwner, Refusal> {
    let manager = agent.manager()?;
    let moving = manager.command(|draft| {
        let to = draft.find::<Node>(node)?.id;
        command::move_volume(draft, name, to)?;
        Ok(ownership(draft, name))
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
    let node = node
        .map(|it| state.find::<Node>(&it))
        .transpose()?
        .map(|it| it.id);
    if let Some(node) = node {
        match client(agent, node).volume(name).await {
            Err(error) if error.status() != Some(404) => return Err(refused(&state, node)(error)),
            Err(_) if !empty => {
                let node = state.node_name(node);
                return Err(Refusal::Unusable(format!(
                    "node {node} has no volume {name}: import a backup there first, or use --empty"
                )));
            }
            Ok(_) if empty => {
                let node = state.node_name(node);
                return Err(Refusal::Unusable(format!(
                    "node {node} has a volume {name}: leave --empty out to use it, or remove it first"
                )));
            }
            Ok(_) | Err(_) => {}
        }
    }
    let recovering = manager.command(|draft| command::recover_volume(draft, name, node));
    Ok(reference(recovering.await?))
}

pub(crate) async fn remove(
    agent: &ThisNode,
    name: &str,
    node: &str,
) -> Result<api::Volume, Refusal> {
    let manager = agent.manager()?;
    let state = manager.latest().await?;
    let node = state.find::<Node>(node)?.id;
    let removed = client(agent, node).remove_volume(name).await;
    let removed = removed.map_err(refused(&state, node))?;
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

/// The named node, else the volume's owner; `None` for this node.
fn place(state: &State, name: &str, node: Option<&str>) -> Result<Option<Id>, Refusal> {
    let named: Option<Arc<Node>> = node.map(|it| state.find(it)).transpose()?;
    let owner = || state.named::<Volume>(name)?.owner;
    Ok(named.map(|it| it.id).or_else(owner))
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
    let Some(node) = place(&state, name, node.as_deref())? else {
        return crate::volume::import(agent, name, archive).await;
    };
    let owned = |state: &State| {
        state
            .named::<Volume>(name)
            .filter(|it| it.owner == Some(node))
            .cloned()
    };
    let before = owned(&state);
    if before.as_ref().is_some_and(|it| it.moving.is_some()) {
        return Err(Refusal::Busy(format!("volume {name} is moving")));
    }
    let imported = client(agent, node).import_volume(name, archive).await;
    let imported = imported.map_err(refused(&state, node))?;
    if before.is_some() {
        // The owner may have lost its marker with the files.
        let renewing = manager.command(|draft| match owned(draft) {
            Some(_) => command::recover_volume(draft, name, Some(node)).map(|_| true),
            None => Ok(false),
        });
        if !renewing.await? {
            let text = format!("volume {name} has moved during the import: repeat it");
            return Err(Refusal::Busy(text));
        }
    }
    Ok(imported)
}
