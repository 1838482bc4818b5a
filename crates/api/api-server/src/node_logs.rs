//! Logs of this node's containers and tasks.

use std::time::{Duration, UNIX_EPOCH};

use api::cluster::{LogEvent, LogLine, LogQuery};
use api::{Feed, Feeder};
use runtime::LogReader;
use tokio::time::sleep;
use workloads::containers::Log;

use crate::Handle;
use crate::refusal::Refusal;

/// Parts of a log that may wait for the client.
const QUEUE: usize = 4;
/// Time between two looks at a log.
const LOOK: Duration = Duration::from_millis(50);
/// Empty lines in a log that has nothing new: only sending detects a closed connection.
const KEEPALIVE: u32 = 100;

pub(crate) async fn logs(
    agent: &Handle,
    name: &str,
    query: &LogQuery,
) -> Result<Feed<LogEvent>, Refusal> {
    let container = agent.containers.lookup(name)?;
    let api::Container { name, id, .. } = container.describe()?;
    Ok(lines(agent, container.log(query.tail)?, (name, id), query))
}

/// The lines of a log on this node, with the name and the ID of its writer.
pub(crate) fn lines(
    agent: &Handle,
    Log { reader, is_active }: Log,
    (name, id): (String, String),
    query: &LogQuery,
) -> Feed<LogEvent> {
    let node = agent.state.borrow().node.to_string();
    let writer = Writer {
        node,
        name,
        id,
        is_active,
    };
    let (feeder, feed) = Feed::new(QUEUE);
    tokio::spawn(forward(writer, reader, *query, feeder));
    feed
}

/// The source of a log.
struct Writer {
    node: String,
    name: String,
    id: String,
    /// Whether more may follow.
    is_active: Box<dyn Fn() -> bool + Send + Sync>,
}

/// Sends the lines of a log, with `follow` until the container has ended.
async fn forward(writer: Writer, mut reader: LogReader, query: LogQuery, feeder: Feeder<LogEvent>) {
    let since = query.since.map_or(UNIX_EPOCH, |it| it.0);
    let mut idle = 0_u32;
    loop {
        // Nothing follows what is read after the end.
        let is_last = !query.follow || !(writer.is_active)();
        let Ok(lines) = reader.read() else { return };
        let is_empty = lines.is_empty();
        let lines = lines.into_iter().filter(|line| line.time >= since);
        let events: Vec<_> = lines
            .map(|line| {
                LogEvent::Line(LogLine {
                    time: line.time.into(),
                    task: writer.name.clone(),
                    task_id: writer.id.clone(),
                    node: writer.node.clone(),
                    stream: if line.is_stderr { "stderr" } else { "stdout" }.to_owned(),
                    text: line.text,
                })
            })
            .collect();
        if is_empty && is_last {
            return;
        }
        idle = if is_empty { idle + 1 } else { 0 };
        let is_due = !events.is_empty() || (is_empty && idle.is_multiple_of(KEEPALIVE));
        if is_due && feeder.send(events).await.is_err() {
            return;
        }
        if is_empty {
            sleep(LOOK).await;
        }
    }
}
