//! Refusals, and other reasons why there is no answer.
//!
//! Every answer that is not 200 has this body; its status says what kind of refusal it is. The
//! message is for people: programs decide by the status.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Body of every answer that is not 200, as the Docker Engine API has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorBody {
    /// What was wrong, one sentence without full stop.
    pub message: String,
}

/// Why there is no answer. Requests only read, but for those about a probe, which ends by itself, and
/// those that change what other nodes do: without an answer, they may have done so or not.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// There is no socket of that name.
    #[error("no socket at {}", socket.display())]
    SocketMissing {
        /// The path.
        socket: PathBuf,
    },
    /// The socket belongs to another user.
    #[error("permission denied on {}", socket.display())]
    PermissionDenied {
        /// The path.
        socket: PathBuf,
    },
    /// The socket is there, but has no listener, or the listener hung up.
    #[error("netd does not answer on {}", socket.display())]
    NotAnswering {
        /// The path.
        socket: PathBuf,
        /// What the connection ended with.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The connection stands, but no answer came in time.
    #[error("no answer on {} within {after:?}", socket.display())]
    TimedOut {
        /// The path.
        socket: PathBuf,
        /// How long was waited.
        after: Duration,
    },
    /// netd has answered that it will not, or that there is no such thing.
    #[error("{message}")]
    Refused {
        /// The HTTP status.
        status: u16,
        /// The cause, where callers act on it.
        reason: Reason,
        /// netd's own words.
        message: String,
    },
    /// The answer is not what this version expects.
    #[error("answer to {request} not understood")]
    Malformed {
        /// The path that was asked for.
        request: String,
        /// Where the answer differs.
        #[source]
        source: serde_json::Error,
    },
}

/// Causes of a refusal that its status does not tell apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The node is in no cluster.
    NoCluster,
    /// The node is a worker.
    NoManager,
    /// The object has changed since it was read: another try may succeed.
    OutOfSequence,
    /// Any other.
    Other,
}

impl Reason {
    /// Over HTTP only the message tells it, in Docker's words, which do not change.
    pub(crate) fn of(message: &str) -> Self {
        match message.strip_prefix("This node is not a swarm manager. ") {
            Some(rest) if rest.starts_with("Use") => Self::NoCluster,
            Some(_) => Self::NoManager,
            None if message.ends_with("update out of sequence") => Self::OutOfSequence,
            None => Self::Other,
        }
    }
}

impl ClientError {
    /// The HTTP status of a refusal.
    #[must_use]
    pub const fn status(&self) -> Option<u16> {
        let Self::Refused { status, .. } = self else {
            return None;
        };
        Some(*status)
    }

    /// Whether the reason is [`Reason::OutOfSequence`].
    #[must_use]
    pub fn is_out_of_sequence(&self) -> bool {
        matches!(self, Self::Refused { reason, .. } if *reason == Reason::OutOfSequence)
    }

    pub(crate) fn hung_up(
        socket: &Path,
        source: impl Into<Box<dyn std::error::Error + Send + Sync>>,
    ) -> Self {
        Self::NotAnswering {
            socket: socket.to_owned(),
            source: source.into(),
        }
    }
}
