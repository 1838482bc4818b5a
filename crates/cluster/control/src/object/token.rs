//! Tokens of API clients.

use model::Id;
use serde::{Deserialize, Serialize};

use super::Meta;
use crate::Time;

/// A token. Its secret is not stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApiToken {
    pub id: Id,
    pub meta: Meta,
    pub name: String,
    pub role: TokenRole,
    /// SHA-256 of the secret.
    pub hash: [u8; 32],
    /// End of its validity; `None` for never.
    pub expires: Option<Time>,
}

impl ApiToken {
    #[must_use]
    pub fn has_expired(&self, now: Time) -> bool {
        self.expires.is_some_and(|end| end <= now)
    }
}

/// The rights of a token's clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TokenRole {
    Discover,
    Read,
    Operate,
    Admin,
    Metrics,
}
