//! Wakes the sessions that a transaction concerns. With all of them, each commit would cost as much as the cluster has tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use control::{Assignment, EncryptionSnapshot, EncryptionTracker, Event, Object, State};
use model::Id;
use raft::{Manager, StateEvent};
use tokio::sync::watch;

type Sessions = Arc<Mutex<BTreeMap<Id, watch::Sender<()>>>>;

/// The sessions by node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Notifier {
    cluster: watch::Sender<()>,
    keys: watch::Sender<()>,
    /// Sessions add and remove themselves from their own tasks.
    nodes: Sessions,
    /// The first session that needs a newer version computes it for all.
    encryption: Arc<Mutex<EncryptionTracker>>,
}

/// The notifications of one session.
pub(crate) struct Subscription {
    /// Changes of what all nodes get: managers, keys of gossip, networks and the edge.
    pub(super) cluster: watch::Receiver<()>,
    /// Changes of the keys of tunnels.
    pub(super) keys: watch::Receiver<()>,
    pub(super) assignment: watch::Receiver<()>,
    node: Id,
    nodes: Sessions,
}

impl Notifier {
    /// The first notification comes at once.
    pub(crate) fn subscribe(&self, node: Id) -> Subscription {
        let mut cluster = self.cluster.subscribe();
        cluster.mark_changed();
        Subscription {
            cluster,
            keys: self.keys.subscribe(),
            assignment: lock(&self.nodes).entry(node).or_default().subscribe(),
            node,
            nodes: self.nodes.clone(),
        }
    }

    /// The encrypted networks and the keys in the present state.
    pub(super) fn encryption(&self, manager: &Manager) -> EncryptionSnapshot {
        let mut tracker = lock(&self.encryption);
        tracker.update(&manager.state()).clone()
    }

    /// Runs until the log is closed.
    pub(crate) async fn run(self, manager: Manager) {
        let mut events = manager.events();
        let mut known = EncryptionSnapshot::default();
        // A session may have begun already.
        self.cluster.send_replace(());
        while let Some(event) = events.next().await {
            let nodes = match event {
                _ if self.cluster.is_closed() => continue,
                StateEvent::Applied(events) => concerned(&events, &manager.state()),
                StateEvent::Lagged => None,
            };
            match nodes {
                Some(nodes) => {
                    let all = lock(&self.nodes);
                    nodes
                        .iter()
                        .filter_map(|it| all.get(it))
                        .for_each(|it| it.send_replace(()));
                }
                None => self.cluster.send_replace(()),
            }
            let next = self.encryption(&manager);
            if !known.shares_keys_with(&next) {
                self.keys.send_replace(());
            }
            known = next;
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut nodes = lock(&self.nodes);
        // Under the lock, since two sessions of the node may end at the same time.
        self.assignment = self.cluster.clone();
        if nodes.get(&self.node).is_some_and(watch::Sender::is_closed) {
            nodes.remove(&self.node);
        }
    }
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// `None` for all.
fn concerned(events: &[Event], state: &State) -> Option<BTreeSet<Id>> {
    let mut nodes = BTreeSet::new();
    for event in events {
        if manager_address(event.before.as_ref()) != manager_address(event.after.as_ref()) {
            return None;
        }
        nodes.extend(Assignment::concerned(event, state)?);
    }
    Some(nodes)
}

fn manager_address(object: Option<&Object>) -> Option<&str> {
    let Object::Node(node) = object? else {
        return None;
    };
    Some(&node.manager.as_ref()?.address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_forgotten_with_its_last_session() {
        let notifier = Notifier::default();
        let [old, new] = [1, 1].map(|node| notifier.subscribe(Id::new(node)));
        drop(old);
        assert!(new.assignment.has_changed().is_ok());
        drop(new);
        assert!(lock(&notifier.nodes).is_empty());
    }
}
