//! The Docker Engine API, for docker's command line and the tools that know it.
//!
//! ```text
//! docker ── HTTP ──► router() ── api::NodeApi ──► this node, or another one
//! ```
//!
//! Requests of Docker's clients become calls of netd's own API, so that both show the same objects. Docker's formats are in
//! `spec` and in the module of each kind of object, the leniency of Go's JSON in `json`. Only sizes of terminals and processes
//! started by `docker exec` are kept here.
#![forbid(unsafe_code)]
// The JSON of a container has many fields.
#![recursion_limit = "256"]

mod archive;
mod attributes;
mod build;
mod connections;
mod container;
mod data;
mod error;
mod events;
mod exec;
mod fields;
mod image;
mod json;
mod logs;
mod names;
mod network;
mod node;
mod panics;
mod query;
mod server;
mod service;
mod spec;
mod stream;
mod swarm;
mod system;
mod task;
mod tls;
mod usage;
mod version;
mod volume;

pub use connections::{serve, serve_each};
pub use server::{Routes, is_short, router};
pub use tls::{TlsError, TlsServer};

// For routers in front of this one, such as that of a whole cluster.
pub use container::{is_ended_task, unreachable};
pub use error::{Error, Result};
pub use events::{QUEUE as EVENT_QUEUE, Wanted as WantedEvents};
pub use json::{read, receive};
pub use query::Parameters;
pub use server::{strip_version, with_headers};
