//! The history of the cluster. Every manager records the changes of the state, but only the requests that it has answered.

use std::collections::BTreeSet;

use api::{History, HistoryQuery};
use control::{Node, Service};

use super::gather::{gather, is_own};
use crate::refusal::Refusal;
use crate::{ThisNode, events};

/// Needs no quorum: it is wanted most when there is none.
pub(crate) async fn show(agent: &ThisNode, query: &HistoryQuery) -> Result<History, Refusal> {
    let own = events::history(agent, query).await?;
    let Ok(state) = agent.manager().map(|it| it.state()) else {
        return Ok(own);
    };
    // Only its nodes know of a kill that a task has survived.
    let tasks = state
        .named::<Service>(&query.service)
        .into_iter()
        .flat_map(|it| state.all_tasks_of(it.id));
    let hosts = BTreeSet::from_iter(
        tasks
            .filter_map(|it| it.node)
            .filter(|it| !state.is_down(*it)),
    );
    let is_asked = |it: &Node| {
        it.manager.is_some() || hosts.contains(&it.id) || it.description.hostname == query.node
    };
    let others = state
        .all::<Node>()
        .filter(|it| is_asked(it) && !is_own(agent, it.id));
    let (mut all, warnings) = gather(agent, others.collect(), "history", |node| {
        let query = query.clone();
        async move { node.node_history(&query).await }
    })
    .await;
    all.insert(0, own);
    Ok(History {
        warnings,
        ..merge(all, events::limit(query)?)
    })
}

/// Keeps one copy of each shared event.
fn merge(all: Vec<History>, limit: usize) -> History {
    let has_more = all.iter().any(|it| it.has_more);
    let mut events: Vec<_> = all.into_iter().flat_map(|it| it.events).collect();
    events.sort_by_key(|it| it.time);
    let mut seen = BTreeSet::new();
    events
        .retain(|it| !it.is_shared || seen.insert((it.id.clone(), it.action.clone(), it.version)));
    let older = events.drain(..events.len().saturating_sub(limit)).count();
    History {
        events,
        has_more: has_more || older > 0,
        warnings: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use api::Event;

    use super::*;

    #[test]
    fn shared_events_count_once_and_local_ones_for_each_manager() {
        let history = |all: &[(u64, u64)]| {
            let event = |&(second, version): &(u64, u64)| Event {
                time: (UNIX_EPOCH + Duration::from_secs(second)).into(),
                is_shared: version > 0,
                version,
                ..Event::now("service", "update", "1")
            };
            History {
                events: all.iter().map(event).collect(),
                ..History::default()
            }
        };
        let all = vec![
            history(&[(2, 0), (9, 7), (9, 8)]),
            history(&[(1, 7), (2, 0), (3, 8)]),
        ];
        assert_eq!(
            merge(all.clone(), 4),
            history(&[(1, 7), (2, 0), (2, 0), (3, 8)])
        );
        let newest = History {
            has_more: true,
            ..history(&[(3, 8)])
        };
        assert_eq!(merge(all, 1), newest);
    }
}
