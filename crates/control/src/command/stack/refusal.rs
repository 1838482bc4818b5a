//! Refusals of commands about stacks.

use crate::command::{CommandError, CommandErrorKind};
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
    /// It was deployed only once, by another client, or before the cluster's format had revisions.
    #[error("stack {0} has no previous revision")]
    NoRevision(String),
    #[error(
        "the previous revision of stack {0} is the one that runs, as after a failed deploy that was undone: deploy the files that you want"
    )]
    SameRevision(String),
    #[error("pruning would leave stack {0} without services: run `netctl stack rm {0}`")]
    PruneAll(String),
    #[error(
        "it exists, and cannot become internal: give it another name, or remove the stack first"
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
    #[error("another deploy has taken stack {0} over, or the stack was removed")]
    HoldLost(String),
    /// The previous revision is more than one release old.
    #[error(
        "another client has changed {} since the last deploy of stack {name}, so a rollback would skip a release: deploy the files that you want, or see `netctl stack history {name}` and use --force",
        services.join(", ")
    )]
    ChangedByOthers { name: String, services: Vec<String> },
    #[error(
        "the last deploy of stack {0} has ended before it changed the release: to return to the release before, see `netctl stack history {0}` and use --force"
    )]
    NothingToUndo(String),
    #[error(
        "the unfinished deploy of stack {0} is rolled back already: deploy it again, or return to it with --force"
    )]
    AlreadyUndone(String),
    #[error(
        "the previous release of stack {name} cannot run ({}): correct that, or restore the rest with --force",
        reasons.join("; ")
    )]
    PartialRollback { name: String, reasons: Vec<String> },
    #[error(
        "the previous release gives {service} other files at {target}, without what it has written since: see `netctl stack history`, and use --force"
    )]
    OtherData { service: String, target: String },
    /// Probably a job was renamed.
    #[error(
        "job {old} is not in the files, and still runs the program of {new}: wait for its end, or use --prune to stop it first"
    )]
    SecondRun { old: String, new: String },
    /// Probably a service was renamed.
    #[error(
        "service {old} is not in the files, and would write {data} beside {new}: use --prune to stop it first, or keep it in the files"
    )]
    SecondWriter {
        old: String,
        new: String,
        data: String,
    },
    /// The same for a client that does not show its file.
    #[error(
        "service {new} would write {data} beside {old}, and runs the same program: if it was renamed, use --prune; if both are meant, label the volume or the service netd.writers=many, or use `netctl stack deploy`"
    )]
    Twin {
        old: String,
        new: String,
        data: String,
    },
    #[error(
        "service {service} has {what}: state that directory by a relative path, or mount the volume"
    )]
    Absolute { service: String, what: String },
    /// Docker's client reads the same file without a part of its meaning.
    #[error(
        "service {service} has {what}: `docker stack deploy` would not keep that place, so use `netctl stack deploy`"
    )]
    NeedsNetctl { service: String, what: String },
    /// Docker's client would hide these warnings.
    #[error("{0}; to accept that, deploy again (once for each such service), or with netctl")]
    Unconfirmed(String),
}

impl StackRefusal {
    pub(in crate::command) const fn kind(&self) -> CommandErrorKind {
        match self {
            Self::Object { error, .. } => error.kind(),
            Self::Foreign { .. } => CommandErrorKind::AlreadyExists,
            Self::NoRevision(_)
            | Self::SameRevision(_)
            | Self::OtherData { .. }
            | Self::NotInternal
            | Self::Held { .. }
            | Self::HoldLost(_)
            | Self::ChangedByOthers { .. }
            | Self::NothingToUndo(_)
            | Self::AlreadyUndone(_)
            | Self::PartialRollback { .. }
            | Self::SecondRun { .. }
            | Self::SecondWriter { .. }
            | Self::Twin { .. }
            | Self::Unconfirmed(_)
            | Self::NeedsNetctl { .. }
            | Self::Absolute { .. } => CommandErrorKind::FailedPrecondition,
            Self::PruneAll(_) => CommandErrorKind::InvalidArgument,
        }
    }
}
