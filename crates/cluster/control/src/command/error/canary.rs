//! Refusals of commands about canaries.

use model::ServiceName;

/// The reason why such a command was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CanaryRefusal {
    #[error("service {0} can have no canary: {1}")]
    Unfit(ServiceName, &'static str),
    #[error(
        "service {0} has a canary: first run `netctl canary promote {0}` or `netctl canary abort {0}`"
    )]
    Exists(ServiceName),
    #[error("service {0} has no canary: see `netctl canary ls`")]
    Missing(ServiceName),
    #[error(
        "the canary of {0} is closing, since the service has got other tasks: see `netctl service ps {0}`"
    )]
    Closing(ServiceName),
    #[error(
        "all tasks of {0} are getting the release of its canary: to stop that, run `netctl service rollback {0}`"
    )]
    Promoted(ServiceName),
    #[error(
        "the canary of {0} has been aborted: {1}; start another one with `netctl canary start {0}`"
    )]
    Aborted(ServiceName, String),
    #[error(
        "the update of {0} has not finished: wait for it, or run `netctl service rollback {0}`"
    )]
    Updating(ServiceName),
    #[error("the canary would be like the other tasks of {0}: state a change, such as --image")]
    Unchanged(ServiceName),
    #[error(
        "a canary changes only the tasks of {0}, and shares all its other settings and its labels netd.*: change those with `netctl service update`"
    )]
    OutsideTask(ServiceName),
    #[error(
        "only the proxy sees errors, and {0} has no route: leave out --max-errors, or give the service the label netd.http"
    )]
    NoRoute(ServiceName),
    #[error(
        "a canary has 1 to 100 replicas, and its share and its limit of errors are at most 100%"
    )]
    Range,
}
