//! The agent: one loop that reconciles this node's kernel with the topology, and publishes the result.
//!
//! The topology comes from a file, from gossip, or from managers. Each input leads to one pass, which ends with a new
//! `State`. Questions about flows, drops and loads are answered from the maps, without waiting for a pass.

mod answer;
mod denials;
mod drains;
mod driver;
pub(crate) mod floating;
mod node;
mod outbound;
mod peers;
mod policies;
pub(crate) mod saved;
mod settings;
#[cfg(test)]
mod tests;

pub(crate) use driver::{Agent, Inputs, Managers, Request, Supervisor, start};
pub(crate) use settings::{Settings, Source};
