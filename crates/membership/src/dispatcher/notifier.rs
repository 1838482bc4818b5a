//! Wakes the sessions that a transaction concerns. With all of them, each commit would cost as much as the cluster has tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use control::{Assignment, Event, Object, State};
use model::Id;
use raft::{Manager, StateEvent};
use tokio::sync::watch;

/// The sessions by node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Notifier {
    cluster: watch::Sender<()>,
    /// Sessions add themselves from their own tasks.
    nodes: Arc<Mutex<BTreeMap<Id, watch::Sender<()>>>>,
}

/// The notifications of one session.
pub(crate) struct Subscription {
    /// Changes of what all nodes get: managers, keys, networks and the edge.
    pub(super) cluster: watch::Receiver<()>,
    pub(super) assignment: watch::Receiver<()>,
}

impl Notifier {
    /// The first notification comes at once.
    pub(crate) fn subscribe(&self, node: Id) -> Subscription {
        let (mut nodes, mut cluster) = (self.nodes(), self.cluster.subscribe());
        nodes.retain(|_, it| !it.is_closed());
        cluster.mark_changed();
        Subscription {
            cluster,
            assignment: nodes.entry(node).or_default().subscribe(),
        }
    }

    /// Runs until the log is closed.
    pub(crate) async fn run(self, manager: Manager) {
        let mut events = manager.events();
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
                    let all = self.nodes();
                    nodes
                        .iter()
                        .filter_map(|it| all.get(it))
                        .for_each(|it| it.send_replace(()));
                }
                None => self.cluster.send_replace(()),
            }
        }
    }

    fn nodes(&self) -> MutexGuard<'_, BTreeMap<Id, watch::Sender<()>>> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// `None` for all.
fn concerned(events: &[Event], state: &State) -> Option<BTreeSet<Id>> {
    let is_known_to_all = |it: &Object| matches!(it, Object::Node(node) if node.manager.is_some() || state.has_encrypted_networks());
    let mut nodes = BTreeSet::new();
    for event in events {
        if event.before.iter().chain(&event.after).any(is_known_to_all) {
            return None;
        }
        nodes.extend(Assignment::concerned(event, state)?);
    }
    Some(nodes)
}
