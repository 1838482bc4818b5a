//! The part of a cluster that one node holds.
//!
//! | of | a node holds |
//! |---|---|
//! | nodes and networks | all |
//! | the networks for which it has a record itself | their services, and the tasks on them or behind them |
//! | its own tasks | all |
//! | other services | the published ports and the routes, with a [`ThinEndpoint`] for each backend |
//!
//! A node outside the routing mesh holds these ports without backends, unless it has one of them itself. It may have a proxy,
//! so it holds the backends of routes.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::persistent::{OrdMap, Persistent as _};
use model::{EndpointName, NetworkName, NodeName, PerFamily, ServiceName};

use super::Cluster;
use super::base::is_base;
use super::claims::{ObjectId, Relations};
use super::owners::Owners;
use crate::record::{self, NETWORK};
use crate::{FrontendKind, Service, TaskId, ThinEndpoint, Topology};

/// Whether a node answers the ports of the routing mesh.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mesh {
    #[default]
    Served,
    NotServed,
}

#[derive(Clone, Debug)]
pub(super) struct View {
    node: NodeName,
    serves_mesh: bool,
    networks: Arc<BTreeSet<String>>,
}

impl View {
    pub(super) fn new(node: NodeName, mesh: Mesh) -> Self {
        Self {
            node,
            serves_mesh: mesh == Mesh::Served,
            networks: Arc::default(),
        }
    }

    /// Follows the node's own records; returns the networks that it has joined or left.
    pub(super) fn update(&mut self, owners: &Owners) -> Vec<String> {
        let own = owners.get(&self.node).into_iter();
        let keys = own.flat_map(|owner| record::keys_with_prefix(&owner.records, NETWORK));
        let networks = BTreeSet::from_iter(keys.map(|key| key[NETWORK.len()..].to_owned()));
        let changed = Vec::from_iter(networks.symmetric_difference(&self.networks).cloned());
        self.networks = Arc::new(networks);
        changed
    }

    pub(super) fn has_network(&self, name: &str) -> bool {
        self.networks.contains(name)
    }

    /// Whether the view can have something of an object. All that the object affects is then joined with it.
    pub(super) fn needs(&self, id: &ObjectId, relations: &Relations) -> bool {
        let (owner, key) = &**id;
        let network = relations.network.as_deref();
        *owner == self.node
            || is_base(key)
            || relations.has_ports
            || network.is_some_and(|name| self.has_network(name))
    }

    /// Removes from a join what the node does not hold.
    pub(super) fn reduce(&self, cluster: &mut Cluster, owners: &Owners) {
        cluster.refusals.retain(|refusal| {
            let key = record::object(&refusal.object.key).into();
            let id = Arc::new((refusal.object.owner.clone(), key));
            self.needs(&id, &Relations::of(owners, &id))
        });
        let topology = &mut cluster.topology;
        let held = self.tasks(topology);
        let services = topology.services.iter().filter_map(|(name, service)| {
            let kept = if self.is_on_network(service.network.as_ref()) {
                Some(service.clone())
            } else {
                self.published_ports(topology, service).map(Arc::new)
            };
            Some((name.clone(), kept?))
        });
        let services: OrdMap<_, Arc<Service>> = services.collect();
        topology.thin_endpoints = self.thin_endpoints(topology, &held, &services);
        topology.tasks = topology.tasks.subset(&held);
        let endpoints = topology.tasks.values().flat_map(|task| &task.endpoints);
        topology.endpoints = topology.endpoints.subset(endpoints);
        let backends = Vec::from_iter(services.values().flat_map(|service| service.backends()));
        topology.backends = topology.backends.subset(&backends);
        topology.serves_mesh = self.serves_mesh;
        topology.steering.services = topology.steering.services.subset(services.keys());
        topology.services = services;
    }

    /// A service without its network; `None` if that leaves nothing.
    fn published_ports(&self, topology: &Topology, service: &Service) -> Option<Service> {
        if service.published.is_empty() && service.routing.is_none() {
            return None;
        }
        let frontends = service.frontends.iter();
        let frontends =
            frontends.filter(|frontend| matches!(frontend.kind, FrontendKind::Published(_)));
        let mut thin = Service {
            id: service.id,
            network: None,
            aliases: Arc::default(),
            endpoint_mode: service.endpoint_mode,
            vips: PerFamily::default(),
            balancing: service.balancing,
            ports: Vec::new(),
            published: service.published.clone(),
            routing: service.routing.clone(),
            endpoints: service.endpoints.clone(),
            frontends: frontends.cloned().collect(),
        };
        let mut backends = service.endpoints.iter();
        if !self.serves_mesh
            && service.routing.is_none()
            && !backends.any(|backend| topology.node_of(&backend.endpoint) == Some(&self.node))
        {
            thin.endpoints = Vec::new();
            for frontend in &mut thin.frontends {
                frontend.backends = Vec::new();
            }
        }
        Some(thin)
    }

    fn is_on_network(&self, network: Option<&NetworkName>) -> bool {
        network.is_some_and(|name| self.has_network(name.as_str()))
    }

    /// The tasks that the node holds whole.
    fn tasks(&self, topology: &Topology) -> BTreeSet<TaskId> {
        let endpoints = topology.endpoints.values();
        let attached = endpoints.filter(|endpoint| {
            endpoint.task.node == self.node || self.is_on_network(endpoint.network.as_ref())
        });
        let services = topology.services.values();
        let services = services.filter(|service| self.is_on_network(service.network.as_ref()));
        let backends = services.flat_map(|service| &service.endpoints);
        let backends = backends.map(|backend| &topology.endpoints[&backend.endpoint]);
        let all = attached.chain(backends);
        all.map(|endpoint| endpoint.task.clone()).collect()
    }

    /// Of the tasks that are not `held`: the endpoints behind `services`, and those with the addresses of mesh backends.
    fn thin_endpoints(
        &self,
        topology: &Topology,
        held: &BTreeSet<TaskId>,
        services: &OrdMap<ServiceName, Arc<Service>>,
    ) -> OrdMap<EndpointName, ThinEndpoint> {
        let backends = services.values().flat_map(|service| &service.endpoints);
        let backends = BTreeSet::from_iter(backends.map(|backend| &backend.endpoint));
        let mut thin = OrdMap::new();
        for (id, task) in topology.tasks.iter().filter(|(id, _)| !held.contains(id)) {
            if !self.serves_mesh && !task.endpoints.iter().any(|name| backends.contains(name)) {
                continue;
            }
            let mut addresses = task.ingress;
            for name in &task.endpoints {
                let ingress = std::mem::take(&mut addresses);
                if !ingress.is_empty() || backends.contains(name) {
                    let node = id.node.clone();
                    thin.insert(name.clone(), ThinEndpoint { node, ingress });
                }
            }
        }
        thin
    }
}
