use serde::{Deserialize, Serialize};

use crate::{ErrorBody, Timestamp};

/// Selects lines of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LogQuery {
    /// Whether the stream continues with new lines.
    pub follow: bool,
    /// Number of last lines of each task; all lines unless given.
    pub tail: Option<u64>,
    /// Time of the oldest line.
    pub since: Option<Timestamp>,
}

/// An element of a stream of logs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum LogEvent {
    /// A line.
    Line(LogLine),
    /// Lines are missing, for this reason.
    Missing(ErrorBody),
}

/// A line of a log, or a part of a line longer than 16 KiB.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct LogLine {
    /// Time by the node's clock.
    pub time: Timestamp,
    /// The task's name: `web.1`.
    pub task: String,
    /// Its identifier.
    #[serde(rename = "TaskID")]
    pub task_id: String,
    /// Its node's host name.
    pub node: String,
    /// `stdout` or `stderr`.
    pub stream: String,
    /// The text with its line feed.
    pub text: String,
}
