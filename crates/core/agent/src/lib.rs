//! The agent: one loop that reconciles this node's kernel with the topology, and publishes the result.
//!
//! The topology comes from a file, from gossip, or from managers. Each input leads to one pass, which ends with a new
//! [`State`]. Questions about flows, drops and loads are answered from the maps, without waiting for a pass.
//!
//! [`start`] returns the [`Agent`]. This crate knows nothing of the control plane: managers reach it only as a
//! [`DesiredState`].
#![forbid(unsafe_code)]

mod answer;
mod applied;
mod denials;
mod desired;
mod desired_state;
pub mod document;
mod drains;
mod driver;
mod floating;
pub mod gateway;
mod live;
mod node;
mod outbound;
mod peers;
mod policies;
mod saved;
mod settings;
pub mod sinks;
mod state;
#[cfg(test)]
mod tests;
pub mod topology_file;
pub mod traffic;

pub use applied::AppliedTopology;
pub use desired_state::{DesiredState, Gossip};
pub use driver::{Agent, Inputs, Managers, Request, Supervisor, start};
pub use floating::keeper::run as hold_addresses;
pub use live::{
    Answer, Attached, Direction, DrainError, DrainRequest, Drop, Flow, FlowState, Interface, Live,
    Load as BackendLoad, PolicyAudit, Question, Sample, TraceOrigin, TrafficSums, Transfer,
    Unanswered,
};
pub use saved::spare_files;
pub use settings::{Settings, Source};
pub use state::{Applied, AssignedObject, Audit, FileLine, Load, Repair, State};
