//! Tells all nodes of those that gossip, but are cut off from the managers: see [`LOST`].

use std::collections::BTreeSet;

use control::{Node, NodeState};
use swim::{Change, Cluster};
use tokio::runtime::Handle;
use tokio::sync::watch;
use topology::record::LOST;
use tracing::debug;

/// Whether all nodes with this one's name are down: after a machine has joined again, its old node stays so.
pub(super) fn is_down<'a>(node: &'a Node, all: impl IntoIterator<Item = &'a Node>) -> bool {
    let namesakes = all
        .into_iter()
        .filter(|it| it.description.hostname == node.description.hostname);
    [node]
        .into_iter()
        .chain(namesakes)
        .all(|it| it.status.state == NodeState::Down)
}

/// This manager's records. They are withdrawn with it.
pub(super) struct LostNodes {
    gossip: watch::Receiver<Option<Cluster>>,
    published: BTreeSet<String>,
}

impl LostNodes {
    pub(super) const fn new(gossip: watch::Receiver<Option<Cluster>>) -> Self {
        Self {
            gossip,
            published: BTreeSet::new(),
        }
    }

    pub(super) async fn publish(&mut self, names: impl IntoIterator<Item = String>) {
        let names = BTreeSet::from_iter(names);
        let Some((cluster, changes)) = self.changes(&names) else {
            return;
        };
        // The write may take effect although this call is cancelled.
        self.published.extend(names.iter().cloned());
        match cluster.write(changes).await {
            Ok(()) => self.published = names,
            Err(error) => debug!(%error, "cannot publish the nodes without a session"),
        }
    }

    fn changes(&self, names: &BTreeSet<String>) -> Option<(Cluster, Vec<Change>)> {
        let change = |name: &String| {
            (
                [LOST, name].concat(),
                names.contains(name).then(|| [].into()),
            )
        };
        let changes = Vec::from_iter(self.published.symmetric_difference(names).map(change));
        let cluster = self.gossip.borrow().clone()?;
        (!changes.is_empty()).then_some((cluster, changes))
    }
}

impl Drop for LostNodes {
    fn drop(&mut self) {
        if let (Some((cluster, changes)), Ok(runtime)) =
            (self.changes(&BTreeSet::new()), Handle::try_current())
        {
            runtime.spawn(async move { cluster.write(changes).await });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_that_has_joined_again_is_not_down() {
        let [old, new] = [NodeState::Down, NodeState::Ready].map(|state| {
            let mut node = Node::new(
                model::Id::new(1),
                model::spec::NodeSpec::default(),
                control::Time(0),
            );
            node.status.state = state;
            node
        });
        assert!(is_down(&old, [&old]));
        assert!(!is_down(&old, [&old, &new]));
    }
}
