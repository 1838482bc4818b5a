//! The nodes as one round sees them: their liveness, offers and claims.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use model::{NodeName, Sources};

use super::input::{Members, Placement, PublishedService};
use super::{Claim, Offer, Peer, Side};
use crate::Presence;

pub(super) struct Nodes<'a> {
    /// This node's name.
    pub(super) name: &'a NodeName,
    pub(super) members: &'a Members,
    placement: Option<&'a dyn Placement>,
    /// This node's offer.
    pub(super) offer: Option<&'a Offer>,
    pub(super) side: Side,
    others: BTreeMap<&'a NodeName, OtherNode>,
}

struct OtherNode {
    presence: Presence,
    offer: Option<Offer>,
}

impl OtherNode {
    fn is_alive(&self) -> bool {
        self.presence == Presence::Alive
    }

    fn may_have_tasks(&self) -> bool {
        self.offer.as_ref().is_none_or(|offer| offer.has_tasks)
    }
}

impl<'a> Nodes<'a> {
    pub(super) fn new(
        (node, offer): (&'a NodeName, Option<&'a Offer>),
        members: &'a Members,
        placement: Option<&'a dyn Placement>,
    ) -> Self {
        // After a restart, only the topology has the nodes that have not been heard since.
        let saved = placement.into_iter().flat_map(Placement::nodes);
        let mut names = BTreeSet::from_iter(members.tables.keys().chain(saved));
        names.remove(node);
        let others = BTreeMap::from_iter(names.into_iter().map(|name| {
            let (liveness, table) = (members.liveness.get(name), members.tables.get(name));
            let other = OtherNode {
                presence: liveness.map_or(Presence::Dead, |liveness| liveness.presence),
                offer: table.and_then(|table| Offer::read(table)),
            };
            (name, other)
        }));
        let counted = others
            .values()
            .filter(|other| other.presence != Presence::Left)
            .map(|other| (other.is_alive(), other.offer.as_ref()));
        let side = Side::of(counted.chain([(true, offer)]));
        Self {
            name: node,
            members,
            placement,
            offer,
            side,
            others,
        }
    }

    /// The other nodes that have a claim for an address.
    pub(super) fn peers(&self, address: IpAddr) -> Vec<Peer<'_>> {
        let key = Claim::key(address);
        let peers = self.others.iter().filter_map(|(name, other)| {
            Some(Peer {
                name,
                is_alive: other.is_alive(),
                claim: Claim::read(self.members.tables.get(*name)?, &key)?,
                offer: other.offer.as_ref(),
            })
        });
        peers.collect()
    }

    /// This node as its peers see it.
    pub(super) fn own(&self, claim: &Claim) -> Peer<'a> {
        Peer {
            name: self.name,
            is_alive: true,
            claim: claim.clone(),
            offer: self.offer,
        }
    }

    /// The underlay addresses of the live holders among `peers`, if all of them are known.
    pub(super) fn holders(&self, peers: &[Peer<'_>]) -> Option<BTreeSet<IpAddr>> {
        let holders = peers.iter().filter(|peer| peer.is_live_holder());
        holders
            .map(|peer| peer.offer.and(self.underlay(peer.name)))
            .collect()
    }

    /// Updates the nodes' `ingress_from` from their offers.
    pub(super) fn note_clients(&self, clients: &mut BTreeMap<NodeName, Sources>) {
        clients.retain(|node, _| self.may_exist(node));
        let others = self.others.iter();
        let offers = others.map(|(name, other)| (*name, other.offer.as_ref()));
        for (name, offer) in offers.chain([(self.name, self.offer)]) {
            clients.extend(offer.map(|offer| (name.clone(), offer.clients.clone())));
        }
    }

    fn may_exist(&self, node: &NodeName) -> bool {
        self.placement.is_none() || node == self.name || self.others.contains_key(node)
    }

    pub(super) fn is_absent(&self, node: &NodeName) -> bool {
        self.others.get(node).is_some_and(|other| !other.is_alive())
    }

    pub(super) fn has_lost(&self) -> bool {
        let mut others = self.others.values();
        others.any(|other| other.presence == Presence::Dead)
    }

    /// Whether other nodes live and none knows the address: it may have been removed while this node was away.
    pub(super) fn have_forgotten(&self, peers: &[Peer<'_>]) -> bool {
        let mut all = self.members.liveness.iter();
        all.any(|(name, liveness)| name != self.name && liveness.presence == Presence::Alive)
            && !peers.iter().any(|peer| peer.is_alive)
    }

    pub(super) fn underlay(&self, node: &NodeName) -> Option<IpAddr> {
        self.placement?.underlay(node)
    }

    /// The address at which a live node answers pings through the tunnel. A node without an offer does not.
    pub(super) fn tunnel_end(&self, node: IpAddr) -> Option<IpAddr> {
        let mut others = self.others.iter();
        let (name, other) = others.find(|(name, _)| self.underlay(name) == Some(node))?;
        let placement = self.placement?;
        let own = placement.ingress_addresses(self.name);
        let mut ends = placement.ingress_addresses(name).into_iter();
        ends.find(|end| own.iter().any(|own| own.is_ipv4() == end.is_ipv4()))
            .filter(|_| other.is_alive() && other.offer.is_some())
    }

    /// The underlay addresses of the other live nodes.
    pub(super) fn alive(&self) -> BTreeSet<IpAddr> {
        self.underlays(OtherNode::is_alive)
    }

    /// The underlay addresses of the other nodes that may have tasks.
    pub(super) fn with_tasks(&self) -> BTreeSet<IpAddr> {
        self.underlays(OtherNode::may_have_tasks)
    }

    /// The underlay addresses of the lost nodes with tasks, if no live node has a task.
    pub(super) fn lost_with_all_tasks(&self) -> BTreeSet<IpAddr> {
        let mut others = self.others.values();
        let is_idle = self.offer.is_some_and(|offer| !offer.has_tasks)
            && !others.any(|other| other.is_alive() && other.may_have_tasks());
        self.underlays(|other| {
            is_idle && other.presence == Presence::Dead && other.may_have_tasks()
        })
    }

    fn underlays(&self, is_meant: impl Fn(&OtherNode) -> bool) -> BTreeSet<IpAddr> {
        let meant = self.others.iter().filter(|(_, other)| is_meant(other));
        meant.filter_map(|(name, _)| self.underlay(name)).collect()
    }

    /// The number of backends on `node` that clients lose at a `holder` without a path to it. This visits all services.
    pub(super) fn backends(
        &self,
        node: IpAddr,
        holder: IpAddr,
        is_forwarded: impl Fn(&str) -> bool,
    ) -> usize {
        let count = |service: &PublishedService<'_>, place| {
            let backends = service.backends.iter();
            backends
                .filter(|name| self.underlay(name) == Some(place))
                .count()
        };
        let services = self.placement.into_iter().flat_map(Placement::published);
        let needed = services.filter(|service| {
            service.has_ingress_port || is_forwarded(service.name) && count(service, holder) == 0
        });
        needed.map(|service| count(&service, node)).sum()
    }
}

/// The other live nodes that have the address or can take it.
pub(super) fn successors<'a, 'b>(peers: &'a [Peer<'b>]) -> impl Iterator<Item = &'a Peer<'b>> {
    peers
        .iter()
        .filter(|peer| peer.is_alive && peer.claim.can_hold())
}

pub(super) fn has_successor(peers: &[Peer<'_>]) -> bool {
    successors(peers).next().is_some()
}
