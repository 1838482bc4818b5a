//! The nodes as one round sees them: their liveness, offers and claims.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use dataplane::floating::FloatingError;
use gossip::floating::{Claim, Offer, Peer, Side, Stance};
use model::edge::Floating;
use model::{NodeName, PublishMode, ServiceName, Sources};
use swim::{Presence, Snapshot};
use topology::{Service, Topology};

pub(super) struct Nodes<'a> {
    /// This node's.
    pub(super) name: &'a NodeName,
    pub(super) snapshot: &'a Snapshot,
    topology: Option<&'a Topology>,
    /// This node's offer.
    pub(super) offer: Option<&'a Offer>,
    pub(super) side: Side,
    others: BTreeMap<&'a NodeName, (Presence, Option<Offer>)>,
}

impl<'a> Nodes<'a> {
    pub(super) fn new(
        (node, offer): (&'a NodeName, Option<&'a Offer>),
        snapshot: &'a Snapshot,
        topology: Option<&'a Topology>,
    ) -> Self {
        // After a restart, only the topology has the nodes that have not been heard since.
        let saved = topology.into_iter().flat_map(|it| it.nodes.keys());
        let others = snapshot
            .tables
            .keys()
            .chain(saved)
            .filter(|name| *name != node);
        let others = BTreeMap::from_iter(others.map(|name| {
            let presence = snapshot
                .liveness
                .get(name)
                .map_or(Presence::Dead, |it| it.presence);
            (
                name,
                (
                    presence,
                    snapshot.tables.get(name).and_then(|it| Offer::read(it)),
                ),
            )
        }));
        let members = others
            .values()
            .filter(|(presence, _)| *presence != Presence::Left);
        let members =
            members.map(|(presence, offer)| (*presence == Presence::Alive, offer.as_ref()));
        let side = Side::of(members.chain([(true, offer)]));
        Self {
            name: node,
            snapshot,
            topology,
            offer,
            side,
            others,
        }
    }

    /// The other nodes that have a claim for an address.
    pub(super) fn peers(&self, address: IpAddr) -> Vec<Peer<'_>> {
        let key = Claim::key(address);
        let peers = self.others.iter().filter_map(|(name, (presence, offer))| {
            Some(Peer {
                name,
                is_alive: *presence == Presence::Alive,
                claim: Claim::read(self.snapshot.tables.get(*name)?, &key)?,
                offer: offer.as_ref(),
            })
        });
        peers.collect()
    }

    /// Updates the eligible nodes of an address from the claims. One that restarts or has no carrier stays as it was.
    pub(super) fn note_eligible(
        &self,
        (spec, own): (&Floating, &Claim),
        peers: &[Peer<'_>],
        eligible: &mut BTreeSet<NodeName>,
    ) {
        // Gossip forgets a lost node after a day, and managers only when it is removed.
        let places = || spec.places.values().flatten();
        eligible
            .retain(|node| self.may_exist(node) || places().any(|it| it.contains(node.as_str())));
        let others = peers.iter().map(|it| (it.name, &it.claim, it.offer));
        for (name, claim, offer) in others.chain([(self.name, own, self.offer)]) {
            let is_eligible = match &claim.stance {
                Stance::Unfit(reason) if FloatingError::is_about_carrier(reason) => {
                    eligible.contains(name)
                }
                Stance::Unfit(reason) => {
                    ![Floating::UNMATCHED, Floating::WITHHELD].contains(&&**reason)
                        && !FloatingError::is_about_interface(reason)
                }
                Stance::Holder(_) | Stance::Standby => true,
                Stance::Conflict(_) => eligible.contains(name),
            };
            if !is_eligible {
                eligible.remove(name);
            } else if offer.is_some() {
                eligible.insert(name.clone());
            }
        }
    }

    /// Updates the nodes' `ingress_from` from their offers.
    pub(super) fn note_clients(&self, clients: &mut BTreeMap<NodeName, Sources>) {
        clients.retain(|it, _| self.may_exist(it));
        let offers = self
            .others
            .iter()
            .map(|(name, it)| (*name, it.1.as_ref()))
            .chain([(self.name, self.offer)]);
        clients.extend(offers.filter_map(|(name, it)| Some((name.clone(), it?.clients.clone()))));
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

    fn may_exist(&self, node: &NodeName) -> bool {
        self.topology.is_none() || node == self.name || self.others.contains_key(node)
    }

    pub(super) fn is_absent(&self, node: &NodeName) -> bool {
        self.others
            .get(node)
            .is_some_and(|it| it.0 != Presence::Alive)
    }

    pub(super) fn has_lost(&self) -> bool {
        self.others
            .values()
            .any(|(presence, _)| *presence == Presence::Dead)
    }

    pub(super) fn underlay(&self, node: &NodeName) -> Option<IpAddr> {
        Some(self.topology?.nodes.get(node)?.address)
    }

    /// The address at which a live node answers pings through the tunnel. One without an offer does not.
    pub(super) fn tunnel_end(&self, node: IpAddr) -> Option<IpAddr> {
        let topology = self.topology.filter(|it| it.ingress.is_some())?;
        let (name, other) = topology.nodes.iter().find(|it| it.1.address == node)?;
        let (presence, offer) = self.others.get(name)?;
        let own = &topology.nodes.get(self.name)?.ingress;
        let is_usable = |it: &IpAddr| own.iter().any(|own| own.is_ipv4() == it.is_ipv4());
        let end = other.ingress.iter().copied().find(is_usable);
        end.filter(|_| *presence == Presence::Alive && offer.is_some())
    }

    /// The underlay addresses of the other live nodes.
    pub(super) fn alive(&self) -> BTreeSet<IpAddr> {
        let nodes = self
            .others
            .iter()
            .filter(|(_, (presence, _))| *presence == Presence::Alive);
        nodes.filter_map(|(name, _)| self.underlay(name)).collect()
    }

    /// The underlay addresses of the lost nodes with tasks, if no live node has one.
    pub(super) fn lost_with_all_tasks(&self) -> BTreeSet<IpAddr> {
        let with_tasks = |presence| {
            self.others.iter().filter(move |(_, it)| {
                it.0 == presence && it.1.as_ref().is_none_or(|it| it.has_tasks)
            })
        };
        let is_idle = self.offer.is_some_and(|it| !it.has_tasks)
            && with_tasks(Presence::Alive).next().is_none();
        with_tasks(Presence::Dead)
            .filter(|_| is_idle)
            .filter_map(|(name, _)| self.underlay(name))
            .collect()
    }

    /// The number of backends on one node that clients lose at a holder without a path to it. It visits all services.
    pub(super) fn backends(
        &self,
        node: IpAddr,
        holder: IpAddr,
        is_served: impl Fn(&ServiceName) -> bool,
    ) -> usize {
        let Some(topology) = self.topology else {
            return 0;
        };
        let count = |service: &Service, node| {
            let endpoints = service
                .endpoints
                .iter()
                .filter_map(|it| topology.endpoints.get(&it.endpoint));
            endpoints
                .filter(|it| self.underlay(&it.task.node) == Some(node))
                .count()
        };
        let needed = topology.services.iter().filter(|(name, service)| {
            service.published.iter().any(|it| {
                it.scope.mode == PublishMode::Ingress
                    || is_served(name) && count(service, holder) == 0
            })
        });
        needed.map(|(_, it)| count(it, node)).sum()
    }

    /// The underlay addresses of the other nodes that may have tasks.
    pub(super) fn with_tasks(&self) -> Vec<IpAddr> {
        let nodes = self
            .others
            .iter()
            .filter(|(_, (_, offer))| offer.as_ref().is_none_or(|it| it.has_tasks));
        nodes.filter_map(|(name, _)| self.underlay(name)).collect()
    }
}

/// The other live nodes that have the address or can take it.
pub(super) fn heirs<'a, 'b>(peers: &'a [Peer<'b>]) -> impl Iterator<Item = &'a Peer<'b>> {
    peers
        .iter()
        .filter(|it| it.is_alive && (it.claim.is_holder() || it.claim.stance == Stance::Standby))
}

pub(super) fn has_heir(peers: &[Peer<'_>]) -> bool {
    heirs(peers).next().is_some()
}
