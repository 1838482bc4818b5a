//! Ports in host mode at floating addresses. A node without a ready task forwards them over the mesh.
//!
//! Only the services that an address names answer on it. A node closes the ports of its other tasks there, so that a
//! failover exposes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use dataplane::{Published, Service};
use model::edge::{Edge, Eligible, Forwards, HostPort};
use model::persistent::OrdMap;
use model::{BackendId, BackendState, Family, NodeName, PublishMode, ServiceName, Sources};
use topology::{Frontend, FrontendKind};

use super::entries::Part;

pub(crate) type ForwardingInput = (Arc<Edge>, Arc<Eligible>);

#[derive(Clone, Debug, Default)]
pub(super) struct Forwarding {
    pub(super) input: ForwardingInput,
    /// Whether the input has changed since the last entries.
    pub(super) is_stale: bool,
    /// The services and containers with ports in host mode.
    services: BTreeSet<ServiceName>,
    /// Its entries in the desired state.
    added: Vec<Published>,
}

/// The worth of a backend for a port, the best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Tier {
    Local,
    Remote,
    Draining,
    /// The task is on this node, but the address does not forward its port.
    Closed,
}

impl Forwarding {
    /// Removes its entries if the `changed` services or the input outdate them.
    pub(super) fn withdraw(
        &mut self,
        part: &Part<'_>,
        changed: &BTreeSet<ServiceName>,
        published: &mut OrdMap<Published, Service>,
    ) {
        for name in changed {
            self.is_stale |= self.services.remove(name);
            let service = part.topology.services.get(name);
            if service.is_some_and(|it| {
                it.published
                    .iter()
                    .any(|it| it.scope.mode == PublishMode::Host)
            }) {
                self.is_stale |= self.services.insert(name.clone());
            }
        }
        if self.is_stale {
            for key in self.added.drain(..) {
                published.remove(&key);
            }
        }
    }

    /// Adds them again. A container that names the address keeps its port.
    pub(super) fn restore(&mut self, part: &Part<'_>, published: &mut OrdMap<Published, Service>) {
        if !std::mem::take(&mut self.is_stale) {
            return;
        }
        for (key, (tier, service)) in self.best(part) {
            if tier != Tier::Local && !published.contains_key(&key) {
                self.added.push(key.clone());
                published.insert(key, service);
            }
        }
    }

    /// Of equal services with one port, the first by name.
    fn best(&self, part: &Part<'_>) -> BTreeMap<Published, (Tier, Service)> {
        let mut best = BTreeMap::<_, (Tier, _)>::new();
        let (edge, eligible) = &self.input;
        let nothing = Forwards::default();
        for (address, floating) in &edge.addresses {
            let forwards = floating.forwards.as_ref().unwrap_or(&nothing);
            // Until the election has seen an address, the ports of the node's own servers are not known.
            let is_kept = |port| {
                !eligible.nodes.contains_key(address) || eligible.own_ports.kept.contains(&port)
            };
            for (name, frontend, port) in self.ports(part, *address) {
                let service = &part.topology.services[name];
                let is_named = forwards.contains(owner(name), port)
                    || frontend.scope.addresses.contains(address);
                let found = if !is_named {
                    let is_here = !part.topology.nearest(name, frontend, part.node).is_empty();
                    (is_here && !forwards.has_holder_ports).then(|| {
                        let closed = Service {
                            handover: None,
                            ..part.balanced(name, service, frontend, &[])
                        };
                        (Tier::Closed, closed)
                    })
                } else if is_kept(port) {
                    None
                } else {
                    select(part, frontend, &eligible.clients).map(|(tier, clients, backends)| {
                        let forwarded = Service {
                            from: clients.iter().collect(),
                            is_forwarded: true,
                            ..part.balanced(name, service, frontend, &backends)
                        };
                        (tier, forwarded)
                    })
                };
                let key = Published {
                    address: *address,
                    port: port.0.get(),
                    protocol: port.1.number(),
                };
                let is_better =
                    |(tier, _): &(Tier, _)| best.get(&key).is_none_or(|(other, _)| tier < other);
                if let Some(found) = found.filter(is_better) {
                    best.insert(key, found);
                }
            }
        }
        best
    }

    /// The ports in host mode that could answer on an address.
    fn ports<'a>(
        &'a self,
        part: &'a Part<'_>,
        address: IpAddr,
    ) -> impl Iterator<Item = (&'a ServiceName, &'a Frontend, HostPort)> {
        self.services.iter().flat_map(move |name| {
            let frontends = part.topology.services[name].frontends.iter();
            frontends
                .filter(move |frontend| is_of_service(frontend) && covers(frontend, address))
                .filter_map(move |frontend| Some((name, frontend, frontend.port?)))
        })
    }
}

/// The name of a service in the cluster. A contested port is published under the name of its task.
fn owner(name: &ServiceName) -> &str {
    name.as_str().split('.').next().unwrap_or_default()
}

/// Other nodes do not know a standalone container, whose ports name its node.
fn is_of_service(frontend: &Frontend) -> bool {
    let scope = &frontend.scope;
    scope.mode == PublishMode::Host && scope.nodes.is_empty() && !scope.from.is_loopback()
}

fn covers(frontend: &Frontend, address: IpAddr) -> bool {
    let stated = &frontend.scope.addresses;
    let is_meant = |stated: &IpAddr| *stated == address || stated.is_unspecified();
    frontend.kind == FrontendKind::Published(Family::of(address))
        && (stated.is_empty() || stated.iter().any(is_meant))
}

fn node_of<'a>(part: &Part<'a>, backend: BackendId) -> Option<&'a NodeName> {
    let endpoint = &part.topology.backends[&backend].endpoint;
    part.topology.node_of(endpoint)
}

/// The best tier of a frontend, with the clients that its node admits, and the backends of all nodes that admit the same.
fn select(
    part: &Part<'_>,
    frontend: &Frontend,
    clients_of_nodes: &BTreeMap<NodeName, Sources>,
) -> Option<(Tier, Sources, Vec<BackendId>)> {
    let ranked = Vec::from_iter(frontend.backends.iter().filter_map(|id| {
        let node = node_of(part, *id)?;
        let is_ready = part.topology.backends[id].state == BackendState::Ready;
        let tier = match (is_ready, node == part.node) {
            (true, true) => Tier::Local,
            (true, false) => Tier::Remote,
            (false, _) => Tier::Draining,
        };
        let clients = clients_of_nodes.get(node)?;
        Some((tier, clients.intersection(&frontend.scope.from)?, *id))
    }));
    let (tier, clients, _) = ranked.iter().min()?;
    let alike = ranked.iter().filter(|(_, others, _)| others == clients);
    Some((*tier, clients.clone(), alike.map(|(.., id)| *id).collect()))
}
