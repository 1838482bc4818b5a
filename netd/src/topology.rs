//! The topology file: one describes the cluster, or each node has one of its own.
//!
//! [`load`] reads and checks the file of all nodes, [`Own`] that of one; [`desired`] is this node's part of a
//! topology, [`Watch`] says when the file has been edited. What is right and what is decided is `model`'s
//! business; here are only the file, its syntax and its place among the kernel's namespaces.

mod desired;
mod load;
mod newcomers;
mod own;
mod parse;
mod spare;
mod watch;

pub(crate) use desired::desired;
pub(crate) use load::{LoadError, Loaded, load, unfit};
pub(crate) use newcomers::NewBackends;
pub(crate) use own::Own;
pub(crate) use spare::spare;
pub(crate) use watch::Watch;
