//! Leaving a cluster without a running membership, and the reasons to refuse.

use control::Reachability;
use model::Id;
use model::spec::Role;

use super::state_dir::StateDir;
use super::{MembershipError, NodeContext};
use crate::encryption::Tunnel;
use agent::DesiredState;
use workloads::worker;

/// Ends the tasks of a locked or failed membership, and removes its files. Returns the node's identifier, or 0 if it
/// cannot be read.
pub(super) async fn abandon(context: &NodeContext, dir: &StateDir) -> Result<Id, MembershipError> {
    let host = |error: anyhow::Error| MembershipError::Host(error);
    let node = dir.load_record().map(|(_, identity)| identity.node);
    let config = &context.config;
    let ended = worker::end_all(&config.instance, &config.state_dir).await;
    ended.map_err(host)?;
    dir.remove().map_err(|error| host(error.into()))?;
    context.tunnel.send_replace(Some(Tunnel::default()));
    context.desired_state.send_replace(DesiredState::alone());
    context.status.send_replace(None);
    Ok(node.unwrap_or(Id::new(0)))
}

/// The reason to refuse a node that leaves without `--force`.
pub(super) fn refusal(context: &NodeContext) -> Option<MembershipError> {
    of_manager(context).or_else(|| {
        let assignment = context.containers.assigned().get();
        let used = assignment
            .volumes()
            .filter(|it| !it.users.is_empty() || it.moving.is_some());
        let names = Vec::from_iter(used.map(|it| it.name.as_str())).join(", ");
        (!names.is_empty()).then_some(MembershipError::Volumes(names))
    })
}

fn of_manager(context: &NodeContext) -> Option<MembershipError> {
    let role = context.status.borrow().as_ref().map(|it| it.role);
    let Some(manager) = context.manager.borrow().clone() else {
        let consequence = "The consequence for the cluster is unknown at present.".to_owned();
        return (role == Some(Role::Manager)).then_some(MembershipError::Manager { consequence });
    };
    let state = manager.state();
    let managers: Vec<_> = state.managers().collect();
    let reached = managers
        .iter()
        .filter(|it| it.reachability == Reachability::Reachable);
    let (all, left) = (managers.len(), reached.count().saturating_sub(1));
    let consequence = if all <= 1 {
        "Removing the last manager erases all current state of the swarm.".to_owned()
    } else if left <= all / 2 {
        format!(
            "Removing this node leaves {left} managers out of {all}. Without a Raft quorum your swarm will be \
             inaccessible."
        )
    } else {
        "The other managers would wait for it.".to_owned()
    };
    Some(MembershipError::Manager { consequence })
}
