//! The nodes on which services have directories.

use model::Id;
use serde::{Deserialize, Serialize};

use super::Meta;

/// A directory of one node. While a service mounts it, the service's tasks run on that node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tie {
    /// The source of the bind, as the specification has it.
    pub source: String,
    /// Its path in the task.
    pub target: String,
    /// The host name of the node: a machine that joins again has another identifier.
    pub node: String,
    /// Whether a deploy has named the node, for a relative path. The tie then holds for any number of tasks.
    pub is_stated: bool,
    /// Whether a task has started with the directory, and could write to it.
    pub has_files: bool,
}

/// The ties of a removed service. The next service with its name gets them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeftTies {
    pub id: Id,
    pub meta: Meta,
    /// Name of the service.
    pub service: String,
    pub stack: Option<String>,
    pub ties: Vec<Tie>,
}
