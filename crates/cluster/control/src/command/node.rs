//! Nodes.

use model::Id;
use model::spec::{NodeSpec, Role};

use super::{CommandError, check_version, revoke_keys};
use crate::draft::Draft;
use crate::object::{
    Kind, Manager, Node, NodeState, NodeVolumes, Reachability, Service, Task, TaskState,
    TaskStatus, Volume,
};
use crate::state::Refusal;

/// Restricts which nodes are removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    /// Nodes that are down.
    Down,
    /// All nodes but managers.
    Forced,
}

/// Adds a joining node. Its description follows with its first session.
///
/// # Errors
/// When a node has this identifier.
pub fn add_node(draft: &mut Draft, id: Id, role: Role) -> Result<(), CommandError> {
    if draft.get::<Node>(id).is_some() {
        return Err(Refusal::Stale {
            kind: Kind::Node,
            id,
        }
        .into());
    }
    let spec = NodeSpec {
        role,
        ..NodeSpec::default()
    };
    draft.put(Node::new(id, spec, draft.time()));
    Ok(())
}

/// Sets the identifier and address of a node's manager in the log.
///
/// # Errors
/// When the node was removed, or is not a manager.
pub fn register_manager(
    draft: &mut Draft,
    id: Id,
    (raft, address): (u64, String),
) -> Result<(), CommandError> {
    let node = draft.existing::<Node>(id)?;
    if node.role != Role::Manager {
        return Err(CommandError::NoMember);
    }
    let manager = Manager {
        raft,
        address,
        reachability: Reachability::Reachable,
    };
    if node.manager.as_ref() != Some(&manager) {
        draft.change(id, |node: &mut Node| node.manager = Some(manager));
    }
    Ok(())
}

/// Makes all managers but one workers. They get that role when they connect again.
///
/// # Errors
/// When the remaining manager was removed.
pub fn remove_other_managers(draft: &mut Draft, but: Id) -> Result<(), CommandError> {
    draft.existing::<Node>(but)?;
    let is_other = |it: &&std::sync::Arc<Node>| it.id != but && it.role == Role::Manager;
    let others: Vec<Id> = draft
        .all::<Node>()
        .filter(is_other)
        .map(|it| it.id)
        .collect();
    for other in others {
        draft.change(other, |node: &mut Node| {
            node.spec.role = Role::Worker;
            node.role = Role::Worker;
            node.manager = None;
        });
    }
    Ok(())
}

/// Sets all nodes but one to down: they are in the cluster from which the state was backed up.
pub fn reset_other_nodes(draft: &mut Draft, but: Id) {
    let unused = draft.all::<Volume>().filter(|it| it.services.is_empty());
    for id in unused.map(|it| it.id).collect::<Vec<_>>() {
        draft.change(id, |volume: &mut Volume| volume.is_restored = true);
    }
    let now = draft.time();
    let others = draft.all::<Node>().filter(|it| it.id != but);
    let others: Vec<Id> = others.map(|it| it.id).collect();
    if let Some(id) = draft.cluster().map(|cluster| cluster.id) {
        let hosts = others.iter().map(|other| draft.node_name(*other)).collect();
        draft.change(id, |cluster: &mut crate::Cluster| {
            cluster.unreturned = hosts
        });
    }
    for other in others {
        draft.change(other, |node: &mut Node| {
            node.set_state(
                NodeState::Down,
                crate::volumes::returns::IN_OLD_CLUSTER,
                now,
            );
        });
    }
}

/// Sets the present role of a node. A worker's manager has left the log.
///
/// # Errors
/// When the node was removed.
pub fn set_node_role(draft: &mut Draft, id: Id, role: Role) -> Result<(), CommandError> {
    draft.existing::<Node>(id)?;
    draft.change(id, |node: &mut Node| {
        node.role = role;
        if role == Role::Worker {
            node.manager = None;
        }
    });
    Ok(())
}

/// Changes a node's spec.
///
/// # Errors
/// When too few managers would remain.
pub fn update_node(
    draft: &mut Draft,
    id: Id,
    version: u64,
    spec: NodeSpec,
) -> Result<(), CommandError> {
    let node = draft.existing::<Node>(id)?;
    if (node.spec.role, spec.role) == (Role::Manager, Role::Worker) {
        check_demotion(draft, &node)?;
    }
    check_version(&*node, version)?;
    let next = Node {
        role: spec.role,
        spec: spec.clone(),
        ..Node::clone(&node)
    };
    let services = draft
        .tasks_on(id)
        .filter_map(|it| draft.get::<Service>(it.service));
    for service in services {
        super::takeover::check_pin(draft, &service.spec, Some(&next))?;
    }
    if spec.availability == model::spec::Availability::Drain {
        let services = crate::volumes::ties::tied_to(draft, id);
        if node.is_present() && node.spec.availability != spec.availability && !services.is_empty()
        {
            let node = draft.node_name(id);
            return Err(super::VolumeRefusal::Tied { node, services }.into());
        }
        super::volume::forget_failures(draft, id);
    }
    draft.change(id, |node: &mut Node| node.spec = spec);
    Ok(())
}

/// Removes a node. Its tasks count as lost.
///
/// # Errors
/// When it is a manager, would connect again, or has volumes.
pub fn remove_node(draft: &mut Draft, id: Id, removal: Removal) -> Result<(), CommandError> {
    let node = draft.existing::<Node>(id)?;
    if node.manager.is_some() {
        return Err(CommandError::IsManager { node: id });
    }
    if removal == Removal::Down && node.is_present() {
        return Err(CommandError::NotDown { node: id });
    }
    if removal == Removal::Down {
        super::volume::check_removal(draft, id)?;
    }
    let lost = TaskStatus {
        state: TaskState::Orphaned,
        since: draft.time(),
        message: "Task belonged to a node that has been deleted".to_owned(),
        ..TaskStatus::default()
    };
    let tasks = draft.tasks_on(id).filter(|it| !it.status.state.has_ended());
    let tasks: Vec<Id> = tasks.map(|task| task.id).collect();
    for task in tasks {
        draft.change(task, |task: &mut Task| task.status = lost.clone());
    }
    draft.remove::<Node>(id);
    draft.remove::<NodeVolumes>(id);
    crate::volumes::ties::forget_left(draft, &node);
    super::policy::note_lost_records(draft);
    super::volume::forget_contender(draft, id, None);
    revoke_keys(draft);
    Ok(())
}

fn check_demotion(draft: &Draft, node: &Node) -> Result<(), CommandError> {
    let stays = |it: &Node| it.id != node.id && [it.role, it.spec.role] == [Role::Manager; 2];
    if node.role == Role::Manager && !draft.all::<Node>().any(|it| stays(it)) {
        return Err(CommandError::LastManager);
    }
    if node.manager.is_none() {
        // Its promotion is cancelled.
        return Ok(());
    }
    let others = draft.all::<Node>().filter(|other| other.id != node.id);
    let others: Vec<&Manager> = others.filter_map(|it| it.manager.as_ref()).collect();
    let reachable = others
        .iter()
        .filter(|it| it.reachability == Reachability::Reachable);
    if reachable.count() <= others.len() / 2 {
        return Err(CommandError::QuorumLoss);
    }
    Ok(())
}

#[cfg(test)]
mod tests;
