//! Refusals of commands about alerts.

use model::spec::BadDataName;

/// The reason why such a command was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AlertRefusal {
    #[error(transparent)]
    Name(BadDataName),
    #[error("{0} has to be between 1 s and 24 h")]
    Time(&'static str),
    #[error("secret {secret} has the URL of alert {alert}: first run `netctl alert rm {alert}`")]
    Secret { secret: String, alert: String },
}
