//! The topology file: one describes the cluster, or each node has one of its own.
//!
//! [`load`] reads and checks the file of all nodes, [`Own`] that of one; [`desired`] is this node's
//! part of a topology, [`Watch`] reports edits of the file. `model` validates and decides; this
//! module handles only the file, its syntax and the kernel namespaces that it names.

mod desired;
mod load;
mod new_backends;
mod own;
mod parse;
mod policy;
mod spare;
mod watch;

pub(crate) use desired::desired;
pub(crate) use load::{Loaded, load, unfit};
pub(crate) use new_backends::NewBackends;
pub(crate) use node::agent::LoadError;
pub(crate) use own::Own;
pub(crate) use policy::{ResolvedNames, add_policies};
pub(crate) use spare::spare;
pub(crate) use watch::Watch;
