//! This node's tasks and standalone containers, with their images, volumes and local networks.
//!
//! `membership` passes the managers' assignment in, and `server` the requests of clients. The result
//! is this node's part of the topology, for the [`agent`]. This crate knows neither HTTP nor Docker's types.
#![forbid(unsafe_code)]

pub mod agent;
pub mod build;
mod cleanup;
pub mod containers;
mod description;
pub mod events;
pub mod gateway;
mod generic;
pub mod host;
pub mod images;
mod lifecycle;
pub mod proxies;
pub mod spec;
pub mod traffic;
pub mod worker;

pub use cleanup::clean;
pub use runtime::Volumes;

pub use runtime::NodeSettings;
