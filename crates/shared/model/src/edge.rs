//! The cluster's edge, as one node needs it: floating addresses and blocked clients.

mod forwards;
mod host;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};

use crate::firewall::Bypasses;
use crate::spec::ServiceSpec;
use crate::{NodeName, Port, Protocol, PublishMode, Sources};

pub use forwards::Forwards;
pub use host::{Holders, HostAddress, HostAddresses, Interface, InterfaceChoice, InterfaceError};

/// A node's part of the edge. Nodes store it as JSON, so later releases only add fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edge {
    /// All floating addresses.
    pub addresses: BTreeMap<IpAddr, Floating>,
    /// The clients that published ports ignore, each until a time in milliseconds since 1970, or for ever.
    pub blocks: BTreeMap<IpNetwork, Option<u64>>,
    /// Whether the uplinks carry packets of tasks without encapsulation.
    #[serde(default)]
    pub routed: bool,
    /// The ports that bypass the host's firewall.
    #[serde(default = "Bypasses::of_format_9")]
    pub bypasses: Bypasses,
}

/// A node's part in a floating address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Floating {
    /// Whether all eligible nodes have the address, instead of one.
    pub is_on_all: bool,
    /// The interface for it; `None` for the one with its subnet.
    pub interface: Option<String>,
    /// The reason why managers do not want it on this node.
    pub exclusion: Option<String>,
    /// The term with which this node takes the address from its holder, unless a term has reached that; 0 for none.
    pub move_term: u64,
    /// The services that it forwards. `None` in a file of 0.10.0, and then it forwards none until managers answer.
    #[serde(default)]
    pub forwards: Option<Forwards>,
}

impl Floating {
    /// The exclusion with which a holder waits for a successor.
    pub const DRAINED: &str = "it is drained";
    /// The exclusion with which its tasks are out of reach, too.
    pub const UNMATCHED: &str = "it does not meet the constraints";
    /// The exclusion of a node that 0.10.0 has kept from an address.
    pub const WITHHELD: &str = "it would have opened a private port in host mode: to admit it, state the ports by `netctl address update --forward`";

    /// Whether the address may forward ports of a service to other nodes.
    #[must_use]
    pub fn may_forward(&self, service: &str) -> bool {
        let forwards = self.forwards.as_ref();
        forwards.is_some_and(|forwards| forwards.services.contains_key(service))
    }
}

/// A port that is published in host mode.
pub type HostPort = (Port, Protocol);

/// The names of the nodes that meet the constraints of both a service and an address; `None` for all.
pub type Places = Option<BTreeSet<String>>;

/// The nodes as gossip has last shown them, and the ports of this one. Nodes store this as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Eligible {
    /// Has each address that the election has seen. The sets are unused, but 0.11.0 cannot read the file without them.
    pub nodes: BTreeMap<IpAddr, BTreeSet<NodeName>>,
    /// The `ingress_from` of all.
    pub clients: BTreeMap<NodeName, Sources>,
    #[serde(default)]
    pub own_ports: OwnPorts,
    /// For each address, its last holder.
    #[serde(default)]
    pub holders: BTreeMap<IpAddr, (NodeName, Terms)>,
}

/// The settings of a node that the clients of its addresses depend on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    /// `ingress_from`.
    pub clients: Sources,
    /// Whether it has an `address_hook`.
    pub has_hook: bool,
}

impl Terms {
    /// Whether it admits the clients of a `holder`, and has a hook if that has.
    #[must_use]
    pub fn can_replace(&self, holder: &Self) -> bool {
        self.clients == holder.clients && self.has_hook >= holder.has_hook
    }
}

/// A port, with the name of its container; without one it is a process's.
pub type OwnPort = (HostPort, Option<String>);

/// The ports of a node's processes and standalone containers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnPorts {
    /// Those that they have had before a service; `None` before the first look.
    earlier: Option<BTreeSet<OwnPort>>,
    /// The earlier ones that they have now. They are not forwarded.
    pub kept: BTreeSet<HostPort>,
    /// Their other ports.
    later: BTreeSet<OwnPort>,
}

impl OwnPorts {
    /// Takes in the ports that are `bound` now. A server keeps its rank through a restart, and leaves it to no other.
    pub fn update(&mut self, mut bound: BTreeSet<OwnPort>, of_services: &BTreeSet<HostPort>) {
        let earlier = self.earlier.get_or_insert_with(|| bound.clone());
        earlier.retain(|it| of_services.contains(&it.0));
        // One that stays bound has been renamed at most.
        let is_free = |it: &&OwnPort| {
            self.kept.contains(&it.0) || !of_services.contains(&it.0) && !self.later.contains(it)
        };
        earlier.extend(bound.iter().filter(is_free).cloned());
        self.kept = bound.intersection(earlier).map(|it| it.0).collect();
        bound.retain(|it| !self.kept.contains(&it.0));
        self.later = bound;
    }
}

/// The ports in host mode that an address of format 9 forwards to the tasks of other nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ForwardedPorts {
    /// None: the address is from before format 9.
    #[default]
    Unset,
    Listed(Vec<HostPort>),
    All,
}

impl ForwardedPorts {
    #[must_use]
    pub fn listed(&self) -> &[HostPort] {
        match self {
            Self::Listed(ports) => ports,
            Self::Unset | Self::All => &[],
        }
    }
}

impl ServiceSpec {
    /// The ports in host mode that clients can know and reach.
    pub fn public_host_ports(&self) -> impl Iterator<Item = HostPort> {
        let ports = self
            .endpoint
            .ports
            .iter()
            .filter(|it| it.mode == PublishMode::Host && !self.clients(it).is_loopback());
        ports.filter_map(|it| Some((it.published?, it.protocol)))
    }
}

/// Ports as `80/tcp`.
pub fn port_names<'a, I: IntoIterator<Item = &'a HostPort>>(ports: I) -> Vec<String> {
    ports
        .into_iter()
        .map(|(port, protocol)| format!("{port}/{protocol}"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_server_gets_its_port_back_from_a_service() {
        let port = (8081_i64.try_into().unwrap(), Protocol::Tcp);
        let (mut own, of_services) = (OwnPorts::default(), [port].into());
        own.update([(port, None)].into(), &BTreeSet::new());
        for (server, is_kept) in [(None, true), (Some("other"), false), (None, true)] {
            own.update(BTreeSet::new(), &of_services);
            own.update([(port, server.map(str::to_owned))].into(), &of_services);
            assert_eq!(own.kept.contains(&port), is_kept, "{server:?}");
        }
        own.update([(port, Some("renamed".to_owned()))].into(), &of_services);
        assert!(own.kept.contains(&port));
    }
}
