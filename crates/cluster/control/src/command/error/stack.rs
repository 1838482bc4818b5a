//! Refusals of commands about stacks.

use super::{CommandError, CommandErrorKind};
use crate::object::Kind;

/// The reason why a command about a stack was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StackRefusal {
    /// The command for one of its objects was refused.
    #[error("{} {name}: {error}", kind.as_str())]
    Object {
        kind: Kind,
        name: String,
        error: Box<CommandError>,
    },
    /// A later removal of the stack would take the object with it.
    #[error("{} {name} exists and belongs to {owner}: remove it, or use another name", kind.as_str())]
    Foreign {
        kind: Kind,
        name: String,
        /// `no stack`, or `stack` and a name.
        owner: String,
    },
    #[error("stack {0} has no earlier good release: see `netctl stack history {0}`")]
    NoEarlierRelease(String),
    #[error(
        "stack {name} has no release {number} that can be restored: see `netctl stack history {name}`"
    )]
    NoSuchRelease { name: String, number: u64 },
    #[error(
        "release {number} of stack {name} has failed, so a rollback cannot restore it: to try that release again, deploy its files"
    )]
    FailedRelease { name: String, number: u64 },
    #[error("pruning would leave stack {0} without services: run `netctl stack rm {0}`")]
    PruneAll(String),
    #[error(
        "the network exists, and cannot become internal: give the network another name, or remove the stack first"
    )]
    NotInternal,
    /// Another deploy or rollback is under way.
    #[error("stack {name} is being deployed by {holder}, for {seconds} s now")]
    Held {
        name: String,
        holder: String,
        seconds: u64,
    },
    /// The client's hold has ended.
    #[error(
        "another deploy has taken stack {0} over, or the stack was removed; see `netctl stack history {0}`"
    )]
    HoldLost(String),
    #[error(
        "release {number} of stack {name} cannot run ({}): correct the cause, or restore the rest of the release with --force",
        reasons.join("; ")
    )]
    PartialRollback {
        name: String,
        number: u64,
        reasons: Vec<String>,
    },
    #[error(
        "release {number} gives {service} other files at {target}: the service would run without the data that it has written since; to roll back anyway, use --force"
    )]
    OtherData {
        number: u64,
        service: String,
        target: String,
    },
}

impl StackRefusal {
    pub(super) const fn kind(&self) -> CommandErrorKind {
        match self {
            Self::Object { error, .. } => error.kind(),
            Self::Foreign { .. } => CommandErrorKind::AlreadyExists,
            Self::NoEarlierRelease(_)
            | Self::NoSuchRelease { .. }
            | Self::FailedRelease { .. }
            | Self::OtherData { .. }
            | Self::NotInternal
            | Self::Held { .. }
            | Self::HoldLost(_)
            | Self::PartialRollback { .. } => CommandErrorKind::FailedPrecondition,
            Self::PruneAll(_) => CommandErrorKind::InvalidArgument,
        }
    }
}
