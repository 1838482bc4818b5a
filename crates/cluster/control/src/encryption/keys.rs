//! The keys of all nodes, kept current by differences: a changed key costs each session one entry.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use model::Id;
use model::persistent::{OrdMap, Persistent as _, changes};
use serde::{Deserialize, Serialize};

use super::{EncryptingNode, Encryption};
use crate::object::{Cluster, Network, Node, Table, TunnelEnd};
use crate::state::State;
use crate::time::Time;

/// An [`Encryption`] whose clones share their entries.
#[derive(Clone, Debug, Default)]
pub struct EncryptionSnapshot {
    networks: Arc<BTreeSet<u32>>,
    ends: OrdMap<IpAddr, TunnelEnd>,
}

/// The difference between the nodes of two versions of [`Encryption`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyDifference {
    /// New and changed nodes.
    pub put: Vec<EncryptingNode>,
    /// The addresses of removed nodes.
    pub gone: Vec<IpAddr>,
}

/// Follows the state, for all sessions together.
#[derive(Debug, Default)]
pub struct EncryptionTracker {
    snapshot: EncryptionSnapshot,
    /// The nodes at each address: one that has left may be back as another one. The last one counts.
    candidates: BTreeMap<IpAddr, BTreeMap<Rank, TunnelEnd>>,
    /// The tables that the snapshot is made of.
    nodes: Table<Node>,
    networks: Table<Network>,
    clusters: Table<Cluster>,
}

/// Whether a node is present, the time at which it has joined, and its identifier.
type Rank = (bool, Time, Id);

impl EncryptionTracker {
    /// The snapshot of a state, at the cost of the changes since the last one.
    pub fn update(&mut self, state: &State) -> &EncryptionSnapshot {
        let tables = &state.tables;
        if !(self.networks.ptr_eq(&tables.networks) && self.clusters.ptr_eq(&tables.clusters)) {
            let encrypted = state
                .all::<Network>()
                .filter(|network| state.encrypts(network));
            let vnis =
                BTreeSet::from_iter(encrypted.filter_map(|network| Some(network.vni?.get())));
            if vnis.is_empty() {
                *self = Self::default();
            }
            self.snapshot.networks = Arc::new(vnis);
            (self.networks, self.clusters) = (tables.networks.clone(), tables.clusters.clone());
        }
        if !self.snapshot.networks.is_empty() && !self.nodes.ptr_eq(&tables.nodes) {
            let known = std::mem::replace(&mut self.nodes, tables.nodes.clone());
            for (_, old, new) in changes(&known, &tables.nodes) {
                self.replace(old.and_then(candidate), new.and_then(candidate));
            }
        }
        &self.snapshot
    }

    fn replace(&mut self, old: Option<Candidate>, new: Option<Candidate>) {
        let addresses = Vec::from_iter(old.iter().chain(&new).map(|(address, ..)| *address));
        if let Some((address, rank, _)) = old {
            self.candidates.entry(address).or_default().remove(&rank);
        }
        if let Some((address, rank, end)) = new {
            self.candidates
                .entry(address)
                .or_default()
                .insert(rank, end);
        }
        for address in addresses {
            let ranked = self.candidates.get(&address);
            let best = ranked.and_then(|ranked| ranked.values().next_back().cloned());
            if best.is_none() {
                self.candidates.remove(&address);
            }
            if self.snapshot.ends.get(&address) != best.as_ref() {
                self.snapshot.ends.set(address, best);
            }
        }
    }
}

type Candidate = (IpAddr, Rank, TunnelEnd);

fn candidate(node: &Arc<Node>) -> Option<Candidate> {
    #[cfg(test)]
    crate::testing::visit_node();
    let address = Some(node.advertised()).filter(|address| !address.is_unspecified())?;
    let rank = (node.is_present(), node.meta.created, node.id);
    Some((address, rank, node.description.tunnel()?))
}

impl EncryptionSnapshot {
    #[must_use]
    pub fn to_encryption(&self) -> Encryption {
        Encryption {
            networks: BTreeSet::clone(&self.networks),
            nodes: self.ends.iter().map(encrypting_node).collect(),
            is_native: !self.networks.is_empty(),
        }
    }

    #[must_use]
    pub fn has_networks_of(&self, other: &Self) -> bool {
        self.networks == other.networks
    }

    /// Whether no key has changed between two snapshots of one tracker, not even there and back.
    #[must_use]
    pub fn shares_keys_with(&self, other: &Self) -> bool {
        self.ends.ptr_eq(&other.ends) || self.ends.is_empty() && other.ends.is_empty()
    }

    /// The difference of the keys to `next`; `None` if they are equal.
    #[must_use]
    pub fn keys_to(&self, next: &Self) -> Option<KeyDifference> {
        let mut difference = KeyDifference::default();
        for (address, _, end) in changes(&self.ends, &next.ends) {
            match end {
                Some(end) => difference.put.push(encrypting_node((address, end))),
                None => difference.gone.push(*address),
            }
        }
        (difference != KeyDifference::default()).then_some(difference)
    }
}

fn encrypting_node((address, tunnel): (&IpAddr, &TunnelEnd)) -> EncryptingNode {
    EncryptingNode {
        address: *address,
        tunnel: tunnel.clone(),
    }
}

impl Encryption {
    pub fn apply(&mut self, difference: KeyDifference) {
        let nodes = std::mem::take(&mut self.nodes)
            .into_iter()
            .chain(difference.put);
        let mut nodes = BTreeMap::from_iter(nodes.map(|node| (node.address, node)));
        for address in &difference.gone {
            nodes.remove(address);
        }
        self.nodes = nodes.into_values().collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encryption::tests::network;
    use crate::object::NodeState;
    use crate::testing::{World, visited_nodes};

    fn set_key(draft: &mut crate::Draft, node: u128, octet: u8, key: &str) {
        let end = TunnelEnd {
            key: key.to_owned(),
            ..TunnelEnd::default()
        };
        draft.change(Id::new(node), |node: &mut Node| {
            node.status.address = [192, 0, 2, octet].into();
            node.description.set_tunnel(&Ok(end));
        });
    }

    #[test]
    fn a_change_costs_the_same_beside_any_number_of_nodes_and_leads_to_the_whole_list() {
        type Change = fn(&mut crate::Draft);
        let changes: [(Change, usize); 5] = [
            (|draft| set_key(draft, 1, 1, "new"), 1),
            (|draft| set_key(draft, 2, 1, "same address"), 2),
            (
                |draft| {
                    draft.change(Id::new(2), |node: &mut Node| {
                        node.status.state = NodeState::Down
                    })
                },
                1,
            ),
            (
                |draft| {
                    draft.change(Id::new(3), |node: &mut Node| {
                        node.status.state = NodeState::Down
                    })
                },
                0,
            ),
            (|draft| draft.remove::<Node>(Id::new(3)), 1),
        ];
        for count in [10, 40] {
            let (mut world, mut tracker) = (
                World::with_nodes(count.into()),
                EncryptionTracker::default(),
            );
            network(&mut world, 5000, true);
            world.decide(|draft| {
                (1..=count).for_each(|node| set_key(draft, node.into(), node, "old"))
            });
            let mut sent = tracker.update(&world.state).clone();
            let mut known = sent.to_encryption();
            for (change, entries) in changes {
                world.decide(change);
                let last = sent.clone();
                assert!(visited_nodes(|| sent = tracker.update(&world.state).clone()) <= 2);
                let difference = last.keys_to(&sent).unwrap_or_default();
                assert_eq!(difference.put.len() + difference.gone.len(), entries);
                known.apply(difference);
                assert_eq!(known, world.state.encryption());
            }
        }
    }
}
