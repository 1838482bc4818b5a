//! Keeps each image of a service or a saved release that no registry has on two nodes.
//!
//! ```text
//! holder, on each node ── FromNode::Images ──► coordinator, on the leader ─► plan
//!                      ◄── FromManager::KeepImages ──
//! ```
//!
//! Nothing of this is in the log: a new leader learns it from the nodes' reports. Both sides act on changes only.

mod coordinator;
mod holder;
mod plan;

pub(super) use coordinator::{Coordinator, Reporter};
pub(super) use holder::{Holder, send_report};

/// A node's images that no registry is known to have.
type Report = Vec<(rpc::ImageCopy, rpc::CopyState)>;

/// The images that a node is to keep.
type Order = std::collections::BTreeSet<rpc::ImageCopy>;
