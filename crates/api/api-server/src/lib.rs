//! The local API: [`ThisNode`] implements `api::NodeApi`, and [`Server`] offers it as JSON over a unix socket.
//!
//! One file for each noun makes its wire type from a [`snapshot::Snapshot`] of the agent and, where
//! something changes with every packet, from the agent's live answers. `operations` names the function
//! that answers each operation.
#![forbid(unsafe_code)]

pub mod access;
mod audit;
mod backup;
mod build;
mod certificates;
mod digest;
pub mod discovery;
mod dns;
mod docker_cluster;
mod doctor;
mod drops;
mod encryption;
mod endpoint;
mod events;
mod firewall;
mod flow;
mod handle;
mod host;
mod http_counters;
mod image;
mod list_filter;
mod local;
mod lookup;
mod managed;
mod measurements;
mod member;
mod metrics;
mod names;
mod network;
mod node_logs;
mod operations;
mod port;
mod probe;
mod public_addresses;
mod readings;
mod refusal;
mod relay;
mod remote;
mod routes;
mod server;
mod share;
mod snapshot;
mod status;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod this_node;
mod trace;
mod traffic;
mod vip;
mod volume;

pub use build::remove_interrupted_builds;
pub use certificates::requires_certificate_roles;
pub use docker_cluster::{Strategy, cluster_router};
pub use handle::{Handle, Parts};
pub use managed::alerts::driver::run_alerts;
pub use managed::backup::driver::run_backups;
pub use managed::canary_driver::run_canaries;
pub use managed::proxy::driver::run_certificates;
pub use server::{BindError, Server};
pub use this_node::ThisNode;
