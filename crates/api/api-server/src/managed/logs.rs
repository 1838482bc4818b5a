//! Logs of services and tasks.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use api::cluster::{LogEvent, LogLine, LogQuery};
use api::{ErrorBody, Feed, Feeder};
use control::State;
use model::Id;
use raft::Manager;
use rpc::{LogSource, MessageReceiver};
use tokio::task::JoinSet;

use super::{Refusal, gather, task};
use crate::{ThisNode, node_logs};

/// Batches of lines that may wait for the client.
const QUEUE: usize = 4;

pub(crate) async fn of_service(
    agent: &ThisNode,
    name: &str,
    query: &LogQuery,
) -> Result<Feed<LogEvent>, Refusal> {
    follow(
        |state| Ok(LogSource::Service(state.find::<control::Service>(name)?.id)),
        agent,
        name,
        query,
    )
    .await
}

pub(crate) async fn of_task(
    agent: &ThisNode,
    name: &str,
    query: &LogQuery,
) -> Result<Feed<LogEvent>, Refusal> {
    follow(
        |state| Ok(LogSource::Task(task::find(state, name)?.id)),
        agent,
        name,
        query,
    )
    .await
}

/// The logs of the object that `name` refers to.
async fn follow(
    find: impl FnOnce(&State) -> Result<LogSource, Refusal>,
    agent: &ThisNode,
    name: &str,
    query: &LogQuery,
) -> Result<Feed<LogEvent>, Refusal> {
    let manager = agent.manager()?;
    let latest = manager.latest().await;
    let state = manager.state();
    let source = find(&state);
    let tasks = match &source {
        Ok(LogSource::Service(id)) => Vec::from_iter(state.all_tasks_of(*id)),
        Ok(LogSource::Task(id)) => Vec::from_iter(state.get::<control::Task>(*id)),
        Err(_) => Vec::new(),
    };
    if let Err(error) = latest {
        return of_this_node(agent, &state, &tasks, query).ok_or_else(|| error.into());
    }
    let is_off = |task: &&Arc<control::Task>| {
        task.spec
            .process
            .container
            .as_ref()
            .is_some_and(|it| it.log.driver() == "none")
    };
    if !tasks.is_empty() && tasks.iter().all(is_off) {
        let (feeder, feed) = Feed::new(1);
        feeder.offer(LogEvent::Missing(ErrorBody {
            message: format!("logs of {name} are missing: its log driver is none"),
        }));
        return Ok(feed);
    }
    let since = query.since.map(|it| it.0.duration_since(UNIX_EPOCH));
    let since = since.and_then(Result::ok).unwrap_or_default();
    let query = rpc::LogQuery {
        source: source?,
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
    let (feeder, feed) = Feed::new(QUEUE);
    tokio::spawn(forward(manager, events, feeder));
    Ok(feed)
}

/// Without a quorum: the logs of the tasks on this node, if there are any.
fn of_this_node(
    agent: &ThisNode,
    state: &State,
    tasks: &[&Arc<control::Task>],
    query: &LogQuery,
) -> Option<Feed<LogEvent>> {
    let ((feeder, feed), mut readers) = (Feed::new(QUEUE), JoinSet::new());
    let message = "logs of other nodes are missing: the managers have no quorum".to_owned();
    feeder.offer(LogEvent::Missing(ErrorBody { message }));
    let feeder = Arc::new(feeder);
    for it in tasks
        .iter()
        .filter(|it| it.node.is_some_and(|node| gather::is_own(agent, node)))
    {
        let Ok(log) = agent
            .containers
            .lookup(&it.id.container_id())
            .and_then(|it| it.log(query.tail))
        else {
            continue;
        };
        let (mut lines, feeder) = (
            node_logs::lines(
                agent,
                log,
                (task::name(state, it), it.id.to_string()),
                query,
            ),
            feeder.clone(),
        );
        readers.spawn(async move {
            while let Ok(Some(line)) = lines.next().await
                && feeder.send(vec![line]).await.is_ok()
            {}
        });
    }
    if readers.is_empty() {
        return None;
    }
    tokio::spawn(async move {
        tokio::select! { _ = readers.join_all() => {}, () = feeder.closed() => {} }
    });
    Some(feed)
}

/// Forwards events until the stream ends or the client disconnects.
async fn forward(
    manager: Manager,
    mut events: MessageReceiver<rpc::LogEvent>,
    feeder: Feeder<LogEvent>,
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
        if feeder.send(events).await.is_err() || is_last {
            return;
        }
    }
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
