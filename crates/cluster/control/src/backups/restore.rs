//! A cluster from its backup: new machines take the places of the lost ones, and get their volumes.

use std::sync::Arc;
use std::time::Duration;

use model::Id;
use model::spec::{Availability, Labels, SecretSpec};

use super::subject::{self, Subject};
use super::{LABEL, covers, is_on_device, reset_all, settle_on, sharers};
use crate::draft::Draft;
use crate::object::{
    Cluster, Kind, LoadState, Meta, Node, NodeData, NodeState, NodeVolumes, Secret, Service, Task,
    Volume,
};
use crate::ownership::moves;
use crate::state::State;
use crate::time::Time;
use crate::volumes::claim;
use crate::volumes::returns::LOST;

/// Time for a new node to report the volumes that it has.
const REPORT: Duration = Duration::from_secs(3);
/// Time without a join after which volumes stop waiting for a node with the name of their owner.
const JOINS: Duration = Duration::from_secs(60);

/// The repository from which a cluster is restored. It may have moved or got other keys since the backup.
#[derive(Clone)]
pub struct RestoreSource {
    pub repository: String,
    pub password: Vec<u8>,
    /// Empty for none.
    pub credentials: Vec<u8>,
}

impl std::fmt::Debug for RestoreSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.repository)
    }
}

/// Continues the schedules and backups of the `old` cluster in the restored one. With a `source`, its volumes come from there.
pub fn inherit(draft: &mut Draft, old: &Cluster, source: Option<&RestoreSource>) {
    crate::runs::skip_past(draft);
    let Some((mut backups, id)) = old.backups.clone().zip(draft.cluster().map(|it| it.id)) else {
        return;
    };
    let now = draft.time();
    backups.ancestors.insert(0, old.id);
    backups.schedule.take_due(now);
    backups.images = None;
    if let Some(source) = source {
        let settings = &mut backups.settings;

        settings.password = secret_with(draft, Some(settings.password), &source.password);
        // This node may need no keys where others do.
        if !source.credentials.is_empty() || settings.repository != source.repository {
            settings.credentials = (!source.credentials.is_empty())
                .then(|| secret_with(draft, settings.credentials, &source.credentials));
        }
        settings.repository.clone_from(&source.repository);
    }
    draft.change(id, |it: &mut Cluster| it.backups = Some(backups));
    reset_all(draft);
    if source.is_none() {
        return;
    }
    let has_backup = |subject: &Subject| {
        let is_excluded = subject
            .record(draft)
            .is_some_and(|record| record.is_excluded);
        subject.is_covered(draft)
            && subject.data(draft).is_none_or(|data| !data.is_on_device)
            && (!is_excluded
                || subject
                    .label(draft, LABEL)
                    .is_some_and(|(value, _)| value == "true"))
    };
    for subject in Vec::from_iter(subject::of_files(draft).filter(has_backup)) {
        subject.change(draft, |it| {
            (it.awaits_restore, it.is_excluded, it.load) = (true, false, LoadState::Done);
            it.request(now);
        });
    }
    for id in Vec::from_iter(
        draft
            .all::<Node>()
            .map(|it| it.id)
            .filter(|it| draft.is_down(*it)),
    ) {
        draft.change(id, |it: &mut Node| it.set_state(NodeState::Down, LOST, now));
    }
}

/// The `known` secret if it has this data, else a new one.
fn secret_with(draft: &mut Draft, known: Option<Id>, data: &[u8]) -> Id {
    let has_data = |id: &Id| {
        draft
            .get::<Secret>(*id)
            .is_some_and(|it| it.spec.data.trim_ascii() == data.trim_ascii())
    };
    known.filter(has_data).unwrap_or_else(|| {
        let id = draft.new_id();
        let spec = SecretSpec {
            name: format!("backup-{id}"),
            labels: Labels::new(),
            data: data.to_vec(),
            is_template: false,
        };
        draft.put(Secret {
            id,
            meta: Meta::default(),
            spec,
        });
        id
    })
}

/// Gives the labels of a lost node to the one with its name, and removes it once it has no volumes.
pub(super) fn replace_nodes(draft: &mut Draft) {
    // A lost node, and one that has its name.
    let concerns_lost = |id: Id| {
        let node = draft.get::<Node>(id).into_iter();
        let mut named = node.flat_map(|node| draft.nodes_named(&node.description.hostname));
        named.any(|node| node.status.message == LOST)
    };
    if !draft.changed(Kind::Node).into_iter().any(concerns_lost)
        && draft.changed(Kind::Volume).is_empty()
    {
        return;
    }
    for old in Vec::from_iter(
        draft
            .all::<Node>()
            .filter(|it| it.status.message == LOST)
            .cloned(),
    ) {
        let Some(new) = namesake(draft, old.id) else {
            continue;
        };
        if !old.spec.labels.is_empty() {
            draft.change(new, |it: &mut Node| {
                it.spec.labels.extend(old.spec.labels.clone())
            });
            draft.change(old.id, |it: &mut Node| it.spec.labels.clear());
        }
        if !draft.all::<Volume>().any(|it| it.concerns(old.id)) {
            draft.remove::<Node>(old.id);
            draft.remove::<NodeVolumes>(old.id);
        }
    }
}

fn ready(state: &State) -> impl Iterator<Item = &Arc<Node>> {
    state
        .all::<Node>()
        .filter(|it| it.status.state == NodeState::Ready)
}

fn namesake(state: &State, node: Id) -> Option<Id> {
    let name = state.node_name(node);
    ready(state)
        .find(|it| it.description.hostname == name)
        .map(|it| it.id)
}

/// A volume of a lost owner, with those that have to come back on the same node.
fn lost_group(state: &State, volume: &Arc<Volume>) -> Vec<Arc<Volume>> {
    let mut group = moves::group(state, volume);
    let of_replicas = super::group(state, volume);
    group.extend(Vec::from_iter(
        of_replicas
            .into_iter()
            .filter(|it| group.iter().all(|known| known.id != it.id)),
    ));
    let has_backup = |it: &Volume| {
        !is_on_device(state, it)
            && !it.backup.is_excluded
            && (it.backup.awaits_restore || covers(state, it))
    };
    group.retain(|it| it.id == volume.id || it.owner == volume.owner && has_backup(it));
    group
}

/// The node for lost volumes: the one with their partners or their owner's name, else the best for their tasks.
fn new_owner(state: &State, group: &[Arc<Volume>], wanted: Option<Id>) -> Result<Id, String> {
    let owners = Vec::from_iter(
        group
            .iter()
            .flat_map(|it| moves::group(state, it))
            .filter_map(|it| it.owner),
    );
    let home = owners
        .iter()
        .copied()
        .find(|it| !state.is_down(*it))
        .or_else(|| namesake(state, *owners.first()?));
    if wanted.is_some() {
        return moves::target(state, group, |it| Some(it) == wanted);
    }
    let mut nodes = Vec::from_iter(
        state
            .all::<Node>()
            .map(|it| it.id)
            .filter(|it| !state.is_down(*it))
            .map(|node| {
                let missed = group
                    .iter()
                    .flat_map(|it| left_out(state, it, node))
                    .count();
                ((missed, Some(node) != home), node)
            }),
    );
    nodes.sort_unstable();
    let mut ranks = nodes.chunk_by(|one, other| one.0 == other.0);
    let best = ranks.find_map(|rank| {
        moves::target(state, group, |node| rank.iter().any(|it| it.1 == node)).ok()
    });
    best.map_or_else(|| moves::target(state, group, |it| !state.is_down(it)), Ok)
}

/// The services that would have no task with a volume's files on a node. Without claims they do not follow it.
pub fn left_out<'a>(
    state: &'a State,
    volume: &'a Volume,
    node: Id,
) -> impl Iterator<Item = &'a str> {
    let reaches = move |service: &Service| {
        let tasks = state.tasks_of(service.id).filter(|it| it.is_wanted());
        let may_come = tasks
            .map(|it| it.node.is_none_or(|it| it == node || state.is_down(it)))
            .max();
        may_come != Some(false)
            && state.get::<Node>(node).is_some_and(|it| {
                crate::constraint::meets(it, &service.spec.task.placement.constraints)
            })
    };
    sharers(state, volume)
        .filter(move |(it, _)| !reaches(it))
        .map(|(it, _)| it.spec.name.as_str())
}

/// Lost files, with all that have to come back on the same node.
#[must_use]
pub fn lost_together(state: &State, first: Subject) -> Vec<Subject> {
    let awaits = |subject: Subject| {
        subject
            .record(state)
            .is_some_and(|record| record.awaits_restore)
    };
    let is_lost = |other: Subject| match other.volume(state) {
        Some(volume) => {
            volume.owner.is_some_and(|owner| state.is_down(owner)) && !is_on_device(state, volume)
        }
        None => awaits(other) == awaits(first) && !other.is_on_device(state),
    };
    let has_backup = |other: Subject| {
        other
            .record(state)
            .is_some_and(|record| !record.is_excluded)
            && (awaits(other) || other.is_covered(state))
    };
    subject::closure(state, first, lost_group, |other| {
        is_lost(other) && has_backup(other)
    })
}

/// The node for such a group: the one with the name of the lost node, else one that suits its tasks.
///
/// # Errors
/// The reason why none fits, or why the `wanted` one does not.
pub fn new_place(state: &State, group: &[Subject], wanted: Option<Id>) -> Result<Id, String> {
    let volumes = Vec::from_iter(
        group
            .iter()
            .filter_map(|subject| subject.volume(state).cloned()),
    );
    let data = Vec::from_iter(group.iter().filter_map(|subject| subject.data(state)));
    let Some(first) = data.first() else {
        return new_owner(state, &volumes, wanted);
    };
    let only = wanted.or_else(|| {
        Some(
            ready(state)
                .find(|node| node.description.hostname == first.node)?
                .id,
        )
    });
    let mut nodes =
        Vec::from_iter(ready(state).filter(|node| only.is_none_or(|only| node.id == only)));
    nodes.sort_by_key(|node| state.tasks_on(node.id).count());
    let mut reason = "no such node is ready".to_owned();
    for node in nodes {
        if let Some(misfit) = data.iter().find_map(|data| misfit(state, data, node)) {
            reason = misfit;
            continue;
        }
        if volumes.is_empty() {
            return Ok(node.id);
        }
        let mut moved = Draft::new(state, Time::default(), 0);
        data.iter()
            .for_each(|data| settle_on(&mut moved, data.id, node.id, false));
        match moves::target(&moved, &volumes, |other| other == node.id) {
            Ok(node) => return Ok(node),
            Err(misfit) => reason = misfit,
        }
    }
    Err(reason)
}

/// The reason why a node cannot take the data of another one.
fn misfit(state: &State, data: &NodeData, node: &Node) -> Option<String> {
    let host = &node.description.hostname;
    let mut services = data
        .services
        .iter()
        .filter_map(|name| state.named::<Service>(name));
    if *host == data.node {
        None
    } else if state
        .named::<NodeData>(&NodeData::name_of(&data.source, host))
        .is_some()
        || state
            .get::<NodeVolumes>(node.id)
            .is_some_and(|listed| listed.names.contains(&data.source))
    {
        Some(format!("{host} has its own {}", data.source))
    } else if node.spec.availability != Availability::Active {
        Some(format!("{host} takes no new tasks"))
    } else {
        let excluded = services.find(|service| {
            !crate::constraint::meets(node, &service.spec.task.placement.constraints)
        })?;
        Some(format!(
            "the constraints of {} exclude {host}",
            excluded.spec.name
        ))
    }
}

/// That node, once no better one is expected.
pub(super) fn target(state: &State, group: &[Subject], now: Time) -> Option<Id> {
    let quiet = now.since(ready(state).map(|node| node.status.since).max()?);
    let host = group.first()?.host(state);
    let wait = if ready(state).any(|node| node.description.hostname == host) {
        REPORT
    } else {
        JOINS
    };
    (quiet >= wait).then(|| new_place(state, group, None).ok())?
}

/// The reason to wait for a task that would start on empty files which are yet to be restored. One with a claim waits for the owner.
pub(crate) fn awaited_restore(state: &State, task: &Task) -> Option<&'static str> {
    state
        .backups()
        .filter(|backups| !backups.ancestors.is_empty())?;
    let service = state.get::<Service>(task.service)?;
    let mut volumes = claim::shared(service)
        .into_iter()
        .filter_map(|claim| state.named::<Volume>(&claim.name));
    let mut own = state.all::<NodeData>().filter(|data| {
        data.backup.awaits_restore
            && data
                .services
                .iter()
                .any(|name| name == service.spec.name.as_str())
    });
    // A copy that no node can take is missed by no task that can start.
    let is_missed = |data: &Arc<NodeData>| {
        data.is_directory()
            || !data.backup.is_excluded && new_place(state, &[Subject::Data(data.id)], None).is_ok()
    };
    (volumes.any(|volume| volume.backup.awaits_restore && !volume.backup.is_excluded)
        || own.any(is_missed))
    .then_some("its files await their restore: see `netctl backup status`")
}
