//! The nodes as one round sees them: their liveness, offers and claims.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use gossip::floating::{Claim, Offer, Peer, Side, Stance};
use model::edge::{FollowedPorts, HostPort};
use model::{NodeName, PublishMode};
use swim::{Presence, Snapshot};
use topology::{TaskId, Topology};

/// Time for which a holder may lack the first port that a better node has.
pub(super) const RELIEF: Duration = Duration::from_secs(1);
/// Time for which it may lack later ones. It outlasts the restart of a task, since a move resets connections to the others.
const LATE_RELIEF: Duration = Duration::from_secs(30);

pub(super) struct Nodes<'a> {
    /// This node's.
    pub(super) name: &'a NodeName,
    pub(super) snapshot: &'a Snapshot,
    topology: Option<&'a Topology>,
    /// This node's offer.
    pub(super) offer: Option<&'a Offer>,
    /// The same with its departing tasks.
    full_offer: Option<&'a Offer>,
    pub(super) side: Side,
    others: BTreeMap<&'a NodeName, (Presence, Option<Offer>)>,
}

impl<'a> Nodes<'a> {
    pub(super) fn new(
        (node, [offer, full_offer]): (&'a NodeName, [Option<&'a Offer>; 2]),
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
            full_offer,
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

    /// Whether another node can take an address without the loss of its first port.
    pub(super) fn has_equal_heir(&self, ports: &[HostPort], peers: &[Peer<'_>]) -> bool {
        has_heir_for(self.full_offer.and_then(|it| it.first(ports)), peers)
    }

    /// Whether a task of this node with one of these ports is about to stop.
    pub(super) fn is_replacing(&self, ports: &[HostPort]) -> bool {
        self.offer.map(|it| it.serves(ports)) != self.full_offer.map(|it| it.serves(ports))
    }

    /// Whether this node admits other clients than a holder, and a standby with the same ports does not.
    pub(super) fn has_closer_heir(
        &self,
        holder: &NodeName,
        ports: &[HostPort],
        peers: &[Peer<'_>],
    ) -> bool {
        let clients = |node| self.snapshot.tables.get(node)?.get(Offer::CLIENTS_KEY);
        let serves = |offer: Option<&Offer>| offer.map(|it| it.serves(ports));
        clients(self.name)
            .zip(clients(holder))
            .is_some_and(|(own, other)| own != other)
            && peers.iter().any(|it| {
                it.is_alive
                    && it.claim.stance == Stance::Standby
                    && clients(it.name) == clients(holder)
                    && serves(it.offer) >= serves(self.offer)
            })
    }

    pub(super) fn has_lost(&self) -> bool {
        self.others
            .values()
            .any(|(presence, _)| *presence == Presence::Dead)
    }

    pub(super) fn underlay(&self, node: &NodeName) -> Option<IpAddr> {
        Some(self.topology?.nodes.get(node)?.address)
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

    /// The number of backends of the mesh on the nodes with some names or underlay addresses. It visits all services.
    pub(super) fn backends(&self, is_on: impl Fn(&NodeName, IpAddr) -> bool) -> usize {
        let Some(topology) = self.topology else {
            return 0;
        };
        let meshed = topology.services.values().filter(|it| {
            it.published
                .iter()
                .any(|it| it.scope.mode == PublishMode::Ingress)
        });
        let endpoints = meshed
            .flat_map(|it| &it.endpoints)
            .filter_map(|it| topology.endpoints.get(&it.endpoint));
        let nodes = endpoints.map(|it| &it.task.node);
        nodes
            .filter(|name| self.underlay(name).is_some_and(|it| is_on(name, it)))
            .count()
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

/// A node's offer. The ports of standalone containers, which have no slot, attract no address. A draining task still counts.
pub(super) fn offer(topology: &Topology, node: &NodeName, followed: &BTreeSet<HostPort>) -> Offer {
    let first = TaskId {
        node: node.clone(),
        namespace: PathBuf::new(),
    };
    let own = topology
        .tasks
        .range(first..)
        .take_while(|(id, _)| id.node == *node);
    let own = Vec::from_iter(own.map(|(_, it)| it).filter(|it| !it.ingress.is_empty()));
    let endpoints = Vec::from_iter(
        own.iter()
            .filter(|it| it.slot.is_some())
            .flat_map(|it| &it.endpoints),
    );
    // No other node could offer the ports of a single task.
    let shared = topology.services.iter().filter(|(name, it)| {
        it.endpoints
            .first()
            .is_none_or(|it| it.endpoint.as_str() != name.as_str())
    });
    let ports = shared.flat_map(|(_, service)| {
        let ports = service.published.iter().filter(|it| {
            it.scope.mode == PublishMode::Host
                && it.scope.addresses.is_empty()
                && (it.scope.from.is_empty()
                    || it.scope.from.iter().any(|it| !it.ip().is_loopback()))
                && it.scope.includes(node)
        });
        let ports = ports
            .map(|it| (it.mapping.port, it.mapping.protocol))
            .enumerate();
        let ports = ports.filter_map(|(index, it)| {
            (index < FollowedPorts::PER_SERVICE || followed.contains(&it)).then_some(it)
        });
        ports.filter(|_| {
            service
                .endpoints
                .iter()
                .any(|it| endpoints.contains(&&it.endpoint))
        })
    });
    let mut ports = Vec::from_iter(ports);
    ports.sort_by_key(|it| !followed.contains(it));
    Offer {
        has_tasks: !own.is_empty(),
        host_ports: ports.into_iter().take(Offer::MAX_PORTS).collect(),
    }
}

/// Whether another live node has the address or can take it.
pub(super) fn has_heir(peers: &[Peer<'_>]) -> bool {
    has_heir_for(None, peers)
}

/// Whether such a node also has this port.
pub(super) fn has_heir_for(port: Option<HostPort>, peers: &[Peer<'_>]) -> bool {
    let mut heirs = peers
        .iter()
        .filter(|it| it.is_alive && (it.claim.is_holder() || it.claim.stance == Stance::Standby));
    heirs.any(|it| {
        port.zip(it.offer)
            .is_none_or(|(port, it)| it.host_ports.contains(&port))
    })
}

/// A lost holder that has had a first port which this offer lacks.
pub(super) fn better_lost_holder(
    ports: &[HostPort],
    own: Option<&Offer>,
    peers: &[Peer<'_>],
) -> Option<NodeName> {
    let lost = peers
        .iter()
        .filter(|it| !it.is_alive && it.claim.is_holder());
    lost.max_by_key(|it| it.claim.term).and_then(|it| {
        (!own?.host_ports.contains(&it.offer?.first(ports)?)).then(|| it.name.clone())
    })
}

/// The time for which a holder may lack ports of a better node.
pub(super) fn relief_delay(ports: &[HostPort], holder: &Offer, better: &Offer) -> Duration {
    if holder.first(ports) == better.first(ports) {
        LATE_RELIEF
    } else {
        RELIEF
    }
}

pub(super) fn holders_offers<'a>(peers: &[Peer<'a>]) -> impl Iterator<Item = &'a Offer> {
    peers
        .iter()
        .filter(|it| it.is_alive && it.claim.is_holder())
        .filter_map(|it| it.offer)
}
