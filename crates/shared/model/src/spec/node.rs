//! What managers say of a node.

use serde::{Deserialize, Serialize};

use super::Labels;

/// A node as it is to be.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSpec {
    /// Notes about it, which constraints can refer to.
    pub labels: Labels,
    /// Whether it is to be a manager.
    pub role: Role,
    /// Whether it takes tasks.
    pub availability: Availability,
    /// A name that a client of Docker has given it. Only such clients use it.
    #[serde(default)]
    pub name: String,
}

/// What a node does for the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// It runs tasks.
    #[default]
    Worker,
    /// It keeps the cluster's state as well.
    Manager,
}

/// Whether a node takes tasks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Availability {
    /// It does.
    #[default]
    Active,
    /// It keeps those that it has.
    Pause,
    /// It has none.
    Drain,
}
