//! This node, as its operations see it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use api::{Catalog, CatalogAddresses, Client, SharedApi};
use cluster_node::{Membership, MembershipError};
use raft::Manager;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::Handle;
use crate::readings::Readings;
use crate::refusal::Refusal;

/// A catalog that has readers.
#[derive(Clone, Debug, Default)]
pub(crate) struct SharedCatalog {
    pub(crate) latest: watch::Sender<Option<Arc<Catalog>>>,
    /// The time since which it is without a leader; `None` while it has one.
    pub(crate) cut_off: watch::Sender<Option<Instant>>,
}

/// The parts of the cluster's overview that are counted from tasks, with the state that they are of.
#[derive(Debug, Default)]
pub(crate) struct Summaries {
    pub(crate) state: control::State,
    pub(crate) services: BTreeMap<model::Id, api::ServiceSummary>,
    /// By node: the number of running tasks, and the CPUs and memory that they reserve.
    pub(crate) running: BTreeMap<model::Id, [u64; 3]>,
}

/// The API of the node that this process runs. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ThisNode {
    agent: Handle,
    pub(crate) readings: Readings,
    pub(crate) catalogs: Arc<Mutex<BTreeMap<CatalogAddresses, SharedCatalog>>>,
    /// Shared by all tabs of the UI and all scrapes of metrics.
    pub(crate) summaries: Arc<Mutex<Summaries>>,
    /// Shared by all readers of the problems.
    pub(crate) problems: Arc<Mutex<control::problems::Tracker>>,
    /// The time since which this node's manager has no leader.
    pub(crate) quorum_lost: watch::Sender<Option<control::Time>>,
    /// Whether a manager answers from its own state, without a quorum.
    pub(crate) allows_stale: bool,
}

impl ThisNode {
    /// Needs a tokio runtime.
    #[must_use]
    pub fn new(agent: Handle) -> Self {
        Self {
            readings: Readings::start(&agent.live),
            agent,
            catalogs: Arc::default(),
            summaries: Arc::default(),
            problems: Arc::default(),
            quorum_lost: watch::Sender::default(),
            allows_stale: false,
        }
    }

    pub(crate) fn allow_stale(&self) -> Self {
        Self {
            allows_stale: true,
            ..self.clone()
        }
    }

    /// A manager's API: this node's own if it is one, else the leader's, which answers only the catalog, `check_token` and the claims of volumes.
    /// Roles change, so callers do not keep the result.
    #[must_use]
    pub fn managers(&self) -> SharedApi {
        if self.agent.manager.borrow().is_some() {
            return Arc::new(self.clone());
        }
        let others = self.others.clone();
        Arc::new(Client::with_dial("a manager", move || {
            let others = others.clone();
            Box::pin(async move { others.connect_manager().await })
        }))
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
