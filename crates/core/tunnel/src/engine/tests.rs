use std::io::{Read as _, Write as _};
use std::net::{Ipv6Addr, SocketAddr, UdpSocket};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;
use std::time::Instant;

use super::*;
use crate::key::PrivateKey;
use crate::message::{Failures, Peer};
use crate::offload::Header;

const LIMIT: Duration = Duration::from_secs(20);

/// A node whose device is a socket of the test.
struct Node {
    engine: Engine,
    device: File,
    settings: Settings,
    address: Ipv6Addr,
}

/// A node binds its port later, so the kernel may offer it again; with SO_REUSEPORT two nodes would then share it.
fn free_port() -> u16 {
    static GIVEN: std::sync::Mutex<Vec<u16>> = std::sync::Mutex::new(Vec::new());
    let mut given = GIVEN.lock().unwrap();
    loop {
        let socket = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).unwrap();
        let port = socket.local_addr().unwrap().port();
        if !given.contains(&port) {
            given.push(port);
            return port;
        }
    }
}

fn local(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

impl Node {
    fn new(number: u16) -> Self {
        let (ours, theirs) = UnixDatagram::pair().unwrap();
        theirs.set_nonblocking(true).unwrap();
        ours.set_read_timeout(Some(Duration::from_millis(50)))
            .unwrap();
        Self {
            engine: Engine::new(vec![File::from(OwnedFd::from(theirs))]),
            device: File::from(OwnedFd::from(ours)),
            settings: Settings {
                port: free_port(),
                key: PrivateKey::random(),
                peers: Vec::new(),
                replaces: None,
            },
            address: Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, number),
        }
    }

    /// Makes another node its only peer, at this address.
    fn meet(&mut self, other: &Self, endpoint: SocketAddr) {
        self.settings.peers = vec![Peer {
            address: other.address,
            endpoint,
            key: other.settings.key.public(),
        }];
        self.engine.configure(&self.settings).unwrap();
    }

    fn send(&self, to: &Self, text: &str) {
        let mut packet = vec![0x60, 0, 0, 0, 0, 0, 59, 64];
        packet[4..6].copy_from_slice(&u16::try_from(text.len()).unwrap().to_be_bytes());
        packet.extend(self.address.octets());
        packet.extend(to.address.octets());
        packet.extend(text.as_bytes());
        let frame = [&Header::default().write(true)[..], &packet].concat();
        (&self.device).write_all(&frame).unwrap();
    }

    /// The next packet's text, if there is one.
    fn receive(&self) -> Option<String> {
        let mut frame = vec![0; 2000];
        let length = (&self.device).read(&mut frame).ok()?;
        let text = &frame[Header::LENGTH + 40..length];
        Some(String::from_utf8(text.to_vec()).unwrap())
    }

    fn failures(&self) -> Failures {
        self.engine.status().failures
    }

    /// Repeats a packet until it arrives: sessions take a moment.
    fn reach(&self, other: &Self) {
        let begin = Instant::now();
        loop {
            self.send(other, "hello");
            if other.receive().as_deref() == Some("hello") {
                break;
            }
            assert!(begin.elapsed() < LIMIT, "{:?}", other.engine.status());
        }
        while other.receive().is_some() {}
    }
}

fn pair() -> (Node, Node) {
    let (mut one, mut two) = (Node::new(1), Node::new(2));
    let (first, second) = (local(one.settings.port), local(two.settings.port));
    one.meet(&two, second);
    two.meet(&one, first);
    (one, two)
}

#[test]
fn packets_arrive_in_both_directions_also_while_keys_change() {
    let (mut one, mut two) = pair();
    one.reach(&two);
    two.reach(&one);
    let status = one.engine.status();
    assert!(status.peers[0].handshake.is_some());
    for round in 0..3 {
        one.settings.key = PrivateKey::random();
        let endpoint = local(two.settings.port);
        one.meet(&two, endpoint);
        one.send(&two, "before the other node knows the key");
        let text = two.receive();
        assert!(text.is_some(), "round {round}: {:?}", two.engine.status());
        let endpoint = local(one.settings.port);
        two.meet(&one, endpoint);
        two.send(&one, "before the handshake");
        assert!(one.receive().is_some(), "round {round}");
        // The new session replaces the former one before the next change.
        sleep(Duration::from_millis(300));
        one.reach(&two);
    }
}

/// A middlebox: the first node sends to it, and it decides what the second one gets.
fn relayed() -> (Node, Node, UdpSocket) {
    let relay = UdpSocket::bind(local(0)).unwrap();
    relay.set_read_timeout(Some(LIMIT)).unwrap();
    let (mut one, mut two) = (Node::new(1), Node::new(2));
    let middle = relay.local_addr().unwrap();
    one.meet(&two, middle);
    two.meet(&one, middle);
    (one, two, relay)
}

/// Passes packets on in both directions; returns the last data packet of the first node.
fn pass(relay: &UdpSocket, one: &Node, two: &Node, until: impl Fn() -> bool) -> Vec<u8> {
    let mut last = Vec::new();
    let begin = Instant::now();
    while !until() {
        assert!(begin.elapsed() < LIMIT);
        let mut datagram = vec![0; 2000];
        let (length, from) = relay.recv_from(&mut datagram).unwrap();
        datagram.truncate(length);
        let is_from_one = from.port() == one.settings.port;
        let port = if is_from_one { two } else { one }.settings.port;
        relay.send_to(&datagram, local(port)).unwrap();
        if is_from_one && datagram[0] == 4 && length > 32 {
            last = datagram;
        }
    }
    last
}

#[test]
fn packets_that_a_middlebox_repeats_or_damages_are_counted() {
    let (one, two, relay) = relayed();
    one.send(&two, "hello");
    let packet = pass(&relay, &one, &two, || two.receive().is_some());
    let target = local(two.settings.port);
    let before = two.failures();
    assert_eq!(before.forged + before.replayed + before.malformed, 0);

    relay.send_to(&packet, target).unwrap();
    let mut forged = packet.clone();
    // A later packet than any before, with another content.
    forged[8] = 200;
    relay.send_to(&forged, target).unwrap();
    relay.send_to(&packet[..20], target).unwrap();
    relay.send_to(&[7; 1500], target).unwrap();
    let mut unknown = packet;
    unknown[5] ^= 1;
    relay.send_to(&unknown, target).unwrap();
    let begin = Instant::now();
    let expected = Failures {
        replayed: 1,
        forged: 1,
        malformed: 2,
        unknown: before.unknown + 1,
        ..before
    };
    while two.failures() != expected {
        assert!(begin.elapsed() < LIMIT, "{:?}", two.failures());
        sleep(Duration::from_millis(5));
    }
    assert_eq!(two.receive(), None, "nothing of it is delivered");
    one.send(&two, "again");
    pass(&relay, &one, &two, || two.receive().is_some());
}

#[test]
fn peers_are_followed_to_another_address() {
    let (one, two, relay) = relayed();
    one.send(&two, "hello");
    pass(&relay, &one, &two, || two.receive().is_some());
    let moved = UdpSocket::bind(local(0)).unwrap();
    one.send(&two, "from elsewhere");
    let mut datagram = vec![0; 2000];
    let begin = Instant::now();
    loop {
        let (length, _) = relay.recv_from(&mut datagram).unwrap();
        moved
            .send_to(&datagram[..length], local(two.settings.port))
            .unwrap();
        if two.receive().is_some() {
            break;
        }
        assert!(begin.elapsed() < LIMIT);
    }
    let endpoint = two.engine.status().peers[0].endpoint;
    assert_eq!(endpoint, moved.local_addr().unwrap());
}

#[test]
fn a_source_that_is_not_the_senders_is_refused() {
    let (mut one, two) = pair();
    one.reach(&two);
    one.address = Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, 9);
    one.send(&two, "who am I?");
    let begin = Instant::now();
    while two.failures().wrong_source == 0 {
        assert!(begin.elapsed() < LIMIT);
    }
    assert_eq!(two.receive(), None);
}

#[test]
fn a_hundred_peers_have_sessions_within_seconds() {
    let mut center = Node::new(0);
    let mut others: Vec<Node> = (1..=100).map(Node::new).collect();
    let peer = |it: &Node| Peer {
        address: it.address,
        endpoint: local(it.settings.port),
        key: it.settings.key.public(),
    };
    center.settings.peers = others.iter().map(peer).collect();
    center.engine.configure(&center.settings).unwrap();
    let endpoint = local(center.settings.port);
    for other in &mut others {
        other.meet(&center, endpoint);
    }
    let begin = Instant::now();
    let has_session = |it: &crate::message::PeerStatus| it.handshake.is_some();
    while !center.engine.status().peers.iter().all(has_session) {
        assert!(begin.elapsed() < LIMIT, "{:?}", center.engine.status());
        sleep(Duration::from_millis(20));
    }
}

#[test]
fn a_former_key_is_revoked_when_the_next_one_works() {
    let (mut one, mut two) = pair();
    one.reach(&two);
    let leaked = std::mem::replace(&mut one.settings.key, PrivateKey::random());
    one.meet(&two, local(two.settings.port));
    two.meet(&one, local(one.settings.port));
    let begin = Instant::now();
    let peers = two
        .engine
        .running
        .as_ref()
        .unwrap()
        .shared
        .peers
        .load_full();
    while peers.at(&one.address).unwrap().sessions().count() > 1 {
        assert!(begin.elapsed() < LIMIT);
        one.reach(&two);
    }
    let (mut copy, before) = (Node::new(1), two.failures().unknown);
    copy.settings.key = leaked;
    copy.meet(&two, local(two.settings.port));
    while two.failures().unknown == before {
        assert!(begin.elapsed() < 2 * LIMIT);
        copy.send(&two, "hello");
        assert_eq!(two.receive(), None);
    }
}
