//! The topology, as the election asks for it.

use std::net::IpAddr;
use std::sync::Arc;

use gossip::floating::{Placement, PublishedService};
use model::{NodeName, PublishMode};
use topology::Topology;

#[derive(Debug)]
pub(super) struct TopologyPlacement(pub(super) Arc<Topology>);

impl Placement for TopologyPlacement {
    fn nodes(&self) -> Vec<&NodeName> {
        self.0.nodes.keys().collect()
    }

    fn underlay(&self, node: &NodeName) -> Option<IpAddr> {
        Some(self.0.nodes.get(node)?.address)
    }

    fn ingress_addresses(&self, node: &NodeName) -> Vec<IpAddr> {
        let node = self.0.nodes.get(node).filter(|_| self.0.ingress.is_some());
        let addresses = node.into_iter().flat_map(|node| node.ingress.iter());
        addresses.copied().collect()
    }

    fn has_tasks(&self, node: &NodeName) -> bool {
        let mut tasks = self.0.tasks_on(node);
        tasks.any(|(_, task)| !task.ingress.is_empty())
    }

    fn published(&self) -> Vec<PublishedService<'_>> {
        let services = self.0.services.iter();
        let published = services.filter(|(_, service)| !service.published.is_empty());
        let described = published.map(|(name, service)| {
            let mut ports = service.published.iter();
            let members = service.endpoints.iter();
            let nodes = members.filter_map(|member| self.0.node_of(&member.endpoint));
            PublishedService {
                name: name.as_str(),
                has_ingress_port: ports.any(|port| port.scope.mode == PublishMode::Ingress),
                backends: nodes.collect(),
            }
        });
        described.collect()
    }
}
