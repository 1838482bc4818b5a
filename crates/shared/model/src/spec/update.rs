//! How the tasks of a service are replaced.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// How the tasks of a service are replaced by others.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct UpdateSpec {
    /// How many at a time; 0 is all.
    pub parallelism: u64,
    /// How long to wait after each.
    pub delay: Duration,
    /// How long a new task is watched: one that ends sooner has failed.
    pub monitor: Duration,
    /// What happens when too many have failed.
    pub failure_action: FailureAction,
    /// The share of all tasks, 0 to 1, that may fail.
    pub max_failure_ratio: f32,
    /// What goes first.
    pub order: UpdateOrder,
}

impl Default for UpdateSpec {
    fn default() -> Self {
        Self {
            parallelism: 1,
            delay: Duration::ZERO,
            monitor: Duration::from_secs(5),
            failure_action: FailureAction::Pause,
            max_failure_ratio: 0.0,
            order: UpdateOrder::StopFirst,
        }
    }
}

/// What happens when an update fails.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureAction {
    /// It stops where it is.
    #[default]
    Pause,
    /// It goes on.
    Continue,
    /// The service is made what it was before.
    Rollback,
}

/// What goes first when a task is replaced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpdateOrder {
    /// The old one ends, then the new one starts.
    #[default]
    StopFirst,
    /// The new one runs, then the old one ends.
    StartFirst,
}
