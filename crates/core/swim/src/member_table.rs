//! The members as this node knows them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use gossip::Liveness;
pub(crate) use gossip::Presence;
use model::NodeName;
use model::persistent::OrdMap;
use tokio::sync::watch;
use xxhash_rust::xxh64::xxh64;

use crate::broadcasts::Broadcasts;
use crate::message_queue::Lane;

/// Another member.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub(crate) address: SocketAddr,
    /// Random number of its process.
    pub(crate) process: u64,
    pub(crate) note: Vec<u8>,
    pub(crate) presence: Presence,
    pub(crate) since: Instant,
    pub(crate) lane: Lane,
}

/// All other members by name.
pub(crate) type Roster = BTreeMap<NodeName, Arc<Peer>>;

impl Peer {
    /// A member that is alive from now on.
    pub(crate) fn new(address: SocketAddr, process: u64, note: Vec<u8>) -> Self {
        Self {
            address,
            process,
            note,
            presence: Presence::Alive,
            since: Instant::now(),
            lane: Lane::default(),
        }
    }

    /// The same member after its end.
    pub(crate) fn gone(&self, presence: Presence, since: Instant) -> Self {
        Self {
            presence,
            since,
            ..self.clone()
        }
    }
}

/// The list of members, with the liveness of owners and the digest by which members compare their lists.
#[derive(Debug)]
pub(crate) struct MemberTable {
    roster: watch::Sender<Arc<Roster>>,
    liveness: Arc<OrdMap<NodeName, Liveness>>,
    /// Sum of [`term`] over all live members. memberlist's tasks send it.
    digest: Arc<AtomicU64>,
    /// The dead and departed members, by the time of their end.
    ended: BTreeSet<(Instant, NodeName)>,
    broadcasts: Arc<Broadcasts>,
}

impl MemberTable {
    /// A list of the node itself.
    pub(crate) fn new(
        (node, process): (NodeName, u64),
        since: Instant,
        roster: watch::Sender<Arc<Roster>>,
        digest: Arc<AtomicU64>,
        broadcasts: Arc<Broadcasts>,
    ) -> Self {
        digest.store(term(&node, process), Ordering::Relaxed);
        let own = Liveness {
            presence: Presence::Alive,
            since,
        };
        Self {
            roster,
            liveness: Arc::new(OrdMap::unit(node, own)),
            digest,
            ended: BTreeSet::new(),
            broadcasts,
        }
    }

    pub(crate) fn get(&self, member: &NodeName) -> Option<Arc<Peer>> {
        self.roster.borrow().get(member).cloned()
    }

    pub(crate) fn all(&self) -> Arc<Roster> {
        self.roster.borrow().clone()
    }

    pub(crate) fn digest(&self) -> u64 {
        self.digest.load(Ordering::Relaxed)
    }

    pub(crate) fn liveness(&self) -> Arc<OrdMap<NodeName, Liveness>> {
        self.liveness.clone()
    }

    /// Adds or updates a member.
    pub(crate) fn set(&mut self, name: &NodeName, peer: Peer) {
        match self.get(name) {
            Some(before) if before.presence == Presence::Alive => {
                self.digest
                    .fetch_sub(term(name, before.process), Ordering::Relaxed);
                self.broadcasts.remove(before.address);
            }
            Some(before) => drop(self.ended.remove(&(before.since, name.clone()))),
            None => {}
        }
        if peer.presence == Presence::Alive {
            self.digest
                .fetch_add(term(name, peer.process), Ordering::Relaxed);
            self.broadcasts.add(peer.address);
        } else {
            self.ended.insert((peer.since, name.clone()));
        }
        let liveness = Liveness {
            presence: peer.presence,
            since: peer.since,
        };
        Arc::make_mut(&mut self.liveness).insert(name.clone(), liveness);
        self.roster.send_modify(|roster| {
            Arc::make_mut(roster).insert(name.clone(), Arc::new(peer));
        });
    }

    /// Removes and returns a member that ended more than `time` ago.
    pub(crate) fn forget_one(&mut self, time: Duration, now: Instant) -> Option<NodeName> {
        let (since, _) = self.ended.first()?;
        if now.saturating_duration_since(*since) <= time {
            return None;
        }
        let (_, name) = self.ended.pop_first()?;
        Arc::make_mut(&mut self.liveness).remove(&name);
        self.roster.send_modify(|roster| {
            Arc::make_mut(roster).remove(&name);
        });
        Some(name)
    }
}

fn term(name: &NodeName, process: u64) -> u64 {
    xxh64(name.as_str().as_bytes(), process)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn register() -> (MemberTable, Arc<AtomicU64>) {
        let digest = Arc::new(AtomicU64::new(0));
        let own = ("n0".parse().unwrap(), 7);
        let (roster, _) = watch::channel(Arc::default());
        (
            MemberTable::new(own, Instant::now(), roster, digest.clone(), Arc::default()),
            digest,
        )
    }

    fn peer(process: u64) -> Peer {
        Peer::new(([127, 0, 0, 1], 1).into(), process, Vec::new())
    }

    #[test]
    fn the_digest_depends_on_who_lives_and_not_on_how_it_came_to_that() {
        let (mut one, digest) = register();
        let (mut other, other_digest) = register();
        let (a, b): (NodeName, NodeName) = ("a".parse().unwrap(), "b".parse().unwrap());
        one.set(&a, peer(1));
        one.set(&b, peer(1));
        one.set(&a, peer(2));
        one.set(&b, peer(1).gone(Presence::Dead, Instant::now()));
        assert_ne!(
            digest.load(Ordering::Relaxed),
            other_digest.load(Ordering::Relaxed)
        );
        other.set(&a, peer(2));
        assert_eq!(
            digest.load(Ordering::Relaxed),
            other_digest.load(Ordering::Relaxed)
        );
    }

    #[test]
    fn only_who_is_gone_for_long_is_forgotten() {
        let (mut register, _) = register();
        let now = Instant::now();
        let (a, b): (NodeName, NodeName) = ("a".parse().unwrap(), "b".parse().unwrap());
        register.set(&a, peer(1).gone(Presence::Dead, now));
        register.set(&a, peer(1));
        register.set(&b, peer(1).gone(Presence::Left, now));
        let hour = Duration::from_secs(3600);
        assert_eq!(register.forget_one(hour, now + hour), None);
        assert!(register.get(&b).is_some());
        assert_eq!(register.forget_one(hour, now + 2 * hour), Some(b.clone()));
        assert_eq!(register.forget_one(hour, now + 2 * hour), None);
        assert!(register.get(&a).is_some() && register.get(&b).is_none());
        assert_eq!(register.liveness().len(), 2);
    }
}
