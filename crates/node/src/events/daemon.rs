//! Events of netd itself: its start, the problems of its host, and its part in Raft.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use api::Event;
use raft::Manager;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::Events;
use crate::agent::State;

/// Time between two tests of the quorum, and the limit of each. An election is shorter.
const QUORUM_TEST: Duration = Duration::from_secs(5);

/// Records the start of netd, and the problems and repairs of its agent, which logs them itself.
pub(super) async fn follow_agent(mut states: watch::Receiver<Arc<State>>, events: Events) {
    let record = |action: &str, text: &str, is_warning| {
        let message = text.to_owned();
        events.record(Event {
            message,
            is_warning,
            ..Event::now("netd", action, "")
        });
    };
    let version = env!("CARGO_PKG_VERSION");
    record("start", &format!("netd {version} has started"), false);
    let (mut known, mut repaired) = (BTreeSet::new(), 0);
    loop {
        let state = states.borrow_and_update().clone();
        let problems = state.problems.iter().map(|it| it.message.clone());
        let problems: BTreeSet<_> = problems.collect();
        for message in problems.difference(&known) {
            record("problem", message, true);
        }
        for message in known.difference(&problems) {
            record("solved", &format!("solved: {message}"), false);
        }
        let count = state.audit.repaired.saturating_sub(repaired);
        for repair in state
            .audit
            .recent
            .iter()
            .take(count.try_into().unwrap_or(usize::MAX))
        {
            let text = format!(
                "repaired after a change by another program: {}",
                repair.what
            );
            record("repair", &text, true);
        }
        (known, repaired) = (problems, state.audit.repaired);
        drop(state);
        if states.changed().await.is_err() {
            return;
        }
    }
}

/// Publishes when the manager on this node becomes the leader, loses its quorum, and has it again.
pub(super) async fn follow_leadership(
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
        sleep(QUORUM_TEST).await;
        let has_quorum = matches!(timeout(QUORUM_TEST, manager.latest()).await, Ok(Ok(_)));
        match (had_quorum, has_quorum) {
            (true, false) => publish("quorum-lost", "has no quorum: it accepts no changes"),
            (false, true) => publish("quorum", "has a quorum again"),
            (true, true) | (false, false) => {}
        }
        had_quorum = has_quorum;
    }
}
