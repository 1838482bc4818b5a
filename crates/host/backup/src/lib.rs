//! The two halves of a backup: a local [`checkpoint`] of a directory, and the restic [`Repository`] that stores it.
//!
//! ```text
//! volume ── a pass while tasks run, one while they are paused ──► checkpoint ── restic ──► repository
//! ```
//!
//! Nothing here knows tasks, nodes or schedules.
#![forbid(unsafe_code)]

mod access;
pub mod checkpoint;
mod error;
mod keys;
pub mod layout;
mod repository;
mod restic;
pub mod snapshots;

pub use error::RepositoryError;
pub use repository::Repository;

/// Takes the present activity of long work, as a line for the operator.
pub type Activity = tokio::sync::watch::Sender<String>;
