//! The cluster's services for programs outside of it.
//!
//! `feed` keeps the catalog up to date, and each listener serves it in the protocol of its readers.

pub mod consul;
pub mod dns;
pub(crate) mod feed;
pub mod health;
