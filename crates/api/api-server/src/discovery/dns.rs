//! The DNS server for hosts outside the cluster. `catalog::dns` computes the answers.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd as _;
use std::sync::Arc;
use std::time::Duration;

use api::{Catalog, CatalogAddresses};
use catalog::dns::{Index, Transport, View, Zones};
use model::Sources;
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt,
    sockopt,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::watch;
use tokio::task::{self, JoinSet};
use tokio::time::{sleep, timeout};

use super::feed;
use crate::ThisNode;

/// Open TCP connections; further ones are closed at once.
const CONNECTIONS: usize = 256;
/// Timeout for reading a query and writing its answer.
const IDLE: Duration = Duration::from_secs(10);
/// Backoff after the kernel has run out of resources.
const BACKOFF: Duration = Duration::from_millis(100);
/// Longest query; ordinary ones have less than 400 bytes.
const QUERY_BYTES: usize = 4096;
/// Room for the control message with the address that was asked.
const CONTROL_BYTES: usize = 64;

/// The UDP and TCP sockets of one address.
#[derive(Debug)]
pub struct Sockets {
    datagrams: UdpSocket,
    streams: TcpListener,
}

/// The settings of the server.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The zones.
    pub zones: Zones,
    /// The addresses of instances.
    pub addresses: CatalogAddresses,
    /// The clients besides those on loopback.
    pub clients: Sources,
}

struct Responder {
    settings: Settings,
    index: watch::Receiver<Option<Arc<Index>>>,
}

impl Sockets {
    /// Listens on an address.
    ///
    /// # Errors
    /// When the address is taken, or is none of this host.
    pub async fn bind(address: SocketAddr) -> io::Result<Self> {
        let datagrams = UdpSocket::bind(address).await?;
        match address {
            SocketAddr::V4(_) => setsockopt(&datagrams, sockopt::Ipv4PacketInfo, &true)?,
            // Also reports the addresses of IPv4 datagrams, as mapped ones.
            SocketAddr::V6(_) => setsockopt(&datagrams, sockopt::Ipv6RecvPacketInfo, &true)?,
        }
        let streams = TcpListener::bind(address).await?;
        Ok(Self { datagrams, streams })
    }
}

/// Answers queries until the future is dropped.
pub async fn serve(sockets: Sockets, node: ThisNode, settings: Settings) {
    let catalogs = feed::follow(&node, settings.addresses.clone());
    serve_catalogs(sockets, catalogs, settings).await;
}

async fn serve_catalogs(
    sockets: Sockets,
    catalogs: watch::Receiver<Option<Arc<Catalog>>>,
    settings: Settings,
) {
    let (indexes, index) = watch::channel(None);
    let responder = Arc::new(Responder { settings, index });
    tokio::join!(
        keep_index(catalogs, indexes),
        answer_datagrams(&sockets.datagrams, &responder),
        accept(&sockets.streams, &responder),
    );
}

/// Queries get the former index while the next one is built.
async fn keep_index(
    mut catalogs: watch::Receiver<Option<Arc<Catalog>>>,
    indexes: watch::Sender<Option<Arc<Index>>>,
) {
    loop {
        let catalog = catalogs.borrow_and_update().clone();
        let index = task::spawn_blocking(move || catalog.map(|it| Arc::new(Index::new(&it))));
        indexes.send_replace(index.await.ok().flatten());
        if catalogs.changed().await.is_err() {
            return;
        }
    }
}

impl Responder {
    fn admits(&self, client: IpAddr) -> bool {
        let client = client.to_canonical();
        client.is_loopback() || self.settings.clients.iter().any(|it| it.contains(client))
    }

    fn answer(&self, client: IpAddr, query: &[u8], transport: Transport) -> Option<Vec<u8>> {
        let index = self.index.borrow().clone();
        let view = match &index {
            _ if !self.admits(client) => View::Denied,
            Some(index) => View::Loaded(index),
            None => View::Unloaded,
        };
        let zones = &self.settings.zones;
        zones.answer(view, query, transport, fastrand::usize(..))
    }
}

async fn answer_datagrams(socket: &UdpSocket, responder: &Responder) {
    let mut buffer = vec![0; QUERY_BYTES];
    loop {
        let exchange = || answer_datagram(socket, responder, &mut buffer);
        match socket.async_io(Interest::READABLE, exchange).await {
            Ok(()) => task::consume_budget().await,
            Err(_) => sleep(BACKOFF).await,
        }
    }
}

/// Answers one query from the address that it was sent to. With a wildcard address the routes would
/// select the source, and clients discard answers from another one.
fn answer_datagram(socket: &UdpSocket, responder: &Responder, buffer: &mut [u8]) -> io::Result<()> {
    let (socket, flags) = (socket.as_raw_fd(), MsgFlags::MSG_DONTWAIT);
    let (mut slices, mut control) = ([IoSliceMut::new(buffer)], vec![0; CONTROL_BYTES]);
    let received = recvmsg::<SockaddrStorage>(socket, &mut slices, Some(&mut control), flags)?;
    let (length, client, mut asked) = (received.bytes, received.address, received.cmsgs()?.next());
    let reply = client.as_ref().and_then(ip_address);
    let reply = reply.and_then(|it| responder.answer(it, &buffer[..length], Transport::Datagram));
    let Some(reply) = reply else { return Ok(()) };
    // Without an interface the routes select one, which need not be that of the query.
    let source = match &mut asked {
        Some(ControlMessageOwned::Ipv4PacketInfo(info)) => {
            info.ipi_ifindex = 0;
            ControlMessage::Ipv4PacketInfo(info)
        }
        Some(ControlMessageOwned::Ipv6PacketInfo(info)) => {
            info.ipi6_ifindex = 0;
            ControlMessage::Ipv6PacketInfo(info)
        }
        Some(_) | None => return Ok(()),
    };
    // Clients repeat a query whose answer is lost.
    let reply = [IoSlice::new(&reply)];
    let _ = sendmsg(socket, &reply, &[source], flags, client.as_ref());
    Ok(())
}

fn ip_address(address: &SockaddrStorage) -> Option<IpAddr> {
    let v4 = address.as_sockaddr_in().map(|it| it.ip().into());
    v4.or_else(|| address.as_sockaddr_in6().map(|it| it.ip().into()))
}

async fn accept(listener: &TcpListener, responder: &Arc<Responder>) {
    let mut connections = JoinSet::new();
    loop {
        let Ok((stream, client)) = listener.accept().await else {
            sleep(BACKOFF).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        // Other clients must not use up the connections.
        if responder.admits(client.ip()) && connections.len() < CONNECTIONS {
            connections.spawn(converse(stream, client.ip(), Arc::clone(responder)));
        }
    }
}

async fn converse(mut stream: TcpStream, client: IpAddr, responder: Arc<Responder>) {
    while let Ok(Some(())) = timeout(IDLE, answer_stream(&mut stream, client, &responder)).await {}
}

/// Answers one query; `None` ends the connection. Messages follow their length (RFC 1035, 4.2.2).
async fn answer_stream(
    stream: &mut TcpStream,
    client: IpAddr,
    responder: &Responder,
) -> Option<()> {
    let length = usize::from(stream.read_u16().await.ok()?);
    let mut query = vec![0; Some(length).filter(|it| *it <= QUERY_BYTES)?];
    stream.read_exact(&mut query).await.ok()?;
    let reply = responder.answer(client, &query, Transport::Stream)?;
    let length = u16::try_from(reply.len()).ok()?.to_be_bytes();
    stream.write_all(&[&length[..], &reply].concat()).await.ok()
}

#[cfg(test)]
mod tests {
    use catalog::dns::{Datacenter, Zone};

    use super::*;

    const SERVFAIL: u8 = 2;

    #[tokio::test]
    async fn datagrams_are_answered_from_the_address_that_was_asked() {
        for wildcard in ["0.0.0.0:0", "[::]:0"] {
            let (port, _) = start(wildcard).await;
            let client = UdpSocket::bind("127.0.0.1:0").await.unwrap();
            let asked = SocketAddr::from(([127, 0, 0, 2], port));
            client.send_to(&query(), asked).await.unwrap();
            let mut reply = [0; 512];
            let received = timeout(IDLE, client.recv_from(&mut reply)).await;
            assert_eq!(received.unwrap().unwrap().1, asked, "{wildcard}");
            assert_eq!(reply[3], SERVFAIL);
        }
    }

    #[tokio::test]
    async fn connections_are_bounded_and_carry_several_queries() {
        let (_, port) = start("127.0.0.1:0").await;
        let mut open = Vec::new();
        for _ in 0..=CONNECTIONS {
            open.push(TcpStream::connect(("127.0.0.1", port)).await.unwrap());
        }
        assert!(!answers(&mut open[CONNECTIONS]).await);
        assert!(answers(&mut open[0]).await && answers(&mut open[0]).await);
        open[1].write_u16(u16::MAX).await.unwrap();
        assert!(!answers(&mut open[1]).await);
    }

    /// Returns the UDP and the TCP port of a server without a catalog.
    async fn start(address: &str) -> (u16, u16) {
        let sockets = Sockets::bind(address.parse().unwrap()).await.unwrap();
        let udp = sockets.datagrams.local_addr().unwrap().port();
        let tcp = sockets.streams.local_addr().unwrap().port();
        let settings = Settings {
            zones: Zones {
                zone: Zone::default(),
                datacenter: Datacenter::default(),
                ttl: 0,
                node: "n1".to_owned(),
            },
            addresses: CatalogAddresses::default(),
            clients: Sources::default(),
        };
        tokio::spawn(serve_catalogs(sockets, watch::channel(None).1, settings));
        (udp, tcp)
    }

    fn query() -> Vec<u8> {
        ::dns::question::query("web.service.consul", "A").unwrap()
    }

    async fn answers(stream: &mut TcpStream) -> bool {
        let exchange = async {
            stream.write_u16(query().len().try_into().unwrap()).await?;
            stream.write_all(&query()).await?;
            let mut reply = vec![0; stream.read_u16().await?.into()];
            stream.read_exact(&mut reply).await?;
            io::Result::Ok(reply[3] == SERVFAIL)
        };
        exchange.await.unwrap_or(false)
    }
}
