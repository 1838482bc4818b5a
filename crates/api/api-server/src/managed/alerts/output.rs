//! The last output of failed tasks, for a message.

use std::time::Duration;

use api::cluster::{LogEvent, LogQuery};
use futures_util::future::join_all;
use tokio::time::timeout;

use super::message::OpenProblem;
use crate::ThisNode;

/// The problems of a message that get their output.
const MAX_PROBLEMS: usize = 10;
const MAX_LINES: u64 = 5;
const MAX_LINE_BYTES: usize = 200;
/// A message does not wait longer for a node.
const TIMEOUT: Duration = Duration::from_millis(700);

pub(super) async fn add(agent: &ThisNode, problems: &mut [OpenProblem]) {
    let with_task = problems
        .iter_mut()
        .filter(|open| !open.problem.task.is_empty());
    let reading = Vec::from_iter(with_task.take(MAX_PROBLEMS).map(|open| read(agent, open)));
    // The message leaves with the lines that have arrived.
    let _ = timeout(TIMEOUT, join_all(reading)).await;
}

async fn read(agent: &ThisNode, open: &mut OpenProblem) {
    let query = LogQuery {
        tail: Some(MAX_LINES),
        ..LogQuery::default()
    };
    let Ok(mut log) = crate::managed::logs::of_task(agent, &open.problem.task, &query).await else {
        return;
    };
    while (open.output.len() as u64) < MAX_LINES
        && let Ok(Some(LogEvent::Line(line))) = log.next().await
    {
        let mut text = api::plain(line.text.trim_end());
        text.truncate(text.floor_char_boundary(MAX_LINE_BYTES));
        open.output.push(text);
    }
}
