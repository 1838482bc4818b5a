//! The client of a request. A listener knows it, and the history of changes needs it several layers below.

use std::sync::Arc;

tokio::task_local! {
    static CURRENT: Caller;
}

/// The identity of a client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Caller {
    /// A process on a Unix socket.
    Process {
        /// Its user.
        uid: u32,
        /// Its number; `None` outside netd's PID namespace.
        pid: Option<u32>,
    },
    /// A client with the token of this name.
    Token(Arc<str>),
    /// A client whose certificate has this subject.
    Certificate(Arc<str>),
    /// Any other.
    #[default]
    Unknown,
}

impl Caller {
    /// The client of the request that the current task answers.
    #[must_use]
    pub fn current() -> Self {
        CURRENT.try_with(Self::clone).unwrap_or_default()
    }

    /// Makes this the [current](Self::current) client while `answer` is polled.
    pub fn scope<F: Future>(self, answer: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, answer)
    }
}
