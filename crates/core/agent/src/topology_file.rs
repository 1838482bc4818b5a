//! The topology file: one describes the cluster, or each node has one of its own.
//!
//! [`load`] reads and checks the file of all nodes, [`Own`] that of one; [`Watch`] reports edits of the file.
//! The crate `topology` validates and decides; this module
//! handles only the file, its syntax and the kernel namespaces that it names.

pub(crate) mod load;
mod own;
mod parse;
mod watch;

pub use load::{Loaded, load, unfit};
pub use own::Own;
pub(crate) use watch::Watch;
