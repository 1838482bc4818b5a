//! A node's answer to the leader's request for logs.

use std::collections::VecDeque;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use model::Id;
use rpc::{Error, LogEvent, LogLine, LogRequest, MessageSender, Tls};
use runtime::{Executor, LogReader};
use tokio::time::{Instant, sleep};
use tracing::debug;

use super::KEEPALIVE;

/// Interval at which log files are checked for new lines.
const POLL: Duration = Duration::from_millis(200);
/// Time for a task that is reported as starting to get its log.
const LAUNCH: Duration = Duration::from_secs(30);

/// Sends the requested lines until the stream is complete or the leader closes it.
pub(crate) async fn send(leader: String, tls: Tls, request: LogRequest, executor: Executor) {
    let sent = async {
        let sender = rpc::deliver_logs(&leader, &tls, request.id).await?;
        stream(sender, &request, &executor).await
    };
    if let Err(error) = sent.await {
        debug!(leader, %error, "a stream of logs was closed");
    }
}

async fn stream(
    mut sender: MessageSender<LogEvent>,
    request: &LogRequest,
    executor: &Executor,
) -> Result<(), Error> {
    // A task can write faster than the client reads.
    let until = (!request.follow).then(|| nanoseconds(SystemTime::now()));
    let open = |task: &Id| match executor.read_log(*task, request.tail) {
        Ok(reader) => Some(Log {
            task: *task,
            reader,
            since: request.since,
            until: until.unwrap_or(u64::MAX),
            lines: VecDeque::new(),
            is_drained: false,
            is_complete: false,
            awaited_until: Instant::now() + LAUNCH,
            error: None,
        }),
        Err(error) => {
            debug!(%task, %error, "a log cannot be read");
            None
        }
    };
    let mut logs: Vec<_> = request.tasks.iter().filter_map(open).collect();
    while let Some(lines) = next_lines(&mut logs) {
        sender.send(&LogEvent::Lines(lines)).await?;
    }
    if request.follow {
        sender.send(&LogEvent::CaughtUp).await?;
    }
    let mut sent = Instant::now();
    while request.follow && !logs.iter().all(|log| log.is_complete) {
        sleep(POLL).await;
        for log in &mut logs {
            log.is_drained = log.is_complete;
        }
        while let Some(lines) = next_lines(&mut logs) {
            sender.send(&LogEvent::Lines(lines)).await?;
            sent = Instant::now();
        }
        if sent.elapsed() > KEEPALIVE {
            sender.send(&LogEvent::Lines(Vec::new())).await?;
            sent = Instant::now();
        }
    }
    // The leader would ask for a followed log again at once.
    let error = logs
        .iter()
        .find_map(|it| it.error.as_ref())
        .filter(|_| !request.follow);
    let last = error.map_or(LogEvent::End, |it| LogEvent::Missing {
        node: Id::new(0),
        reason: it.to_string(),
    });
    sender.send(&last).await
}

/// Log of one task.
struct Log {
    task: Id,
    reader: LogReader,
    /// Time of the first and the last requested line.
    since: u64,
    until: u64,
    /// Lines that have not been merged yet.
    lines: VecDeque<LogLine>,
    /// Whether the end of the file was reached since the last poll.
    is_drained: bool,
    /// Whether the task has ended and everything was read.
    is_complete: bool,
    awaited_until: Instant,
    error: Option<std::io::Error>,
}

/// Up to 100 lines of all logs, merged by time; `None` when all are drained.
fn next_lines(logs: &mut [Log]) -> Option<Vec<LogLine>> {
    const MOST: usize = 100;
    let next = || {
        logs.iter_mut().for_each(Log::fill);
        let waiting = logs.iter_mut().filter(|log| !log.lines.is_empty());
        let oldest = waiting.min_by_key(|log| log.lines.front().map(|line| line.time));
        oldest.and_then(|log| log.lines.pop_front())
    };
    let lines: Vec<_> = std::iter::from_fn(next).take(MOST).collect();
    (!lines.is_empty()).then_some(lines)
}

impl Log {
    fn fill(&mut self) {
        while self.lines.is_empty() && !self.is_drained {
            // Checked before reading, so that the last lines are not missed.
            let has_ended = (self.reader.has_begun() || Instant::now() > self.awaited_until)
                && self.reader.has_ended();
            let lines = self
                .reader
                .read()
                .map_err(|it| self.error = Some(it))
                .unwrap_or_default();
            let last = lines.last().map(|line| nanoseconds(line.time));
            self.is_drained = last.is_none_or(|last| last > self.until);
            self.is_complete = self.is_drained && has_ended;
            let lines = lines.into_iter().map(|line| LogLine {
                task: self.task,
                time: nanoseconds(line.time),
                is_stderr: line.is_stderr,
                text: line.text,
            });
            let range = self.since..=self.until;
            self.lines
                .extend(lines.filter(|it| range.contains(&it.time)));
        }
    }
}

fn nanoseconds(time: SystemTime) -> u64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}
