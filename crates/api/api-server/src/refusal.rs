//! Why a request has no answer. The words are Docker's where Docker has any.

use api::{ClientError, Reason};
use axum::http::StatusCode;
use control::FindError;
use control::command::{CommandError, CommandErrorKind};
use raft::{NotDone, Unavailable};
use runtime::{FilesError, VolumeError};

use agent::{DrainError, Unanswered};
use cluster_node::MembershipError;
use model::chain;
use workloads::containers::{ContainerError, NetworkError};
use workloads::spec::BadSpec;

/// Why a request has no answer.
#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    /// Nothing goes by that name.
    #[error("{noun} {name} not found")]
    NotFound {
        /// The kind of object.
        noun: &'static str,
        /// The requested name.
        name: String,
    },
    /// Several ids begin like that.
    #[error("{noun} {name} is ambiguous ({matches} matches found based on ID prefix)")]
    Ambiguous {
        /// The kind of object.
        noun: &'static str,
        /// The requested name.
        name: String,
        /// How many ids begin with it.
        matches: usize,
    },
    /// The topology file has never been free of errors.
    #[error("no topology is in force: {0}")]
    NoTopology(String),
    /// The kernel was asked, in vain.
    #[error(transparent)]
    Unanswered(#[from] Unanswered),
    /// An endpoint does not drain.
    #[error("{}", chain(.0))]
    Undrained(#[from] DrainError),
    /// There is no gossip that it could be about.
    #[error("this node is in static mode: there are no members")]
    NoMembers,
    /// The node waits for a cluster.
    #[error(
        "This node is not a swarm manager. Use `netctl cluster init` or `netctl cluster join` to connect this node to \
         swarm and try again."
    )]
    NoCluster,
    /// Files configure this node.
    #[error("this node uses a topology file: restart netd without it to join a cluster")]
    Unmanaged,
    /// The node is not where it was to be.
    #[error(transparent)]
    Membership(#[from] MembershipError),
    /// The question makes no sense, or not here.
    #[error("{0}")]
    Unusable(String),
    /// It would be in the way of another.
    #[error("{0}")]
    Busy(String),
    /// The operation was attempted and failed.
    #[error("{0}")]
    Failed(String),
    /// Only managers know.
    #[error(
        "This node is not a swarm manager. Other nodes can't be used to view or modify cluster state: ask the netd \
         of a manager"
    )]
    NoManager,
    /// A manager refuses, or cannot decide.
    #[error(transparent)]
    NotDone(NotDone),
    /// A spec is malformed.
    #[error(transparent)]
    Spec(#[from] BadSpec),
    /// Something cannot be done with an image.
    #[error("{}", chain(.0))]
    Image(#[from] images::Error),
    /// Something cannot be done with a container.
    #[error("{}", chain(.0))]
    Container(#[from] ContainerError),
    /// Something cannot be done with a network of the node.
    #[error("{}", chain(.0))]
    Network(#[from] NetworkError),
    /// Something cannot be done with a volume.
    #[error("{}", chain(.0))]
    Volume(#[from] VolumeError),
    /// Work with the repository of backups has failed.
    #[error("{}", chain(.0))]
    Repository(#[from] backup::RepositoryError),
    /// Another node has refused, or does not answer.
    #[error("node {node}: {}", chain(.error))]
    OtherNode {
        /// Its name.
        node: String,
        /// The failure.
        error: Box<ClientError>,
    },
    /// Something else needs the object.
    #[error("{0}")]
    InUse(String),
    /// A token is not valid.
    #[error("{0}")]
    Token(&'static str),
    /// The path is asked by another method.
    #[error("method not allowed: only {0} is")]
    NoMethod(String),
}

impl Refusal {
    pub(super) const fn status(&self) -> StatusCode {
        match self {
            Self::NotFound { .. } => StatusCode::NOT_FOUND,
            Self::InUse(_) => StatusCode::CONFLICT,
            Self::Repository(_) | Self::OtherNode { .. } => StatusCode::BAD_GATEWAY,
            Self::Ambiguous { .. } | Self::Unusable(_) => StatusCode::BAD_REQUEST,
            Self::NoTopology(_) | Self::Unanswered(_) => StatusCode::SERVICE_UNAVAILABLE,
            Self::NoManager | Self::NoCluster | Self::NotDone(NotDone::Unavailable(_)) => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            Self::NotDone(NotDone::Refused(error))
            | Self::Membership(MembershipError::Refused(error)) => refused(error),
            Self::Membership(
                MembershipError::Token(_) | MembershipError::Nowhere | MembershipError::ZeroAddress,
            ) => StatusCode::BAD_REQUEST,
            Self::Membership(MembershipError::Host(_) | MembershipError::NoAddress) => {
                StatusCode::INTERNAL_SERVER_ERROR
            }
            Self::Image(images::Error::NotFound(_) | images::Error::Missing { .. }) => {
                StatusCode::NOT_FOUND
            }
            Self::Image(images::Error::Denied { .. }) => StatusCode::FORBIDDEN,
            Self::Image(images::Error::Login(_)) => StatusCode::UNAUTHORIZED,
            Self::Image(
                images::Error::Name(_)
                | images::Error::Ambiguous(_)
                | images::Error::Archive(_)
                | images::Error::Instruction(_)
                | images::Error::ReadArchive(_),
            ) => StatusCode::BAD_REQUEST,
            Self::Image(_) => StatusCode::INTERNAL_SERVER_ERROR,
            Self::Container(error) => container(error),
            Self::Network(NetworkError::Taken(_) | NetworkError::InUse(_)) => StatusCode::CONFLICT,
            Self::Network(NetworkError::Write(_) | NetworkError::Full) => {
                StatusCode::INTERNAL_SERVER_ERROR
            }
            Self::Network(_) => StatusCode::BAD_REQUEST,
            Self::Volume(VolumeError::NotFound(_)) => StatusCode::NOT_FOUND,
            Self::Volume(
                VolumeError::Name(_)
                | VolumeError::Option { .. }
                | VolumeError::Mount(_)
                | VolumeError::Archive(_),
            ) => StatusCode::BAD_REQUEST,
            Self::Volume(
                VolumeError::Taken(_)
                | VolumeError::Held(_)
                | VolumeError::NoDevice(_)
                | VolumeError::InTask(_)
                | VolumeError::Unloaded(..)
                | VolumeError::Full
                | VolumeError::InUse { .. }
                | VolumeError::Mounted { .. },
            ) => StatusCode::CONFLICT,
            Self::Volume(VolumeError::Host { .. } | VolumeError::Missing(_)) => {
                StatusCode::INTERNAL_SERVER_ERROR
            }
            Self::Spec(BadSpec::Find(FindError::NotFound { .. })) => StatusCode::NOT_FOUND,
            Self::Spec(_) => StatusCode::BAD_REQUEST,
            Self::Membership(MembershipError::WrongKey) | Self::Token(_) => {
                StatusCode::UNAUTHORIZED
            }
            Self::Membership(MembershipError::NotLocked) => StatusCode::CONFLICT,
            Self::Busy(_) | Self::NoMembers | Self::Undrained(DrainError::Static) => {
                StatusCode::CONFLICT
            }
            Self::Undrained(DrainError::Foreign { .. }) => StatusCode::NOT_FOUND,
            Self::Failed(_) | Self::Undrained(DrainError::Unwritten(_)) => {
                StatusCode::INTERNAL_SERVER_ERROR
            }
            Self::NoMethod(_) => StatusCode::METHOD_NOT_ALLOWED,
            Self::Membership(_) | Self::Unmanaged => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

/// The status that Docker has.
const fn container(error: &ContainerError) -> StatusCode {
    match error {
        ContainerError::NotFound(_)
        | ContainerError::NoImage(_)
        | ContainerError::Files {
            error: FilesError::NotFound,
            ..
        } => StatusCode::NOT_FOUND,
        ContainerError::Files {
            error: FilesError::NoDirectory,
            ..
        } => StatusCode::BAD_REQUEST,
        ContainerError::NameTaken { .. }
        | ContainerError::OfService(_)
        | ContainerError::Running(_)
        | ContainerError::Removing(_)
        | ContainerError::Stuck(_)
        | ContainerError::NotRunning(_)
        | ContainerError::Shared(_)
        | ContainerError::RenameShared
        | ContainerError::Frozen(_)
        | ContainerError::Paused(..) => StatusCode::CONFLICT,
        ContainerError::Connected(..) | ContainerError::NotConnected(..) => StatusCode::FORBIDDEN,
        ContainerError::Ambiguous(_)
        | ContainerError::Name(_)
        | ContainerError::Spec(_)
        | ContainerError::Signal(_)
        | ContainerError::Image(images::Error::Name(_) | images::Error::Instruction(_)) => {
            StatusCode::BAD_REQUEST
        }
        ContainerError::Start(_)
        | ContainerError::Image(_)
        | ContainerError::Files { .. }
        | ContainerError::Runtime(_)
        | ContainerError::Write(_) => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// The status that Swarm has for a refusal.
const fn refused(error: &CommandError) -> StatusCode {
    match error.kind() {
        CommandErrorKind::InvalidArgument | CommandErrorKind::FailedPrecondition => {
            StatusCode::BAD_REQUEST
        }
        CommandErrorKind::NotFound => StatusCode::NOT_FOUND,
        CommandErrorKind::AlreadyExists => StatusCode::CONFLICT,
        CommandErrorKind::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        CommandErrorKind::OutOfSequence => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

impl From<NotDone> for Refusal {
    fn from(error: NotDone) -> Self {
        match error {
            // It was one when it was asked.
            NotDone::Unavailable(Unavailable::Closed) => Self::NoManager,
            NotDone::Unavailable(_) | NotDone::Refused(_) => Self::NotDone(error),
        }
    }
}

impl From<FindError> for Refusal {
    fn from(error: FindError) -> Self {
        NotDone::from(CommandError::from(error)).into()
    }
}

impl From<Unavailable> for Refusal {
    fn from(error: Unavailable) -> Self {
        NotDone::from(error).into()
    }
}

impl From<Refusal> for ClientError {
    fn from(refusal: Refusal) -> Self {
        let is_outdated = matches!(&refusal, Refusal::NotDone(NotDone::Refused(error))
            if matches!(error.kind(), CommandErrorKind::OutOfSequence));
        let reason = if is_outdated {
            Reason::OutOfSequence
        } else if matches!(refusal, Refusal::NoCluster) {
            Reason::NoCluster
        } else if matches!(refusal, Refusal::NoManager) {
            Reason::NoManager
        } else {
            Reason::Other
        };
        let foreign = if let Refusal::OtherNode { error, .. } = &refusal {
            error.status()
        } else {
            None
        };
        Self::Refused {
            status: foreign.unwrap_or(refusal.status().as_u16()),
            reason,
            message: refusal.to_string(),
        }
    }
}
