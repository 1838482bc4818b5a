//! The life of tasks on a node: start, find again, watch, stop, remove.
//!
//! Each task has a directory and a `netd-shim`, which does what has to go on while netd does not run. Everything
//! that is known of a task is in its directory: this crate keeps no state, and starts where another netd has ended.
#![forbid(unsafe_code)]

mod container;
mod executor;
mod files;
mod health;
mod log_reader;
mod logging;
mod merge;
mod oom;
mod running;
mod settings;
mod signal;
mod size;
mod thaw;
mod tuning;
mod usage;
mod volumes;

use std::io;

pub use container::{BadContainer, CDI_DIRECTORIES, NoRuntime, OciRuntime, Root, RuntimeVersion};
pub use executor::{Executor, File, Keeping, TaskFiles};
pub use files::{Files, FilesError, LayerReader};
pub use health::{Condition, HealthCheck, HealthLog, HealthTest};
pub use log_reader::{LogLine, LogReader};
pub use logging::{check_log_patterns, check_log_tag};
pub use merge::with_image;
pub use running::Running;
pub use settings::NodeSettings;
pub use shim::{End, Exec, Exit, FileStat, PROXY_SOCKET, SocketPath, Status, descriptor, stream};
pub use signal::{NoSignal, Signal};
pub use size::size_bytes;
pub use thaw::ThawGuard;
pub use usage::{Process, Traffic, Usage};
pub use volumes::{
    CopyState, Hold, Marker, Measure, MountedVolume, STANDALONE, Staging, TASKS, Volume,
    VolumeError, VolumeSettings, Volumes, fetch_sparse, send_sparse,
};

/// Why something could not be done to a task.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The host has refused something. What had been done until then stays; removing the task undoes it.
    #[error("{action}")]
    Host {
        /// What was to be done.
        action: &'static str,
        /// Why it was not.
        source: io::Error,
    },
    /// The container cannot be as it is wanted.
    #[error(transparent)]
    Container(#[from] BadContainer),
    /// The shim could not do its part. The task does not run.
    #[error("the shim does not start: {reason}")]
    Shim {
        /// What it has said.
        reason: String,
    },
}

/// Says what was to be done when it fails.
fn to(action: &'static str) -> impl Fn(io::Error) -> Error {
    move |source| Error::Host { action, source }
}
