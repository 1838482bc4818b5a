//! Receivers of alerts, and the records of what they have been told.

use std::collections::BTreeSet;
use std::time::Duration;

use model::Id;
use serde::{Deserialize, Serialize};

use super::Meta;
use crate::Time;

/// A receiver outside the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alert {
    pub id: Id,
    pub meta: Meta,
    pub name: String,
    /// The secret with the receiver's URL.
    pub url_secret: Id,
    pub purpose: AlertPurpose,
    /// `None` before the first attempt.
    pub delivery: Option<Delivery>,
    /// Whether it sends nothing until a test. A restored cluster may be a rehearsal beside the original.
    pub is_suspended: bool,
}

/// The requests that a receiver gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlertPurpose {
    /// A message when a problem has lasted, and when it ends.
    Problems(AlertMessages),
    /// A request without content in each period, while the cluster has a leader.
    Heartbeat(Duration),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertMessages {
    pub format: AlertFormat,
    /// The time for which a problem has to last.
    pub after: Duration,
    /// Whether messages have the last output of a failed task.
    pub has_output: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlertFormat {
    Json,
    Slack,
    Ntfy,
}

/// The result of the attempts to reach a receiver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// The first of the successes or failures in a row.
    pub since: Time,
    /// Empty if the last attempt has succeeded.
    pub error: String,
}

/// One occurrence of a problem. It stays until the problem has ended, and all receivers have heard of that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProblemRecord {
    pub id: Id,
    pub meta: Meta,
    /// [`crate::problems::Problem::key`].
    pub key: String,
    pub object: String,
    /// The name of its last code.
    pub code: String,
    pub is_critical: bool,
    /// The time since which it has that code and severity.
    pub changed: Time,
    pub since: Time,
    /// The time since which it is no effect of another problem; `None` while it is one.
    pub alone_since: Option<Time>,
    pub ended: Option<Time>,
    /// The delivered messages about it, the oldest first.
    pub announced: Vec<Announcement>,
    /// The alerts that have delivered its end.
    pub closed: BTreeSet<Id>,
}

/// A problem as an alert has delivered it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announcement {
    pub alert: Id,
    pub code: String,
    pub is_critical: bool,
}

impl ProblemRecord {
    /// The messages that an alert has delivered.
    pub fn announced_by(&self, alert: Id) -> impl Iterator<Item = &Announcement> {
        self.announced
            .iter()
            .filter(move |message| message.alert == alert)
    }
}

impl Alert {
    /// The settings of its messages; `None` for a heartbeat.
    #[must_use]
    pub const fn messages(&self) -> Option<AlertMessages> {
        match self.purpose {
            AlertPurpose::Problems(messages) => Some(messages),
            AlertPurpose::Heartbeat(_) => None,
        }
    }
}
