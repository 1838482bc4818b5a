//! The return of a volume to a machine that has joined again.
//!
//! A restored cluster knows the owners of the time of its backup. A volume may have been recovered on another node since, so it
//! returns only when each old node has reported its volumes, or has been removed.

use std::collections::BTreeSet;

use model::Id;

use crate::draft::Draft;
use crate::object::{Cluster, Node, NodeVolumes, Task, TaskState, Volume, VolumeFiles};
use crate::state::State;

/// The status of the old nodes after a restore from a file.
pub(crate) const IN_OLD_CLUSTER: &str = "it is in the cluster that was backed up";
/// Their status after a restore from a repository.
pub(crate) const LOST: &str = "it is lost with the cluster that was backed up";

/// Takes a node's report that it has the valid copy of a volume whose owner is down.
pub(crate) fn take(draft: &mut Draft, volume: &Volume, node: Id) {
    let owner = volume.owner.and_then(|owner| draft.get::<Node>(owner));
    let is_from_backup =
        owner.is_some_and(|owner| [IN_OLD_CLUSTER, LOST].contains(&owner.status.message.as_str()));
    if is_from_backup {
        draft.change(volume.id, |volume: &mut Volume| {
            volume.returned = Some(node)
        });
    } else {
        give_back(draft, volume, node);
    }
}

/// Ends the wait of a volume once no node can have a newer copy.
pub(crate) fn decide(draft: &mut Draft, volume: &Volume) {
    match volume.returned {
        Some(node) if draft.is_down(node) => {
            draft.change(volume.id, |volume: &mut Volume| volume.returned = None)
        }
        Some(node) if volume.contender.is_none() && doubts(draft, volume).is_empty() => {
            give_back(draft, volume, node)
        }
        Some(_) | None => {}
    }
}

fn give_back(draft: &mut Draft, volume: &Volume, node: Id) {
    for task in volume.users.keys() {
        give_up(
            draft,
            *task,
            format!("the node of volume {} has joined again", volume.name),
        );
    }
    draft.change(volume.id, |volume: &mut Volume| {
        (volume.owner, volume.files, volume.returned) = (Some(node), VolumeFiles::Marked, None);
        volume.backup.end_wait();
    });
}

/// Declares that a task on a node that is down has ended.
pub(crate) fn give_up(draft: &mut Draft, task: Id, message: String) {
    let now = draft.time();
    draft.change(task, |task: &mut Task| {
        (task.status.state, task.status.since) = (TaskState::Orphaned, now);
        task.status.message = message;
    });
}

/// The names of the nodes that may have a newer copy.
fn doubts(state: &State, volume: &Volume) -> BTreeSet<String> {
    let unreturned = state
        .cluster()
        .into_iter()
        .flat_map(|cluster| &cluster.unreturned);
    let absent = unreturned
        .filter(|host| state.node_named(host).is_some())
        .cloned();
    // The tasks of a global service have made a copy on each node. Only a marked one counts then, as a contender.
    let is_shared = super::sharers(state, volume).next().is_some();
    let holders = state.all::<NodeVolumes>().filter(|listed| {
        !is_shared
            && Some(listed.id) != volume.returned
            && !state.is_down(listed.id)
            && listed.names.contains(&volume.name)
    });
    absent
        .chain(holders.map(|listed| state.node_name(listed.id)))
        .collect()
}

pub(crate) fn reason_to_wait(state: &State, volume: &Volume) -> Option<String> {
    let (name, node) = (&volume.name, state.node_name(volume.returned?));
    Some(format!(
        "volume data is on {node} ({name}) as of the backup, and may be newer on {}: join or remove the old nodes, or choose this copy with `netctl volume recover {name} {node}`",
        Vec::from_iter(doubts(state, volume)).join(", ")
    ))
}

/// Notes that a node has reported its volumes.
pub(crate) fn note_report(draft: &mut Draft, node: Id) {
    let host = draft.node_name(node);
    if let Some(id) = draft
        .cluster()
        .filter(|cluster| cluster.unreturned.contains(&host))
        .map(|cluster| cluster.id)
    {
        draft.change(id, |cluster: &mut Cluster| {
            cluster.unreturned.retain(|other| *other != host)
        });
    }
}
