//! Events of the manager on this node: its leadership and quorum, and the changes of the cluster.

mod canary;
mod cluster;

use std::sync::Arc;
use std::time::Duration;

use agent::State;
use api::Event;
use raft::Manager;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use workloads::events::Events;

/// Time between two tests of the quorum, and the limit of each. An election is shorter.
const QUORUM_TEST: Duration = Duration::from_secs(5);

/// Starts the tasks that publish them.
pub(crate) fn follow(
    managers: watch::Receiver<Option<Manager>>,
    states: watch::Receiver<Arc<State>>,
    events: Events,
) {
    tokio::spawn(follow_leadership(managers.clone(), states, events.clone()));
    tokio::spawn(cluster::follow(managers, events));
}

/// Publishes when the manager on this node becomes the leader, loses its quorum, and has it again.
async fn follow_leadership(
    mut managers: watch::Receiver<Option<Manager>>,
    states: watch::Receiver<Arc<State>>,
    events: Events,
) {
    let publish = |action: &str, text: &str| {
        let node = states.borrow().node.clone();
        events.publish(Event {
            message: format!("manager {node} {text}"),
            is_warning: action == "quorum-lost",
            ..Event::now("netd", action, "")
        });
    };
    loop {
        let manager = managers.borrow_and_update().clone();
        let followed = async {
            if let Some(manager) = manager {
                tokio::join!(terms(&manager, &publish), quorum(&manager, &publish));
            }
            std::future::pending().await
        };
        tokio::select! {
            () = followed => {}
            changed = managers.changed() => if changed.is_err() {
                return;
            },
        }
    }
}

async fn terms(manager: &Manager, publish: &impl Fn(&str, &str)) {
    let (mut leadership, mut known) = (manager.leadership(), None);
    loop {
        let now = leadership.borrow_and_update().clone();
        if now.is_leader() && known.as_ref() != Some(&now) {
            publish("leader", "is the leader");
            known = Some(now);
        }
        if leadership.changed().await.is_err() {
            return;
        }
    }
}

async fn quorum(manager: &Manager, publish: &impl Fn(&str, &str)) {
    let mut had_quorum = true;
    loop {
        sleep(tick::delay(QUORUM_TEST)).await;
        let has_quorum = matches!(timeout(QUORUM_TEST, manager.latest()).await, Ok(Ok(_)));
        match (had_quorum, has_quorum) {
            (true, false) => publish("quorum-lost", "has no quorum: it accepts no changes"),
            (false, true) => publish("quorum", "has a quorum again"),
            (true, true) | (false, false) => {}
        }
        had_quorum = has_quorum;
    }
}
