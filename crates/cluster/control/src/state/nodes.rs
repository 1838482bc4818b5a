//! Indexes of nodes, so that nothing visits all of them to find a few.

use std::sync::Arc;

use imbl::OrdSet;
use model::Id;
use model::spec::Role;

use super::State;
use crate::object::{Manager, Node};

#[derive(Clone, Debug, Default)]
pub(super) struct NodeIndex {
    /// The nodes that are managers, or change their role.
    managers: OrdSet<Id>,
    hostnames: OrdSet<(Arc<str>, Id)>,
}

impl NodeIndex {
    pub(super) fn insert(&mut self, node: &Node) {
        if node.manager.is_some() || [node.role, node.spec.role].contains(&Role::Manager) {
            self.managers.insert(node.id);
        }
        self.hostnames.insert(hostname_key(node));
    }

    pub(super) fn remove(&mut self, node: &Node) {
        self.managers.remove(&node.id);
        self.hostnames.remove(&hostname_key(node));
    }
}

fn hostname_key(node: &Node) -> (Arc<str>, Id) {
    (node.description.hostname.as_str().into(), node.id)
}

impl State {
    #[must_use]
    pub fn node_count(&self) -> usize {
        self.tables.nodes.len()
    }

    /// The nodes that are managers, or change their role, by identifier.
    pub fn manager_nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes.managers.iter().filter_map(|id| self.get(*id))
    }

    /// The managers that are registered for the log.
    pub fn managers(&self) -> impl Iterator<Item = &Manager> {
        self.manager_nodes()
            .filter_map(|node| node.manager.as_ref())
    }

    /// The nodes with a host name, by identifier.
    pub(crate) fn nodes_named<'a>(
        &'a self,
        hostname: &str,
    ) -> impl Iterator<Item = &'a Arc<Node>> + use<'a> {
        let hostname = Arc::<str>::from(hostname);
        let range = (hostname.clone(), Id::new(0))..=(hostname, Id::new(u128::MAX));
        self.nodes
            .hostnames
            .range(range)
            .filter_map(|(_, id)| self.get(*id))
    }
}
