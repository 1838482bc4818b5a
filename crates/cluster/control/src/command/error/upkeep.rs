//! Refusals of commands about schedules and backups.

use model::ServiceName;

/// The reason why such a command was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpkeepRefusal {
    #[error("only a job can have a schedule: use the mode replicated-job or global-job")]
    NoJob,
    #[error("only a job can have a time limit: use the mode replicated-job or global-job")]
    TimeoutWithoutJob,
    #[error("the time limit `{0}` is no duration: give one such as 30m, or 0 for no limit")]
    Timeout(String),
    #[error(
        "service {0} has no schedule: only a scheduled job runs on request; to start its tasks again, use `netctl service restart {0}`"
    )]
    NoSchedule(ServiceName),
    #[error(
        "job {0} would run at once without its schedule: set netd.schedule to `manual`, or first run `netctl service rm {0}`"
    )]
    Unscheduling(ServiceName),
    #[error("job {0} is running: wait, or replace that run with `netctl service restart {0}`")]
    Running(ServiceName),
    #[error("job {0} is scaled to 0: see `netctl service scale {0}=1`")]
    Suspended(ServiceName),
    #[error("the label {label} cannot be `{value}`: use one of {}", known.join(", "))]
    Label {
        label: &'static str,
        value: String,
        known: &'static [&'static str],
    },
    #[error("the label netd.backup.schedule: {0}")]
    Schedule(crate::schedule::BadSchedule),
    #[error("backups cover nothing named {0}: see the names in `netctl backup status`")]
    Unknown(String),
    #[error("backups are not enabled: see `netctl backup enable --help`")]
    NoBackups,
    #[error("the label {0} is empty: give it a command, or remove it")]
    NoCommand(&'static str),
    #[error(
        "the label netd.backup.load needs a health check in the service, so that no dump is loaded into a task that is still starting"
    )]
    NoHealth,
    #[error("job {0} is running, and another mode would end that run: wait, or scale it to 0")]
    ModeDuringRun(ServiceName),
    #[error("the label netd.backup=false leaves {0} out of backups")]
    Excluded(String),
    #[error(
        "secret {0} opens the repository of backups, and is still needed; first give the backups another secret with `netctl backup enable`, or run `netctl backup disable`"
    )]
    Secret(String),
    #[error(
        "{0} awaits its restore from the present repository: wait, or see `netctl backup status`; to stop writing there, use `netctl backup enable --schedule manual`"
    )]
    Awaited(String),
}
