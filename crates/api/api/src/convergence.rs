//! Convergence: how far what each node says of itself is known to the others.
//!
//! A node's records are its table, which only the node itself changes; each change gives it the next
//! version. The node that answers asks all live members which versions they have.

use serde::{Deserialize, Serialize};

/// Who has the table of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Convergence {
    /// The owner's, as in [`crate::Member`].
    #[serde(rename = "ID")]
    pub id: String,
    /// The owner: the node whose table it is.
    pub name: String,
    /// The table's version on the node that answers.
    pub version: u64,
    /// What the other live members have of it.
    pub holders: Vec<Holder>,
    /// Names of those holders that have an older version, or have not answered.
    pub lagging: Vec<String>,
    /// For how long the worst of them has been behind, in milliseconds; 0 when none is.
    pub lag_ms: u64,
}

/// What a member has of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Holder {
    /// The member's name.
    pub name: String,
    /// The version that it has; `null` when it has not answered.
    pub version: Option<u64>,
    /// For how long it has been behind, in milliseconds; 0 when it is not.
    pub behind_ms: u64,
}
