//! All names of a topology.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{EndpointName, NetworkName};
use topology::{TaskId, Topology};

use super::asker::Asker;
use super::zone::{self, Zone};

/// The names of a topology.
#[derive(Clone, Debug)]
pub struct Index {
    topology: Arc<Topology>,
    zones: BTreeMap<NetworkName, Arc<Zone>>,
}

impl Index {
    /// Names everything.
    #[must_use]
    pub fn new(topology: Arc<Topology>) -> Self {
        let networks = topology.networks.iter();
        let mut zones: BTreeMap<&NetworkName, Zone> = networks
            .map(|(name, network)| (name, Zone::new(name, network)))
            .collect();
        for named in &topology.services {
            let zone = named.1.network.as_ref().and_then(|it| zones.get_mut(it));
            if let Some(zone) = zone {
                zone.add_service(&topology, named);
            }
        }
        let leaving = leaving(&topology);
        for named in &topology.endpoints {
            let zone = named.1.network.as_ref().and_then(|it| zones.get_mut(it));
            if let Some(zone) = zone {
                zone.add_endpoint(named, leaving.contains(named.0));
            }
        }
        let zones = zones.into_iter();
        let zones = zones.map(|(name, zone)| (name.clone(), Arc::new(zone)));
        Self {
            zones: zones.collect(),
            topology,
        }
    }

    /// The names to answer with while a data plane changes from this topology to `coming`: names disappear before their
    /// backends do, and appear after them.
    #[must_use]
    pub fn between(&self, coming: &Self) -> Self {
        let zones = coming.zones.iter().filter_map(|(name, coming)| {
            let now = self.zones.get(name)?;
            Some((name.clone(), Arc::new(now.between(coming))))
        });
        Self {
            topology: Arc::clone(&coming.topology),
            zones: zones.collect(),
        }
    }

    #[must_use]
    pub const fn topology(&self) -> &Arc<Topology> {
        &self.topology
    }

    /// A task's view; `None` if there is no such task.
    #[must_use]
    pub fn asker(&self, task: &TaskId) -> Option<Asker> {
        let names = &self.topology.tasks.get(task)?.endpoints;
        let endpoints = names.iter().map(|it| &self.topology.endpoints[it]);
        let mut endpoints: Vec<_> = endpoints.collect();
        // In the order in which VIPs are searched: eth2 before eth10.
        endpoints.sort_by_key(|it| (it.interface.len(), &it.interface));
        let networks = endpoints.iter().filter_map(|it| it.network.as_ref());
        let networks: Vec<_> = networks.collect();
        let mut asker = self.on(&networks);
        let links = names.iter().filter_map(|name| self.links(name));
        asker.zones.splice(..0, links);
        Some(asker)
    }

    /// The names that only this endpoint's container resolves.
    fn links(&self, endpoint: &EndpointName) -> Option<Arc<Zone>> {
        let links = &self.topology.interfaces.endpoints.get(endpoint)?.links;
        let network = self.topology.endpoints[endpoint].network.as_ref()?;
        let zone = self.zones.get(network).filter(|_| !links.is_empty())?;
        Some(Arc::new(zone.with_links(links)))
    }

    /// The view of a client on all networks.
    #[must_use]
    pub fn on_all_networks(&self) -> Asker {
        self.on(&self.topology.networks.keys().collect::<Vec<_>>())
    }

    fn on(&self, networks: &[&NetworkName]) -> Asker {
        let is_internal = |name| {
            let network = self.topology.networks.get(name);
            network.is_none_or(|it| it.internal)
        };
        let zones = networks.iter().filter_map(|name| self.zones.get(*name));
        Asker {
            zones: zones.cloned().collect(),
            // A task without a network has a gateway.
            is_isolated: !networks.is_empty() && networks.iter().copied().all(is_internal),
        }
    }
}

/// The endpoints of services that are draining in all of them.
fn leaving(topology: &Topology) -> BTreeSet<&EndpointName> {
    let mut kept = BTreeSet::new();
    let mut left = BTreeSet::new();
    for service in topology.services.values() {
        for backend in &service.endpoints {
            if zone::has_let_go(service, backend) {
                left.insert(&backend.endpoint);
            } else {
                kept.insert(&backend.endpoint);
            }
        }
    }
    &left - &kept
}
