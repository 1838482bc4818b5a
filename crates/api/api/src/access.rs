//! Roles of API clients, and the tokens that carry them.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::Timestamp;

words! {
    /// The rights of a client. Each role includes those before it, except that `discover` gets no metrics.
    #[derive(PartialOrd, Ord)]
    AccessRole {
        /// Reads `/metrics` and `/metrics/targets`, and nothing else.
        Metrics "metrics",
        /// Lists and inspects objects, without environment, arguments and options of mounts.
        #[default]
        Discover "discover",
        /// Also reads whole specifications, logs and statistics, but no files, data of configs or keys.
        Read "read",
        /// Also scales, restarts, rolls back and drains.
        Operate "operate",
        /// Everything: root on every node.
        Admin "admin",
    }
}

impl AccessRole {
    /// All roles; `role as usize` is the index of each.
    pub const ALL: [Self; 5] = [
        Self::Metrics,
        Self::Discover,
        Self::Read,
        Self::Operate,
        Self::Admin,
    ];
}

/// A token to create.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct TokenSpec {
    /// Its name, unique in the cluster.
    pub name: String,
    /// The role of its clients.
    pub role: AccessRole,
    /// Milliseconds until it expires; `null` for never.
    #[serde(default)]
    pub lifetime_ms: Option<u64>,
}

/// A token, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Token {
    /// Its name.
    pub name: String,
    /// The role of its clients.
    pub role: AccessRole,
    /// Time of its creation.
    pub created: Timestamp,
    /// End of its validity; `null` for never.
    pub expires: Option<Timestamp>,
}

/// The text that clients present. Managers store only its hash.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TokenSecret {
    /// The text.
    pub secret: String,
}

impl fmt::Debug for TokenSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenSecret")
    }
}
