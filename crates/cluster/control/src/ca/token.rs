//! Join tokens.

use std::fmt;
use std::str::FromStr;

use model::Id;
use serde::{Deserialize, Serialize};

use super::digits;

const PREFIX: &str = "SWMTKN-1-";

/// SHA-256 of the certificate of a cluster's CA.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digest(pub [u8; 32]);

/// Authorises a node to join.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinSecret(Id);

impl JoinSecret {
    /// A secret from a random number.
    #[must_use]
    pub const fn new(random: u128) -> Self {
        Self(Id::new(random))
    }
}

impl fmt::Debug for JoinSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JoinSecret(…)")
    }
}

/// Credentials of a joining node: it recognises the cluster by the digest, and the cluster accepts the node by the
/// secret. Written as `SWMTKN-1-<50 digits>-<25 digits>`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinToken {
    /// Digest of the CA that has signed the managers' certificates.
    pub digest: Digest,
    pub secret: JoinSecret,
}

/// A text is not a join token, or no cluster has its secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("invalid join token")]
pub struct BadToken;

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digest = digits::write(self.digest.0);
        write!(f, "{PREFIX}{digest}-{}", self.secret.0)
    }
}

impl FromStr for JoinToken {
    type Err = BadToken;

    fn from_str(text: &str) -> Result<Self, BadToken> {
        let parts = text.strip_prefix(PREFIX).and_then(|it| it.split_once('-'));
        let (digest, secret) = parts.ok_or(BadToken)?;
        Ok(Self {
            digest: Digest(digits::read(digest).ok_or(BadToken)?),
            secret: JoinSecret(secret.parse().map_err(|_| BadToken)?),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_reads_back() {
        let token = JoinToken {
            digest: Digest([7; 32]),
            secret: JoinSecret::new(1 << 100),
        };
        let text = token.to_string();
        assert_eq!(text.len(), "SWMTKN-1-".len() + 50 + 1 + 25);
        assert_eq!(text.parse(), Ok(token));
    }

    #[test]
    fn what_is_no_token_is_refused() {
        let token = JoinToken {
            digest: Digest([7; 32]),
            secret: JoinSecret::new(1),
        };
        let text = token.to_string();
        let short = &text[..text.len() - 1];
        for text in ["", "SWMTKN-1-", short, &text.replace("-1-", "-2-")] {
            assert_eq!(text.parse::<JoinToken>(), Err(BadToken), "{text}");
        }
    }

    #[test]
    fn secrets_are_not_shown_by_accident() {
        assert_eq!(format!("{:?}", JoinSecret::new(1)), "JoinSecret(…)");
    }
}
