//! The request with which a client waits for managers, instead of polling them.

use serde::{Deserialize, Serialize};

/// The kind of the objects whose changes a client waits for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Subject {
    /// A service with its tasks, and their nodes and volumes.
    #[default]
    Service,
    /// The same for all services of a stack.
    Stack,
    /// A node with its tasks and volumes.
    Node,
    /// The record of a volume.
    Volume,
    /// A network, without its members.
    Network,
}

/// The state of some objects at the end of a wait.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Mark {
    /// A digest of their versions, for the next request. It differs after each change.
    pub digest: u64,
    /// Of services: whether each has its addresses, its ports and just the tasks that its spec calls for, and no task is stopping.
    pub is_settled: bool,
    /// Of services: the time since the last change of a task that a node has; `null` without such a task.
    pub unchanged_ms: Option<u64>,
}
