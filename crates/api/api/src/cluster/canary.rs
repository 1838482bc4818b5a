//! Canaries: extra tasks of a service that try another task specification on a share of its traffic.

use serde::{Deserialize, Serialize};

use super::{ServiceSpec, TaskSpec};
use crate::Timestamp;

/// The canary of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Canary {
    /// The service's name.
    pub service: String,
    /// Whether it is open, or how it has ended.
    pub state: CanaryState,
    /// The reason of an abort; empty otherwise.
    pub reason: String,
    /// The time of its start.
    pub started: Timestamp,
    /// Its share of new connections and requests, in per cent.
    pub share: u8,
    /// The number of its tasks that are to run while it is not aborted.
    pub replicas: u64,
    /// The number of its tasks that run.
    pub running: u64,
    /// The highest share of errors among its requests, in hundredths of a per cent; `null` for no limit.
    pub max_errors: Option<u16>,
    /// The specification of its tasks.
    pub task: TaskSpec,
    /// Its requests of the last minute; `null` if its service has no route, and outside of [`Canaries`].
    #[serde(default)]
    pub traffic: Option<CanaryTraffic>,
}

/// The HTTP requests that the two sides of a service have got in the last minute.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CanaryTraffic {
    /// The requests of the canary's tasks.
    pub requests: u64,
    /// The errors among them.
    pub errors: u64,
    /// The requests of the service's replicas.
    pub stable_requests: u64,
    /// The errors among them.
    pub stable_errors: u64,
}

words! {
    /// The state of a canary.
    CanaryState {
        /// It gets its share.
        #[default]
        Open "open",
        /// The service has got another task specification. The canary keeps its share until that update stops.
        Closing "closing",
        /// The leader has removed its tasks.
        Aborted "aborted",
    }
}

/// The canaries of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Canaries {
    /// Ordered by service.
    pub canaries: Vec<Canary>,
    /// A sentence for each node whose requests are missing.
    pub warnings: Vec<String>,
}

/// The stated settings of a canary. The others stay as they are, or have their defaults in a new canary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct CanaryOptions {
    /// [`Canary::share`]; 10 by default.
    pub share: Option<u8>,
    /// [`Canary::replicas`]; 1 by default.
    pub replicas: Option<u64>,
    /// [`Canary::max_errors`]; no limit by default.
    pub max_errors: Option<u16>,
    /// Whether the present limit of errors is removed.
    pub lifts_max_errors: bool,
}

/// A new canary.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct CanaryStart {
    /// The version of the service that `spec` is derived from.
    pub version: u64,
    /// The whole specification, as for an update. Only its task may differ from the present one.
    pub spec: ServiceSpec,
    /// The settings of the canary.
    #[serde(default)]
    pub options: CanaryOptions,
}
