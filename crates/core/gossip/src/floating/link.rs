//! A node's view of the links that have floating addresses, and that gossip does not use.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::{Body, Table};

/// One such link. Nodes exchange a list of this type: it cannot change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkReport {
    pub interface: String,
    /// The node's own address there.
    pub address: Option<IpAddr>,
    /// Whether a machine there answers it, which shows that the link works both ways.
    pub is_answered: bool,
    /// That machine, or else some that it has known there, for other nodes to ask.
    pub neighbours: Vec<IpAddr>,
}

impl LinkReport {
    pub const KEY: &str = "links";

    /// The reports in a node's table.
    #[must_use]
    pub fn read(table: &Table) -> Vec<Self> {
        let all = table.get(Self::KEY).map(|it| postcard::from_bytes(it));
        all.and_then(Result::ok).unwrap_or_default()
    }

    /// The body of their record, if there are any.
    #[must_use]
    pub fn encode(all: &[&Self]) -> Option<Body> {
        let bytes = postcard::to_allocvec(all).ok();
        bytes.filter(|_| !all.is_empty()).map(Into::into)
    }
}
