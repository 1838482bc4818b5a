//! Encrypted networks, and the nodes of the encrypted underlay.
//!
//! Every node makes its own key and describes itself with the public part. The leader sends these to all nodes, together
//! with the networks to encrypt, before it sends them tasks.

pub(crate) mod automatic;
pub(crate) mod keys;

use std::collections::BTreeSet;
use std::net::IpAddr;

use model::{Id, PublishMode};
use serde::{Deserialize, Serialize};

use crate::object::{Network, Task, TunnelEnd};
use crate::state::State;

/// Encryption settings that a node needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Encryption {
    /// VNIs of the encrypted networks.
    pub networks: BTreeSet<u32>,
    /// All nodes that can encrypt; none while no network needs them.
    pub nodes: Vec<EncryptingNode>,
    /// Only nodes of 0.11.0 read this. They attach the eBPF programs to the tunnel's device if it is `true`.
    #[serde(default)]
    pub is_native: bool,
}

/// A node of the encrypted underlay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncryptingNode {
    /// Its underlay address.
    pub address: IpAddr,
    pub tunnel: TunnelEnd,
}

/// All encrypted networks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct EncryptedNetworks {
    ids: BTreeSet<Id>,
    has_ingress: bool,
}

impl EncryptedNetworks {
    pub(crate) fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// Whether a task is on one of them.
    pub(crate) fn have(&self, task: &Task) -> bool {
        let mut networks = task.spec.networks.iter();
        let mut ports = task.endpoint.ports.iter();
        networks.any(|it| self.ids.contains(&it.network))
            || self.has_ingress && ports.any(|it| it.spec.mode == PublishMode::Ingress)
    }
}

impl State {
    /// Whether packets of a network are encrypted between nodes.
    #[must_use]
    pub fn encrypts(&self, network: &Network) -> bool {
        network.spec.is_encrypted() || self.encrypts_all()
    }

    /// Whether the cluster encrypts every network, whatever its options are.
    #[must_use]
    pub fn encrypts_all(&self) -> bool {
        self.cluster().is_some_and(|cluster| cluster.spec.encrypted)
    }

    /// Whether nodes need the keys of each other.
    #[must_use]
    pub fn has_encrypted_networks(&self) -> bool {
        self.all::<Network>().any(|it| self.encrypts(it))
    }

    pub(crate) fn encrypted_networks(&self) -> EncryptedNetworks {
        let networks = || self.all::<Network>().filter(|it| self.encrypts(it));
        EncryptedNetworks {
            ids: networks().map(|it| it.id).collect(),
            has_ingress: networks().any(|it| it.spec.ingress),
        }
    }

    /// Whether another version of the state has the same nodes, without comparing them.
    #[must_use]
    pub fn has_nodes_of(&self, other: &Self) -> bool {
        self.tables.nodes.ptr_eq(&other.tables.nodes)
    }

    /// The whole computation, against which tests compare differences.
    #[cfg(test)]
    pub(crate) fn encryption(&self) -> Encryption {
        keys::EncryptionTracker::default()
            .update(self)
            .to_encryption()
    }
}

#[cfg(test)]
mod tests {
    use model::spec::NetworkSpec;

    use super::*;
    use crate::object::{Cluster, Meta, Node, NodeState};
    use crate::testing::World;

    pub(super) fn network(world: &mut World, number: u32, is_encrypted: bool) {
        let mut spec = NetworkSpec::named(format!("net{number}").parse().unwrap());
        if is_encrypted {
            spec.encrypt(true);
        }
        world.put(Network {
            id: Id::new(number.into()),
            meta: Meta::default(),
            spec,
            vni: Some(model::Vni::try_from(i64::from(number)).unwrap()),
            subnets: Vec::new(),
        });
    }

    #[test]
    fn nodes_hear_of_each_other_once_a_network_is_encrypted() {
        let mut world = World::with_nodes(3);
        let end = TunnelEnd {
            port: 51820,
            key: "a key".to_owned(),
            ..TunnelEnd::default()
        };
        world.decide(|draft| {
            draft.change(Id::new(1), |node: &mut Node| {
                node.status.address = [192, 0, 2, 1].into();
                node.description.set_tunnel(&Ok(end.clone()));
            });
        });
        network(&mut world, 5000, false);
        assert_eq!(world.state.encryption(), Encryption::default());

        network(&mut world, 5001, true);
        let encryption = world.state.encryption();
        assert_eq!(encryption.networks, BTreeSet::from([5001]));
        let expected = EncryptingNode {
            address: [192, 0, 2, 1].into(),
            tunnel: end,
        };
        assert_eq!(encryption.nodes, [expected]);
        // Another node at the same address takes the place of one that is down.
        let other = TunnelEnd {
            port: 51820,
            key: "another key".to_owned(),
            ..TunnelEnd::default()
        };
        world.decide(|draft| {
            draft.change(Id::new(1), |node: &mut Node| {
                node.status.state = NodeState::Down
            });
            draft.change(Id::new(2), |node: &mut Node| {
                node.status.address = [192, 0, 2, 1].into();
                node.description.set_tunnel(&Ok(other.clone()));
            });
        });
        let nodes = world.state.encryption().nodes;
        let keys: Vec<_> = nodes.iter().map(|it| &it.tunnel).collect();
        assert_eq!(keys, [&other]);

        let before = world.state.clone();

        let cluster = world.state.cluster().unwrap().id;
        world.decide(|draft| {
            draft.change(cluster, |cluster: &mut Cluster| {
                cluster.spec.encrypted = true
            });
        });
        let all = BTreeSet::from([5000, 5001]);
        assert!(world.state.encryption().networks.is_superset(&all));
        let after = &world.state;
        assert!(after.has_nodes_of(&before));
    }
}
