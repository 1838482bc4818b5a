//! Endpoint state between nodes.
//!
//! [`Gossip`] replicates tables of records between nodes, and does not know what records mean. [`record`] defines the
//! records that describe a node, and [`cluster`] joins those of all nodes into one topology.
#![forbid(unsafe_code)]

pub mod cluster;
mod confirmations;
mod departed;
mod effect;
pub mod floating;
mod gossip;
pub mod limits;
pub mod loads;
mod members;
mod message;
mod pending_writes;
mod pulls;
pub mod record;
mod rng;
mod rumours;
mod settings;
mod table;
mod table_store;
mod versions;
mod violation;

pub use effect::{Channel, Effect, Mark, Ticket};
pub use gossip::{Gossip, MemberState, OwnerState, WriteError};
pub use rng::Rng;
pub use settings::Settings;
pub use table::{Body, Table};
pub use table_store::Tables;
pub use violation::{Violation, ViolationKind};
