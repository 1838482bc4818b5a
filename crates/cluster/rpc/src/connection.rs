//! Opens connections to managers.

use std::sync::Arc;
use std::time::Duration;

use formats::Format;
use model::spec::Role;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::certificate::{Certificate, unit};
use crate::error::Error;
use crate::frames::{self, FrameReader, FrameWriter};
use crate::message::Greeting;
use crate::service::Service;
use crate::tls::{Current, Stream};

/// Timeout for opening a connection, on each side.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout for the TCP connection: after that another manager is tried.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Opens a service of a manager in one of the formats, with this node's certificate.
pub(crate) async fn open(
    address: &str,
    current: &Current,
    (service, formats): (Service, impl IntoIterator<Item = Format>),
) -> Result<(FrameReader, FrameWriter), Error> {
    let opening = async {
        let stream = dial(address, &current.client, (service, formats)).await?;
        let peer = peer(&stream).ok_or(Error::Malformed)?.identity;
        if peer.cluster != current.identity.cluster {
            return Err(Error::OtherCluster);
        }
        wait_for_greeting(stream).await
    };
    timeout(TIMEOUT, opening).await?
}

/// Connects to a manager, which has not checked this node's certificate yet.
pub(crate) async fn dial(
    address: &str,
    config: &ClientConfig,
    (service, formats): (Service, impl IntoIterator<Item = Format>),
) -> Result<Stream, Error> {
    let tcp = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await??;
    tcp.set_nodelay(true)?;
    let mut config = config.clone();
    let names = formats.into_iter().map(|format| service.name(format));
    config.alpn_protocols = names.collect();
    let name = ServerName::try_from(unit(Role::Manager)).expect("it is a name");
    let stream = TlsConnector::from(Arc::new(config)).connect(name, crate::tls::unbuffered(tcp));
    Ok(stream.await?.into())
}

/// Waits for the manager's [`Greeting`]. The client sends nothing before: a TLS alert would be lost with data that the
/// manager does not read.
pub(crate) async fn wait_for_greeting(stream: Stream) -> Result<(FrameReader, FrameWriter), Error> {
    let (service, format) = agreed(&stream).ok_or(Error::Version)?;
    let (mut reader, writer) = frames::split(stream, format, service.limit());
    reader.next::<Greeting>().await??;
    Ok((reader, writer))
}

/// The agreed service and format.
pub(crate) fn agreed(stream: &Stream) -> Option<(Service, Format)> {
    let (_, tls) = stream.get_ref();
    Service::of(tls.alpn_protocol()?)
}

/// The peer's certificate, if it has one.
pub(crate) fn peer(stream: &Stream) -> Option<Certificate> {
    let (_, tls) = stream.get_ref();
    let certificate = tls.peer_certificates()?.first()?;
    Certificate::read(certificate.clone().into_owned()).ok()
}
