//! The list of problems, from this manager's state and its own observations.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use agent::Unanswered;
use api::ClusterProblem;
use control::problems::{Isolation, Observations, Problem};
use raft::Manager;
use tokio::time::timeout;

use super::timestamp;
use crate::ThisNode;
use crate::refusal::Refusal;

/// Time for a quorum to confirm the state. An election is shorter.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn list(agent: &ThisNode) -> Result<Vec<ClusterProblem>, Refusal> {
    let manager = crate::this_node::manager(agent)?;
    let isolation = confirm_quorum(agent, &manager).await;
    let all = find(agent, &manager, isolation).await?;
    Ok(all.iter().map(wire).collect())
}

/// Waits until this manager has the newest state. Returns its view of the nodes if it has no quorum.
pub(crate) async fn confirm_quorum(agent: &ThisNode, manager: &Manager) -> Option<Isolation> {
    match timeout(QUORUM_TIMEOUT, manager.latest()).await {
        Ok(Ok(_)) => None,
        Ok(Err(_)) | Err(_) => Some(isolation(agent, manager).await),
    }
}

pub(super) async fn isolation(agent: &ThisNode, manager: &Manager) -> Isolation {
    let silent = super::node::silent(agent, &manager.state()).await;
    Isolation {
        manager: agent.state.borrow().node.to_string(),
        since: agent.quorum_lost.borrow().unwrap_or_else(|| manager.now()),
        silent,
    }
}

/// The problems in this manager's present state.
pub(crate) async fn find(
    agent: &ThisNode,
    manager: &Manager,
    isolation: Option<Isolation>,
) -> Result<Arc<[Problem]>, Refusal> {
    let observed = Observations {
        isolation,
        addresses: super::address::faults(agent),
    };
    let (tracker, manager) = (agent.problems.clone(), manager.clone());
    // The first list looks at every task.
    let listing = tokio::task::spawn_blocking(move || {
        let mut tracker = tracker.lock().unwrap_or_else(PoisonError::into_inner);
        tracker.list(&manager.state(), &observed, manager.now())
    });
    Ok(listing.await.map_err(|_| Unanswered::Stopping)?)
}

pub(super) fn wire(problem: &Problem) -> ClusterProblem {
    ClusterProblem {
        id: problem.key.clone(),
        code: problem.code.name().to_owned(),
        object: problem.object.clone(),
        title: problem.title.clone(),
        cause: problem.cause.clone(),
        since: timestamp(problem.since),
        is_critical: problem.is_critical,
        next: problem.next.clone(),
        next_on: problem.next_on.clone().unwrap_or_default(),
        effect_of: problem.effect_of.clone().unwrap_or_default(),
        task: problem.task.map(|id| id.to_string()).unwrap_or_default(),
    }
}
