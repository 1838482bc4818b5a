//! This node, as its operations see it.

use membership::{Membership, MembershipError};
use raft::Manager;

use crate::Handle;
use crate::readings::Readings;
use crate::refusal::Refusal;

/// The API of the node that this process runs. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ThisNode {
    agent: Handle,
    pub(crate) readings: Readings,
    /// Whether a manager answers from its own state, without a quorum.
    allows_stale: bool,
}

impl ThisNode {
    /// Needs a tokio runtime.
    #[must_use]
    pub fn new(agent: Handle) -> Self {
        Self {
            readings: Readings::start(&agent.live),
            agent,
            allows_stale: false,
        }
    }

    pub(crate) fn allow_stale(&self) -> Self {
        Self {
            allows_stale: true,
            ..self.clone()
        }
    }

    /// The manager on this node; without one the request is refused.
    pub(crate) fn manager(&self) -> Result<Manager, Refusal> {
        let manager = manager(self)?;
        Ok(if self.allows_stale {
            manager.allow_stale()
        } else {
            manager
        })
    }
}

impl std::ops::Deref for ThisNode {
    type Target = Handle;

    fn deref(&self) -> &Handle {
        &self.agent
    }
}

/// The manager on this node, for reads that need a quorum.
pub(crate) fn manager(agent: &Handle) -> Result<Manager, Refusal> {
    let manager = agent.manager.borrow().clone();
    let refusal = || {
        let membership = agent.membership.as_ref();
        if let Some(failure) = membership.and_then(Membership::failure) {
            return failure.into();
        }
        match membership.map(Membership::status) {
            Some(None) => Refusal::NoCluster,
            Some(Some(facts)) if facts.is_locked => MembershipError::Locked.into(),
            _ => Refusal::NoManager,
        }
    };
    manager.ok_or_else(refusal)
}
