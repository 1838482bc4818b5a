//! Protocol violations of peers.

use std::fmt;

use model::NodeName;

/// A message violates the protocol. It has changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Violation {
    /// The sender according to the message, if it contains one.
    pub sender: Option<NodeName>,
    pub kind: ViolationKind,
}

/// Kinds of violations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum ViolationKind {
    /// It is larger than [`limits::MESSAGE`](crate::limits::MESSAGE).
    #[error("too long")]
    TooLong,
    /// It has another protocol version.
    #[error("unknown version of the protocol")]
    Protocol,
    /// It is malformed.
    #[error("malformed")]
    Malformed,
    /// A record, a table or the number of tables exceeds its limit.
    #[error("over a limit")]
    Limit,
    /// A version is too far ahead of the last known one.
    #[error("version out of reach")]
    Jump,
    /// A record differs from the known one with the same key and version.
    #[error("another record of the same version")]
    Conflict,
    /// Its sender has this node's name.
    #[error("a node of the same name")]
    Namesake,
    /// It has versions of the own table that this node has not written.
    #[error("forged record")]
    Forged,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.sender {
            Some(sender) => write!(f, "{sender}: {}", self.kind),
            None => write!(f, "unknown sender: {}", self.kind),
        }
    }
}
