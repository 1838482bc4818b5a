//! Secrets and configs: files that tasks can read.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Labels;

/// Less than so many bytes are in a secret.
const SECRET_BYTES: usize = 500 * 1024;
/// Less than so many bytes are in a config.
const CONFIG_BYTES: usize = 1000 * 1024;

/// A secret. Only its labels can change.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretSpec {
    /// Unique among secrets.
    pub name: String,
    /// Notes about it.
    pub labels: Labels,
    /// What it is: less than 500 KB, and not nothing.
    pub data: Vec<u8>,
    /// Whether it is a template.
    pub is_template: bool,
}

impl fmt::Debug for SecretSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SecretSpec")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// A config. Only its labels can change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigSpec {
    /// Unique among configs.
    pub name: String,
    /// Notes about it.
    pub labels: Labels,
    /// What it is: less than 1,000 KB, and not nothing.
    pub data: Vec<u8>,
    /// Whether it is a template.
    pub is_template: bool,
}

/// A string that is no name of a secret or config.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadDataName {
    /// There is none.
    #[error("name must be provided")]
    Missing,
    /// It is too long, or has other characters.
    #[error(
        "invalid name, only 64 [a-zA-Z0-9-_.] characters allowed, and the start and end character must be [a-zA-Z0-9]"
    )]
    Invalid,
}

/// A secret that cannot be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadSecret {
    /// Its name is none.
    #[error(transparent)]
    Name(#[from] BadDataName),
    /// It is empty or too large.
    #[error("secret data must be larger than 0 and less than {SECRET_BYTES} bytes")]
    Size,
}

/// A config that cannot be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadConfig {
    /// Its name is none.
    #[error(transparent)]
    Name(#[from] BadDataName),
    /// It is empty or too large.
    #[error("config data must be larger than 0 and less than {CONFIG_BYTES} bytes")]
    Size,
}

impl SecretSpec {
    /// Whether there can be such a secret.
    ///
    /// # Errors
    /// When Swarm refuses it.
    pub fn check(&self) -> Result<(), BadSecret> {
        check_data_name(&self.name)?;
        let fits = (1..SECRET_BYTES).contains(&self.data.len());
        fits.then_some(()).ok_or(BadSecret::Size)
    }
}

impl ConfigSpec {
    /// Whether there can be such a config.
    ///
    /// # Errors
    /// When Swarm refuses it.
    pub fn check(&self) -> Result<(), BadConfig> {
        check_data_name(&self.name)?;
        let fits = (1..CONFIG_BYTES).contains(&self.data.len());
        fits.then_some(()).ok_or(BadConfig::Size)
    }
}

/// Checks the name of a secret, a config or a token.
///
/// # Errors
/// When Swarm refuses it.
pub fn check_data_name(name: &str) -> Result<(), BadDataName> {
    let bytes = name.as_bytes();
    let (Some(first), Some(last)) = (bytes.first(), bytes.last()) else {
        return Err(BadDataName::Missing);
    };
    let inner = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_.".contains(byte);
    let edges = first.is_ascii_alphanumeric() && last.is_ascii_alphanumeric();
    let valid = edges && bytes.len() <= 64 && bytes.iter().all(inner);
    valid.then_some(()).ok_or(BadDataName::Invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret(name: &str, size: usize) -> SecretSpec {
        SecretSpec {
            name: name.to_owned(),
            labels: Labels::new(),
            data: vec![b'x'; size],
            is_template: false,
        }
    }

    fn config(name: &str, size: usize) -> ConfigSpec {
        ConfigSpec {
            name: name.to_owned(),
            labels: Labels::new(),
            data: vec![b'x'; size],
            is_template: false,
        }
    }

    #[test]
    fn a_secret_has_less_than_500_kb_and_is_not_empty() {
        for size in [1, 511_999] {
            assert_eq!(secret("a", size).check(), Ok(()));
        }
        for size in [0, 512_000] {
            let refusal = secret("a", size).check().unwrap_err();
            let text = "secret data must be larger than 0 and less than 512000 bytes";
            assert_eq!(refusal.to_string(), text);
        }
    }

    #[test]
    fn a_config_has_less_than_1000_kb_and_is_not_empty() {
        for size in [1, 1_023_999] {
            assert_eq!(config("a", size).check(), Ok(()));
        }
        for size in [0, 1_024_000] {
            let refusal = config("a", size).check().unwrap_err();
            let text = "config data must be larger than 0 and less than 1024000 bytes";
            assert_eq!(refusal.to_string(), text);
        }
    }

    #[test]
    fn names_of_data_may_have_dots_but_not_at_their_ends() {
        for name in ["a", "site.key_2-1", &"x".repeat(64)] {
            assert_eq!(config(name, 1).check(), Ok(()));
        }
        let text = "invalid name, only 64 [a-zA-Z0-9-_.] characters allowed, \
                    and the start and end character must be [a-zA-Z0-9]";
        for name in [".a", "a.", "a/b", "ä", &"x".repeat(65)] {
            assert_eq!(secret(name, 1).check().unwrap_err().to_string(), text);
        }
        let refusal = secret("", 1).check().unwrap_err();
        assert_eq!(refusal.to_string(), "name must be provided");
    }
}
