//! Endpoint state between nodes.
//!
//! [`Gossip`] replicates tables of records between nodes, and does not know what records mean. The crate
//! `topology` does.
#![forbid(unsafe_code)]

mod confirmations;
mod confirmers;
mod departed;
pub mod detector;
mod effect;
pub mod floating;
mod gossip;
pub mod limits;
mod liveness;
mod members;
mod message;
mod pending_writes;
mod pulls;
mod rng;
mod rumours;
mod settings;
mod table;
mod table_store;
mod tick;
mod versions;
mod violation;

pub use confirmers::Confirmers;
pub use effect::{Channel, Effect, Mark, Ticket};
pub use gossip::{Gossip, MemberState, OwnerState, WriteError};
pub use liveness::{Liveness, Presence};
pub use rng::Rng;
pub use settings::Settings;
pub use table::{Body, Table};
pub use table_store::Tables;
pub use violation::{Violation, ViolationKind};

/// Version of the encoding of records. Nodes with different ones refuse each other.
pub const RECORD_VERSION: u16 = 1;
