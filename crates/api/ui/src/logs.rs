//! Past lines of a log, beside the stream of a screen.

use api::cluster::{LogEvent, LogQuery};
use api::{ClientError, Feed, NodeApi};
use serde::Deserialize;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PastLog {
    service: String,
    #[serde(default)]
    task: String,
    /// Lines of each task; all without it.
    tail: Option<u64>,
}

pub(crate) async fn past(
    api: &dyn NodeApi,
    wanted: PastLog,
) -> Result<Feed<LogEvent>, ClientError> {
    open(
        api,
        (&wanted.service, &wanted.task),
        &LogQuery {
            follow: false,
            tail: wanted.tail,
            since: None,
        },
    )
    .await
}

/// The log of a task if one is named, else of the service.
pub(crate) async fn open(
    api: &dyn NodeApi,
    (service, task): (&str, &str),
    query: &LogQuery,
) -> Result<Feed<LogEvent>, ClientError> {
    if task.is_empty() {
        api.service_logs(service, query).await
    } else {
        api.task_logs(task, query).await
    }
}
