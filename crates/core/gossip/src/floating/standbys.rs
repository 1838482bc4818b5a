//! The nodes that could take the addresses of a holder.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use model::NodeName;
use serde::{Deserialize, Serialize};

use super::Peer;

/// The other nodes that could take the addresses of this one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standbys {
    /// The standbys that run netd.
    pub(super) alive: BTreeSet<NodeName>,
    /// For each address, its live and its lost standbys.
    pub(super) of_addresses: BTreeMap<IpAddr, BTreeSet<NodeName>>,
}

impl Standbys {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.of_addresses.is_empty()
    }

    pub(super) fn of(&self, address: IpAddr) -> impl Iterator<Item = &NodeName> {
        self.of_addresses.get(&address).into_iter().flatten()
    }

    /// Adds the standbys of an address. Earlier standbys that are `absent` now may have no claim any more.
    pub(super) fn add(&mut self, address: IpAddr, peers: &[Peer<'_>], absent: BTreeSet<NodeName>) {
        let mut all = absent;
        for peer in peers {
            if peer.claim.can_hold() {
                all.insert(peer.name.clone());
                self.alive.extend(peer.is_alive.then(|| peer.name.clone()));
            } else {
                all.remove(peer.name);
            }
        }
        self.of_addresses
            .extend((!all.is_empty()).then_some((address, all)));
    }
}
