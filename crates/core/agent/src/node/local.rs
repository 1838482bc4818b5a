//! Containers that only this node has: they are added to whatever topology there is.

use std::net::IpAddr;
use std::sync::Arc;

use dataplane::{Problem, ProblemCode};
use model::Port;
use swim::{Discovery, own_address};
use tokio::time::Instant;
use topology::{LocalPart, Topology};
use tracing::warn;

use super::NodeAgent;
use crate::topology_file::Loaded;
use crate::topology_file::load::namespace_fault;

/// The port of VXLAN, to which a node without a cluster sends nothing.
const DATA_PATH_PORT: i64 = 4789;

impl NodeAgent {
    /// Takes other containers of this node, then makes a pass.
    pub(crate) async fn follow_local(&mut self, local: Arc<LocalPart>) {
        self.local = local;
        if self.alone.is_none()
            && let Some(shared) = self.shared.clone()
        {
            self.take(shared);
        }
        self.pass().await;
    }

    /// Takes a topology, which is put into force by the next pass together with this node's containers and the cluster's bypasses.
    pub(super) fn take(&mut self, mut loaded: Loaded) {
        self.shared = Some(loaded.clone());
        self.conflicts = Arc::default();
        if !self.local.is_empty() {
            let topology = Arc::make_mut(&mut loaded.topology);
            self.conflicts = Arc::new(topology.add_local(&self.settings.node, &self.local));
        }
        if self.settings.source.is_managed() {
            let bypasses = &self.edge.get().bypasses;
            Arc::make_mut(&mut loaded.topology)
                .bypasses
                .clone_from(bypasses);
        }
        self.pending = Some(loaded);
    }

    /// Whether the last attempt has failed while the namespace of a task went away. That task has ended, which is no fault
    /// of the node, and the next attempt leaves it out. Namespaces in a file are the operator's, and are missed.
    pub(super) fn drop_ended_tasks(&mut self) -> bool {
        let has_failed = self.reached.is_err() || !self.names.problems().is_empty();
        let topology = self
            .pending
            .as_ref()
            .map(|it| &it.topology)
            .or(self.current.as_ref());
        let mut tasks = topology
            .into_iter()
            .flat_map(|it| it.tasks_on(&self.settings.node));
        let has_ended = has_failed
            && self.settings.source.is_managed()
            && tasks.any(|(id, _)| namespace_fault(&id.namespace).is_some());
        drop(tasks);
        if has_ended {
            Arc::make_mut(&mut self.local)
                .containers
                .retain(|it| namespace_fault(&it.namespace).is_none());
            if let Some(shared) = self.shared.clone() {
                self.take(shared);
            }
            self.apply_due = Some(Instant::now());
        }
        has_ended
    }

    /// Containers that go on without something that the cluster has got since their start.
    pub(super) fn lost_ports(&self) -> impl Iterator<Item = Problem> + '_ {
        self.conflicts.iter().map(|(name, conflict)| {
            let container = name.as_str().split('.').next().unwrap_or_default();
            Problem {
                code: ProblemCode::PortTaken,
                message: format!("container {container}: {conflict}"),
                needed: "another port for the container or the service".to_owned(),
            }
        })
    }

    /// Makes a topology for the containers of a node without a cluster. One without containers needs none.
    pub(super) async fn stay_alone(&mut self) {
        if self.local.is_empty() && self.alone.is_none() {
            return;
        }
        let address = match own_address(&Discovery::Static(Vec::new())).await {
            Ok(address) => address,
            Err(error) => {
                warn!(error = format!("{error:#}"), "containers have no network");
                return;
            }
        };
        let is_same = |(before, local): &(IpAddr, Arc<LocalPart>)| {
            *before == address && Arc::ptr_eq(local, &self.local)
        };
        if self.alone.as_ref().is_some_and(is_same) {
            return;
        }
        self.alone = Some((address, self.local.clone())).filter(|(_, local)| !local.is_empty());
        let node = self.settings.node.clone();
        let port = Port::try_from(DATA_PATH_PORT);
        let topology = port.map(|port| Topology::alone(node, address, port));
        if let Ok(topology) = topology {
            self.take(Loaded::alone(topology));
        }
    }
}
