//! Events of this node: the past ones from its history, and those to come.

use std::io;
use std::time::Duration;

use api::{Event, Feed, Feeder, History, HistoryQuery, Timestamp};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::task::spawn_blocking;
use tokio::time::interval;
use workloads::events::{Past, Selection};

use crate::Handle;
use crate::refusal::Refusal;

/// Batches that may wait for the client.
const QUEUE: usize = 16;
/// Past events in a batch.
const BATCH: usize = 64;
/// Time between two keepalives.
const KEEPALIVE: Duration = Duration::from_secs(5);

pub(crate) async fn stream(
    agent: &Handle,
    since: Option<Timestamp>,
) -> Result<Feed<Event>, Refusal> {
    let events = agent.containers.events();
    let (past, live) = if since.is_some() {
        events.past(Selection::All).await.map_err(unreadable)?
    } else {
        (Past::default(), events.subscribe())
    };
    // The search for the first event takes longest, and clients take a pause for the end of the past.
    let first = next_batch(past.lines(since)).await?;
    let (feeder, feed) = Feed::new(QUEUE);
    tokio::spawn(async move {
        let (mut batch, mut rest) = first;
        while !batch.is_empty() {
            let (Ok(()), Ok(next)) = (feeder.send(batch).await, next_batch(rest).await) else {
                return;
            };
            (batch, rest) = next;
        }
        drop(rest);
        forward(live, feeder).await;
    });
    Ok(feed)
}

/// Returns no events at the end.
async fn next_batch<L>(mut lines: L) -> Result<(Vec<Event>, L), Refusal>
where
    L: Iterator<Item = io::Result<String>> + Send + 'static,
{
    read(move || {
        let parse =
            |line: io::Result<String>| line.map(|it| serde_json::from_str(&it).ok()).transpose();
        let batch: io::Result<_> = lines.by_ref().filter_map(parse).take(BATCH).collect();
        Ok((batch?, lines))
    })
    .await
}

pub(crate) async fn history(agent: &Handle, query: &HistoryQuery) -> Result<History, Refusal> {
    let limit = limit(query)?;
    let selection = if query.all {
        Selection::All
    } else {
        Selection::Notable
    };
    let (past, _) = agent
        .containers
        .events()
        .past(selection)
        .await
        .map_err(unreadable)?;
    let (query, node) = (query.clone(), agent.state.borrow().node.to_string());
    read(move || select(&past, &query, limit, &node)).await
}

/// Checks a query, and returns its number of events.
pub(crate) fn limit(query: &HistoryQuery) -> Result<usize, Refusal> {
    let limit = query.limit.unwrap_or(HistoryQuery::DEFAULT_LIMIT);
    let text = if !(1..=HistoryQuery::MAX_LIMIT).contains(&limit) {
        format!(
            "the limit is 1 to {} events, not {limit}",
            HistoryQuery::MAX_LIMIT
        )
    } else if !query.kind.is_empty() && !Event::KINDS.contains(&query.kind.as_str()) {
        format!(
            "unknown type {}: events have {}",
            query.kind,
            Event::KINDS.join(", ")
        )
    } else if query
        .since
        .zip(query.until)
        .is_some_and(|(since, until)| since > until)
    {
        "`since` is later than `until`".to_owned()
    } else {
        return Ok(limit);
    };
    Err(Refusal::Unusable(text))
}

fn select(past: &Past, query: &HistoryQuery, limit: usize, node: &str) -> io::Result<History> {
    // Parsing takes most of the time. Both a service and its stack have this part of its name.
    let needle = query.service.split('_').next().unwrap_or_default();
    let mut events = Vec::new();
    past.visit(query.since, |line| {
        let event = line
            .contains(needle)
            .then(|| serde_json::from_str::<Event>(line));
        if let Some(Ok(mut event)) = event {
            if !event.is_shared && event.node.is_empty() {
                node.clone_into(&mut event.node);
            }
            events.extend(Some(event).filter(|it| query.matches(it)));
        }
        events.len() <= limit
    })?;
    let has_more = events.len() > limit;
    events.truncate(limit);
    events.reverse();
    events.sort_by_key(|it| it.time);
    Ok(History {
        events,
        has_more,
        warnings: Vec::new(),
    })
}

async fn read<T: Send + 'static>(
    reading: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Refusal> {
    let read = spawn_blocking(reading).await;
    read.unwrap_or_else(|error| Err(error.into()))
        .map_err(unreadable)
}

fn unreadable(error: io::Error) -> Refusal {
    Refusal::Failed(format!("read the history: {error}"))
}

async fn forward(mut live: Receiver<Event>, feeder: Feeder<Event>) {
    let mut keepalive = interval(KEEPALIVE);
    loop {
        let batch = tokio::select! {
            event = live.recv() => match event {
                Ok(event) => vec![event],
                Err(RecvError::Lagged(count)) => vec![Event {
                    message: format!("{count} events were skipped: this client reads too slowly"),
                    is_warning: true,
                    ..Event::now("netd", "skipped", "")
                }],
                Err(RecvError::Closed) => return,
            },
            _ = keepalive.tick() => Vec::new(),
        };
        if feeder.send(batch).await.is_err() {
            return;
        }
    }
}
