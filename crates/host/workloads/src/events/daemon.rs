//! Events of the daemon and its agent.

use std::collections::BTreeSet;
use std::sync::Arc;

use api::Event;
use tokio::sync::watch;

use super::Events;
use agent::State;

/// Records the start of netd, and the problems and repairs of its agent, which logs them itself.
pub async fn follow_agent(mut states: watch::Receiver<Arc<State>>, events: Events) {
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
