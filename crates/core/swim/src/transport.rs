//! memberlist's transport: one UDP socket for datagrams, and a TCP connection for each reliable exchange. Everything is
//! encrypted, so memberlist only parses data of members.

use std::borrow::Cow;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use gossip::Rng;
use memberlist::agnostic::RuntimeLite as _;
use memberlist::proto::Payload;
use memberlist::tokio::{TokioRuntime, TokioSocketAddrResolver};
use memberlist::transport::{
    Node, Packet, PacketProducer, PacketSubscriber, StreamProducer, StreamSubscriber, Transport,
    TransportError, packet_stream, promised_stream,
};
use tokio::net::{TcpListener, TcpSocket, UdpSocket};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::duplicate_filter::DuplicateFilter;
use crate::keys::random;
use crate::probes::{self, Signal};
use crate::refusal::Reason;
use crate::seal::OVERHEAD;
use crate::wire::Wire;

mod stream;

pub(crate) use stream::Connection;

/// Maximum size of a datagram on the wire: it fits a path of 1,280 bytes, in IPv6 too.
const MAX_DATAGRAM: usize = 1232;
/// Maximum size of memberlist's part of a datagram.
pub(crate) const MAX_PACKET: usize = MAX_DATAGRAM - OVERHEAD;
const _: () = assert!(
    gossip::limits::DATAGRAM + 16 <= MAX_PACKET,
    "the engine's datagrams have room, with memberlist's framing"
);
/// Capacity of the queue of received datagrams; more wait in the socket's buffer.
const PACKET_QUEUE: usize = 1024;
/// Size of the socket's buffer, where the kernel allows it.
const RECEIVE_BUFFER: usize = 4 << 20;
/// Maximum number of accepted connections.
const MAX_CONNECTIONS: usize = 512;

/// An error of the transport.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NetError {
    #[error(transparent)]
    Io(io::Error),
    /// The peer's message was refused.
    #[error("its answer is refused: {0}")]
    Refused(Reason),
    /// An error of memberlist.
    #[error("{0}")]
    Custom(Cow<'static, str>),
}

impl From<io::Error> for NetError {
    fn from(error: io::Error) -> Self {
        match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(stream::Refused(reason)) => Self::Refused(*reason),
            None => Self::Io(error),
        }
    }
}

impl From<Infallible> for NetError {
    fn from(never: Infallible) -> Self {
        match never {}
    }
}

impl TransportError for NetError {
    /// Always true: after other errors of a datagram, memberlist ends a probe without a suspicion. A local firewall
    /// that isolates a member causes such errors.
    fn is_remote_failure(&self) -> bool {
        true
    }

    fn custom(message: Cow<'static, str>) -> Self {
        Self::Custom(message)
    }
}

/// Parts of a transport.
#[derive(Debug)]
pub(crate) struct Options {
    pub(crate) node: Arc<str>,
    pub(crate) bind: SocketAddr,
    pub(crate) advertise: SocketAddr,
    pub(crate) wire: Arc<Wire>,
    pub(crate) datagrams: UdpSocket,
    pub(crate) connections: TcpListener,
    pub(crate) signals: mpsc::Sender<Signal>,
    /// Interval and fan-out of the rounds of updates about members.
    pub(crate) rounds: (Duration, usize),
}

/// The sockets of one node.
pub(crate) struct Net {
    node: Arc<str>,
    bind: SocketAddr,
    advertise: SocketAddr,
    wire: Arc<Wire>,
    signals: mpsc::Sender<Signal>,
    packets: PacketSubscriber<SocketAddr, Instant>,
    streams: StreamSubscriber<SocketAddr, Connection>,
    /// Ended by `shutdown`, which memberlist calls through a shared reference.
    tasks: Mutex<Vec<JoinHandle<()>>>,
}

/// Opens the sockets of a node.
pub(crate) fn bind(address: SocketAddr) -> io::Result<(UdpSocket, TcpListener)> {
    let socket = std::net::UdpSocket::bind(address)?;
    socket.set_nonblocking(true)?;
    // The node works with a smaller buffer, too.
    let _ = socket2::SockRef::from(&socket).set_recv_buffer_size(RECEIVE_BUFFER);
    let listener = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4(),
        SocketAddr::V6(_) => TcpSocket::new_v6(),
    }?;
    listener.set_reuseaddr(true)?;
    socket2::SockRef::from(&listener).set_tcp_mss(model::CONTROL_SEGMENT)?;
    listener.bind(address)?;
    Ok((UdpSocket::from_std(socket)?, listener.listen(1024)?))
}

impl Transport for Net {
    type Error = NetError;
    type Id = Arc<str>;
    type Address = SocketAddr;
    type ResolvedAddress = SocketAddr;
    type Resolver = TokioSocketAddrResolver;
    type Connection = Connection;
    type Runtime = TokioRuntime;
    type Options = Options;

    async fn new(options: Options) -> Result<Self, NetError> {
        let (packet_tx, packets) = packet_stream::<Self>(PACKET_QUEUE);
        let (stream_tx, streams) = promised_stream::<Self>();
        let datagrams = Arc::new(options.datagrams);
        options.wire.socket.store(Some(datagrams.clone()));
        options.wire.connect(stream_tx.clone(), packet_tx.clone());
        let own = Node::new(options.node.clone(), options.advertise);
        let tasks = vec![
            tokio::spawn(receive(
                datagrams,
                options.wire.clone(),
                packet_tx,
                options.signals.clone(),
            )),
            tokio::spawn(broadcast(options.wire.clone(), own, options.rounds)),
            tokio::spawn(accept(options.connections, options.wire.clone(), stream_tx)),
        ];
        Ok(Self {
            node: options.node,
            bind: options.bind,
            advertise: options.advertise,
            wire: options.wire,
            signals: options.signals,
            packets,
            streams,
            tasks: Mutex::new(tasks),
        })
    }

    async fn resolve(&self, address: &SocketAddr) -> Result<SocketAddr, NetError> {
        Ok(*address)
    }

    fn local_id(&self) -> &Arc<str> {
        &self.node
    }

    fn local_address(&self) -> &SocketAddr {
        &self.bind
    }

    fn advertise_address(&self) -> &SocketAddr {
        &self.advertise
    }

    fn max_packet_size(&self) -> usize {
        MAX_PACKET
    }

    fn header_overhead(&self) -> usize {
        0
    }

    fn blocked_address(&self, _address: &SocketAddr) -> Result<(), NetError> {
        Ok(())
    }

    async fn send_to(
        &self,
        to: &SocketAddr,
        packet: Payload,
    ) -> Result<(usize, Instant), NetError> {
        let socket = self.wire.socket.load_full().ok_or_else(ended)?;
        let sent = Instant::now();
        for doubt in probes::doubts(packet.as_slice(), &self.node) {
            // memberlist sends each suspicion several times.
            let _ = self.signals.try_send(doubt);
        }
        if self.wire.broadcasts.inspect(packet.as_slice()) {
            for datagram in self.wire.datagrams(*to, packet.as_slice()) {
                socket.send_to(&datagram, to).await?;
            }
        }
        Ok((packet.as_slice().len(), sent))
    }

    async fn open(&self, to: &SocketAddr, deadline: Instant) -> Result<Connection, NetError> {
        let connect = async {
            if self.wire.separates(to.ip()) {
                std::future::pending::<()>().await;
            }
            let socket = match to {
                SocketAddr::V4(_) => TcpSocket::new_v4(),
                SocketAddr::V6(_) => TcpSocket::new_v6(),
            }?;
            if !self.bind.ip().is_unspecified() {
                // So that the peer sees, and counts, this member's address.
                socket.bind(SocketAddr::new(self.bind.ip(), 0))?;
            }
            socket.connect(*to).await
        };
        let stream = TokioRuntime::timeout_at(deadline, connect)
            .await
            .map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
        let key = self.wire.key_of(*to);
        Ok(Connection::opened(stream, to.ip(), self.wire.clone(), key))
    }

    fn packet(&self) -> PacketSubscriber<SocketAddr, Instant> {
        self.packets.clone()
    }

    fn stream(&self) -> StreamSubscriber<SocketAddr, Connection> {
        self.streams.clone()
    }

    fn packet_reliable(&self) -> bool {
        // The authentication tag is a better checksum than any of memberlist.
        true
    }

    fn packet_secure(&self) -> bool {
        true
    }

    fn stream_secure(&self) -> bool {
        true
    }

    async fn shutdown(&self) -> Result<(), NetError> {
        self.wire.socket.store(None);
        let tasks = {
            let mut tasks = self.tasks.lock().unwrap_or_else(PoisonError::into_inner);
            std::mem::take(&mut *tasks)
        };
        for task in tasks {
            task.abort();
            // The sockets are closed when the transport is dropped, not before.
            let _ = task.await;
        }
        Ok(())
    }
}

fn ended() -> io::Error {
    io::Error::new(io::ErrorKind::NotConnected, "the node has ended")
}

/// Sends memberlist's updates about members.
async fn broadcast(wire: Arc<Wire>, own: Node<Arc<str>, SocketAddr>, rounds: (Duration, usize)) {
    let rng = Rng::new(u64::from_be_bytes(random()));
    let deliver = |from, message| wire.deliver(from, message);
    wire.broadcasts.run(own, rounds, rng, deliver).await;
}

/// Passes datagrams of members to memberlist, and their probes and answers to the detector.
async fn receive(
    socket: Arc<UdpSocket>,
    wire: Arc<Wire>,
    packets: PacketProducer<SocketAddr, Instant>,
    signals: mpsc::Sender<Signal>,
) {
    let mut buffer = vec![0; 1 << 16];
    let mut duplicates = DuplicateFilter::new(std::time::Instant::now());
    loop {
        let (length, from) = match socket.recv_from(&mut buffer).await {
            Ok(received) => received,
            Err(error) => {
                tracing::debug!(%error, "receive a gossip datagram");
                // An error of an earlier datagram; the socket still works.
                tokio::task::yield_now().await;
                continue;
            }
        };
        let received = Instant::now();
        let message = wire.open_datagram(from, &buffer[..length]);
        let Some(message) = message.and_then(|message| duplicates.filter(message, received.into()))
        else {
            continue;
        };
        if let Some((signal, is_needed)) = probes::read(&message) {
            if signals.try_send(signal).is_err() {
                wire.traffic.passed_over();
            }
            if !is_needed {
                continue;
            }
        }
        wire.broadcasts.inspect(&message);
        let packet = Packet::new(from, received, message.into());
        if packets.send(packet).await.is_err() {
            return;
        }
    }
}

/// Passes connections of other members to memberlist.
async fn accept(
    listener: TcpListener,
    wire: Arc<Wire>,
    streams: StreamProducer<SocketAddr, Connection>,
) {
    let room = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let (stream, from) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "accept a gossip connection");
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            }
        };
        if wire.separates(from.ip()) {
            continue;
        }
        let Ok(permit) = room.clone().try_acquire_owned() else {
            wire.refusals
                .count(Reason::Overrun, from.ip(), &"a connection");
            continue;
        };
        let connection = Connection::accepted(stream, from.ip(), wire.clone(), permit);
        if streams.send(from, connection).await.is_err() {
            return;
        }
    }
}

impl std::fmt::Debug for Net {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Net")
            .field("node", &self.node)
            .field("bind", &self.bind)
            .finish_non_exhaustive()
    }
}
