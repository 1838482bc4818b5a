//! Objects outside a node's view, for commands that inspect the cluster. They are joined on request, and not kept.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use model::NetworkName;
use model::persistent::Persistent as _;

use super::{Changed, Store};
use crate::Topology;
use crate::cluster::base::is_base;
use crate::cluster::claims::Claim;
use crate::record::{ENDPOINT, SERVICE};

/// The objects that a command is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// The whole cluster.
    All,
    /// The endpoints and services of a network.
    Network(String),
    /// The services and tasks with a name or an alias that has the same first label, in any case.
    Named(String),
    /// The endpoints and services that have this address in some network.
    Address(IpAddr),
}

impl Store {
    /// Adds the `wanted` objects to a topology that has the result of this store, and may have local containers besides.
    pub fn add_to(&self, topology: &mut Topology, wanted: &[Wanted]) {
        if self.view.is_none() {
            return;
        }
        let mut objects = Changed::new();
        for wanted in wanted {
            self.find(wanted, &mut objects);
        }
        let mut whole = Self {
            view: None,
            ..self.clone()
        };
        if whole.is_entangled || !whole.join_changed(objects) {
            whole.rebuild();
        }
        let (held, found) = (&self.cluster.topology, &whole.cluster.topology);
        topology.endpoints.splice(&held.endpoints, &found.endpoints);
        topology
            .thin_endpoints
            .splice(&held.thin_endpoints, &found.thin_endpoints);
        topology.tasks.splice(&held.tasks, &found.tasks);
        topology.services.splice(&held.services, &found.services);
        topology.backends.splice(&held.backends, &found.backends);
        topology
            .steering
            .services
            .splice(&held.steering.services, &found.steering.services);
    }

    /// The names of the endpoints and of the services that nodes publish on a network; `None` if this node holds the
    /// network, and so has them in its topology.
    #[must_use]
    pub fn published_on(&self, network: &NetworkName) -> Option<[BTreeSet<&str>; 2]> {
        let network = network.as_str();
        let names = |prefix| {
            let ids = self.claims.claimants(Claim::UsesNetwork(network).digest());
            ids.filter_map(|id| id.1.strip_prefix(prefix)).collect()
        };
        (!self.holds(network)).then(|| [ENDPOINT, SERVICE].map(names))
    }

    fn holds(&self, network: &str) -> bool {
        self.view
            .as_ref()
            .is_none_or(|view| view.has_network(network))
    }

    fn find(&self, wanted: &Wanted, objects: &mut Changed) {
        match wanted {
            Wanted::All => self.find_all(objects),
            Wanted::Network(name) if self.holds(name) => {}
            Wanted::Network(name) => self.add_claimants(&Claim::UsesNetwork(name), objects),
            Wanted::Named(name) => self.add_claimants(&Claim::label_of(name), objects),
            Wanted::Address(address) => {
                for network in self.cluster.topology.networks.keys() {
                    self.add_claimants(&Claim::Address(network.as_str(), *address), objects);
                }
            }
        }
    }

    fn find_all(&self, objects: &mut Changed) {
        for (name, owner) in &self.owners {
            for key in owner.objects().into_iter().filter(|key| !is_base(key)) {
                objects.entry(Arc::new((name.clone(), key))).or_default();
            }
        }
    }
}
