//! The edge of the cluster: floating addresses, and clients that published ports ignore.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnetwork::IpNetwork;
use model::Id;
use model::edge::{ForwardedPorts, Places};
use model::spec::{Constraint, ServiceSpec};
use serde::{Deserialize, Serialize};

use super::Meta;
use crate::Time;

/// The edge. There is at most one, with the identifier [`Self::ID`]; every node gets it whole.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edge {
    pub id: Id,
    pub meta: Meta,
    pub addresses: BTreeMap<IpAddr, FloatingAddress>,
    /// Blocked prefixes, each with the end of its block. Expired ones stay until the next change.
    pub blocks: BTreeMap<IpNetwork, Option<Time>>,
    /// A copy of the cluster's setting: that object has keys, and no worker gets it.
    #[serde(default)]
    pub routed: bool,
    /// The ports that bypass the host's firewall.
    #[serde(default)]
    pub bypasses: model::firewall::Bypasses,
    /// A copy of the cluster's setting, too.
    #[serde(default)]
    pub requires_certificate_roles: bool,
}

impl Edge {
    pub const ID: Id = Id::new(1);

    /// The edge of a cluster that has stored none yet.
    pub(crate) fn empty() -> Self {
        Self {
            id: Self::ID,
            meta: Meta::default(),
            addresses: BTreeMap::new(),
            blocks: BTreeMap::new(),
            routed: false,
            bypasses: model::firewall::Bypasses::All,
            requires_certificate_roles: false,
        }
    }
}

/// An address of the cluster. Nodes elect its holder by gossip.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FloatingAddress {
    /// Whether all eligible nodes have it, instead of one.
    pub is_on_all: bool,
    /// The interface for it; `None` for the one with its subnet.
    pub interface: Option<String>,
    /// The nodes that are eligible.
    pub constraints: Vec<Constraint>,
    /// During a move its target, and the term with which that takes the address.
    pub moved: Option<(Id, u64)>,
    #[serde(default)]
    pub ports: ForwardedPorts,
    /// Those of the services with such ports, by name.
    #[serde(default)]
    pub places: BTreeMap<String, Places>,
    /// The nodes with which it would forward to a private service, and that no command has admitted.
    #[serde(default)]
    pub withheld: BTreeSet<Id>,
    /// The nodes that are known to have had an interface for it. Their return is no news.
    #[serde(default)]
    pub connected: BTreeSet<Id>,
}

impl FloatingAddress {
    /// Whether it forwards a port of a service.
    #[must_use]
    pub fn forwards(&self, spec: &ServiceSpec) -> bool {
        spec.public_host_ports().any(|it| self.ports.contains(it))
    }
}
