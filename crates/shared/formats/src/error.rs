//! Why data could not be read or written.

use serde::de;

use crate::format::Format;

/// The data is not what its format says.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The data ends before the value does.
    #[error("unexpected end of data")]
    End,
    /// The data has a number, length or character that its type does not allow.
    #[error("invalid data")]
    Invalid,
    /// The value does not fit today's type.
    #[error("{0}")]
    Type(String),
    /// A newer release has written it.
    #[error("format {0} is newer than this release of netd")]
    Format(Format),
}

/// The value cannot be expressed in the format.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    /// A later release has added this field or variant.
    #[error("`{0}` needs every node of the cluster to run a newer release of netd")]
    Newer(String),
    /// The type has changed in a way that no later release may change it.
    #[error("no place for {0}")]
    Type(String),
    /// This release does not know the format.
    #[error("format {0} is newer than this release of netd")]
    Format(Format),
}

impl de::Error for DecodeError {
    fn custom<T: std::fmt::Display>(message: T) -> Self {
        Self::Type(message.to_string())
    }
}
