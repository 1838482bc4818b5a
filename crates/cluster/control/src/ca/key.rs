//! Unlock keys of managers.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use serde::{Deserialize, Serialize};

const PREFIX: &str = "SWMKEY-1-";

/// Key that a locked manager needs after a restart, written as `SWMKEY-1-<base64>`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnlockKey(pub [u8; 32]);

/// A text is not an unlock key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid key provided")]
pub struct BadKey;

impl UnlockKey {
    /// A key from two random numbers.
    #[must_use]
    pub fn new([first, second]: [u128; 2]) -> Self {
        let mut key = [0; 32];
        key[..16].copy_from_slice(&first.to_be_bytes());
        key[16..].copy_from_slice(&second.to_be_bytes());
        Self(key)
    }
}

impl fmt::Debug for UnlockKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("UnlockKey(…)")
    }
}

impl fmt::Display for UnlockKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", BASE64.encode(self.0))
    }
}

impl FromStr for UnlockKey {
    type Err = BadKey;

    fn from_str(text: &str) -> Result<Self, BadKey> {
        let bytes = text.strip_prefix(PREFIX).map(|it| BASE64.decode(it));
        let bytes = bytes.and_then(Result::ok).ok_or(BadKey)?;
        bytes.try_into().map(Self).map_err(|_| BadKey)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_reads_back_and_nothing_else_does() {
        let key = UnlockKey([250; 32]);
        let text = key.to_string();
        assert_eq!(text.parse(), Ok(key));
        for text in ["", "SWMKEY-1-", &text[1..], &format!("{text}AAAA")] {
            assert_eq!(text.parse::<UnlockKey>(), Err(BadKey), "{text}");
        }
    }
}
