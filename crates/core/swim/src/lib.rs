//! Gossip between nodes over real sockets.
//!
//! [`Cluster`] is the handle of a node's membership. memberlist keeps the list of members. In the `gossip` crate, the
//! detector decides whom to probe and who has died, and the engine which records to send. Between them runs one loop
//! (`driver.rs`): it passes them events of members, messages and requests, sends their messages, and publishes the tables
//! as a [`Snapshot`]. Small tasks around the loop find members (`joiner.rs`), send memberlist's updates
//! (`broadcasts.rs`) and manage the gossip keys (`key_manager.rs`). All messages are encrypted and authenticated before
//! anything reads them (`seal.rs`).
//!
//! This crate decides no policy, and does not know what records mean. memberlist itself logs much of what is normal, to
//! the target `memberlist_core`: programs should filter that out.
#![forbid(unsafe_code)]

mod broadcasts;
mod cluster;
mod control;
mod discovery;
mod driver;
mod duplicate_filter;
mod joiner;
mod key_manager;
mod keys;
mod member_table;
mod membership;
mod message_queue;
mod metadata;
mod network_faults;
mod own_address;
mod probes;
mod refusal;
mod round_trips;
mod seal;
mod settings;
mod snapshot;
mod start;
mod transport;
mod wire;

pub use cluster::{Cluster, Ended, WriteError};
pub use discovery::{
    BadDiscovery, BadSeed, BadStore, Discovery, Group, Registration, Seed, SeedsError, Store,
    StoreError, resolve,
};
pub use gossip::{Confirmers, Liveness, Presence};
pub use key_manager::{RotateError, Rotation};
pub use keys::{Key, KeyRing, KeyRingError};
pub use membership::JoinError;
pub use metadata::Difference;
pub use network_faults::NetworkFaults;
pub use own_address::{NoAddress, own_address};
pub use refusal::{Reason, Refusal};
pub use settings::{Settings, Tuning};
pub use snapshot::{Acknowledgement, Change, Member, Snapshot, State, Traffic};
pub use start::StartError;
