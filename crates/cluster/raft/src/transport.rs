//! Connections to other managers, which the caller provides.

use std::error::Error;
use std::fmt;
use std::pin::Pin;

use formats::Format;
use serde::{Deserialize, Serialize};

/// A member of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Identifier. A manager that joins again gets a new random one.
    pub id: u64,
    /// Address for the [`Transport`].
    pub address: String,
}

/// Answer to a request of [`Transport::send`].
pub type Answer = Pin<Box<dyn Future<Output = Result<Vec<u8>, Unreachable>> + Send>>;

/// Sends requests to other managers.
pub trait Transport: fmt::Debug + Send + Sync + 'static {
    /// Has the member's [`Log::handle`](crate::Log::handle) answer a request of this format. The caller may drop the
    /// future at any time, or never: a request without an answer must fail eventually.
    fn send(&self, to: &Member, format: Format, request: Vec<u8>) -> Answer;
}

/// A member has not answered.
#[derive(Debug, thiserror::Error)]
pub enum Unreachable {
    /// The connection was refused: the manager's process has ended. The next leader need not wait for a timeout.
    #[error("connection refused")]
    Refused,
    #[error("no answer")]
    Failed(#[source] Box<dyn Error + Send + Sync>),
}
