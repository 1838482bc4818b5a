//! Server of a manager for other nodes.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use control::Origin;
use formats::Format;
use model::Id;
use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tracing::{debug, warn};

use crate::blobs::{self, BlobPart, BlobQuery};
use crate::certificate::Identity;
use crate::connection::{TIMEOUT, agreed, peer};
use crate::credentials::Chain;
use crate::error::{Denied, Error};
use crate::frames::{self, FrameReader, FrameWriter};
use crate::join::{Applicant, Candidate};
use crate::message::Application;
use crate::quota::Quotas;
use crate::service::Service;
use crate::session::{
    FromManager, FromNode, MessageReceiver, MessageSender, NODE_TIMEOUT, Session,
};
use crate::task_logs::{self, LogEvent, LogQuery};
use crate::tls::{Current, Stream, Tls};
use crate::tunnel::{self, Tunnel};

/// Timeout for the next request on a connection to the log.
const IDLE: Duration = Duration::from_secs(60);
/// Delay after a failed accept(2): the process may have too many open files until other connections end.
const PAUSE: Duration = Duration::from_millis(100);
/// Most addresses that are logged for a wrong release. Such clients have not shown a certificate.
const MAX_REFUSED: usize = 1024;

/// Answers of a manager. The server has checked the permissions of each client.
pub trait Services: Send + Sync + 'static {
    /// The cluster's format. Nodes that do not know it are refused.
    fn format(&self) -> Format;

    /// Whether a node belongs to the cluster: its certificate is valid for longer than its membership.
    fn knows(&self, node: &Identity) -> bool;

    /// Whether this manager may have missed a join. It then refuses an unknown node without saying that it was removed.
    fn may_be_behind(&self) -> bool {
        false
    }

    /// Whether a node is a manager. A manager without a leader accepts all: its state may be behind.
    fn is_manager(&self, node: &Identity) -> bool;

    /// Answers a request of another manager's log, in the same format.
    fn log(
        &self,
        node: Identity,
        format: Format,
        request: Vec<u8>,
    ) -> impl Future<Output = Vec<u8>> + Send;

    /// Issues a certificate with [`RootCa::issue`](crate::RootCa::issue), followed by the cross-signed certificate of a
    /// new CA.
    fn certificate(
        &self,
        applicant: Applicant,
        request: Vec<u8>,
    ) -> impl Future<Output = Result<Chain, Denied>> + Send;

    /// Exchanges messages with a node until one side closes the session.
    fn session(
        &self,
        node: Identity,
        origin: Origin,
        session: Session<FromManager, FromNode>,
    ) -> impl Future<Output = ()> + Send;

    /// Answers a manager's query for logs.
    fn send_logs(
        &self,
        node: Identity,
        query: LogQuery,
        sender: MessageSender<LogEvent>,
    ) -> impl Future<Output = ()> + Send;

    /// Receives a node's answer to a [`LogRequest`](crate::LogRequest).
    fn receive_logs(
        &self,
        node: Identity,
        request: u64,
        receiver: MessageReceiver<LogEvent>,
    ) -> impl Future<Output = ()> + Send;

    /// Answers a node's query for a part of an image.
    fn send_blob(
        &self,
        node: Identity,
        query: BlobQuery,
        sender: MessageSender<BlobPart>,
    ) -> impl Future<Output = ()> + Send;

    /// Receives a node's answer to a [`BlobRequest`](crate::BlobRequest).
    fn receive_blob(
        &self,
        node: Identity,
        request: u64,
        receiver: MessageReceiver<BlobPart>,
    ) -> impl Future<Output = ()> + Send;

    /// Connects a manager with the API of a node.
    fn open_tunnel(
        &self,
        from: Identity,
        to: Id,
        tunnel: Tunnel,
    ) -> impl Future<Output = ()> + Send;

    /// Receives a node's answer to an [`OpenTunnel`](FromManager::OpenTunnel).
    fn accept_tunnel(
        &self,
        node: Identity,
        request: u64,
        tunnel: Tunnel,
    ) -> impl Future<Output = ()> + Send;

    /// Connects a node with the part of this manager's API that it may use.
    fn serve_api(&self, node: Identity, tunnel: Tunnel) -> impl Future<Output = ()> + Send;
}

/// Accepts connections. When this is dropped, all connections are closed.
pub async fn serve(listener: TcpListener, tls: Tls, services: Arc<impl Services>) {
    let mut connections = JoinSet::new();
    let quotas = Quotas::default();
    // A node with a wrong release keeps trying, but is logged once.
    let mut refused = BTreeSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((tcp, from)) => {
                    let (current, services) = (tls.current(), services.clone());
                    let quotas = quotas.clone();
                    connections.spawn(async move {
                        let ended = handle_connection(tcp, from.ip(), &current, &quotas, &*services).await;
                        if let Err(error) = &ended {
                            debug!(%from, %error, "a connection was closed");
                        }
                        matches!(ended, Err(Error::Version)).then_some(from.ip().to_canonical())
                    });
                }
                Err(error) => {
                    warn!(%error, "accept a connection");
                    sleep(PAUSE).await;
                }
            },
            Some(ended) = connections.join_next() => {
                if let Ok(Some(from)) = ended && refused.len() < MAX_REFUSED && refused.insert(from) {
                    warn!(%from, error = %Error::Version, "a node is refused");
                }
            }
        }
    }
}

async fn handle_connection(
    tcp: TcpStream,
    address: IpAddr,
    current: &Current,
    quotas: &Quotas,
    services: &impl Services,
) -> Result<(), Error> {
    tcp.set_nodelay(true)?;
    let mut config = ServerConfig::clone(&current.server);
    config.alpn_protocols = Service::names(services.format());
    let accepting = TlsAcceptor::from(Arc::new(config)).accept(crate::tls::unbuffered(tcp));
    let stream = Stream::from(timeout(TIMEOUT, accepting).await??);
    let (service, format) = agreed(&stream).ok_or(Error::Version)?;
    let certificate = peer(&stream);
    let node = certificate.as_ref().map(|it| it.identity);
    let (mut reader, mut writer) = frames::split(stream, format, service.question_limit());
    let admitted = admit(service, node.as_ref(), current, services);
    let quota = node.map(|it| quotas.connect(it.node)).transpose();
    let admitted = admitted.and(quota.as_ref().map(drop).map_err(|it| it.clone()));
    if let (Service::Session, Ok(Some(quota))) = (service, &quota) {
        reader.limit_rate(quota.clone());
    }
    writer.send(&admitted).await?;
    match (service, certificate) {
        _ if admitted.is_err() => writer.close().await,
        (Service::Certificate, _) => issue_certificate(node, (reader, writer), services).await?,
        (Service::Log, Some(certificate)) => {
            let node = certificate.identity;
            answer((format, node), (reader, writer), services).await?;
        }
        (Service::Session, Some(certificate)) => {
            let session = Session::new((reader, writer), NODE_TIMEOUT);
            let origin = Origin {
                address: address.to_canonical(),
                authority: certificate.issuer,
            };
            services
                .session(certificate.identity, origin, session)
                .await;
        }
        (Service::TaskLogs, Some(certificate)) => {
            task_logs::serve(certificate.identity, (reader, writer), services).await?;
        }
        (Service::Blobs, Some(certificate)) => {
            blobs::serve(certificate.identity, (reader, writer), services).await?;
        }
        (Service::Tunnels, Some(certificate)) => {
            tunnel::serve(certificate.identity, (reader, writer), services).await?;
        }
        (Service::Api, Some(certificate)) => {
            let tunnel = Session::new((reader, writer), NODE_TIMEOUT);
            services.serve_api(certificate.identity, tunnel).await;
        }
        (_, None) => {}
    }
    Ok(())
}

fn admit(
    service: Service,
    node: Option<&Identity>,
    current: &Current,
    services: &impl Services,
) -> Result<(), Denied> {
    let belongs = |node: &Identity| {
        let is_known = match service {
            Service::Log => services.is_manager(node),
            Service::Certificate
            | Service::Session
            | Service::TaskLogs
            | Service::Blobs
            | Service::Tunnels
            | Service::Api => services.knows(node),
        };
        node.cluster == current.identity.cluster && is_known
    };
    service.admits(node.map(|node| node.role))?;
    match node {
        Some(node) if belongs(node) => Ok(()),
        Some(_) if services.may_be_behind() => Err(Denied::Unavailable),
        Some(_) => Err(Denied::Removed),
        None => Ok(()),
    }
}

async fn issue_certificate(
    node: Option<Identity>,
    (mut reader, mut writer): (FrameReader, FrameWriter),
    services: &impl Services,
) -> Result<(), Error> {
    let application = timeout(TIMEOUT, reader.next::<Application>()).await??;
    let Application {
        secret,
        request,
        availability,
        end,
    } = application;
    let joining = secret.map(|secret| Applicant::Joining(secret, Candidate { availability, end }));
    let answer = match joining.or(node.map(Applicant::Node)) {
        Some(applicant) => services.certificate(applicant, request).await,
        None => Err(Denied::Role),
    };
    writer.send(&answer).await?;
    writer.close().await;
    Ok(())
}

/// Answers requests of a log until its node is demoted: the certificate names the old role for up to 90 days.
async fn answer(
    (format, node): (Format, Identity),
    (mut reader, mut writer): (FrameReader, FrameWriter),
    services: &impl Services,
) -> Result<(), Error> {
    loop {
        let request = timeout(IDLE, reader.bytes()).await??;
        if !services.is_manager(&node) {
            return Err(Denied::Removed.into());
        }
        writer
            .bytes(services.log(node, format, request).await)
            .await?;
    }
}
