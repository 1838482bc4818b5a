//! The edge of the cluster: floating addresses, and clients that published ports ignore.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnetwork::IpNetwork;
use model::edge::{ForwardedPorts, Forwards, HostPort, Places};
use model::spec::Constraint;
use model::{Id, PublishMode};
use serde::{Deserialize, Serialize};

use super::{Meta, Service};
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
    #[serde(default = "model::firewall::Bypasses::of_format_9")]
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
    /// In format 9, the ports in host mode that it forwards.
    #[serde(default)]
    pub ports: ForwardedPorts,
    /// In format 9, the places of the services with such ports, by name.
    #[serde(default)]
    pub places: BTreeMap<String, Places>,
    /// The nodes that 0.10.0 has kept from it, since they have a private service. The next `address update` admits them.
    #[serde(default)]
    pub withheld: BTreeSet<Id>,
    /// In format 9, the nodes that are known to have had an interface for it.
    #[serde(default)]
    pub connected: BTreeSet<Id>,
    /// The services whose ports in host mode answer on it; `None` in format 9.
    #[serde(default)]
    pub forwards: Option<Forwards>,
}

impl FloatingAddress {
    /// Whether nodes may forward a port of a service.
    pub(crate) fn may_forward(&self, service: &str, port: HostPort) -> bool {
        let forwards = self.forwards.as_ref();
        forwards.is_some_and(|forwards| forwards.contains(service, port))
    }
}

impl Service {
    /// The ports in host mode that an address could forward, with stated and with automatic numbers. A port may repeat.
    pub(crate) fn host_ports(&self) -> impl Iterator<Item = HostPort> {
        let automatic = self.endpoint.ports.iter().filter(|port| {
            port.spec.mode == PublishMode::Host && !self.spec.clients(&port.spec).is_loopback()
        });
        let automatic = automatic.map(|port| (port.port, port.spec.protocol));
        self.spec.public_host_ports().chain(automatic)
    }
}
