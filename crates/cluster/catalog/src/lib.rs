//! Views of services for programs outside the cluster: Consul's API and DNS; no I/O.
//!
//! ```text
//! control::State ─► build ─► api::Catalog ─┬─► consul
//!                                          └─► dns
//! ```
#![forbid(unsafe_code)]

pub mod consul;
pub mod dns;
mod entries;

pub use entries::{Builder, UnknownNetwork, build};
