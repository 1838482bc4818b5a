//! The key that members seal their gossip with. Keys themselves never travel over this API.

use serde::{Deserialize, Serialize};

/// That the members of the cluster have a new key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct KeyRotation {
    /// How many live members were told.
    pub members: u64,
    /// Names of those that have not confirmed it in time.
    pub missing: Vec<String>,
    /// Milliseconds until the last one had, or until the wait was over.
    pub after_ms: f64,
}
