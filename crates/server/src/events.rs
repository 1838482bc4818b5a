//! Events as a stream of JSON lines.

use std::time::Duration;

use api::body::{Channel, Sender};
use api::{Event, Timestamp};
use axum::body::{Body, Bytes};
use axum::extract::{Query, State};
use axum::response::Response;
use serde::Deserialize;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::interval;

use crate::Handle;

/// Parts that may wait for the client.
const QUEUE: usize = 16;
/// Time between two empty lines: only sending detects a closed connection.
const KEEPALIVE: Duration = Duration::from_secs(5);

#[derive(Debug, Deserialize)]
pub(super) struct Since {
    since: Option<Timestamp>,
}

pub(super) async fn stream(State(agent): State<Handle>, Query(query): Query<Since>) -> Response {
    let (past, live) = agent.containers.events().subscribe(query.since);
    let (parts, body) = Channel::new(QUEUE);
    tokio::spawn(forward(past, live, parts));
    Response::new(Body::new(body))
}

async fn forward(past: Vec<Event>, mut live: Receiver<Event>, mut parts: Sender<Bytes>) {
    // An event always has a JSON form.
    let line =
        |event: &Event| [serde_json::to_vec(event).unwrap_or_default(), vec![b'\n']].concat();
    let past: Vec<u8> = past.iter().flat_map(line).collect();
    if !past.is_empty() && parts.send_data(past.into()).await.is_err() {
        return;
    }
    let mut keepalive = interval(KEEPALIVE);
    loop {
        let part = tokio::select! {
            event = live.recv() => match event {
                Ok(event) => line(&event),
                // A client that is too slow has lost some.
                Err(RecvError::Lagged(_)) => continue,
                Err(RecvError::Closed) => return,
            },
            _ = keepalive.tick() => vec![b'\n'],
        };
        if parts.send_data(part.into()).await.is_err() {
            return;
        }
    }
}
