//! Errors of requests to a store.

use std::error::Error;
use std::{fmt, io, iter};

/// No server of a store has done a request.
#[derive(Debug, thiserror::Error)]
pub struct StoreError {
    pub(super) url: String,
    pub(super) faults: Vec<(String, Fault)>,
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "store {} is unusable", self.url)?;
        if let [(_, only)] = self.faults.as_slice() {
            return write!(f, ": {only}");
        }
        let separators = iter::once(':').chain(iter::repeat(';'));
        let mut faults = self.faults.iter().zip(separators);
        faults.try_for_each(|((server, fault), before)| write!(f, "{before} {server}: {fault}"))
    }
}

/// One server has not done a request.
#[derive(Debug, thiserror::Error)]
pub(in crate::discovery) enum Fault {
    #[error("no answer in time")]
    Timeout,
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{}", root_cause(.0))]
    Http(#[from] reqwest::Error),
    #[error("permission denied")]
    Denied,
    #[error("CONSUL_HTTP_TOKEN contains characters that a token cannot have")]
    Token,
    #[error("HTTP status {0}")]
    Status(reqwest::StatusCode),
    #[error("no such key")]
    NoKey,
    #[error("the request is refused: {0}")]
    Refused(String),
    #[error("ZooKeeper error {0}")]
    Code(i32),
    #[error("the answer is too large, or in another protocol")]
    TooLarge,
    #[error("malformed answer: check the URL's scheme and port")]
    Malformed,
    /// Another client has taken the key between its removal and its creation.
    #[error("another node registers the same address")]
    Taken,
}

/// The outer errors of reqwest only name its layers.
fn root_cause(error: &reqwest::Error) -> String {
    let causes = iter::successors(Some(error as &dyn Error), |&it| it.source());
    causes.last().map(ToString::to_string).unwrap_or_default()
}
