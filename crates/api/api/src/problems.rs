//! The problems of a cluster, and the receivers of alerts about them.

use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// Something in the cluster that needs the operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ClusterProblem {
    /// A topic and the object, as in `service/web`. It stays the same while the problem lasts, even if the code changes.
    #[serde(rename = "ID")]
    pub id: String,
    /// The kind of the problem, for scripts.
    pub code: String,
    /// The name of the node, service, volume, address or alert.
    pub object: String,
    /// The problem in a few words.
    pub title: String,
    /// Its cause.
    pub cause: String,
    /// The time when it began.
    pub since: Timestamp,
    /// Whether something is down, or data is in danger.
    pub is_critical: bool,
    /// The next command.
    pub next: String,
    /// The node on which that command has to run; empty for any manager.
    pub next_on: String,
    /// The ID of the problem that causes this one; empty for none.
    pub effect_of: String,
    /// The ID of the ended task whose output may explain it; empty for none.
    pub task: String,
}

impl ClusterProblem {
    /// The next command, with the node that it needs.
    #[must_use]
    pub fn next_step(&self) -> String {
        match self.next_on.as_str() {
            "" => format!("Next: {}", self.next),
            node => format!("Next, on {node}: {}", self.next),
        }
    }
}

words! {
    /// The form of an alert's messages.
    AlertFormat {
        /// A JSON document with all fields of the problems.
        #[default]
        Json "json",
        /// A text for Slack's incoming webhooks, which other chat servers accept, too.
        Slack "slack",
        /// A text for a topic of ntfy.
        Ntfy "ntfy",
    }
}

/// A receiver of alerts or heartbeats.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct AlertSpec {
    /// Its name, unique in the cluster.
    pub name: String,
    /// The name of the secret with its URL.
    pub url_secret: String,
    /// The period of heartbeats in milliseconds. Such a receiver gets no messages, so the fields below do not apply.
    pub heartbeat_ms: Option<u64>,
    /// The form of its messages.
    pub format: AlertFormat,
    /// Milliseconds for which a problem has to last.
    pub after_ms: u64,
    /// Whether messages have the last output of a failed task.
    pub has_output: bool,
}

impl Default for AlertSpec {
    fn default() -> Self {
        Self {
            name: String::new(),
            url_secret: String::new(),
            heartbeat_ms: None,
            format: AlertFormat::default(),
            after_ms: 60_000,
            has_output: true,
        }
    }
}

/// A receiver, and whether netd reaches it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Alert {
    /// Its settings.
    pub spec: AlertSpec,
    /// `untried`, `ok`, `failing` or `suspended`.
    pub delivery: String,
    /// The time since which the delivery is in that state.
    pub since: Timestamp,
    /// The error of the last attempt; empty unless the delivery is failing.
    pub error: String,
    /// The number of problems in its next message.
    pub pending: u64,
}
