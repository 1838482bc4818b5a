//! The takeover of a swarm that runs on the nodes of a netd cluster.
//!
//! ```text
//! netctl ─► Migration ─► a manager ─┬─► netd's API, and Docker's API as netd has it
//!                                   └─► serve() on each node ─► dockerd, the files of volumes
//! ```
//!
//! Each command reads both clusters (`survey`), decides without I/O (`plan`, `data`, `spec`), and acts in steps that can be
//! repeated. The `journal` is written before each step that makes the swarm forget something. An obstacle is a `finding`
//! with a `code`.
#![forbid(unsafe_code)]
#![cfg_attr(
    not(target_os = "linux"),
    expect(dead_code, reason = "only Linux has nodes")
)]

mod back;
mod claims;
mod code;
mod data;
mod engine;
mod error;
mod finding;
mod finish;
mod forget;
mod forward;
mod guards;
mod holders;
mod identity;
mod ignored;
mod images;
mod interrupt;
mod journal;
mod listeners;
mod lock;
mod losses;
#[cfg(target_os = "linux")]
mod node;
mod objects;
mod order;
mod plan;
mod prefixes;
mod prepare;
#[cfg(target_os = "linux")]
mod restore;
mod room;
mod session;
mod spec;
mod spellings;
mod step;
mod survey;
mod switch;
#[cfg(test)]
mod tests;

pub use claims::{LiveClaims, live_claims};
pub use code::Code;
pub use error::Error;
pub use finding::{Finding, Ignore, IgnoreError, Remarks};
pub use journal::Phase;
#[cfg(target_os = "linux")]
pub use node::serve;
pub use plan::{Downtime, GroupPlan, Plan, ServicePlan};
#[cfg(target_os = "linux")]
pub use restore::returned;
pub use session::{Migration, Options};
