//! Scheduled jobs and rebalancing.

use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// The label with the cron expression of a job.
pub const SCHEDULE_LABEL: &str = model::spec::ServiceSpec::SCHEDULE;
/// The label with its time zone.
pub const TIME_ZONE_LABEL: &str = model::spec::ServiceSpec::TIME_ZONE;
/// The label with the time limit of a job's runs.
pub const RUN_TIMEOUT_LABEL: &str = model::spec::ServiceSpec::RUN_TIMEOUT;
/// The start of the error of a task that managers have stopped for that limit.
pub const RUN_TIMED_OUT: &str = model::spec::ServiceSpec::RUN_TIMED_OUT;

/// The schedule of a job, and its runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct JobSchedule {
    /// A cron expression, or `manual`.
    pub expression: String,
    /// The zone of that expression.
    pub time_zone: String,
    /// The next due time.
    pub next: Option<Timestamp>,
    /// The start of the run that has not ended.
    pub running_since: Option<Timestamp>,
    /// Whether that run has kept the next one waiting for more than a minute.
    pub is_late: bool,
    /// The last run that has ended.
    pub last: Option<JobResult>,
}

/// The end of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct JobResult {
    /// Its number.
    pub iteration: u64,
    /// Its time.
    pub ended: Timestamp,
    /// 0 for a success; else that of a failed task, 128 plus its signal, or 1.
    pub exit_code: u8,
    /// Empty for a success.
    pub error: String,
}

/// A request to spread tasks evenly.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct RebalanceRequest {
    /// Names or IDs; none for all.
    pub services: Vec<String>,
    /// Only plans the moves.
    pub dry_run: bool,
}

/// The plan for such a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RebalanceReport {
    /// The tasks that move.
    pub moves: Vec<PlannedMove>,
    /// A sentence for each service whose tasks cannot move.
    pub skipped: Vec<String>,
}

/// A task that moves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PlannedMove {
    /// Name of its service.
    pub service: String,
    /// Its name.
    pub task: String,
    /// Its present node.
    pub from: String,
    /// The node of its successor.
    pub to: String,
}

/// The last rebalancing of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RebalanceStatus {
    /// Tasks that have yet to move.
    pub remaining: u64,
    /// The reason for an early end; empty for none.
    pub error: String,
}
