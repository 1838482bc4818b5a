//! State that all tasks share that use a node's sockets: encryption, counters, and the faults of a test.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use memberlist::transport::{Packet, PacketProducer, StreamProducer};
use tokio::net::UdpSocket;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::broadcasts::Broadcasts;
use crate::network_faults::NetworkFaults;
use crate::refusal::Refusals;
use crate::round_trips::RoundTrips;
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
    pub(crate) broadcasts: Arc<Broadcasts>,
    /// Taken when the node stops, so that the address is free at once.
    pub(crate) socket: ArcSwapOption<UdpSocket>,
    faults: Option<Arc<NetworkFaults>>,
    /// Members that have last used an old key. They get messages in both keys until they use the new one, so that they
    /// are always reachable. Almost always empty.
    behind: Mutex<BTreeMap<SocketAddr, KeyId>>,
    fell_behind: Notify,
    inspection: OnceLock<StreamProducer<SocketAddr, Connection>>,
    packets: OnceLock<PacketProducer<SocketAddr, Instant>>,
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
    pub(crate) fn new(seals: Seals, faults: Option<Arc<NetworkFaults>>) -> Self {
        Self {
            seals,
            refusals: Refusals::default(),
            traffic: Meter::default(),
            round_trips: RoundTrips::default(),
            faults,
            broadcasts: Arc::default(),
            socket: ArcSwapOption::empty(),
            fell_behind: Notify::new(),
            packets: OnceLock::new(),
            behind: Mutex::default(),
            inspection: OnceLock::new(),
        }
    }

    /// Sends a datagram in memberlist's format, unless the socket's buffer is full.
    pub(crate) fn send(&self, to: SocketAddr, message: &[u8]) {
        let Some(socket) = &*self.socket.load() else {
            return;
        };
        for datagram in self.datagrams(to, message) {
            if let Err(error) = socket.try_send_to(&datagram, to) {
                tracing::debug!(%error, %to, "send a gossip datagram");
            }
        }
    }

    /// Hands a datagram of this process to memberlist, unless its queue is full.
    pub(crate) fn deliver(&self, from: SocketAddr, message: Vec<u8>) {
        let packet = Packet::new(from, Instant::now(), message.into());
        let packets = self.packets.get();
        if packets.is_some_and(|packets| packets.try_send(packet).is_err()) {
            self.traffic.passed_over();
        }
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

    /// Waits until a member uses an old key.
    pub(crate) async fn any_behind(&self) {
        while self.behind().is_empty() {
            self.fell_behind.notified().await;
        }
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
            self.fell_behind.notify_one();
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

    /// Accepts requests and datagrams of this process for memberlist.
    pub(crate) fn connect(
        &self,
        streams: StreamProducer<SocketAddr, Connection>,
        packets: PacketProducer<SocketAddr, Instant>,
    ) {
        let _ = self.inspection.set(streams);
        let _ = self.packets.set(packets);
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
    use super::*;
    use crate::keys::{Key, KeyRing};

    fn wire(keys: &[&Key]) -> Wire {
        let mut ring = KeyRing::in_memory(keys[0].clone());
        ring.keys = keys.iter().map(|&key| key.clone()).collect();
        Wire::new(Seals::new(&ring), None)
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
