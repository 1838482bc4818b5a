//! Logs of tasks, on their way from the nodes to the manager that a client asks.
//!
//! ```text
//! manager ── LogQuery ──► leader ── FromManager::SendLogs, by sessions ──► nodes
//!         ◄── LogEvent ──        ◄── LogEvent, on connections of their own ──
//! ```
//!
//! TCP's flow control reaches from the client to the log file: a slow client slows the reading of the log, not the
//! task.

use std::collections::BTreeSet;

use model::Id;
use model::spec::Role;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::certificate::Identity;
use crate::connection::TIMEOUT;
use crate::error::Error;
use crate::frames::{FrameReader, FrameWriter};
use crate::server::Services;
use crate::service::Service;
use crate::session::{MessageReceiver, MessageSender, NODE_TIMEOUT, Session};
use crate::tls::Tls;

/// A client's query for logs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogQuery {
    /// The tasks.
    pub source: LogSource,
    /// Number of last lines of each task; all lines unless given.
    pub tail: Option<u64>,
    /// Time of the first line, as in [`LogLine::time`].
    pub since: u64,
    /// Whether to continue with new lines.
    pub follow: bool,
}

/// The tasks of a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogSource {
    /// All tasks of a service: running, ended, and with `follow` also future ones.
    Service(Id),
    /// One task.
    Task(Id),
}

/// The leader's request to a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogRequest {
    /// Identifies the request on this leader; the node's connection names it.
    pub id: u64,
    /// Tasks of the node.
    pub tasks: BTreeSet<Id>,
    /// As in [`LogQuery`].
    pub tail: Option<u64>,
    /// As in [`LogQuery`].
    pub since: u64,
    /// As in [`LogQuery`].
    pub follow: bool,
}

/// An element of a stream of logs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogEvent {
    /// Lines, the oldest first. An empty list is a keepalive.
    Lines(Vec<LogLine>),
    /// All lines from before the query have been sent.
    CaughtUp,
    /// Lines of a node are missing.
    Missing {
        /// The node; 0 for all.
        node: Id,
        /// The reason.
        reason: String,
    },
    /// The stream is complete.
    End,
}

/// A line of a log, or a part of a line longer than 16 KiB.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogLine {
    /// The task.
    pub task: Id,
    /// Nanoseconds since 1970, by the node's clock.
    pub time: u64,
    /// Whether the task wrote it to standard error.
    pub is_stderr: bool,
    /// The text with its line feed.
    pub text: String,
}

/// Purpose of a connection, its first message.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LogPurpose {
    /// A manager queries logs.
    Query(LogQuery),
    /// A node answers the [`LogRequest`] of this number.
    Deliver(u64),
}

/// Queries logs from the leader.
///
/// # Errors
/// When the leader is unreachable.
pub async fn query_logs(
    address: &str,
    tls: &Tls,
    query: LogQuery,
) -> Result<MessageReceiver<LogEvent>, Error> {
    let session =
        Session::relayed((address, tls), Service::TaskLogs, &LogPurpose::Query(query)).await?;
    Ok(session.receiver)
}

/// Opens a stream to the leader for the answer to a [`LogRequest`].
///
/// # Errors
/// When the leader is unreachable.
pub async fn deliver_logs(
    address: &str,
    tls: &Tls,
    request: u64,
) -> Result<MessageSender<LogEvent>, Error> {
    let session = Session::relayed(
        (address, tls),
        Service::TaskLogs,
        &LogPurpose::Deliver(request),
    )
    .await?;
    Ok(session.sender)
}

/// Serves a connection on a manager.
pub(crate) async fn serve(
    node: Identity,
    (mut reader, writer): (FrameReader, FrameWriter),
    services: &impl Services,
) -> Result<(), Error> {
    let purpose = timeout(TIMEOUT, reader.next()).await??;
    reader.set_limit(Service::TaskLogs.limit());
    let Session { sender, receiver } = Session::new((reader, writer), NODE_TIMEOUT);
    match purpose {
        LogPurpose::Query(query) if node.role == Role::Manager => {
            services.send_logs(node, query, sender).await;
        }
        LogPurpose::Query(_) => {}
        LogPurpose::Deliver(request) => services.receive_logs(node, request, receiver).await,
    }
    Ok(())
}
