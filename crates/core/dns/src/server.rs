//! DNS servers for this node's tasks: their sockets, and forwarding to the node's resolvers.
//! The rest of this crate decides the answers.
//!
//! One thread serves all tasks, apart from the agent: neither waits for the other. A task's queries are
//! taken in batches, task after task, so that none starves another.
//!
//! ```text
//! agent ─ Names: sockets, visible names ────►┐ thread
//! a task's queries ─ Client ─► answer │ forward ─ Upstream ─► the node's resolvers
//! ```

mod client;
mod counts;
mod datagrams;
pub mod holder;
mod kept;
mod lookup;
mod mounts;
mod names;
mod observer;
mod resolvers;
mod streams;
mod thread;
mod upstream;

pub use lookup::{Lookup, Unresolved};
pub use names::Names;
pub use observer::{Observer, Resolved};
