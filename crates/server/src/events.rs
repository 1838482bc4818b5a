//! Events of this node, as they come.

use std::time::Duration;

use api::{Event, Feed, Feeder, Timestamp};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::interval;

use crate::Handle;
use crate::refusal::Refusal;

/// Events that may wait for the client.
const QUEUE: usize = 16;
/// Time between two keepalives.
const KEEPALIVE: Duration = Duration::from_secs(5);

pub(crate) async fn stream(
    agent: &Handle,
    since: Option<Timestamp>,
) -> Result<Feed<Event>, Refusal> {
    let (past, live) = agent.containers.events().subscribe(since);
    let (feeder, feed) = Feed::new(QUEUE);
    tokio::spawn(forward(past, live, feeder));
    Ok(feed)
}

async fn forward(past: Vec<Event>, mut live: Receiver<Event>, feeder: Feeder<Event>) {
    if !past.is_empty() && feeder.send(past).await.is_err() {
        return;
    }
    let mut keepalive = interval(KEEPALIVE);
    loop {
        let batch = tokio::select! {
            event = live.recv() => match event {
                Ok(event) => vec![event],
                // A client that is too slow has lost some.
                Err(RecvError::Lagged(_)) => continue,
                Err(RecvError::Closed) => return,
            },
            _ = keepalive.tick() => Vec::new(),
        };
        if feeder.send(batch).await.is_err() {
            return;
        }
    }
}
