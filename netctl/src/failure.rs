//! Why a command did not do what was asked, in words that help.

mod tls;

use std::fmt::Write;
use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use api::ClientError;
use api::cluster::OptionError;

use crate::output::{OutputError, TemplateError};

/// Why a command ends early.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// `--format` is no template.
    #[error(transparent)]
    Usage(#[from] TemplateError),
    /// Two options contradict each other.
    #[error(transparent)]
    Options(#[from] OptionError),
    /// netd refused or did not answer.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The answer could not be shown.
    #[error(transparent)]
    Output(#[from] OutputError),
    /// Some of several objects were refused; each was named already.
    #[error("some objects were not shown")]
    Incomplete,
    /// Checks of the host fail, or the cluster has problems; each was named already.
    #[error("something fails")]
    ChecksFailed,
    /// Not every node has confirmed a change; those were named already.
    #[error("some nodes have not confirmed it")]
    Unconfirmed,
    /// A name did not resolve; the reason is already printed.
    #[error("the name does not resolve")]
    Unresolved,
    /// The awaited state will not be reached.
    #[error("{0}")]
    Over(String),
    /// A trace begins on a node whose netd cannot be asked.
    #[error(
        "the packet begins on node {0}, whose netd was not asked: add its socket with another --socket"
    )]
    Elsewhere(String),
    /// A filter names drop reasons that netd does not have.
    #[error("no such drop reason: {}; `netctl drop ls --all` lists them", .0.join(", "))]
    UnknownReasons(Vec<String>),
    /// A filter names a service that there is not.
    #[error("no such service: {0}; `netctl vip ls` and `netctl port ls` list them")]
    UnknownService(String),
    /// No stack has this name.
    #[error("no such stack: {0}; `netctl stack ls` lists them")]
    UnknownStack(String),
    /// A step of a takeover has failed.
    #[error(transparent)]
    Migrate(#[from] migrate::Error),
    /// Compose files are invalid.
    #[error(transparent)]
    Compose(#[from] compose::Error),
    /// A file that is to be sent cannot be read.
    #[error("read {}", file.display())]
    File {
        /// The file.
        file: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// A file cannot be written.
    #[error("write {}", file.display())]
    Write {
        /// The file.
        file: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// A process in a container exited with this code, or did not start; the reason is already
    /// printed.
    #[error("exit code {0}")]
    Exit(u8),
    /// A process in a container could not be started.
    #[error("{0}")]
    NotStarted(String),
    /// The program could not start.
    #[error("set up netctl's process")]
    Start(#[source] io::Error),
}

impl Failure {
    /// The exit code, and the message to print before exiting.
    pub(crate) fn outcome(&self) -> (ExitCode, Option<String>) {
        match self {
            // The reader closed the pipe, as in `netctl flow ls | head -1`.
            Self::Output(OutputError::Write(error))
                if error.kind() == io::ErrorKind::BrokenPipe =>
            {
                (ExitCode::SUCCESS, None)
            }
            Self::Incomplete | Self::ChecksFailed | Self::Unconfirmed | Self::Unresolved => {
                (ExitCode::from(1), None)
            }
            Self::Exit(code) => (ExitCode::from(*code), None),
            Self::Usage(error) => (ExitCode::from(2), Some(error.to_string())),
            Self::Options(error) => (ExitCode::from(2), Some(error.to_string())),
            Self::Client(_)
            | Self::Output(_)
            | Self::Over(_)
            | Self::Elsewhere(_)
            | Self::NotStarted(_)
            | Self::UnknownReasons(_)
            | Self::UnknownService(_)
            | Self::UnknownStack(_)
            | Self::Compose(_)
            | Self::Migrate(_)
            | Self::File { .. }
            | Self::Write { .. }
            | Self::Start(_) => (ExitCode::from(1), Some(self.explanation())),
        }
    }

    /// The error, its causes, and what to do about it.
    pub(crate) fn explanation(&self) -> String {
        let mut text = self.to_string();
        let mut cause = std::error::Error::source(self);
        while let Some(error) = cause {
            // Writing to a String cannot fail.
            let _ = write!(text, ": {error}");
            cause = error.source();
        }
        if let Self::Client(error) | Self::Migrate(migrate::Error::Netd(error)) = self {
            if let Some(explained) = tls::explain(error) {
                return explained;
            }
            text.push_str(hint(error));
        }
        text
    }
}

fn hint(error: &ClientError) -> &'static str {
    match error {
        ClientError::NotAnswering { socket, .. } if socket.to_string_lossy().contains("://") => "",
        ClientError::SocketMissing { .. } | ClientError::NotAnswering { .. } => {
            "\nIs netd running? Start it with `systemctl start netd`, or select another socket with --socket or NETCTL_SOCKET, or another machine with --host."
        }
        ClientError::PermissionDenied { .. } => {
            "\nThe socket belongs to root: run netctl as root, or as a member of its group."
        }
        ClientError::TimedOut { .. } => {
            "\nnetd listens but is busy or stuck: see `journalctl -u netd`"
        }
        ClientError::Malformed { .. } => {
            "\nnetctl and netd may not be of the same version: compare `netctl --version` with `netd --version`"
        }
        ClientError::Refused { .. } => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_socket_says_how_to_start_netd() {
        let socket = "/run/netd/netd.sock".into();
        let failure = Failure::Client(ClientError::SocketMissing { socket });
        let (code, message) = failure.outcome();
        let message = message.unwrap();
        assert_eq!(code, ExitCode::from(1));
        assert!(
            message.starts_with("no socket at /run/netd/netd.sock\n"),
            "{message}"
        );
        assert!(
            message.contains("`systemctl start netd`, or select another"),
            "{message}"
        );
    }

    #[test]
    fn causes_are_told_once() {
        let failure = Failure::Client(ClientError::NotAnswering {
            socket: "/s".into(),
            source: "connection refused".into(),
        });
        let (_, message) = failure.outcome();
        let message = message.unwrap();
        assert!(
            message.starts_with("netd does not answer on /s: connection refused\n"),
            "{message}"
        );
    }

    #[test]
    fn a_reader_that_goes_away_is_no_failure() {
        let gone = io::Error::from(io::ErrorKind::BrokenPipe);
        let failure = Failure::Output(gone.into());
        assert_eq!(failure.outcome(), (ExitCode::SUCCESS, None));
    }
}
