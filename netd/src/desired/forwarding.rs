//! Ports in host mode at floating addresses. A node without a ready task forwards them over the mesh.
//!
//! A service whose constraints exclude all eligible nodes of an address stays private.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use dataplane::{Published, Service};
use model::edge::{Edge, Eligible};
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
        let addresses = edge
            .addresses
            .iter()
            .filter_map(|(address, it)| Some((address, it, eligible.nodes.get(address)?)));
        for (address, floating, nodes) in addresses {
            let kind = FrontendKind::Published(Family::of(*address));
            for name in &self.services {
                let service = &part.topology.services[name];
                // A contested port is published under the name of its task.
                let owner = name.as_str().split('.').next().unwrap_or_default();
                let is_public = floating.places.get(owner).is_some_and(|places| {
                    nodes
                        .iter()
                        .any(|node| places.iter().all(|it| it.contains(node.as_str())))
                });
                let admitted = |node: &NodeName| {
                    eligible
                        .clients
                        .get(node)
                        .filter(|_| is_public || nodes.contains(node))
                };
                for frontend in service
                    .frontends
                    .iter()
                    .filter(|it| it.kind == kind && is_forwarded(it))
                {
                    let Some((port, protocol)) = frontend.port.filter(|it| {
                        floating.ports.contains(*it) && !eligible.own_ports.kept.contains(it)
                    }) else {
                        continue;
                    };
                    let key = Published {
                        address: *address,
                        port: port.get(),
                        protocol: protocol.number(),
                    };
                    if let Some((tier, clients, backends)) = select(part, frontend, admitted)
                        && best.get(&key).is_none_or(|it| tier < it.0)
                    {
                        let from = clients.iter().collect();
                        best.insert(
                            key,
                            (
                                tier,
                                Service {
                                    from,
                                    is_forwarded: true,
                                    ..part.balanced(name, service, frontend, &backends)
                                },
                            ),
                        );
                    }
                }
            }
        }
        best
    }
}

/// Other nodes do not know a standalone container, whose ports name its node.
fn is_forwarded(frontend: &Frontend) -> bool {
    let scope = &frontend.scope;
    scope.mode == PublishMode::Host && scope.nodes.is_empty() && !scope.from.is_loopback()
}

/// The best tier of a frontend, with the clients that its node admits, and the backends of all nodes that admit the same.
fn select<'a>(
    part: &Part<'_>,
    frontend: &Frontend,
    admitted: impl Fn(&NodeName) -> Option<&'a Sources>,
) -> Option<(Tier, Sources, Vec<BackendId>)> {
    let eligible = Vec::from_iter(frontend.backends.iter().filter_map(|id| {
        let backend = &part.topology.backends[id];
        let node = &part.topology.endpoints[&backend.endpoint].task.node;
        let tier = match (backend.state == BackendState::Ready, node == part.node) {
            (true, true) => Tier::Local,
            (true, false) => Tier::Remote,
            (false, _) => Tier::Draining,
        };
        Some((
            tier,
            admitted(node)?.intersection(&frontend.scope.from)?,
            *id,
        ))
    }));
    let (tier, clients, _) = eligible.iter().min()?;
    let backends = eligible.iter().filter(|it| it.1 == *clients).map(|it| it.2);
    Some((*tier, clients.clone(), backends.collect()))
}
