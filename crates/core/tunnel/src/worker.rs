//! The packet loop: one thread per queue of the TUN device, with a socket of its own.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::{Ipv6Addr, SocketAddr};
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use boringtun::noise::errors::WireGuardError;
use boringtun::noise::{Packet, Tunn, TunnResult};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use crate::batch::Batch;
use crate::message::FailureCounters;
use crate::offload::{Header, Merger, split};
use crate::peer::{PeerTable, Session};
use crate::socket::TunnelSocket;

/// Maximum length of a packet, and of packets received together.
const LARGEST: usize = 65_536;
/// Buffers that one system call fills.
const RECEIVED: usize = 8;
/// Octets of one direction before the other one has its turn.
const TURN: usize = 1 << 18;
/// Interval in ms at which a worker looks whether it is to end.
const LOOK: u16 = 250;
/// Interval in ms at which it looks whether it is to read from the device.
const SHORT_LOOK: u16 = 10;
/// Offset of the destination in an IPv6 header, and the header's length.
const DESTINATION: usize = 24;
const HEADER: usize = 40;
/// First octet of a cookie, the answer to a peer that has yet to prove its address.
const COOKIE: u8 = 3;

/// State that all threads share.
#[derive(Default)]
pub(crate) struct Shared {
    pub(crate) peers: ArcSwap<PeerTable>,
    pub(crate) failures: FailureCounters,
    pub(crate) is_ending: AtomicBool,
    /// Whether to take packets from the device.
    pub(crate) is_reading: AtomicBool,
    /// Whether another process makes the handshakes.
    pub(crate) is_retiring: AtomicBool,
    /// Whether the device was deleted: its queues are of no use then.
    pub(crate) has_lost_device: AtomicBool,
}

pub(crate) struct Worker {
    pub(crate) shared: Arc<Shared>,
    pub(crate) device: File,
    pub(crate) socket: Arc<TunnelSocket>,
}

/// Buffers of a worker.
struct Buffers {
    batch: Batch,
    merger: Merger,
    /// A packet of the device with its header, or one that is decrypted.
    plain: Vec<u8>,
    received: Vec<Vec<u8>>,
}

impl Worker {
    /// Runs until the threads are to end.
    pub(crate) fn run(self) {
        let mut buffers = Buffers {
            batch: Batch::new(),
            merger: Merger::new(),
            plain: vec![0; Header::LENGTH + LARGEST],
            received: (0..RECEIVED).map(|_| vec![0; LARGEST]).collect(),
        };
        let is_set = |it: &AtomicBool| it.load(Ordering::Relaxed);
        while !is_set(&self.shared.is_ending) && !is_set(&self.shared.has_lost_device) {
            let (from_device, from_socket) = self.wait();
            let peers = self.shared.peers.load_full();
            if from_device {
                self.encrypt(&peers, &mut buffers);
            }
            if from_socket {
                self.decrypt(&peers, &mut buffers);
            }
        }
    }

    fn wait(&self) -> (bool, bool) {
        let (from_device, look) = if self.shared.is_reading.load(Ordering::Relaxed) {
            (PollFlags::POLLIN, LOOK)
        } else {
            (PollFlags::empty(), SHORT_LOOK)
        };
        let mut sources = [
            PollFd::new(self.device.as_fd(), from_device),
            PollFd::new(self.socket.as_fd(), PollFlags::POLLIN),
        ];
        // An interrupted call leaves no events.
        let _ = poll(&mut sources, PollTimeout::from(look));
        let [device, socket] = sources.map(|it| it.any().unwrap_or(false));
        (device, socket)
    }

    /// Sends what the kernel has routed to the device.
    fn encrypt(&self, peers: &PeerTable, buffers: &mut Buffers) {
        let Buffers { batch, plain, .. } = buffers;
        let mut done = 0;
        while done < TURN {
            let length = match (&self.device).read(plain) {
                Ok(length) => length,
                Err(error) => {
                    if error.raw_os_error() == Some(Errno::EBADFD as i32) {
                        self.shared.has_lost_device.store(true, Ordering::Relaxed);
                    }
                    break;
                }
            };
            done += length;
            let Some((header, packet)) = plain[..length].split_first_chunk_mut() else {
                break;
            };
            let Some(destination) = destination(packet).filter(|it| !it.is_multicast()) else {
                continue;
            };
            let Some(peer) = peers.at(&destination) else {
                self.shared.failures.no_peer.add(1);
                continue;
            };
            let Some(session) = peer.session() else {
                continue;
            };
            let (mut tunnel, endpoint) = (session.tunnel(), peer.endpoint());
            split(&Header::read(header), packet, |packet| {
                let result = tunnel.encapsulate(packet, batch.room());
                if let TunnResult::WriteToNetwork(packet) = result {
                    let length = packet.len();
                    batch.add(length, endpoint, |it| self.send(it));
                }
            });
        }
        batch.flush(|it| self.send(it));
    }

    fn send(&self, batch: &Batch) {
        let refused = self.socket.send_batch(batch);
        self.shared.failures.refused.add(refused);
    }

    /// Delivers what peers have sent.
    fn decrypt(&self, peers: &PeerTable, buffers: &mut Buffers) {
        let Buffers {
            merger,
            plain,
            received: buffers,
            ..
        } = buffers;
        let mut done = 0;
        while done < TURN {
            // Errors are answers to packets that this socket has sent: a peer's process is away.
            let all = self.socket.receive(buffers).unwrap_or_default();
            for (received, buffer) in all.iter().zip(&*buffers) {
                done += received.length;
                for datagram in buffer[..received.length].chunks(received.segment.max(1)) {
                    match self.decapsulate(peers, datagram, received.from, plain) {
                        Ok(Some(length)) => merger.add(&plain[..length], |it| self.write(it)),
                        Ok(None) => {}
                        Err(error) => self.count(&error),
                    }
                }
            }
            if all.len() < buffers.len() {
                break;
            }
        }
        merger.flush(|it| self.write(it));
    }

    /// Writes to the device.
    fn write(&self, packet: &[u8]) {
        if (&self.device).write(packet).is_err() {
            self.shared.failures.refused.add(1);
        }
    }

    /// Decrypts a packet of a peer; returns its length in `plain`, if it is for the device.
    fn decapsulate(
        &self,
        peers: &PeerTable,
        datagram: &[u8],
        from: SocketAddr,
        plain: &mut [u8],
    ) -> Result<Option<usize>, WireGuardError> {
        let packet = Tunn::parse_incoming_packet(datagram)?;
        let is_handshake = !matches!(packet, Packet::PacketData(_));
        if matches!(packet, Packet::HandshakeInit(_)) {
            // A handshake costs two multiplications on the curve, a wrong checksum nothing.
            self.verify(peers, datagram, from, plain)?;
        }
        let (peer, session) = peers
            .session_of(&packet)
            .ok_or(WireGuardError::WrongIndex)?;
        let mut tunnel = session.tunnel();
        match tunnel.decapsulate(Some(from.ip()), datagram, plain) {
            // When both nodes begin a handshake, one of the answers is for a state that has gone.
            TunnResult::Err(WireGuardError::InvalidAeadTag) if is_handshake => {
                return Err(WireGuardError::WrongIndex);
            }
            TunnResult::Err(error) => return Err(error),
            TunnResult::WriteToTunnelV6(packet, source) if source == peer.address => {
                peer.follow(from);
                return Ok(Some(packet.len()));
            }
            TunnResult::WriteToTunnelV6(..) | TunnResult::WriteToTunnelV4(..) => {
                self.shared.failures.wrong_source.add(1);
                return Ok(None);
            }
            TunnResult::WriteToNetwork(answer) => {
                self.answer(answer, from);
                if answer.first() == Some(&COOKIE) {
                    return Ok(None);
                }
            }
            // A keepalive.
            TunnResult::Done => {}
        }
        peer.follow(from);
        // Packets that have waited for the session.
        while let TunnResult::WriteToNetwork(packet) = tunnel.decapsulate(None, &[], plain) {
            self.answer(packet, from);
        }
        session.note(&tunnel);
        Ok(None)
    }

    /// Checks that a handshake is for one of this node's keys. Under load, peers must prove their address first.
    fn verify(
        &self,
        peers: &PeerTable,
        datagram: &[u8],
        from: SocketAddr,
        room: &mut [u8],
    ) -> Result<(), WireGuardError> {
        for identity in peers.identities() {
            let verified = identity
                .limiter
                .verify_packet(Some(from.ip()), datagram, room);
            match verified {
                Ok(_) => return Ok(()),
                Err(TunnResult::WriteToNetwork(cookie)) => {
                    self.answer(cookie, from);
                    return Err(WireGuardError::UnderLoad);
                }
                Err(_) => {}
            }
        }
        Err(WireGuardError::InvalidMac)
    }

    fn answer(&self, packet: &[u8], to: SocketAddr) {
        if self.socket.send(packet, to).is_err() {
            self.shared.failures.refused.add(1);
        }
    }

    fn count(&self, error: &WireGuardError) {
        let failures = &self.shared.failures;
        let counter = match error {
            WireGuardError::InvalidAeadTag | WireGuardError::InvalidMac => &failures.forged,
            WireGuardError::InvalidCounter
            | WireGuardError::DuplicateCounter
            | WireGuardError::WrongTai64nTimestamp => &failures.replayed,
            WireGuardError::WrongIndex
            | WireGuardError::WrongKey
            | WireGuardError::NoCurrentSession
            | WireGuardError::UnexpectedPacket
            | WireGuardError::ConnectionExpired => &failures.unknown,
            WireGuardError::DestinationBufferTooSmall
            | WireGuardError::IncorrectPacketLength
            | WireGuardError::WrongPacketType
            | WireGuardError::InvalidTai64nTimestamp
            | WireGuardError::InvalidPacket => &failures.malformed,
            WireGuardError::LockFailed | WireGuardError::UnderLoad => &failures.refused,
        };
        counter.add(1);
    }
}

fn destination(packet: &[u8]) -> Option<Ipv6Addr> {
    let is_v6 = packet.len() >= HEADER && packet[0] >> 4 == 6;
    let octets: &[u8; 16] = packet.get(DESTINATION..)?.first_chunk()?;
    is_v6.then(|| Ipv6Addr::from(*octets))
}

/// Does what is due for all peers: handshakes, new ones after failures, keepalives.
pub(crate) fn tick(shared: &Shared, socket: &TunnelSocket, room: &mut [u8]) {
    if shared.is_retiring.load(Ordering::Relaxed) {
        return;
    }
    let peers = shared.peers.load_full();
    for identity in peers.identities() {
        identity.limiter.reset_count();
    }
    for peer in peers.iter() {
        peer.revoke_former();
        for (number, session) in peer.sessions().enumerate() {
            let length = due(session, number == 0, room);
            if length.is_some_and(|it| socket.send(&room[..it], peer.endpoint()).is_err()) {
                shared.failures.refused.add(1);
            }
        }
    }
}

/// Writes the packet that a session has to send now, and returns its length. Only the newest session of a peer gets new
/// keys.
fn due(session: &Session, is_newest: bool, room: &mut [u8]) -> Option<usize> {
    let mut tunnel = session.tunnel();
    session.note(&tunnel);
    let has_keys = tunnel.time_since_last_handshake().is_some();
    if !is_newest && !has_keys {
        return None;
    }
    if let TunnResult::WriteToNetwork(packet) = tunnel.update_timers(room) {
        return Some(packet.len());
    }
    if has_keys {
        return None;
    }
    // Does nothing while a handshake is in progress.
    match tunnel.format_handshake_initiation(room, false) {
        TunnResult::WriteToNetwork(packet) => Some(packet.len()),
        TunnResult::Done
        | TunnResult::Err(_)
        | TunnResult::WriteToTunnelV4(..)
        | TunnResult::WriteToTunnelV6(..) => None,
    }
}
