//! Logs of services and tasks, as a stream of JSON lines.

use std::time::{Duration, UNIX_EPOCH};

use api::ErrorBody;
use api::body::{Channel, Sender};
use api::cluster::{LogEvent, LogLine, LogQuery};
use axum::body::{Body, Bytes};
use axum::extract::{Path, Query, State};
use axum::response::Response;
use control::Stored;
use model::Id;
use raft::Manager;
use rpc::{LogSource, MessageReceiver};

use super::{OnManager, Refusal, task};
use crate::Handle;

/// Chunks of the response that may wait for the client.
const QUEUE: usize = 4;

/// Responds with the logs of the object that `name` refers to.
pub(super) async fn show<T: Stored>(
    source: fn(Id) -> LogSource,
    State(agent): State<Handle>,
    OnManager(manager): OnManager,
    Path(name): Path<String>,
    Query(query): Query<LogQuery>,
) -> Result<Response, Refusal> {
    let object = manager.latest().await?.find::<T>(&name)?;
    let since = query.since.map(|it| it.0.duration_since(UNIX_EPOCH));
    let since = since.and_then(Result::ok).unwrap_or_default();
    let query = rpc::LogQuery {
        source: source(object.id()),
        tail: query.tail,
        since: u64::try_from(since.as_nanos()).unwrap_or(u64::MAX),
        follow: query.follow,
    };
    let membership = agent.membership.as_ref().ok_or(Refusal::Unmanaged)?;
    let events = membership.query_logs(&manager, query).await;
    let events = events.map_err(|error| {
        Refusal::Failed(format!(
            "the leader does not answer the query for logs: {error}"
        ))
    })?;
    let (chunks, body) = Channel::new(QUEUE);
    tokio::spawn(forward(manager, events, chunks));
    Ok(Response::new(Body::new(body)))
}

/// Forwards events until the stream ends or the client disconnects.
async fn forward(
    manager: Manager,
    mut events: MessageReceiver<rpc::LogEvent>,
    mut chunks: Sender<Bytes>,
) {
    loop {
        let (events, is_last) = match events.next().await {
            Ok(rpc::LogEvent::Lines(lines)) => (lines_of(&manager, lines), false),
            Ok(rpc::LogEvent::Missing { node, reason }) => {
                (vec![missing(&manager, Some(node), &reason)], false)
            }
            Ok(rpc::LogEvent::CaughtUp) => continue,
            Ok(rpc::LogEvent::End) => return,
            Err(error) => {
                let reason = format!("the leader: {error}");
                (vec![missing(&manager, None, &reason)], true)
            }
        };
        if !send(&mut chunks, &events).await || is_last {
            return;
        }
    }
}

/// Sends events, or an empty line as a keepalive: only sending detects a closed connection. Returns whether it is open.
async fn send(chunks: &mut Sender<Bytes>, events: &[LogEvent]) -> bool {
    let mut text = Vec::new();
    for event in events {
        // Strings always have a JSON form, and memory can always be written.
        let _ = serde_json::to_writer(&mut text, event);
        text.push(b'\n');
    }
    if text.is_empty() {
        text.push(b'\n');
    }
    chunks.send_data(text.into()).await.is_ok()
}

fn lines_of(manager: &Manager, lines: Vec<rpc::LogLine>) -> Vec<LogEvent> {
    let state = manager.state();
    let line = |line: rpc::LogLine| {
        let task = state.get::<control::Task>(line.task);
        let node = task.and_then(|it| state.get::<control::Node>(it.node?));
        LogEvent::Line(LogLine {
            time: (UNIX_EPOCH + Duration::from_nanos(line.time)).into(),
            task: task.map_or_else(|| line.task.to_string(), |it| task::name(&state, it)),
            task_id: line.task.to_string(),
            node: node.map_or_else(String::new, |it| it.description.hostname.clone()),
            stream: if line.is_stderr { "stderr" } else { "stdout" }.to_owned(),
            text: line.text,
        })
    };
    lines.into_iter().map(line).collect()
}

fn missing(manager: &Manager, node: Option<Id>, reason: &str) -> LogEvent {
    let state = manager.state();
    let message = match node.map(|id| state.get::<control::Node>(id).ok_or(id)) {
        Some(Ok(node)) => format!(
            "logs of {} are missing: {reason}",
            node.description.hostname
        ),
        Some(Err(id)) => format!("logs of node {id} are missing: it was removed"),
        None => format!("logs may be missing: {reason}"),
    };
    LogEvent::Missing(ErrorBody { message })
}
