//! This node's tasks and standalone containers, with their images, volumes and local networks.
//!
//! `cluster_node` passes the managers' assignment in, and `api_server` the requests of clients. The result
//! is this node's part of the topology, for the [`agent`]. This crate knows neither HTTP nor Docker's types.
#![forbid(unsafe_code)]

pub mod build;
mod cleanup;
pub mod containers;
mod description;
pub mod events;
mod generic;
pub mod host;
pub mod images;
mod lifecycle;
pub mod proxies;
pub mod spec;
pub mod worker;

pub use cleanup::clean;
pub use runtime::Volumes;

pub use runtime::NodeSettings;
