//! Errors in Docker's form. Clients look for some of the texts.

use api::{ClientError, ErrorBody, Reason};
use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

/// Texts for nodes that manage no cluster.
const NO_CLUSTER: &str = "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect this node to \
     swarm and try again.";
const WORKER: &str = "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this \
     command on a manager node or promote the current node to a manager.";

/// A refused request.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    status: StatusCode,
    message: String,
}

pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    pub fn new(status: StatusCode, message: impl Into<String>) -> Self {
        let message = message.into();
        Self { status, message }
    }

    /// The request has an invalid value.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    /// netd has no such function; the text says what to do instead.
    pub(crate) fn unsupported(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_IMPLEMENTED, message)
    }

    /// Docker's clients know it with the prefix of gRPC.
    fn out_of_sequence() -> Self {
        let message = "rpc error: code = Unknown desc = update out of sequence";
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    }

    /// An error of a start that is the client's, if the container has no such program.
    pub(crate) fn of_start(mut self) -> Self {
        let missing = ["no such file", "not found in $PATH", "permission denied"];
        let text = self.message.to_lowercase();
        if text.contains("create task")
            && missing.iter().any(|it| text.contains(&it.to_lowercase()))
        {
            self.status = StatusCode::BAD_REQUEST;
        }
        self
    }

    /// A refusal by managers, which Docker's clients get with the words of gRPC.
    pub(crate) fn of_managers(error: ClientError) -> Self {
        let mut error = Self::from(error);
        let code = if error.message.ends_with("already exists") {
            "AlreadyExists"
        } else if error.status == StatusCode::BAD_REQUEST {
            "InvalidArgument"
        } else if error.status == StatusCode::CONFLICT {
            "FailedPrecondition"
        } else {
            return error;
        };
        error.message = format!("rpc error: code = {code} desc = {}", error.message);
        error
    }

    pub const fn status(&self) -> StatusCode {
        self.status
    }
}

impl From<ClientError> for Error {
    fn from(error: ClientError) -> Self {
        let ClientError::Refused {
            status,
            reason,
            message,
        } = error
        else {
            return Self::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string());
        };
        let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        match reason {
            Reason::NoCluster => Self::new(StatusCode::SERVICE_UNAVAILABLE, NO_CLUSTER),
            Reason::NoManager => Self::new(StatusCode::SERVICE_UNAVAILABLE, WORKER),
            Reason::OutOfSequence => Self::out_of_sequence(),
            Reason::Other => {
                let own = "`netctl cluster leave`";
                Self::new(status, message.replace(own, "\"docker swarm leave\""))
            }
        }
    }
}

impl From<api::cluster::OptionError> for Error {
    fn from(error: api::cluster::OptionError) -> Self {
        Self::invalid(error.to_string())
    }
}

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        let message = self.message;
        (self.status, Json(ErrorBody { message })).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_those_that_clients_look_for() {
        let refused = |status, reason| {
            let message = "no".to_owned();
            Error::from(ClientError::Refused {
                status,
                reason,
                message,
            })
        };
        let stale = refused(409, Reason::OutOfSequence);
        assert_eq!(stale.status(), StatusCode::INTERNAL_SERVER_ERROR);
        assert!(stale.to_string().starts_with("rpc error: code = Unknown"));
        let own = Reason::NoCluster;
        assert!(refused(503, own).to_string().contains("docker swarm init"));
        assert_eq!(refused(404, Reason::Other).status(), StatusCode::NOT_FOUND);
    }
}
