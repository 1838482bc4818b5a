//! All names of a topology.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use model::persistent::{OrdMap, Persistent as _, changes};
use model::policy::TaskPolicy;
use model::{EndpointName, NetworkName, ServiceName};
use topology::{Changes, TaskId, Topology};

use super::asker::Asker;
use super::zone::{self, Zone};

/// The policies of this node's tasks, by their namespaces.
pub type TaskPolicies = Arc<BTreeMap<PathBuf, TaskPolicy>>;

/// The names of a topology.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Index {
    topology: Arc<Topology>,
    pub(crate) policies: TaskPolicies,
    zones: OrdMap<NetworkName, Arc<Zone>>,
    /// The number of services that have drained an endpoint, and of those that have not.
    uses: OrdMap<(EndpointName, Use), u32>,
}

impl Index {
    /// Names everything.
    #[must_use]
    pub fn new(topology: Arc<Topology>) -> Self {
        let empty = Self {
            topology: Topology::empty(topology.data_path_port).into(),
            policies: Arc::default(),
            zones: OrdMap::new(),
            uses: OrdMap::new(),
        };
        empty.updated(topology)
    }

    /// The names of another topology, at the cost of the difference.
    #[must_use]
    pub fn updated(&self, topology: Arc<Topology>) -> Self {
        let mut next = Self {
            topology: topology.clone(),
            ..self.clone()
        };
        let (old, new) = (&*self.topology, &*topology);
        let Changes {
            tasks, services, ..
        } = Changes::between(old, new);
        let tasks = tasks
            .iter()
            .flat_map(|id| [old, new].map(|it| it.tasks.get(id)))
            .flatten();
        let mut endpoints = BTreeSet::from_iter(tasks.flat_map(|it| it.endpoints.iter().cloned()));
        // All removals come first: an address may pass from one object to another.
        for name in &services {
            endpoints.extend(next.count_uses(&uses(old, name), &uses(new, name)));
            if let Some(it) = old.services.get(name)
                && let Some(zone) = next.zone_mut(it.network.as_ref())
            {
                zone.remove_service(name, it);
            }
        }
        for name in &endpoints {
            if let Some(it) = old.endpoints.get(name)
                && let Some(zone) = next.zone_mut(it.network.as_ref())
            {
                zone.remove_endpoint(name, it);
            }
        }
        for (name, _, network) in changes(&old.networks, &new.networks) {
            next.zones
                .set(name.clone(), network.map(|it| Zone::new(name, it).into()));
        }
        for name in &services {
            if let Some(it) = new.services.get(name)
                && let Some(zone) = next.zone_mut(it.network.as_ref())
            {
                zone.add_service(new, name, it);
            }
        }
        for name in &endpoints {
            let has = |kind| next.uses.contains_key(&(name.clone(), kind));
            let is_leaving = has(Use::Drained) && !has(Use::Kept);
            if let Some(it) = new.endpoints.get(name)
                && let Some(zone) = next.zone_mut(it.network.as_ref())
            {
                zone.add_endpoint(name, it, is_leaving);
            }
        }
        next
    }

    fn zone_mut(&mut self, network: Option<&NetworkName>) -> Option<&mut Zone> {
        self.zones.get_mut(network?).map(Arc::make_mut)
    }

    /// Replaces the uses by one service; returns the endpoints concerned.
    fn count_uses(&mut self, old: &Uses, new: &Uses) -> Vec<EndpointName> {
        let count = |key: &(EndpointName, Use)| {
            let before = self.uses.get(key).copied().unwrap_or_default();
            let count = if new.contains(key) {
                before + 1
            } else {
                before - 1
            };
            self.uses.set(key.clone(), (count > 0).then_some(count));
            key.0.clone()
        };
        old.symmetric_difference(new).map(count).collect()
    }

    /// The names to answer with while a data plane changes from this topology to `coming`: names disappear before their
    /// backends do, and appear after them.
    #[must_use]
    pub fn between(&self, coming: &Self) -> Self {
        let mut between = coming.clone();
        for (name, now, coming) in changes(&self.zones, &coming.zones) {
            between.zones.set(
                name.clone(),
                now.zip(coming)
                    .map(|(now, coming)| now.between(coming).into()),
            );
        }
        between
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
        if let Some(policy) = self.policies.get(&task.namespace) {
            asker.avoided.clone_from(&policy.avoided);
        }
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
            avoided: BTreeSet::new(),
            // A task without a network has a gateway.
            is_isolated: !networks.is_empty() && networks.iter().copied().all(is_internal),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Use {
    Kept,
    Drained,
}

type Uses = BTreeSet<(EndpointName, Use)>;

fn uses(topology: &Topology, service: &ServiceName) -> Uses {
    let Some(service) = topology.services.get(service) else {
        return Uses::new();
    };
    let kind = |it| {
        if zone::has_let_go(service, it) {
            Use::Drained
        } else {
            Use::Kept
        }
    };
    service
        .endpoints
        .iter()
        .map(|it| (it.endpoint.clone(), kind(it)))
        .collect()
}
