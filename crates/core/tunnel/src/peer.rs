//! The other nodes and the sessions with them.
//!
//! A [`PeerTable`] is immutable: a configuration makes a new one, which keeps the sessions whose keys stay. When a key
//! changes on either side, the former session remains in use until the new one is established, and is revoked
//! soon after.

use std::collections::BTreeMap;
use std::net::{Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use boringtun::noise::Tunn;
use boringtun::noise::handshake::parse_handshake_anon;
use boringtun::noise::rate_limiter::RateLimiter;
use boringtun::noise::{HandshakeInit, Packet};
use ring::rand::{SecureRandom as _, SystemRandom};

use crate::counters::Counter;
use crate::key::{PrivateKey, PublicKey};
use crate::message::{self, PeerStatus, Settings};

/// Handshakes per second from which on peers must prove their address first (cookies). Thousands of nodes have new keys
/// at once.
const HANDSHAKE_LIMIT: u64 = 5000;
/// Seconds between packets to a peer that is sent nothing else: keeps NAT mappings and shows silent peers.
pub(crate) const KEEPALIVE: u16 = 25;

/// Time for packets of a former session to arrive.
const OVERLAP: Duration = Duration::from_secs(2);

/// A key of this node.
pub(crate) struct Identity {
    private: PrivateKey,
    public: PublicKey,
    pub(crate) limiter: Arc<RateLimiter>,
}

/// A Noise session with a peer, for one pair of keys.
pub(crate) struct Session {
    identity: Arc<Identity>,
    remote: PublicKey,
    /// The upper 24 bits of the index that the peer names in its packets.
    index: u32,
    tunnel: Mutex<Tunn>,
    is_established: AtomicBool,
    is_revoked: AtomicBool,
}

/// Another node.
pub(crate) struct Peer {
    pub(crate) address: Ipv6Addr,
    configured: SocketAddr,
    state: Arc<PeerState>,
    /// The newest first.
    sessions: Vec<Arc<Session>>,
}

/// State that outlives a configuration.
struct PeerState {
    endpoint: Mutex<SocketAddr>,
    unsent: Counter,
}

/// All peers.
#[derive(Default)]
pub(crate) struct PeerTable {
    peers: BTreeMap<Ipv6Addr, Arc<Peer>>,
    by_index: BTreeMap<u32, (Arc<Peer>, Arc<Session>)>,
    identities: Vec<Arc<Identity>>,
    /// The lowest bit of all indexes.
    parity: u32,
}

impl Identity {
    fn new(private: PrivateKey) -> Self {
        let public = private.public();
        let limiter = Arc::new(RateLimiter::new(&public.point(), HANDSHAKE_LIMIT));
        Self {
            private,
            public,
            limiter,
        }
    }
}

impl Session {
    fn new(identity: &Arc<Identity>, remote: PublicKey, index: u32) -> Self {
        let limiter = Some(identity.limiter.clone());
        let private = identity.private.secret();
        let tunnel = Tunn::new(
            private,
            remote.point(),
            None,
            Some(KEEPALIVE),
            index,
            limiter,
        );
        Self {
            identity: identity.clone(),
            remote,
            index,
            tunnel: Mutex::new(tunnel),
            is_established: AtomicBool::new(false),
            is_revoked: AtomicBool::new(false),
        }
    }

    pub(crate) fn tunnel(&self) -> MutexGuard<'_, Tunn> {
        self.tunnel.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Updates whether there are keys for data, after a handshake or some time.
    pub(crate) fn note(&self, tunnel: &Tunn) {
        let is_established = tunnel.time_since_last_handshake().is_some();
        self.is_established.store(is_established, Ordering::Relaxed);
    }

    fn is_established(&self) -> bool {
        self.is_established.load(Ordering::Relaxed)
    }

    fn is_valid(&self) -> bool {
        !self.is_revoked.load(Ordering::Relaxed)
    }

    fn has_keys(&self, private: &Identity, remote: PublicKey) -> bool {
        self.identity.public == private.public && self.remote == remote && self.is_valid()
    }
}

impl Peer {
    pub(crate) fn endpoint(&self) -> SocketAddr {
        *self.lock_endpoint()
    }

    /// Sends to where the peer was heard from last.
    pub(crate) fn follow(&self, heard: SocketAddr) {
        let mut endpoint = self.lock_endpoint();
        if *endpoint != heard {
            *endpoint = heard;
        }
    }

    fn lock_endpoint(&self) -> MutexGuard<'_, SocketAddr> {
        let endpoint = self.state.endpoint.lock();
        endpoint.unwrap_or_else(PoisonError::into_inner)
    }

    /// The session for data: the newest one that is established. Without one, packets wait in the newest for the end of
    /// its handshake, and most are dropped.
    pub(crate) fn session(&self) -> Option<&Arc<Session>> {
        let mut sessions = self.sessions();
        let established = sessions.find(|it| it.is_established());
        if established.is_none() {
            self.state.unsent.add(1);
        }
        established.or_else(|| self.sessions.first())
    }

    pub(crate) fn sessions(&self) -> impl Iterator<Item = &Arc<Session>> {
        self.sessions.iter().filter(|it| it.is_valid())
    }

    /// Revokes the session with former keys once the newest one has been established for a moment.
    pub(crate) fn revoke_former(&self) {
        if let [newest, former] = &self.sessions[..]
            && former.is_valid()
            && newest.tunnel().time_since_last_handshake() > Some(OVERLAP)
        {
            former.is_revoked.store(true, Ordering::Relaxed);
        }
    }

    fn status(&self) -> PeerStatus {
        let mut status = PeerStatus {
            address: self.address,
            endpoint: self.endpoint(),
            handshake: None,
            received: 0,
            sent: 0,
            unsent: self.state.unsent.get(),
        };
        for session in &self.sessions {
            let (age, sent, received, ..) = session.tunnel().stats();
            let age = age.filter(|_| session.is_valid());
            status.handshake = status.handshake.or(age.as_ref().map(Duration::as_secs));
            status.sent += sent as u64;
            status.received += received as u64;
        }
        status
    }
}

impl PeerTable {
    /// A table without peers, whose sessions' indexes will have this lowest bit.
    pub(crate) fn with_parity(parity: u32) -> Self {
        Self {
            parity,
            ..Self::default()
        }
    }

    /// The table for new settings, with the sessions of the former one as far as their keys are in use.
    pub(crate) fn next(&self, settings: &Settings) -> Self {
        let public = settings.key.public();
        let known = self.identities.iter().find(|it| it.public == public);
        let identity = known.cloned();
        let identity = identity.unwrap_or_else(|| Arc::new(Identity::new(settings.key.clone())));
        let mut next = Self {
            parity: self.parity,
            ..Self::default()
        };
        for wanted in &settings.peers {
            let peer = Arc::new(self.next_peer(&identity, wanted, &next));
            for session in &peer.sessions {
                let entry = (peer.clone(), session.clone());
                next.by_index.insert(session.index, entry);
            }
            next.peers.insert(wanted.address, peer);
        }
        next.identities.push(identity);
        for (_, session) in next.by_index.values() {
            let is_known = |it: &Arc<Identity>| Arc::ptr_eq(it, &session.identity);
            if !next.identities.iter().any(is_known) {
                next.identities.push(session.identity.clone());
            }
        }
        next
    }

    fn next_peer(&self, identity: &Arc<Identity>, wanted: &message::Peer, next: &Self) -> Peer {
        let known = self.peers.get(&wanted.address);
        let mut sessions = known.map_or(Vec::new(), |it| it.sessions().cloned().collect());
        let present = sessions
            .iter()
            .position(|it| it.has_keys(identity, wanted.key));
        let newest = match present {
            Some(at) => sessions.remove(at),
            None => {
                let index = self.free_index(next);
                Arc::new(Session::new(identity, wanted.key, index))
            }
        };
        // One with former keys is enough: that in use, if there is one.
        let former = sessions.iter().position(|it| it.is_established());
        let former = sessions.into_iter().nth(former.unwrap_or(0));
        let sessions = std::iter::once(newest).chain(former).collect();
        let state = known.filter(|it| it.configured == wanted.endpoint);
        let state = state.map(|it| it.state.clone());
        Peer {
            address: wanted.address,
            configured: wanted.endpoint,
            state: state.unwrap_or_else(|| {
                Arc::new(PeerState {
                    endpoint: Mutex::new(wanted.endpoint),
                    unsent: Counter::default(),
                })
            }),
            sessions,
        }
    }

    /// An index of 24 bits without a session. It is random, since peers still use those of a process that was killed.
    fn free_index(&self, next: &Self) -> u32 {
        let random = SystemRandom::new();
        loop {
            let mut octets = [0; 4];
            let filled = random.fill(&mut octets);
            filled.expect("the kernel has random numbers");
            let index = ((u32::from_le_bytes(octets) >> 8) & !1) | self.parity;
            let is_used = |it: &Self| it.by_index.contains_key(&index);
            if !is_used(self) && !is_used(next) {
                return index;
            }
        }
    }

    /// The peer with an address inside the tunnel.
    pub(crate) fn at(&self, address: &Ipv6Addr) -> Option<&Arc<Peer>> {
        self.peers.get(address)
    }

    /// The session that a received packet belongs to.
    pub(crate) fn session_of(&self, packet: &Packet<'_>) -> Option<&(Arc<Peer>, Arc<Session>)> {
        let index = match packet {
            Packet::HandshakeInit(init) => return self.initiated(init),
            Packet::HandshakeResponse(it) => it.receiver_idx,
            Packet::PacketCookieReply(it) => it.receiver_idx,
            Packet::PacketData(it) => it.receiver_idx,
        };
        self.by_index
            .get(&(index >> 8))
            .filter(|(_, it)| it.is_valid())
    }

    fn initiated(&self, init: &HandshakeInit<'_>) -> Option<&(Arc<Peer>, Arc<Session>)> {
        self.identities.iter().find_map(|identity| {
            let (private, public) = (identity.private.secret(), identity.public.point());
            let half = parse_handshake_anon(&private, &public, init).ok()?;
            let remote = PublicKey::new(half.peer_static_public);
            let mut sessions = self.by_index.values();
            sessions.find(|(_, session)| session.has_keys(identity, remote))
        })
    }

    pub(crate) fn identities(&self) -> &[Arc<Identity>] {
        &self.identities
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<Peer>> {
        self.peers.values()
    }

    pub(crate) fn status(&self) -> Vec<PeerStatus> {
        self.iter().map(|peer| peer.status()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(key: &PrivateKey, peers: &[(u16, PublicKey)]) -> Settings {
        let peer = |(number, key): &(u16, PublicKey)| message::Peer {
            address: Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, *number),
            endpoint: SocketAddr::from(([192, 0, 2, 1], *number)),
            key: *key,
        };
        Settings {
            port: 51820,
            key: key.clone(),
            peers: peers.iter().map(peer).collect(),
            replaces: None,
        }
    }

    fn indexes(table: &PeerTable, number: u16) -> Vec<u32> {
        let address = Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, number);
        let peer = table.at(&address).unwrap();
        peer.sessions.iter().map(|it| it.index).collect()
    }

    #[test]
    fn sessions_outlive_configurations_and_one_change_of_a_key() {
        let own = PrivateKey::random();
        let [a, b, c] = [(); 3].map(|()| PrivateKey::random().public());
        let first = PeerTable::default().next(&settings(&own, &[(1, a), (2, b)]));
        let second = first.next(&settings(&own, &[(1, a), (2, b), (3, c)]));
        assert_eq!(indexes(&first, 1), indexes(&second, 1));

        let third = second.next(&settings(&own, &[(1, c), (2, b)]));
        let (old, new) = (indexes(&second, 1)[0], indexes(&third, 1));
        assert_eq!(
            (new.len(), new[1]),
            (2, old),
            "the former session is second"
        );
        assert!(
            third
                .at(&Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, 3))
                .is_none()
        );

        let fourth = third.next(&settings(&PrivateKey::random(), &[(2, b)]));
        assert_eq!(indexes(&fourth, 2).len(), 2);
        assert_eq!(fourth.identities.len(), 2, "peers know the former key");
        assert_eq!(fourth.by_index.len(), 2);

        // Keys that change again before there is a session with them leave the one in use.
        let (_, in_use) = &fourth.by_index[&indexes(&fourth, 2)[1]];
        in_use.is_established.store(true, Ordering::Relaxed);
        let fifth = fourth.next(&settings(&PrivateKey::random(), &[(2, b)]));
        assert_eq!(indexes(&fifth, 2)[1], in_use.index);
    }
}
