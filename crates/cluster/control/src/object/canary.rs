//! Canaries: extra tasks of a service that try another task specification on a share of its traffic.

use model::spec::TaskSpec;
use serde::{Deserialize, Serialize};

use crate::Time;

/// Fewer errors in a minute abort no canary, whatever their share is.
const MIN_ERRORS: u64 = 10;

/// The canary of a service. Its tasks have [`super::Slot::Canary`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Canary {
    pub task: TaskSpec,
    pub settings: CanarySettings,
    pub started: Time,
    pub state: CanaryState,
}

/// The settings that `netctl canary update` can change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CanarySettings {
    pub replicas: u64,
    /// Its share of new connections and requests, in per cent.
    pub share: u8,
    /// The highest share of errors among its requests, in hundredths of a per cent; `None` for no limit.
    pub max_errors: Option<u16>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CanaryState {
    Open,
    /// The service has got another task specification. The canary keeps its share until that update stops.
    Closing,
    /// The leader has removed its tasks, for this reason. The record stays until the next canary or release of the service.
    Aborted(String),
}

impl Canary {
    /// Whether it is to have tasks.
    #[must_use]
    pub const fn has_tasks(&self) -> bool {
        matches!(self.state, CanaryState::Open | CanaryState::Closing)
    }

    /// Whether the counts of its last minute exceed its limit.
    #[must_use]
    pub fn has_too_many_errors(&self, requests: u64, errors: u64) -> bool {
        let exceeds =
            |limit: u16| u128::from(errors) * 10_000 > u128::from(requests) * u128::from(limit);
        errors >= MIN_ERRORS && self.settings.max_errors.is_some_and(exceeds)
    }
}
