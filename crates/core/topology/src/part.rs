//! The objects that managers have assigned to one node. [`crate::record::OwnRecords`] encodes them for all nodes.
//!
//! Names of endpoints and services are texts: they are put together from others, and one that is too long fails alone.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ipnetwork::IpNetwork;
use model::edge::Edge;
use model::policy::TaskPolicy;
use model::spec::PublishSpec;
use model::steering::ServiceSteering;
use model::{Alias, BackendState, Balancing, EndpointMode, Id, NetworkName, Port, Vni};

use crate::object::ObjectName;

/// One node's part of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodePart {
    pub ingress: Option<PartNetwork>,
    /// The node's own addresses in the ingress network.
    pub ingress_addresses: Vec<IpAddr>,
    pub networks: Vec<PartNetwork>,
    pub endpoints: Vec<PartEndpoint>,
    /// Shared, since a manager has all services that lack a serving task.
    pub services: Vec<Arc<PartService>>,
    pub steering: NodeSteering,
    /// The policies of tasks by their namespaces' names, as far as they are known; `None` for an open task. They are in no record.
    pub policies: BTreeMap<String, Option<TaskPolicy>>,
    /// The addresses from which the connections of tasks leave, by their namespaces' names, likewise; none for the node's own choice.
    pub outbound_addresses: BTreeMap<String, Vec<IpAddr>>,
    /// It is in no record either; `None` before the first assignment.
    pub edge: Option<Edge>,
}

/// A node's zone, and the settings of those of its services that have any.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeSteering {
    pub zone: Option<String>,
    pub services: BTreeMap<String, ServiceSteering>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartNetwork {
    pub name: NetworkName,
    pub vni: Option<Vni>,
    pub subnets: Vec<IpNetwork>,
    pub internal: bool,
    pub mtu: Option<u16>,
}

/// A task's attachment to one network, or to none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartEndpoint {
    pub name: String,
    pub task: Id,
    /// A name in [`crate::NAMESPACES`].
    pub namespace: String,
    pub network: Option<NetworkName>,
    pub addresses: Vec<IpAddr>,
    /// The task's addresses in the ingress network, at its first endpoint.
    pub ingress: Vec<IpAddr>,
    pub aliases: Vec<Alias>,
}

/// A service on one network, or on none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartService {
    pub name: String,
    pub network: Option<NetworkName>,
    /// Where nodes describe a service differently, the highest wins.
    pub generation: u64,
    pub aliases: Vec<Alias>,
    pub mode: EndpointMode,
    pub vips: Vec<IpAddr>,
    pub balancing: Balancing,
    /// With the port that each has got.
    pub published: Vec<(Port, PublishSpec)>,
    /// Its endpoints on this node.
    pub backends: Vec<(String, BackendState)>,
    /// Of those that have their own.
    pub targets: BTreeMap<String, crate::raw::Targets>,
    pub routes: Option<Arc<model::route::Routes>>,
}

impl NodePart {
    /// The tasks that do not work without an object.
    #[must_use]
    pub fn dependents(&self, object: &ObjectName) -> Vec<Id> {
        let is_it = |it: &&Arc<PartService>| matches!(object, ObjectName::Service(name) if *name == it.name);
        let backends = BTreeSet::from_iter(
            self.services
                .iter()
                .filter(is_it)
                .flat_map(|it| &it.backends)
                .map(|(name, _)| name),
        );
        let depends = |it: &&PartEndpoint| match object {
            ObjectName::Endpoint(name) => it.name == *name,
            ObjectName::Network(name) => it.network.as_ref().is_some_and(|it| it.as_str() == name),
            ObjectName::Service(_) | ObjectName::Other(_) => backends.contains(&it.name),
        };
        self.endpoints
            .iter()
            .filter(depends)
            .map(|it| it.task)
            .collect()
    }

    /// The namespaces of the tasks that need a gateway address: all but those on internal networks only.
    #[must_use]
    pub fn outbound(&self) -> BTreeSet<&str> {
        let open = self.endpoints.iter().filter(|it| {
            self.network(it.network.as_ref())
                .is_none_or(|it| !it.internal)
        });
        open.map(|it| it.namespace.as_str()).collect()
    }

    pub(crate) fn network(&self, name: Option<&NetworkName>) -> Option<&PartNetwork> {
        self.networks.iter().find(|it| Some(&it.name) == name)
    }
}
