//! Encrypts all networks as soon as a node advertises a public address.
//!
//! The decision sets the cluster's `encrypted`, which only a command clears: the departure of that node changes nothing.
//! It is made when the cluster is created, when its settings change, and before a joining node gets its certificate.
//! The leader makes it for addresses that it learns otherwise, as after a restore.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use model::spec::ClusterSpec;
use model::{Protocol, is_public};
use serde::{Deserialize, Serialize};

use crate::draft::Draft;
use crate::object::{Cluster, Kind, Node, NodeContainers, Service};
use crate::state::State;

/// The end of the tunnel that a joining node would have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoiningEnd {
    /// The address that the node advertises.
    pub address: IpAddr,
    /// UDP port of the tunnel.
    pub port: u16,
    /// Whether the node can encrypt, and has received a manager's probe at that port.
    pub is_reached: bool,
}

/// The reason why a node cannot join a cluster that has to encrypt. The cluster is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum JoinObstacle {
    /// The manager has sent a probe to the node's port. The node asks again when that has arrived.
    #[error("the port of this node's tunnel has not been tested")]
    Untested,
    /// Encryption would cut off the tasks of that node.
    #[error(
        "this node's address is public, so the cluster would encrypt all networks, but one of its nodes cannot encrypt: \
         see `netctl doctor` on a manager"
    )]
    NodeCannotEncrypt,
    /// The published port would receive the packets of the tunnel.
    #[error(
        "this node's address is public, so the cluster would encrypt all networks, but a service or container publishes port {0}/udp, which encryption needs: publish another port, or give all nodes another `tunnel_port`"
    )]
    PortPublished(u16),
    /// The port of the tunnel has failed its test on nodes of the cluster. The text names them.
    #[error("this node's address is public, so the cluster would encrypt all networks, but {0}")]
    Unprepared(String),
}

/// Encrypts all networks if the address of a joining node calls for it. Returns whether encryption begins.
///
/// # Errors
/// As for [`State::check_join`].
pub fn prepare_join(draft: &mut Draft, end: JoiningEnd) -> Result<bool, JoinObstacle> {
    let begins = draft.check_join(end)?;
    if begins {
        begin(draft);
    }
    Ok(begins)
}

/// Encrypts all networks if the address of a new or changed node calls for it.
pub(crate) fn decide(draft: &mut Draft) {
    let changed = draft.changed(Kind::Node).into_iter();
    let mut nodes = changed.filter_map(|id| draft.get::<Node>(id));
    if nodes.any(|node| !node.has_left() && draft.begins_with(node.advertised())) {
        begin(draft);
    }
}

fn begin(draft: &mut Draft) {
    if let Some(id) = draft.cluster().map(|cluster| cluster.id) {
        draft.change(id, |cluster: &mut Cluster| cluster.spec.encrypted = true);
    }
}

impl State {
    /// The nodes that advertise a public address, except those that have left.
    pub fn public_nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        let nodes = self.all::<Node>();
        nodes.filter(|node| !node.has_left() && is_public(node.advertised()))
    }

    /// Whether the cluster would encrypt all networks with these settings and its present nodes.
    #[must_use]
    pub fn would_encrypt(&self, spec: &ClusterSpec) -> bool {
        spec.encrypted
            || self
                .public_nodes()
                .any(|node| spec.encrypts_with(node.advertised()))
    }

    /// The nodes that have reported that they cannot encrypt, except those that have left; each with its reason.
    pub fn nodes_without_tunnel(&self) -> impl Iterator<Item = (&Arc<Node>, &str)> {
        let nodes = self.all::<Node>().filter(|node| !node.has_left());
        nodes.filter_map(|node| Some((node, node.description.tunnel_problem()?)))
    }

    /// Whether encryption would begin with a joining node.
    ///
    /// # Errors
    /// When the cluster has to encrypt with that node, and its networks might not work then.
    pub fn check_join(&self, end: JoiningEnd) -> Result<bool, JoinObstacle> {
        let begins = self.begins_with(end.address);
        if begins {
            if self.nodes_without_tunnel().next().is_some() {
                return Err(JoinObstacle::NodeCannotEncrypt);
            }
            let mut ports = self.tunnel_ports();
            ports.insert(end.port);
            if let Some((_, port)) = self.publisher_of(&ports) {
                return Err(JoinObstacle::PortPublished(port));
            }
        }
        if (begins || self.encrypts_all()) && !end.is_reached {
            return Err(JoinObstacle::Untested);
        }
        Ok(begins)
    }

    /// The UDP ports of the nodes' tunnels.
    pub(crate) fn tunnel_ports(&self) -> BTreeSet<u16> {
        let nodes = self.all::<Node>().filter(|node| !node.has_left());
        let ends = nodes.filter_map(|node| node.description.tunnel());
        ends.map(|end| end.port).collect()
    }

    /// A service or standalone container that publishes one of these UDP ports, as `service NAME` or `container NAME`,
    /// and that port.
    pub(crate) fn publisher_of(&self, ports: &BTreeSet<u16>) -> Option<(String, u16)> {
        let is_taken =
            |(port, protocol): &(u16, Protocol)| *protocol == Protocol::Udp && ports.contains(port);
        let service = self.all::<Service>().find_map(|service| {
            let published = service.endpoint.ports.iter();
            let mut numbers = published.map(|port| (port.port.get(), port.spec.protocol));
            let (port, _) = numbers.find(is_taken)?;
            Some((format!("service {}", service.spec.name), port))
        });
        service.or_else(|| {
            let nodes = self.all::<NodeContainers>();
            let mut containers = nodes.flat_map(|node| &node.containers);
            containers.find_map(|container| {
                let published = container.ports.iter();
                let mut numbers = published.map(|port| (port.port, port.protocol));
                let (port, _) = numbers.find(is_taken)?;
                Some((format!("container {}", container.name), port))
            })
        })
    }

    fn begins_with(&self, address: IpAddr) -> bool {
        let spec = self.cluster().map(|cluster| &cluster.spec);
        spec.is_some_and(|spec| !spec.encrypted && spec.encrypts_with(address))
    }
}

#[cfg(test)]
mod tests;
