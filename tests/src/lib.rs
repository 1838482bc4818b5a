//! Simulations of the cores: many nodes in one thread, with a clock and a network that are made up.
//!
//! What runs here is what runs in netd: [`World`] takes the place of the driver and of memberlist,
//! and nothing else. Everything follows from a seed, so whatever happens once happens again.
#![forbid(unsafe_code)]

mod agent;
pub mod foreign;
mod network;
mod node;
pub mod operators;
mod propagation;
mod script;
mod truth;
mod world;

pub use agent::Agent;
pub use network::Network;

pub use node::Traffic;
pub use propagation::{Propagation, propagation};
pub use script::live;
pub use world::{Outcome, World};
