//! Volumes of this node.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::body::Channel;
use api::cluster::{Mount, MountKind};
use api::{
    Accepted, Archive, Caller, ContainerSpec, DiskSize, VolumeNames, VolumeOwner, VolumeSpec,
};
use control::{ScopeLabel, State, VolumeUsers};
use http_body_util::BodyExt as _;
use model::Id;
use runtime::{CopyState, Volume, VolumeError, VolumeSettings, size_bytes};
use tokio::time::{Instant, sleep, timeout};

use super::refusal::Refusal;
use crate::{Handle, ThisNode};
use workloads::images::blocking;

/// An export ends when its client takes nothing for so long: containers are paused meanwhile.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for managers to answer. Volumes are listed and containers created without them, too.
const CLAIMS_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for managers to learn of a removal.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// Parts of an export that may wait for the client.
const QUEUE: usize = 4;

/// In place of the services of a volume that a prune has to spare.
pub(crate) const UNKNOWN: &str = "(unknown)";

/// The managers' answer about names.
enum Claims {
    NoCluster,
    /// No manager has answered.
    Unknown,
    /// In the order of the names.
    Known(Vec<VolumeOwner>),
}

async fn claims(agent: &ThisNode, names: Vec<String>) -> Claims {
    let membership = agent.membership.as_ref();
    if names.is_empty()
        || !membership.is_some_and(|it| it.status().is_some() || it.problem().is_some())
    {
        return Claims::NoCluster;
    }
    let (managers, names) = (agent.managers(), VolumeNames { names });
    match timeout(CLAIMS_TIMEOUT, managers.volume_claims(&names)).await {
        Ok(Ok(all)) if all.len() == names.names.len() => Claims::Known(all),
        Ok(_) | Err(_) => Claims::Unknown,
    }
}

impl Claims {
    /// That of the name at `index`. A copy may hold a service's data if it has had an owner of which managers know nothing, as
    /// after a restore or an import. Without their word so may one that a task has had, and in a cluster any named one.
    fn of(&self, agent: &Handle, index: usize, name: &str) -> Option<VolumeOwner> {
        let store = agent.containers.volume_store();
        let is_named = || {
            store
                .find(name)
                .is_ok_and(|it| !it.settings.labels.contains_key(api::Volume::ANONYMOUS))
        };
        let may_be_used = match self {
            Self::Known(all) => match all.get(index).filter(|it| **it != VolumeOwner::default()) {
                Some(claim) => return Some(claim.clone()),
                None => store.is_of_former_cluster(name),
            },
            Self::Unknown => is_named() || store.has_had_task(name),
            Self::NoCluster => store.has_had_task(name),
        };
        let is_doubtful = may_be_used
            || store.is_replaced(name)
            || store
                .marker(name)
                .is_some_and(|it| it.state != CopyState::Removed);
        is_doubtful.then(|| VolumeOwner {
            services: vec![UNKNOWN.to_owned()],
            ..VolumeOwner::default()
        })
    }
}

pub(crate) async fn list(agent: &ThisNode) -> Result<Vec<api::Volume>, Refusal> {
    let all = agent.containers.volumes().await?;
    let claims = claims(agent, all.iter().map(|(it, _)| it.name.clone()).collect()).await;
    let volume = |(index, it): (usize, (Volume, _))| api::Volume {
        ownership: claims.of(agent, index, &it.0.name),
        ..describe(it)
    };
    Ok(all.into_iter().enumerate().map(volume).collect())
}

pub(crate) async fn check(agent: &ThisNode, name: &str) -> Result<Accepted, Refusal> {
    let mut warnings = check_copies(agent, vec![name.to_owned()], Use::Archive).await?;
    if let Claims::Known(all) = claims(agent, vec![name.to_owned()]).await {
        let unowned = all
            .iter()
            .filter(|it| it.owner.is_empty() && !it.services.is_empty() && !it.is_on_device);
        warnings.extend(unowned.map(|it| {
            let services = it.services.join(", ");
            format!("each node with a task of {services} has a volume {name} of its own: this command uses the copy of this node; choose another copy with --node")
        }));
    }
    let id = name.to_owned();
    Ok(Accepted { id, warnings })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Use {
    /// An import makes its node the owner of a volume that has none.
    Archive,
    Container,
}

/// Refuses this node's copies of volumes whose data is on another node, and returns warnings.
pub(crate) async fn check_copies(
    agent: &ThisNode,
    names: Vec<String>,
    by: Use,
) -> Result<Vec<String>, Refusal> {
    let claims = claims(agent, names.clone()).await;
    if by == Use::Container && matches!(claims, Claims::Known(_)) {
        check_unmoved(agent, names.clone()).await?;
    }
    let assignment = agent.containers.assigned().get();
    let node = assignment.all::<control::Node>().next().map(|it| it.id);
    let is_owned = |name: &String| {
        assignment
            .all::<control::Volume>()
            .any(|it| it.name == *name && it.owner == node)
    };
    let node = node.map(|it| it.to_string());
    let (store, mut warnings) = (agent.containers.volume_store(), Vec::new());
    for (index, name) in names.iter().enumerate() {
        let own = store.find(name).ok();
        let claim = claims.of(agent, index, name).unwrap_or_default();
        if claim.is_returning && by == Use::Container {
            return Err(Refusal::Busy(format!(
                "volume {name} is returning to the swarm: `netctl migrate back` has not finished; wait for the command, or repeat it if it was interrupted"
            )));
        }
        if own
            .as_ref()
            .is_some_and(|it| ScopeLabel::of(&it.settings.labels) == Some(ScopeLabel::Node))
        {
            continue;
        }
        let remedy = format!(
            "or create a volume of this node's own with `netctl volume create --label netd.scope=node {name}`"
        );
        let is_elsewhere = !claim.owner_id.is_empty() && Some(&claim.owner_id) != node.as_ref();
        let owner = &claim.owner;
        match (&claims, own) {
            _ if claim.is_awaited && by == Use::Container => {
                return Err(Refusal::Busy(format!(
                    "a task waits for a node, and will get volume {name} there: fill the volume with `netctl volume import` on a manager, or scale the task's service to 0 first"
                )));
            }
            (_, own)
                if claim.is_on_device
                    && own.as_ref().is_none_or(|it| it.settings.options.is_empty()) =>
            {
                return Err(Refusal::Busy(format!(
                    "the data of volume {name} is on a device that this node has not mounted under that name: state the volume's options in the mount, {remedy}"
                )));
            }
            (Claims::Unknown, None) if store.has_moved_away(name) => {
                let text = format!(
                    "volume {name} has moved to another node, and no manager answers to say where: try again, {remedy}"
                );
                return Err(Refusal::Busy(text));
            }
            (Claims::Unknown, None) => {
                warnings.push(format!("volume {name} is new on this node, and no manager says whether another node has its data; check the managers with `netctl status`"));
            }
            (Claims::Unknown, Some(_)) if !is_owned(name) => {
                warnings.push(format!(
                    "no manager says whether another node has newer data in its volume {name}"
                ));
            }
            (_, Some(_)) if is_elsewhere && claim.services.is_empty() => {
                warnings.push(format!("the data of the last service with a volume {name} is on {owner}: this node has another copy, which may lack that data"));
            }
            // The assignment is empty after a restart, until managers answer.
            (_, Some(_)) if node.is_none() && store.marker(name).is_some() => {}
            _ if is_elsewhere => {
                return Err(Refusal::Busy(format!(
                    "the data of volume {name} is on {owner}: use it there, or `netctl volume export` and `import` on a manager, {remedy}"
                )));
            }
            _ => {}
        }
    }
    Ok(warnings)
}

/// Refuses an empty twin of a volume that a takeover has left in dockerd.
async fn check_unmoved(agent: &ThisNode, mut names: Vec<String>) -> Result<(), Refusal> {
    let is_blank = |it: Volume| {
        it.settings.options.is_empty()
            && ScopeLabel::of(&it.settings.labels) != Some(ScopeLabel::Node)
            && it
                .directory
                .read_dir()
                .is_ok_and(|mut it| it.next().is_none())
    };
    names.retain(|it| {
        agent
            .containers
            .volume_store()
            .find(it)
            .ok()
            .is_none_or(is_blank)
    });
    if !names.is_empty()
        && let Ok(unmoved) = agent
            .managers()
            .unmoved_volumes(&VolumeNames { names })
            .await
        && let Some(name) = unmoved.first()
    {
        return Err(Refusal::Busy(format!(
            "volume {name} has not moved from dockerd: the container would get an empty volume; bring the files with `netctl volume import --node`, or create an empty volume with the label netd.scope=node"
        )));
    }
    Ok(())
}

/// A warning for each unnamed volume of a container that is inside a named one, and that its image has declared.
pub(crate) fn inner_volumes(stated: &ContainerSpec, created: &ContainerSpec) -> Vec<String> {
    let [stated, all] =
        [stated, created].map(|it| it.task.container.as_ref().map_or(&[][..], |it| &it.mounts));
    let unnamed = all
        .iter()
        .filter(|it| it.volume_labels.contains_key(api::Volume::ANONYMOUS));
    let warning = |inner: &Mount| {
        let path = &inner.target;
        let above = stated
            .iter()
            .filter(|it| Path::new(path).starts_with(&it.target));
        let outer = above.max_by_key(|it| it.target.len())?;
        let name = outer
            .source
            .as_ref()
            .filter(|_| outer.kind == MountKind::Volume && outer.target != *path)?;
        Some(format!(
            "the image declares a volume at {path}, whose files are no part of volume {name} or of its backups: mount a named volume at {path}"
        ))
    };
    unnamed.filter_map(warning).collect()
}

/// A warning if a container would write a volume beside a task of this node.
pub(crate) fn second_writer(agent: &Handle, name: &str) -> Option<String> {
    let assignment = agent.containers.assigned().get();
    let volume = assignment
        .all::<control::Volume>()
        .find(|it| it.name == name)?;
    let (task, _) = volume.users.iter().find(|(_, it)| it.writes)?;
    let service = assignment.get::<control::Task>(*task)?.service;
    let service = &assignment.get::<control::Service>(service)?.spec.name;
    let labels = agent
        .containers
        .volume_store()
        .find(name)
        .ok()?
        .settings
        .labels;
    (!control::command::has_many_writers(&labels)).then(|| {
        format!(
            "service {service} writes volume {name}, too: two writers can damage the data; mount the volume read-only, or stop the service"
        )
    })
}

pub(crate) async fn show(agent: &Handle, name: &str) -> Result<api::Volume, Refusal> {
    Ok(describe(agent.containers.volume(name.to_owned()).await?))
}

pub(crate) async fn size(agent: &Handle, name: &str) -> Result<DiskSize, Refusal> {
    let volume = describe(agent.containers.volume(name.to_owned()).await?);
    if !volume.options.is_empty() {
        let text = format!("volume {} is a mount, which is not measured", volume.name);
        return Err(Refusal::Unusable(text));
    }
    let bytes = blocking(move || Ok(size_bytes(volume.mountpoint.as_ref()))).await?;
    Ok(DiskSize { bytes })
}

pub(crate) async fn create(agent: &Handle, spec: &VolumeSpec) -> Result<api::Volume, Refusal> {
    let VolumeSpec {
        name,
        options,
        labels,
    } = spec.clone();
    let settings = VolumeSettings { options, labels };
    let created = agent.containers.create_volume(name, settings).await?;
    let created = describe(created);
    emit(agent, "create", &created.name);
    Ok(created)
}

/// The answer has the services that name it.
pub(crate) async fn remove(agent: &ThisNode, name: &str) -> Result<api::Volume, Refusal> {
    let ownership = claims(agent, vec![name.to_owned()])
        .await
        .of(agent, 0, name);
    if let Some(it) = ownership
        .as_ref()
        .filter(|it| it.is_scheduled && agent.containers.volume_store().marker(name).is_some())
    {
        return Err(Refusal::Busy(format!(
            "volume {name} is in use by a scheduled job: remove {}, or scale it to 0",
            it.services.join(", ")
        )));
    }
    let removed = match agent.containers.remove_volume(name.to_owned()).await {
        Err(VolumeError::NotFound(_)) if forget(agent, name).await? => api::Volume {
            name: name.to_owned(),
            ..api::Volume::default()
        },
        removed => describe((removed?, Vec::new())),
    };
    let ownership = ownership.filter(|it| it.services != [UNKNOWN]);
    if let Some(ownership) = ownership.as_ref().filter(|it| !it.services.is_empty()) {
        tracing::warn!(
            volume = name,
            services = ownership.services.join(", "),
            "a volume that services name is removed"
        );
    }
    emit(agent, "destroy", &removed.name);
    // The next command must not take a new volume of this name for the removed copy.
    let end = Instant::now() + REPORT_TIMEOUT;
    while ownership.is_some() && agent.containers.is_removal_pending(name) && Instant::now() < end {
        sleep(Duration::from_millis(10)).await;
    }
    Ok(api::Volume {
        ownership,
        ..removed
    })
}

/// On a manager, forgets a volume whose owner was removed from the cluster; returns whether it has done so.
async fn forget(agent: &ThisNode, name: &str) -> Result<bool, Refusal> {
    let manager = agent
        .manager()
        .ok()
        .filter(|it| it.state().named::<control::Volume>(name).is_some());
    let Some(manager) = manager else {
        return Ok(false);
    };
    let forgetting = manager.command(|draft| Ok(control::command::forget_volume(draft, name)));
    Ok(forgetting.await?)
}

/// A manager that passes a request on has picked this node on purpose.
async fn check_unless_routed(agent: &ThisNode, name: &str) -> Result<(), Refusal> {
    let own = Some(std::process::id());
    if !matches!(Caller::current(), Caller::Process { pid, .. } if pid == own) {
        check_copies(agent, vec![name.to_owned()], Use::Archive).await?;
        check_tasks(agent, name)?;
    }
    Ok(())
}

/// On a manager, refuses its copy of a volume if all tasks with that volume are on other nodes.
fn check_tasks(agent: &ThisNode, name: &str) -> Result<(), Refusal> {
    let Ok(state) = agent.manager().map(|it| it.state()) else {
        return Ok(());
    };
    let assignment = agent.containers.assigned().get();
    let mut this = assignment.all::<control::Node>();
    this.try_for_each(|it| check_in_use(&state, name, it.id))
}

/// Refuses a node's copy of a volume that no task uses, while replicas write theirs on other nodes.
pub(crate) fn check_in_use(state: &State, name: &str, node: Id) -> Result<(), Refusal> {
    let nodes = VolumeUsers::replica_nodes(state, name);
    if nodes.is_empty() || nodes.contains(&node) {
        return Ok(());
    }
    let nodes = Vec::from_iter(nodes.into_iter().map(|it| state.node_name(it))).join(", ");
    Err(Refusal::Busy(format!(
        "the tasks with volume {name} have copies of their own on {nodes}: name a node with --node"
    )))
}

pub(crate) async fn export(agent: &ThisNode, name: &str) -> Result<Archive, Refusal> {
    check_unless_routed(agent, name).await?;
    let mut export = agent.containers.export_volume(name.to_owned()).await?;
    let (mut parts, body) = Channel::new(QUEUE);
    tokio::spawn(async move {
        let error = loop {
            match export.read().await {
                Ok(Some(part)) => match timeout(STALL_TIMEOUT, parts.send_data(part)).await {
                    Ok(Ok(())) => {}
                    Ok(Err(_)) | Err(_) => break "the client has stopped reading".to_owned(),
                },
                Ok(None) => return,
                Err(error) => break model::chain(&error),
            }
        };
        tracing::warn!(error, "the export of a volume has failed");
        parts.abort(io::Error::other(error));
    });
    Ok(body.boxed_unsync())
}

pub(crate) async fn import(
    agent: &ThisNode,
    name: &str,
    mut archive: Archive,
) -> Result<api::Volume, Refusal> {
    check_unless_routed(agent, name).await?;
    check_restart(agent, name).await?;
    let mut import = agent.containers.import_volume(name.to_owned()).await?;
    while let Some(frame) = archive.frame().await {
        let frame = frame.map_err(|error| VolumeError::Archive(error.to_string()))?;
        if let Err(error) = import.write(&frame.into_data().unwrap_or_default()).await {
            drop(import);
            // A client that still sends would see a reset instead of the answer.
            let rest = async { while archive.frame().await.is_some_and(|it| it.is_ok()) {} };
            let _ = timeout(STALL_TIMEOUT, rest).await;
            return Err(error.into());
        }
    }
    check_restart(agent, name).await?;
    // It is completed without the client: containers are stopped.
    let finished = tokio::spawn(import.finish()).await;
    finished.map_err(|error| Refusal::Failed(error.to_string()))??;
    show(agent, name).await
}

/// Only managers replace the tasks that an import stops.
pub(crate) async fn check_restart(agent: &ThisNode, name: &str) -> Result<(), Refusal> {
    let assignment = agent.containers.assigned().get();
    let is_used = assignment
        .volumes()
        .any(|it| it.name == name && !it.users.is_empty());
    if is_used && matches!(claims(agent, vec![name.to_owned()]).await, Claims::Unknown) {
        return Err(Refusal::Busy(format!(
            "no manager answers, so the tasks of volume {name} would not start again after an import; check the managers with `netctl status`"
        )));
    }
    Ok(())
}

/// Notes what has happened to a volume.
fn emit(agent: &Handle, action: &str, name: &str) {
    let events = agent.containers.events();
    events.object("volume", action, (name, name));
}

fn describe((volume, used_by): (Volume, Vec<String>)) -> api::Volume {
    let text = |path: PathBuf| path.to_string_lossy().into_owned();
    api::Volume {
        name: volume.name,
        driver: "local".to_owned(),
        mountpoint: text(volume.directory),
        created_at: volume.created.map(Into::into),
        options: volume.settings.options,
        labels: volume.settings.labels,
        used_by,
        ..api::Volume::default()
    }
}
