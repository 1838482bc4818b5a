//! The HTTP requests that the proxy has forwarded.

use serde::{Deserialize, Serialize};

/// The requests of one route that one task has got through one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HttpCounters {
    /// The name of the route's service.
    pub service: String,
    /// As [`crate::HttpRoute::name`].
    pub route: String,
    /// `SERVICE.SLOT.ID`. Empty for the requests that have found no task.
    pub task: String,
    /// Since the start of the node's proxy.
    pub total: HttpCounts,
    /// Of the last minute.
    pub recent: HttpCounts,
}

/// Some requests, with their errors and latency.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HttpCounts {
    /// All requests.
    pub requests: u64,
    /// Answers with a status of 5xx, broken answers, and gRPC's `UNKNOWN`, `INTERNAL`, `UNAVAILABLE` and `DATA_LOSS`.
    pub errors: u64,
    /// The requests by the time until the head of their answer: up to 1, 2, 5, 10, 25, 50, 100, 250 and 500 ms, up to 1, 2.5, 5 and
    /// 10 s, and the rest. It is not cumulative.
    pub latency: [u64; 14],
    /// The sum of those times, in microseconds.
    pub latency_sum_us: u64,
}

impl HttpCounts {
    /// Adds other requests.
    pub fn add(&mut self, other: &Self) {
        self.requests = self.requests.saturating_add(other.requests);
        self.errors = self.errors.saturating_add(other.errors);
        self.latency_sum_us = self.latency_sum_us.saturating_add(other.latency_sum_us);
        for (bucket, added) in self.latency.iter_mut().zip(other.latency) {
            *bucket = bucket.saturating_add(added);
        }
    }
}

/// The requests of one route that one task has got in the last minute, through all nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HttpRow {
    /// As [`crate::HttpRoute::name`].
    pub route: String,
    /// The name of its service.
    pub service: String,
    /// The task's service and slot, `web.1`; empty for the requests that have found no task.
    pub task: String,
    /// The task's identifier; likewise.
    #[serde(rename = "TaskID")]
    pub task_id: String,
    /// All requests.
    pub requests: u64,
    /// As [`HttpCounts::errors`].
    pub errors: u64,
    /// The median of the time until the head of an answer, in microseconds, estimated from buckets; `null` without answers.
    pub median_us: Option<u64>,
    /// The same for the 99th percentile.
    pub p99_us: Option<u64>,
}

/// The requests of the last minute.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HttpTraffic {
    /// Ordered by service, route and task.
    pub rows: Vec<HttpRow>,
    /// A sentence for each node that has not answered.
    pub warnings: Vec<String>,
}
