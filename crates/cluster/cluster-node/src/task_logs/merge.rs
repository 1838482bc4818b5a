//! Merges the streams of several nodes by the time of their lines.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use model::Id;
use rpc::{Error, LogEvent, LogLine, MessageSender};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Timeout for the next event of a node.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Reason of [`LogEvent::Missing`] when a node's session ends before the node connects.
const CLOSED: &str = "connection closed";
/// Size of a message in bytes of text, exceeded by one line at most.
const MESSAGE: usize = 256 << 10;

/// Stream of one node.
#[derive(Debug)]
pub(super) struct Source {
    node: Id,
    events: mpsc::Receiver<LogEvent>,
    /// Lines that have not been merged yet.
    lines: VecDeque<LogLine>,
    state: Progress,
}

#[derive(Debug, PartialEq, Eq)]
enum Progress {
    /// Lines from before the request may follow.
    Past,
    /// Only new lines follow.
    CaughtUp,
    End,
    /// The stream has ended early, for this reason.
    Missing(String),
}

impl Source {
    pub(super) const fn new(node: Id, events: mpsc::Receiver<LogEvent>) -> Self {
        Self {
            node,
            events,
            lines: VecDeque::new(),
            state: Progress::Past,
        }
    }

    /// Waits for the next line from before the request, unless there is none.
    async fn fill(&mut self) {
        while self.lines.is_empty() && self.state == Progress::Past {
            self.state = match timeout(TIMEOUT, self.events.recv()).await {
                Ok(Some(LogEvent::Lines(lines))) => {
                    self.lines.extend(lines);
                    continue;
                }
                Ok(Some(LogEvent::CaughtUp)) => Progress::CaughtUp,
                Ok(Some(LogEvent::End)) => Progress::End,
                Ok(Some(LogEvent::Missing { reason, .. })) => Progress::Missing(reason),
                Ok(None) => Progress::Missing(CLOSED.to_owned()),
                Err(_) => Progress::Missing("no answer in time".to_owned()),
            };
        }
    }

    /// Forwards new lines until the stream ends.
    pub(super) async fn forward(mut self, to: mpsc::Sender<LogEvent>) {
        let mut is_open = matches!(self.state, Progress::Past | Progress::CaughtUp);
        while is_open {
            let event = self
                .events
                .recv()
                .await
                .unwrap_or_else(|| LogEvent::Missing {
                    node: self.node,
                    reason: CLOSED.to_owned(),
                });
            is_open = matches!(event, LogEvent::Lines(_) | LogEvent::CaughtUp);
            let is_for_client = matches!(event, LogEvent::Lines(_) | LogEvent::Missing { .. });
            if is_for_client && to.send(event).await.is_err() {
                return;
            }
        }
    }
}

/// Sends all lines from before the request, then which nodes' lines are missing, and returns these nodes. Stores the
/// time of each task's last line in `last`.
pub(super) async fn past(
    sources: &mut Vec<Source>,
    sender: &mut MessageSender<LogEvent>,
    last: &mut BTreeMap<Id, u64>,
) -> Result<Vec<Id>, Error> {
    // In parallel, so that unreachable nodes cost one timeout together.
    let mut filling = JoinSet::new();
    for mut source in sources.drain(..) {
        filling.spawn(async move {
            source.fill().await;
            source
        });
    }
    sources.extend(filling.join_all().await);
    let (mut lines, mut size) = (Vec::new(), 0);
    while let Some(line) = next(sources).await {
        last.insert(line.task, line.time);
        size += line.text.len();
        lines.push(line);
        if size >= MESSAGE {
            let lines = std::mem::take(&mut lines);
            sender.send(&LogEvent::Lines(lines)).await?;
            size = 0;
        }
    }
    sender.send(&LogEvent::Lines(lines)).await?;
    let mut missing = Vec::new();
    for Source { node, state, .. } in sources {
        if let Progress::Missing(reason) = state {
            let (node, reason) = (*node, reason.clone());
            missing.push(node);
            sender.send(&LogEvent::Missing { node, reason }).await?;
        }
    }
    Ok(missing)
}

/// The oldest line of all sources.
async fn next(sources: &mut [Source]) -> Option<LogLine> {
    for source in &mut *sources {
        source.fill().await;
    }
    let waiting = sources.iter_mut().filter(|it| !it.lines.is_empty());
    let oldest = waiting.min_by_key(|it| it.lines.front().map(|line| line.time));
    oldest.and_then(|it| it.lines.pop_front())
}
