//! Events of containers and of the cluster's objects, and their history.

use std::collections::BTreeMap;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// Something has happened to an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Event {
    /// When, by the clock of the node that has recorded it.
    pub time: Timestamp,
    /// One of [`Self::KINDS`].
    #[serde(rename = "Type")]
    pub kind: String,
    /// In Docker's words: `create`, `start`, `die`, `update`, `remove`. For a request, its operation.
    pub action: String,
    /// The identifier of the object.
    #[serde(rename = "ID")]
    pub id: String,
    /// Whether all managers have the event, not this node alone.
    pub is_shared: bool,
    /// Its `name`, and what has changed: `replicas.old`, `replicas.new`.
    pub attributes: BTreeMap<String, String>,
    /// One line for operators; empty for routine. This and what follows is not known before 0.9.0.
    #[serde(default)]
    pub message: String,
    /// Whether something has gone wrong.
    #[serde(default)]
    pub is_warning: bool,
    /// Name of the service that it concerns; empty for none.
    #[serde(default)]
    pub service: String,
    /// Likewise the stack.
    #[serde(default)]
    pub stack: String,
    /// Likewise the node.
    #[serde(default)]
    pub node: String,
    /// Version of the object of a shared event, by which the copies of several managers are recognised.
    #[serde(default)]
    pub version: u64,
}

impl Event {
    /// Docker's types, then [`Self::OWN_KINDS`].
    pub const KINDS: [&str; 11] = [
        "config",
        "container",
        "image",
        "network",
        "node",
        "secret",
        "service",
        "volume",
        "netd",
        "request",
        "task",
    ];
    /// The types that Docker lacks: the daemon itself, a client's change, and tasks.
    pub const OWN_KINDS: [&str; 3] = ["netd", "request", "task"];

    /// A routine event of this node, at this moment.
    #[must_use]
    pub fn now(kind: &str, action: &str, id: &str) -> Self {
        Self {
            time: SystemTime::now().into(),
            kind: kind.to_owned(),
            action: action.to_owned(),
            id: id.to_owned(),
            is_shared: false,
            attributes: BTreeMap::new(),
            message: String::new(),
            is_warning: false,
            service: String::new(),
            stack: String::new(),
            node: String::new(),
            version: 0,
        }
    }
}

/// Selects events. An empty text selects all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct HistoryQuery {
    /// Time of the oldest one.
    pub since: Option<Timestamp>,
    /// Time of the newest one.
    pub until: Option<Timestamp>,
    /// Name of a service, also of a removed one.
    pub service: String,
    /// Name of a stack.
    pub stack: String,
    /// Name of a node.
    pub node: String,
    /// One of [`Event::KINDS`].
    #[serde(rename = "type")]
    pub kind: String,
    /// Whether only warnings are wanted.
    pub warnings: bool,
    /// Whether routine events are wanted, too.
    pub all: bool,
    /// Number of newest events; [`Self::DEFAULT_LIMIT`] unless given.
    pub limit: Option<usize>,
}

impl HistoryQuery {
    /// Events in an answer, unless the query has a limit.
    pub const DEFAULT_LIMIT: usize = 1000;
    /// The highest limit.
    pub const MAX_LIMIT: usize = 50_000;

    /// Whether an event is selected.
    #[must_use]
    pub fn matches(&self, event: &Event) -> bool {
        let is = |wanted: &str, actual: &str| wanted.is_empty() || wanted == actual;
        // The deploy of a stack changes its services.
        let rest = self.service.strip_prefix(&event.stack);
        let named = event.attributes.get("services");
        let is_of_stack = event.service.is_empty()
            && rest.is_some_and(|it| it.starts_with('_'))
            && named.is_none_or(|all| all.split(' ').any(|it| it == self.service));
        (is(&self.service, &event.service) || (is_of_stack && event.kind == "request"))
            && is(&self.stack, &event.stack)
            && is(&self.node, &event.node)
            && is(&self.kind, &event.kind)
            && (self.all || !event.message.is_empty())
            && (!self.warnings || event.is_warning)
            && self.since.is_none_or(|it| event.time >= it)
            && self.until.is_none_or(|it| event.time <= it)
    }
}

/// Past events.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct History {
    /// The oldest one is the first.
    pub events: Vec<Event>,
    /// Whether the limit has left out older ones.
    pub has_more: bool,
    /// A sentence for each node that has not answered.
    pub warnings: Vec<String>,
}
