//! Encrypts and decrypts messages with AES-256-GCM and the keys of the ring.
//!
//! memberlist can encrypt by itself. But then it parses data before it has authenticated it, does not report refused
//! messages, and draws a random nonce for each packet, of which a busy cluster uses up 2³² within days. Here each
//! process derives its own keys from those of the ring and a random salt, and counts its nonces. The count also detects
//! replays.
//!
//! | offset | bytes | content |
//! |-------:|------:|---------|
//! | 0      | 1     | `MAGIC` |
//! | 1      | 4     | id of the ring's key |
//! | 5      | 16    | salt of the sending process |
//! | 21     | 8     | count, big endian: the nonce |
//! | 29     | n     | what is sealed, encrypted |
//! | 29 + n | 16    | tag |

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use arc_swap::ArcSwap;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::{hkdf, hmac};

use crate::keys::{Key, KeyRing, random};
use crate::refusal::Reason;

mod window;

use window::Window;

/// No message of memberlist begins like this.
const MAGIC: u8 = 0xd1;
const HEADER: usize = 29;
/// Overhead of an encrypted message.
pub(crate) const OVERHEAD: usize = HEADER + 16;

/// Maximum number of remembered senders. Each member counts once per channel and key: during a rotation there are
/// three.
const MAX_SENDERS: usize = 2 * 3 * gossip::limits::TABLES;

type Salt = [u8; 16];
/// Identifies a key without revealing anything about it.
pub(crate) type KeyId = [u8; 4];

/// Channel of a message. A message for one channel is refused on the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    Datagram = 0,
    Stream = 1,
}

/// A decrypted message.
#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) message: Vec<u8>,
    pub(crate) key: KeyId,
}

/// Keys and counters of one process, which all tasks share that use its sockets.
#[derive(Debug)]
pub(crate) struct Seals {
    keys: ArcSwap<Keys>,
    ways: [Outgoing; 2],
    /// Locked for a look-up, never during decryption.
    senders: Mutex<BTreeMap<(Salt, KeyId), Sender>>,
}

/// Each channel has its own salt, so that a burst on one does not exceed the replay window of the other.
#[derive(Debug)]
struct Outgoing {
    salt: Salt,
    count: AtomicU64,
}

#[derive(Debug)]
struct Keys {
    /// In the order of the ring; the first one encrypts. The announced key is last.
    all: Vec<Derived>,
    /// Number of keys that are or were in use.
    used: usize,
}

#[derive(Debug)]
struct Derived {
    id: KeyId,
    key: Key,
    outgoing: [LessSafeKey; 2],
}

/// A process that has sent an authentic message.
#[derive(Debug)]
struct Sender {
    key: Arc<LessSafeKey>,
    window: Window,
}

impl Seals {
    pub(crate) fn new(ring: &KeyRing) -> Self {
        let outgoing = || Outgoing {
            salt: random(),
            count: AtomicU64::new(0),
        };
        let ways = [outgoing(), outgoing()];
        Self {
            keys: ArcSwap::from_pointee(Keys::derive(ring, &ways)),
            ways,
            senders: Mutex::default(),
        }
    }

    /// Replaces the keys by those of `ring`.
    pub(crate) fn set(&self, ring: &KeyRing) {
        let keys = Keys::derive(ring, &self.ways);
        let mut senders = self.senders.lock().unwrap_or_else(PoisonError::into_inner);
        senders.retain(|(_, id), _| keys.find(*id).is_some());
        self.keys.store(keys.into());
    }

    /// The key before the present one. Older ones are about to be removed, so nothing may be encrypted with them.
    pub(crate) fn previous(&self) -> Option<KeyId> {
        let keys = self.keys.load();
        keys.all[..keys.used].get(1).map(|previous| previous.id)
    }

    /// Encrypts a message with the present key.
    pub(crate) fn seal(&self, way: Way, message: &[u8]) -> Vec<u8> {
        self.seal_by(&self.keys.load().all[0], way, message)
    }

    /// Encrypts a message with this key, or with the present one if this is unknown by now.
    pub(crate) fn seal_with(&self, key: KeyId, way: Way, message: &[u8]) -> Vec<u8> {
        let keys = self.keys.load();
        self.seal_by(keys.find(key).unwrap_or(&keys.all[0]), way, message)
    }

    fn seal_by(&self, key: &Derived, way: Way, message: &[u8]) -> Vec<u8> {
        let Outgoing { salt, count } = &self.ways[way as usize];
        let count = count.fetch_add(1, Ordering::Relaxed);

        let mut sealed = Vec::with_capacity(message.len() + OVERHEAD);
        sealed.push(MAGIC);
        sealed.extend_from_slice(&key.id);
        sealed.extend_from_slice(salt);
        sealed.extend_from_slice(&count.to_be_bytes());
        sealed.extend_from_slice(message);
        let body = &mut sealed[HEADER..];
        let tag = key.outgoing[way as usize]
            .seal_in_place_separate_tag(nonce(count), Aad::empty(), body)
            .expect("a message is far shorter than AES-GCM's limit of 64 GB");
        sealed.extend_from_slice(tag.as_ref());
        sealed
    }

    /// Decrypts a message, or returns the reason why it is refused.
    pub(crate) fn open(&self, way: Way, sealed: &[u8]) -> Result<Opened, Reason> {
        let header = sealed.first_chunk::<HEADER>().ok_or(Reason::NotSealed)?;
        let (id, salt, count) = parse(header).ok_or(Reason::NotSealed)?;
        if self.ways.iter().any(|own| own.salt == salt) {
            return Err(Reason::Reflected);
        }
        let key = self.key_of(way, salt, id)?;
        let mut message = sealed[HEADER..].to_vec();
        let length = key
            .open_in_place(nonce(count), Aad::empty(), &mut message)
            .map_err(|_| Reason::Forged)?
            .len();
        message.truncate(length);
        if self.admit((salt, id), key, count) {
            Ok(Opened { message, key: id })
        } else {
            Err(Reason::Replayed)
        }
    }

    fn key_of(&self, way: Way, salt: Salt, id: KeyId) -> Result<Arc<LessSafeKey>, Reason> {
        let keys = self.keys.load();
        let key = keys.find(id).ok_or(Reason::OtherKey)?;
        let senders = self.senders.lock().unwrap_or_else(PoisonError::into_inner);
        let known = senders.get(&(salt, id)).map(|sender| sender.key.clone());
        drop(senders);
        Ok(known.unwrap_or_else(|| Arc::new(derive(&key.key, way, salt))))
    }

    /// Records the count of an authentic message; returns false if it was received before.
    fn admit(&self, sender: (Salt, KeyId), key: Arc<LessSafeKey>, count: u64) -> bool {
        let mut senders = self.senders.lock().unwrap_or_else(PoisonError::into_inner);
        if senders.len() >= MAX_SENDERS && !senders.contains_key(&sender) {
            // This takes thousands of restarts. Earlier messages could be replayed then, which the protocols above
            // tolerate.
            senders.clear();
        }
        let sender = senders.entry(sender).or_insert_with(|| Sender {
            key,
            window: Window::default(),
        });
        sender.window.admit(count)
    }
}

impl Keys {
    fn derive(ring: &KeyRing, ways: &[Outgoing; 2]) -> Self {
        let one = |key: &Key| Derived {
            id: id(key),
            key: key.clone(),
            outgoing: [
                derive(key, Way::Datagram, ways[Way::Datagram as usize].salt),
                derive(key, Way::Stream, ways[Way::Stream as usize].salt),
            ],
        };
        Self {
            all: ring.keys.iter().chain(&ring.next).map(one).collect(),
            used: ring.keys.len(),
        }
    }

    fn find(&self, id: KeyId) -> Option<&Derived> {
        self.all.iter().find(|key| key.id == id)
    }
}

/// Key of a process for one channel.
fn derive(key: &Key, way: Way, salt: Salt) -> LessSafeKey {
    let purpose: &[u8] = match way {
        Way::Datagram => b"netd gossip datagram",
        Way::Stream => b"netd gossip stream",
    };
    let key = hkdf::Salt::new(hkdf::HKDF_SHA256, &salt).extract(key.bytes());
    let purpose = [purpose];
    let key = key.expand(&purpose, &AES_256_GCM);
    LessSafeKey::new(UnboundKey::from(
        key.expect("a key is shorter than HKDF's limit"),
    ))
}

fn id(key: &Key) -> KeyId {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key.bytes());
    let tag = hmac::sign(&key, b"netd gossip key id");
    *tag.as_ref().first_chunk().expect("SHA-256 has 32 bytes")
}

fn parse(header: &[u8; HEADER]) -> Option<(KeyId, Salt, u64)> {
    let (magic, rest) = header.split_first()?;
    let (id, rest) = rest.split_first_chunk()?;
    let (salt, count) = rest.split_first_chunk()?;
    let count = u64::from_be_bytes(*count.first_chunk()?);
    (*magic == MAGIC).then_some((*id, *salt, count))
}

fn nonce(count: u64) -> Nonce {
    let mut nonce = [0; 12];
    nonce[4..].copy_from_slice(&count.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ring(keys: &[&Key]) -> KeyRing {
        let mut ring = KeyRing::in_memory(keys[0].clone());
        ring.keys = keys.iter().map(|&key| key.clone()).collect();
        ring
    }

    fn primary(seals: &Seals) -> KeyId {
        seals.keys.load().all[0].id
    }

    fn opened(seals: &Seals, sealed: &[u8]) -> Result<Vec<u8>, Reason> {
        seals
            .open(Way::Datagram, sealed)
            .map(|opened| opened.message)
    }

    #[test]
    fn members_read_each_other_while_the_key_changes() {
        let (old, new) = (Key::random(), Key::random());
        let behind = Seals::new(&ring(&[&old, &new]));
        let ahead = Seals::new(&ring(&[&new, &old]));
        for (from, to) in [(&behind, &ahead), (&ahead, &behind)] {
            let sealed = from.seal(Way::Datagram, b"hello");
            assert_eq!(opened(to, &sealed).unwrap(), b"hello");
        }
        assert_eq!(ahead.previous(), Some(primary(&behind)));
    }

    #[test]
    fn an_announced_key_opens_but_does_not_count_as_previous() {
        let (key, next) = (Key::random(), Key::random());
        let ahead = Seals::new(&ring(&[&next]));
        let mut ring = ring(&[&key]);
        ring.announce(&next).unwrap();
        let seals = Seals::new(&ring);
        assert!(opened(&seals, &ahead.seal(Way::Datagram, b"x")).is_ok());
        assert_eq!(seals.previous(), None);
    }

    #[test]
    fn each_refusal_has_its_reason() {
        let key = Key::random();
        let (here, there) = (Seals::new(&ring(&[&key])), Seals::new(&ring(&[&key])));
        let unknown = Seals::new(&ring(&[&Key::random()]));
        let sealed = there.seal(Way::Datagram, b"hello");

        let refused = |bytes: &[u8]| opened(&here, bytes).unwrap_err();
        assert_eq!(
            refused(b"\x09\x05hello, this is plaintext"),
            Reason::NotSealed
        );
        assert_eq!(refused(&sealed[..20]), Reason::NotSealed);
        assert_eq!(
            refused(&unknown.seal(Way::Datagram, b"x")),
            Reason::OtherKey
        );
        assert_eq!(refused(&sealed[..sealed.len() - 1]), Reason::Forged);
        for byte in 5..sealed.len() {
            let mut forged = sealed.clone();
            forged[byte] ^= 1;
            assert_eq!(refused(&forged), Reason::Forged, "byte {byte}");
        }
        assert_eq!(refused(&there.seal(Way::Stream, b"x")), Reason::Forged);
        assert_eq!(refused(&here.seal(Way::Datagram, b"x")), Reason::Reflected);
        assert_eq!(opened(&here, &sealed).unwrap(), b"hello");
        assert_eq!(refused(&sealed), Reason::Replayed);
    }

    #[test]
    fn a_replay_is_noticed_in_the_largest_cluster() {
        let key = Key::random();
        let here = Seals::new(&ring(&[&key]));
        let members = (0..gossip::limits::TABLES).map(|_| Seals::new(&ring(&[&key])));
        let first: Vec<_> = members
            .map(|member| {
                let sealed = member.seal(Way::Datagram, b"x");
                opened(&here, &sealed).unwrap();
                here.open(Way::Stream, &member.seal(Way::Stream, b"x"))
                    .unwrap();
                sealed
            })
            .collect();
        assert_eq!(opened(&here, &first[0]), Err(Reason::Replayed));

        here.set(&ring(&[&Key::random()]));
        assert!(
            here.senders.lock().unwrap().is_empty(),
            "their key is forgotten"
        );
    }
}
