//! State that all tasks share that use a node's sockets: encryption, counters, and the faults of a test.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use memberlist::proto::MessageType;
use memberlist::transport::StreamProducer;
use tokio::sync::watch;

use crate::member_table::{Presence, Roster};
use crate::network_faults::NetworkFaults;
use crate::refusal::Refusals;
use crate::round_trips::{RoundTrips, first_type};
use crate::seal::{KeyId, Seals, Way};
use crate::snapshot::Traffic;
use crate::transport::Connection;

/// Timeout for memberlist's answer to a request of this process.
const ASK_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of remembered members with an old key.
const MAX_BEHIND: usize = 8192;

/// One node's wire.
#[derive(Debug)]
pub(crate) struct Wire {
    pub(crate) seals: Seals,
    pub(crate) refusals: Refusals,
    pub(crate) traffic: Meter,
    pub(crate) round_trips: RoundTrips,
    faults: Option<Arc<NetworkFaults>>,
    roster: watch::Receiver<Arc<Roster>>,
    /// Number of updates that were sent to another member than memberlist had chosen.
    diverted: AtomicUsize,
    /// Members that have last used an old key. They get messages in both keys until they use the new one, so that they
    /// are always reachable. Almost always empty.
    behind: Mutex<BTreeMap<SocketAddr, KeyId>>,
    inspection: OnceLock<StreamProducer<SocketAddr, Connection>>,
}

/// Counts the traffic of the sockets.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    sent: AtomicU64,
    received: AtomicU64,
    passed_over: AtomicU64,
}

impl Meter {
    pub(crate) fn sent(&self, bytes: usize) {
        self.sent.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn received(&self, bytes: usize) {
        self.received.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Counts a message that was dropped because a queue was full.
    pub(crate) fn passed_over(&self) {
        self.passed_over.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn total(&self) -> Traffic {
        Traffic {
            sent: self.sent.load(Ordering::Relaxed),
            received: self.received.load(Ordering::Relaxed),
            passed_over: self.passed_over.load(Ordering::Relaxed),
        }
    }
}

impl Wire {
    pub(crate) fn new(
        seals: Seals,
        faults: Option<Arc<NetworkFaults>>,
        roster: watch::Receiver<Arc<Roster>>,
    ) -> Self {
        Self {
            seals,
            refusals: Refusals::default(),
            traffic: Meter::default(),
            round_trips: RoundTrips::default(),
            faults,
            roster,
            diverted: AtomicUsize::new(0),
            behind: Mutex::default(),
            inspection: OnceLock::new(),
        }
    }

    /// The receiver of memberlist's message for this address.
    ///
    /// memberlist never forgets dead members (`settings.rs`), and would send them more and more of its updates.
    /// Messages to members that are no longer listed here go to live ones in turn.
    pub(crate) fn listener(&self, to: SocketAddr, message: &[u8]) -> SocketAddr {
        let is_news = matches!(
            first_type(message),
            Some(MessageType::Alive | MessageType::Suspect | MessageType::Dead)
        );
        let roster = self.roster.borrow();
        if !is_news || roster.values().any(|peer| peer.address == to) {
            return to;
        }
        let live = roster
            .values()
            .filter(|peer| peer.presence == Presence::Alive);
        let live: Vec<_> = live.map(|peer| peer.address).collect();
        let turn = self.diverted.fetch_add(1, Ordering::Relaxed);
        live.get(turn % live.len().max(1)).copied().unwrap_or(to)
    }

    /// Encrypts a message for another member: once, or with both keys if it may know only the old one.
    pub(crate) fn datagrams(&self, to: SocketAddr, message: &[u8]) -> Vec<Vec<u8>> {
        if let Some(faults) = &self.faults
            && (faults.separates(to.ip()) || faults.loses_one())
        {
            return Vec::new();
        }
        self.round_trips.sent(to, message);
        // The copy with the new key is the last one, so that the receiver remembers that key.
        let previous = self.key_of(to);
        let previous = previous.map(|key| self.seals.seal_with(key, Way::Datagram, message));
        let new = self.seals.seal(Way::Datagram, message);
        let datagrams: Vec<_> = previous.into_iter().chain([new]).collect();
        self.traffic.sent(datagrams.iter().map(Vec::len).sum());
        datagrams
    }

    /// Decrypts a datagram, or counts the reason why it is refused.
    pub(crate) fn open_datagram(&self, from: SocketAddr, sealed: &[u8]) -> Option<Vec<u8>> {
        if self.separates(from.ip()) {
            return None;
        }
        match self.seals.open(Way::Datagram, sealed) {
            Ok(opened) => {
                self.traffic.received(sealed.len());
                self.note_key(from, opened.key);
                self.round_trips.received(from, &opened.message);
                Some(opened.message)
            }
            Err(reason) => {
                self.refusals.count(reason, from.ip(), &"a datagram");
                None
            }
        }
    }

    /// The key for messages to a member, if it is not the present one.
    pub(crate) fn key_of(&self, member: SocketAddr) -> Option<KeyId> {
        let behind = self.behind.lock().unwrap_or_else(PoisonError::into_inner);
        let key = behind.get(&member).copied();
        key.filter(|key| self.seals.previous() == Some(*key))
    }

    /// Members that use an old key.
    pub(crate) fn behind(&self) -> Vec<SocketAddr> {
        let behind = self.behind.lock().unwrap_or_else(PoisonError::into_inner);
        behind.keys().copied().collect()
    }

    /// Also uses the previous key for a member, until it uses the new one.
    pub(crate) fn may_be_behind(&self, member: SocketAddr) {
        if let Some(previous) = self.seals.previous() {
            self.note_key(member, previous);
        }
    }

    /// Records that a member uses the present key.
    pub(crate) fn is_up_to_date(&self, member: SocketAddr) {
        let mut behind = self.behind.lock().unwrap_or_else(PoisonError::into_inner);
        behind.remove(&member);
    }

    fn note_key(&self, from: SocketAddr, key: KeyId) {
        let old = self.seals.previous() == Some(key);
        let mut behind = self.behind.lock().unwrap_or_else(PoisonError::into_inner);
        if old && behind.len() < MAX_BEHIND {
            behind.insert(from, key);
        } else if !behind.is_empty() {
            behind.remove(&from);
        }
    }

    /// Whether the faults of a test separate this node from that address.
    pub(crate) fn separates(&self, other: IpAddr) -> bool {
        self.faults
            .as_ref()
            .is_some_and(|faults| faults.separates(other))
    }

    /// Accepts requests of this process for memberlist.
    pub(crate) fn offer_inspection(&self, streams: StreamProducer<SocketAddr, Connection>) {
        let _ = self.inspection.set(streams);
    }

    /// Requests the state that memberlist sends to other members, and waits for it.
    pub(crate) async fn ask(&self, own: SocketAddr, question: Vec<u8>) -> Option<Vec<u8>> {
        let (connection, answer) = Connection::inner(question);
        let ask = async {
            self.inspection.get()?.send(own, connection).await.ok()?;
            answer.await.ok()
        };
        // The node has stopped.
        tokio::time::timeout(ASK_TIMEOUT, ask).await.ok()?
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use memberlist::proto::{Message, Ping, ProtoEncoder, Suspect};
    use memberlist::transport::Node;

    use super::*;
    use crate::keys::{Key, KeyRing};
    use crate::member_table::Peer;

    fn wire(keys: &[&Key]) -> Wire {
        let mut ring = KeyRing::in_memory(keys[0].clone());
        ring.keys = keys.iter().map(|&key| key.clone()).collect();
        Wire::new(Seals::new(&ring), None, watch::channel(Arc::default()).1)
    }

    fn datagram(message: Message<Arc<str>, SocketAddr>) -> Vec<u8> {
        let messages = [message];
        let encoder = ProtoEncoder::new(1400).with_messages(&messages);
        let datagram = encoder.encode().next().unwrap();
        datagram.unwrap().as_slice().to_vec()
    }

    #[test]
    fn news_for_the_forgotten_go_to_the_living() {
        let address = |port| SocketAddr::from(([127, 0, 0, 1], port));
        let peer = |port| Peer::new(address(port), 1, Vec::new());
        let dead = peer(2).gone(Presence::Dead, Instant::now());
        let roster = [("a", peer(1)), ("b", dead), ("c", peer(3))];
        let roster = roster.map(|(name, peer)| (name.parse().unwrap(), Arc::new(peer)));
        let mut wire = wire(&[&Key::random()]);
        wire.roster = watch::channel(Arc::new(roster.into())).1;

        let update = datagram(Suspect::new(1, "a".into(), "c".into()).into());
        let received = [1, 2, 8, 9].map(|port| wire.listener(address(port), &update).port());
        assert_eq!(received, [1, 2, 1, 3]);
        let node = || Node::new("d".into(), address(9));
        let ping = datagram(Ping::new(1, node(), node()).into());
        assert_eq!(wire.listener(address(9), &ping).port(), 9);
    }

    /// Sends a message; returns how many datagrams were sent and how many were decrypted.
    fn send(from: (&Wire, SocketAddr), to: (&Wire, SocketAddr)) -> (usize, usize) {
        let datagrams = from.0.datagrams(to.1, b"x");
        let opened = datagrams
            .iter()
            .filter(|datagram| to.0.open_datagram(from.1, datagram).is_some());
        (datagrams.len(), opened.count())
    }

    #[test]
    fn who_is_behind_is_spoken_to_in_both_keys_until_it_has_the_new_one() {
        let (old, new) = (Key::random(), Key::random());
        let address = |port| SocketAddr::from(([127, 0, 0, 1], port));
        let (ahead, behind) = (wire(&[&new, &old]), wire(&[&old]));
        let (ahead, behind) = ((&ahead, address(1)), (&behind, address(2)));
        assert_eq!(send(ahead, behind), (1, 0), "the key is not in use yet");
        assert_eq!(send(behind, ahead), (1, 1));
        assert_eq!(send(ahead, behind), (2, 1));

        let told = wire(&[&new, &old]);
        let told = (&told, behind.1);
        // Each side still assumes that the other has only the old key.
        told.0.may_be_behind(ahead.1);
        assert_eq!(send(told, ahead), (2, 2));
        assert_eq!(send(ahead, told), (1, 1));
        assert_eq!(send(told, ahead), (1, 1));
    }
}
