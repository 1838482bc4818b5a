//! The records of [`NodeData`]. Those of directories follow the ties of services; those of volumes, the surveys of nodes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::Id;

use super::{LABEL, SCHEDULE, Subject, own_dump_obstacle, own_label, restore};
use crate::draft::Draft;
use crate::object::{Kind, LeftTies, Node, NodeData, Service, Slot, TaskState};
use crate::state::{Key, State};
use crate::template;
use crate::volumes::{claim, ties};

fn services<'a>(state: &'a State, data: &'a NodeData) -> impl Iterator<Item = &'a Arc<Service>> {
    data.services
        .iter()
        .filter_map(|name| state.named::<Service>(name))
}

/// Whether it is backed up under this name. A copy that has become the volume with an owner is not.
pub(super) fn covers(state: &State, data: &NodeData) -> bool {
    !is_opted_out(state, data)
        && state
            .volume_owner(&data.source)
            .is_none_or(|owner| state.is_down(owner) || state.node_name(owner) != data.node)
}

/// One writer's label does not leave out the data of another. Only `true` on a service overrides the label of a volume.
pub(super) fn is_opted_out(state: &State, data: &NodeData) -> bool {
    let stated = Vec::from_iter(
        services(state, data).map(|service| own_label(service, &data.source, LABEL)),
    );
    if data.labels.get(LABEL).is_some_and(|value| value == "false") {
        !stated.contains(&Some("true"))
    } else if !data.containers.is_empty() {
        false
    } else if stated.is_empty() {
        data.backup.is_opted_out
    } else {
        stated.iter().all(|value| *value == Some("false"))
    }
}

pub(super) fn label<'a>(
    state: &'a State,
    data: &'a NodeData,
    name: &str,
) -> Option<(&'a str, Option<Id>)> {
    let of_service = services(state, data).find_map(|service| {
        let value = own_label(service, &data.source, name)?;
        let mut running = state
            .tasks_of(service.id)
            .filter(|task| task.is_wanted() && task.status.state == TaskState::Running);
        let task = running.find(|task| {
            task.node
                .is_some_and(|node| state.node_name(node) == data.node)
        });
        Some((value, task.map(|task| task.id)))
    });
    of_service.or_else(|| Some((data.labels.get(name)?.as_str(), None)))
}

pub(super) fn dump_obstacle(state: &State, data: &NodeData) -> Option<&'static str> {
    let mut stating = services(state, data)
        .filter(|service| own_label(service, &data.source, super::COMMAND).is_some());
    match stating.next() {
        None => Some("only a service can run it"),
        Some(_) if data.is_unnamed => Some("the volume has no name"),
        Some(service) => own_dump_obstacle(&service.spec),
    }
}

/// The directory that the source of a bind stands for; `None` if its template depends on the task.
pub(super) fn path_of(service: &Service, source: &str) -> Option<PathBuf> {
    let filled = template::fill_for_slot(source, service, Slot::Number(1))?;
    Some(Path::new(&filled).components().collect())
}

/// Keeps the records in line with ties and nodes.
pub(super) fn decide(draft: &mut Draft) {
    let changed = draft.changed(Kind::Service);
    let is_tied = |id: &Id| {
        draft
            .get::<Service>(*id)
            .is_some_and(|service| !service.ties.is_empty())
    };
    if changed.iter().any(is_tied)
        || !(changed.is_empty() && draft.changed(Kind::LeftTies).is_empty())
            && draft.all::<NodeData>().any(|data| data.is_directory())
    {
        note_directories(draft);
    }
    if draft
        .changed(Kind::Node)
        .iter()
        .any(|id| draft.get::<Node>(*id).is_none())
    {
        let is_expected = |data: &NodeData| {
            data.backup.awaits_restore
                && restore::new_place(draft, &[Subject::Data(data.id)], None).is_ok()
        };
        let gone = draft.all::<NodeData>().filter(|data| {
            !data.is_directory() && draft.node_named(&data.node).is_none() && !is_expected(data)
        });
        for id in Vec::from_iter(gone.map(|data| data.id)) {
            draft.remove::<NodeData>(id);
        }
    }
}

/// Gives each tied directory a record. One inside another is a part of that, unless a label leaves the outer one out.
fn note_directories(draft: &mut Draft) {
    let mut tied = BTreeMap::<_, NodeData>::new();
    for service in draft
        .candidates::<Service>(Key::Tied)
        .filter(|service| !service.ties.is_empty())
    {
        for (_, tie) in ties::holding(&service.ties, &service.spec) {
            let Some(path) = path_of(service, &tie.source).filter(|path| path.is_absolute()) else {
                continue;
            };
            let node = draft
                .all::<Node>()
                .find(|node| tie.is_on(node))
                .map_or(&tie.node, |node| &node.description.hostname);
            let data = tied
                .entry((node.clone(), path.clone()))
                .or_insert_with(|| NodeData::new(&path.display().to_string(), node));
            data.services.push(service.spec.name.to_string());
            data.has_files |= tie.has_files;
        }
    }
    // The next deploy of a removed service gets its directories back.
    for data in draft
        .all::<NodeData>()
        .filter(|data| data.is_directory() && data.has_files)
    {
        let is_left = |name: &String| {
            let left = draft.named::<LeftTies>(name);
            left.is_some_and(|left| {
                left.ties
                    .iter()
                    .any(|tie| tie.node.eq_ignore_ascii_case(&data.node))
            })
        };
        if data.services.iter().any(is_left) {
            let key = (data.node.clone(), PathBuf::from(&data.source));
            tied.entry(key).or_insert_with(|| NodeData::clone(data));
        }
    }
    // In this order a directory follows those above it.
    let mut wanted = Vec::<NodeData>::new();
    for inner in tied.into_values() {
        let is_outer = |outer: &&mut NodeData| {
            outer.node == inner.node
                && Path::new(&inner.source).starts_with(&outer.source)
                && !is_opted_out(draft, outer)
        };
        match wanted.iter_mut().find(is_outer) {
            Some(outer) => outer.services.extend(inner.services),
            None => wanted.push(inner),
        }
    }
    replace(draft, |data| data.is_directory(), wanted);
}

/// Makes `wanted` the records for which `is_meant` holds. Returns the new ones.
fn replace(
    draft: &mut Draft,
    is_meant: impl Fn(&NodeData) -> bool,
    wanted: Vec<NodeData>,
) -> Vec<Subject> {
    let meant = draft.all::<NodeData>().filter(|data| is_meant(data));
    let (mut known, mut new) = (
        BTreeMap::from_iter(meant.map(|data| (data.name.clone(), data.clone()))),
        Vec::new(),
    );
    for mut data in wanted {
        data.services.sort();
        data.services.dedup();
        let before = known.remove(&data.name);
        if let Some(before) = &before {
            (data.id, data.meta, data.backup) = (before.id, before.meta, before.backup.clone());
        } else {
            data.id = draft.new_id();
            new.push(Subject::Data(data.id));
        }
        if before.as_deref() != Some(&data) {
            draft.put(data);
        }
    }
    for gone in known.into_values() {
        draft.remove::<NodeData>(gone.id);
    }
    new
}

/// Takes the volumes that a node has `found`. One that nothing has written to gets a record only for a schedule of its own.
/// Returns the new records.
pub fn note_volumes(draft: &mut Draft, node: Id, found: Vec<NodeData>) -> Vec<Subject> {
    let host = draft.node_name(node);
    let is_own = |data: &NodeData| data.node == host && !data.is_directory();
    let mut wanted = BTreeMap::new();
    for mut data in found {
        if !model::spec::is_volume_name(&data.source)
            || draft
                .named::<crate::Volume>(&data.source)
                .is_some_and(|volume| volume.owner.is_none_or(|owner| owner == node))
        {
            continue;
        }
        let before = draft.named::<NodeData>(&data.name);
        if data.services.is_empty() && data.containers.is_empty() {
            // A job has no task between its runs.
            data.services = before.map_or_else(
                || mounting(draft, &data.source),
                |before| before.services.clone(),
            );
        }
        if data.has_files || before.is_some() || label(draft, &data, SCHEDULE).is_some() {
            wanted.insert(data.source.clone(), data);
        }
    }
    // The machine has been installed again, and `node recover` brings back what it has had.
    let has_predecessor = draft
        .all::<Node>()
        .any(|other| other.id != node && other.description.hostname == host);
    for data in draft.all::<NodeData>().filter(|data| is_own(data)) {
        if data.backup.awaits_restore || has_predecessor {
            wanted
                .entry(data.source.clone())
                .or_insert_with(|| NodeData::clone(data));
        }
    }
    replace(draft, is_own, wanted.into_values().collect())
}

/// The services whose specs write a volume.
fn mounting(state: &State, volume: &str) -> Vec<String> {
    let writes = |service: &&Arc<Service>| {
        claim::named_mounts(&service.spec.task).any(|mount| {
            mount.writes && mount.name_in(service, Slot::Number(1)).as_deref() == Some(volume)
        })
    };
    state
        .volume_candidates([volume])
        .into_iter()
        .filter(writes)
        .map(|service| service.spec.name.to_string())
        .collect()
}

/// Declares that the data is on this node now, and requests its backup. The ties of a directory's services follow it. If it
/// `is_empty`, the next task creates it.
pub fn settle_on(draft: &mut Draft, id: Id, node: Id, is_empty: bool) {
    let Some(data) = draft.get::<NodeData>(id).cloned() else {
        return;
    };
    let (host, now) = (draft.node_name(node), draft.time());
    for service in Vec::from_iter(
        services(draft, &data)
            .filter(|_| data.is_directory())
            .cloned(),
    ) {
        let mut ties = service.ties.clone();
        for tie in ties
            .iter_mut()
            .filter(|tie| tie.node.eq_ignore_ascii_case(&data.node))
        {
            tie.node.clone_from(&host);
            tie.has_files &= !is_empty
                || !path_of(&service, &tie.source)
                    .is_some_and(|path| path.starts_with(&data.source));
        }
        draft.change(service.id, |service: &mut Service| service.ties = ties);
    }
    let name = NodeData::name_of(&data.source, &host);
    if is_empty
        || draft
            .named::<NodeData>(&name)
            .is_some_and(|other| other.id != id)
    {
        return draft.remove::<NodeData>(id);
    }
    let (is_enabled, is_renamed) = (draft.backups().is_some(), data.name != name);
    draft.change(id, |data: &mut NodeData| {
        data.backup.end_wait();
        if is_renamed {
            (data.name, data.node, data.backup.last) = (name, host, None);
            if is_enabled {
                data.backup.request(now);
            }
        }
    });
    // A restore from nothing finds data by the managers' state.
    if is_enabled && is_renamed {
        super::request(draft, &[Subject::State]);
    }
}
