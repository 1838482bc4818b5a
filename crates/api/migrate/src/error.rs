//! Reasons for which a command ends early. All but obstacles travel between nodes as text, so each includes its cause.

use std::io;
use std::path::{Path, PathBuf};

use crate::code::Code;
use crate::finding::{Finding, Ignore, lines};

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// A command has not done all that it was to do. It can be repeated.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// netd has refused, or has not answered.
    #[error(transparent)]
    Netd(#[from] api::ClientError),
    /// A request of Docker's API has got no answer.
    #[error("{}: {cause}", socket.display())]
    Unreachable { socket: PathBuf, cause: io::Error },
    /// It has been refused.
    #[error("{request}: {message}")]
    Refused {
        request: String,
        status: u16,
        message: String,
    },
    /// A step, an answer or the journal has another form than in this release.
    #[error("unexpected data ({0}): netctl and all nodes need the same release")]
    Malformed(serde_json::Error),
    /// A file or a program of a node has failed.
    #[error("{}: {cause}", path.display())]
    File { path: PathBuf, cause: io::Error },
    /// The operator has to act first.
    #[error("{}", lines(.0).join("\n"))]
    Blocked(Vec<Finding>),
    /// netd has created this service, and its answer has no ID.
    #[error("netd has given {0} no ID")]
    NoId(String),
    /// Neither dockerd nor a registry gives netd an image.
    #[error(
        "dockerd cannot export {image} ({cause}), and no registry has it: build or load it again there, or push it"
    )]
    Export { image: String, cause: String },
    /// A manager cannot start the thread or the runtime that watches a switch.
    #[error("{0}")]
    Watcher(io::Error),
    /// The command has lost its hold.
    #[error("another `netctl migrate` has taken over")]
    Displaced,
    /// A wait has reached the time limit.
    #[error("timed out: {0}")]
    Timeout(String),
    /// A node has stopped answering during a wait for this.
    #[error("a node has stopped answering, while waiting for: {0}")]
    Silent(String),
    /// An update of this group has reached the swarm during its move.
    #[error("{0} has changed in the swarm meanwhile: try again")]
    Changed(String),
    /// Such an update has come after the stop of the swarm's tasks. An undo would start all of them with an untried spec.
    #[error(
        "{0} runs in netd, without a change that has reached the swarm during its move: see `netctl migrate status`"
    )]
    Diverged(String),
    /// A move has failed, and has been undone.
    #[error("{0}\nthe swarm runs these services again")]
    Undone(Box<Self>),
    /// A group runs in netd, but the swarm is not locked, or dockerd could mount volumes with the names of the moved ones.
    #[error(
        "{cause}\n{group} runs in netd, but dockerd may still start its tasks or mount its volumes: repeat this command"
    )]
    Unguarded { group: String, cause: Box<Self> },
    /// A command has failed between two states.
    #[error("{cause}\n{group} is half moved: run `netctl migrate move` or `back` for it")]
    Unfinished { group: String, cause: Box<Self> },
}

impl From<serde_json::Error> for Error {
    fn from(cause: serde_json::Error) -> Self {
        Self::Malformed(cause)
    }
}

impl Error {
    /// Each obstacle with its word of `--ignore`, if the operator may accept all of them.
    #[must_use]
    pub fn offers(&self) -> Option<Vec<(&Finding, Ignore)>> {
        let Self::Blocked(findings) = self else {
            return None;
        };
        findings
            .iter()
            .map(|finding| Some((finding, finding.offer()?)))
            .collect()
    }

    pub(crate) fn blocked(code: Code, message: impl Into<String>) -> Self {
        Self::Blocked(vec![Finding::new(code, message)])
    }

    pub(crate) fn at(path: &Path) -> impl Fn(io::Error) -> Self {
        |cause| Self::File {
            path: path.to_owned(),
            cause,
        }
    }

    pub(crate) const fn undoes_move(&self) -> bool {
        !matches!(
            self,
            Self::Unguarded { .. } | Self::Diverged(_) | Self::Displaced
        )
    }

    /// Whether another attempt may succeed without the operator.
    pub(crate) fn may_pass(&self) -> bool {
        !matches!(self, Self::Displaced) && self.offers().is_none()
    }

    pub(crate) fn status(&self) -> Option<u16> {
        if let Self::Netd(error) = self {
            return error.status();
        }
        let Self::Refused { status, .. } = self else {
            return None;
        };
        Some(*status)
    }
}

/// Fails if there is any obstacle. Those that `--ignore` may accept need `Migration::refuse`.
pub(crate) fn refuse(findings: Vec<Finding>) -> Result<()> {
    if findings.is_empty() {
        Ok(())
    } else {
        Err(Error::Blocked(findings))
    }
}

/// The findings of a check that refuses.
pub(crate) fn obstacles(checked: Result<()>) -> Result<Vec<Finding>> {
    match checked {
        Err(Error::Blocked(findings)) => Ok(findings),
        other => other.map(|()| Vec::new()),
    }
}

/// `None` for an object that does not exist.
pub(crate) fn found<T>(result: std::result::Result<T, impl Into<Error>>) -> Result<Option<T>> {
    match result.map_err(Into::into) {
        Err(error) if error.status() == Some(404) => Ok(None),
        other => other.map(Some),
    }
}
