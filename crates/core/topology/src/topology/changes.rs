//! The tasks and services that a consumer of the topology has to look at again.

use std::collections::BTreeSet;

use model::persistent::{changed_keys, changes, updates};
use model::{EndpointName, ServiceName};

use super::{TaskId, Topology};

/// The objects that differ between two topologies, in themselves or in something that they refer to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// Tasks, with their endpoints.
    pub tasks: BTreeSet<TaskId>,
    /// Keys of [`Topology::thin_endpoints`].
    pub thin_endpoints: BTreeSet<EndpointName>,
    /// Services, with their backends.
    pub services: BTreeSet<ServiceName>,
}

impl Changes {
    /// Compares two topologies. Only rare changes cost more than they change: those of an existing network or
    /// endpoint, and of a node's address.
    #[must_use]
    pub fn between(old: &Topology, new: &Topology) -> Self {
        let both = [old, new].into_iter();
        if (&old.ingress, old.local) != (&new.ingress, new.local)
            || updates(&old.networks, &new.networks).next().is_some()
            || updates(&old.nodes, &new.nodes).any(|(old, new)| old.address != new.address)
        {
            return Self {
                tasks: both
                    .clone()
                    .flat_map(|it| it.tasks.keys())
                    .cloned()
                    .collect(),
                thin_endpoints: both
                    .clone()
                    .flat_map(|topology| topology.thin_endpoints.keys())
                    .cloned()
                    .collect(),
                services: both.flat_map(|it| it.services.keys()).cloned().collect(),
            };
        }
        Self {
            tasks: tasks(old, new),
            thin_endpoints: changed_keys(&old.thin_endpoints, &new.thin_endpoints).collect(),
            services: services(old, new),
        }
    }
}

fn tasks(old: &Topology, new: &Topology) -> BTreeSet<TaskId> {
    let mut tasks = BTreeSet::from_iter(changed_keys(&old.tasks, &new.tasks));
    let interfaces = changed_keys(&old.interfaces.endpoints, &new.interfaces.endpoints);
    for name in changed_keys(&old.endpoints, &new.endpoints).chain(interfaces) {
        let endpoints = [old, new]
            .into_iter()
            .filter_map(|it| it.endpoints.get(&name));
        tasks.extend(endpoints.map(|it| it.task.clone()));
    }
    for namespace in changed_keys(&old.interfaces.bridge, &new.interfaces.bridge) {
        let ids = new.nodes.keys().map(|it| TaskId {
            node: it.clone(),
            namespace: namespace.clone(),
        });
        tasks.extend(ids.filter(|it| new.tasks.contains_key(it)));
    }
    tasks
}

fn services(old: &Topology, new: &Topology) -> BTreeSet<ServiceName> {
    let mut services = BTreeSet::from_iter(changed_keys(&old.services, &new.services));
    let backends =
        changes(&old.backends, &new.backends).flat_map(|(_, old, new)| old.into_iter().chain(new));
    services.extend(backends.map(|it| it.service.clone()));
    services.extend(changed_keys(&old.steering.services, &new.steering.services));
    if old.steering.zones != new.steering.zones {
        services.extend(new.steering.services.keys().cloned());
    }
    if old.bypasses != new.bypasses {
        let all = new.services.iter();
        let publishers = all.filter(|(_, service)| !service.published.is_empty());
        services.extend(publishers.map(|(name, _)| name.clone()));
    }
    // An endpoint that comes or goes changes its services anyway.
    let updated =
        changes(&old.endpoints, &new.endpoints).filter(|(_, old, new)| old.and(*new).is_some());
    let thin = changes(&old.thin_endpoints, &new.thin_endpoints).map(|(name, ..)| name);
    let moved = thin.filter(|name| {
        let nodes = old.node_of(name).zip(new.node_of(name));
        nodes.is_some_and(|(before, after)| before != after)
    });
    let updated = BTreeSet::from_iter(updated.map(|(name, ..)| name).chain(moved));
    if !updated.is_empty() {
        let all = new.services.iter();
        let users =
            all.filter(|(_, it)| it.endpoints.iter().any(|it| updated.contains(&it.endpoint)));
        services.extend(users.map(|(name, _)| name.clone()));
    }
    services
}
