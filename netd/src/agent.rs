//! The driver: one loop that reconciles this node with the topology and publishes the result.
//!
//! The file is edited, a signal comes, an interface of the node changes, time passes: each leads to
//! one pass of [`node::NodeAgent`], which ends by publishing a new [`State`]. Questions about
//! flows, drops and loads are answered from the maps, without waiting for a pass.

mod answer;
mod denials;
mod discovery;
mod docker;
mod drains;
mod driver;
pub(crate) mod floating;
mod node;
mod outbound;
mod peers;
mod policies;
pub(crate) mod saved;
mod state_dir;
mod supervisor;
#[cfg(test)]
mod tests;

pub(crate) use driver::run;
