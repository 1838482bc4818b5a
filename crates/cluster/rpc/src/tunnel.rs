//! Byte streams from a manager to any node, by the leader: nodes do not reach each other's API.
//!
//! ```text
//! manager ── TunnelPurpose::Open(node) ──► leader ── FromManager::OpenTunnel, by its session ──► node
//!         ◄────── TunnelPart ────────►            ◄── TunnelPart, on a connection of its own ──►
//! ```

use std::time::Duration;

use bytes::Bytes;
use formats::Format;
use model::Id;
use model::spec::Role;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, split};
use tokio::time::{sleep, timeout};

use crate::certificate::Identity;
use crate::connection::{TIMEOUT, open};
use crate::error::{Denied, Error};
use crate::frames::{FrameReader, FrameWriter};
use crate::server::Services;
use crate::service::Service;
use crate::session::{MessageReceiver, MessageSender, NODE_TIMEOUT, Session};
use crate::tls::Tls;

/// Time after which a silent end sends an empty part: the other one sees that it is there.
const KEEPALIVE: Duration = Duration::from_secs(5);
/// Most bytes of a part.
const PART: usize = 64 << 10;
/// The same for files. It is above the limit of [`Service::Api`].
const LARGE_PART: usize = 256 << 10;

/// A part of one direction of a tunnel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TunnelPart {
    /// The next bytes; none at the beginning, and while there is nothing to send.
    Data(Bytes),
    /// This direction ends; the other one may go on.
    End,
}

/// Both directions of a tunnel.
pub type Tunnel = Session<TunnelPart, TunnelPart>;

/// Purpose of a connection, its first message.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TunnelPurpose {
    /// A manager wants to reach this node.
    Open(Id),
    /// A node answers the [`OpenTunnel`](crate::FromManager::OpenTunnel) of this number.
    Accept(u64),
}

/// Opens a tunnel to a node. Only managers may.
///
/// # Errors
/// When the leader or the node is unreachable.
pub async fn open_tunnel(address: &str, tls: &Tls, node: Id) -> Result<Tunnel, Error> {
    let mut tunnel = connect(address, tls, &TunnelPurpose::Open(node)).await?;
    // The node answers with an empty part.
    timeout(TIMEOUT, tunnel.receiver.next()).await??;
    Ok(tunnel)
}

/// Accepts the tunnel of an [`OpenTunnel`](crate::FromManager::OpenTunnel).
///
/// # Errors
/// When the leader is unreachable.
pub async fn accept_tunnel(address: &str, tls: &Tls, request: u64) -> Result<Tunnel, Error> {
    let mut tunnel = connect(address, tls, &TunnelPurpose::Accept(request)).await?;
    let greeting = TunnelPart::Data(Bytes::new());
    tunnel.sender.send(&greeting).await?;
    Ok(tunnel)
}

/// Opens a tunnel to a manager's API. Every node may; the manager limits its operations.
///
/// # Errors
/// When the manager is unreachable.
pub async fn open_api(address: &str, tls: &Tls) -> Result<Tunnel, Error> {
    let frames = open(address, &tls.current(), (Service::Api, Format::spoken())).await?;
    Ok(Session::new(frames, NODE_TIMEOUT))
}

async fn connect(address: &str, tls: &Tls, purpose: &TunnelPurpose) -> Result<Tunnel, Error> {
    Session::relayed((address, tls), Service::Tunnels, purpose).await
}

/// Serves a connection on a manager.
pub(crate) async fn serve(
    node: Identity,
    (mut reader, writer): (FrameReader, FrameWriter),
    services: &impl Services,
) -> Result<(), Error> {
    let purpose = timeout(TIMEOUT, reader.next()).await??;
    reader.set_limit(Service::Tunnels.limit());
    let tunnel = Session::new((reader, writer), NODE_TIMEOUT);
    match purpose {
        // Whoever reaches a node's API controls it.
        TunnelPurpose::Open(to) => {
            if node.role != Role::Manager || !services.is_manager(&node) {
                return Err(Denied::Role.into());
            }
            services.open_tunnel(node, to, tunnel).await;
        }
        TunnelPurpose::Accept(request) => services.accept_tunnel(node, request, tunnel).await,
    }
    Ok(())
}

impl Tunnel {
    /// Connects the tunnel with a local stream until both directions have ended.
    ///
    /// # Errors
    /// When one side breaks off.
    pub async fn join(self, stream: impl AsyncRead + AsyncWrite + Send) -> Result<(), Error> {
        self.join_in_parts(stream, PART).await
    }

    /// As [`Self::join`], for the side of a move that sends the files.
    ///
    /// # Errors
    /// When one side breaks off.
    pub async fn send_files(self, stream: impl AsyncRead + AsyncWrite + Send) -> Result<(), Error> {
        self.join_in_parts(stream, LARGE_PART).await
    }

    async fn join_in_parts(
        self,
        stream: impl AsyncRead + AsyncWrite + Send,
        size: usize,
    ) -> Result<(), Error> {
        let Self {
            mut sender,
            mut receiver,
        } = self;
        let (mut from, mut to) = split(stream);
        let sending = async {
            let mut buffer = vec![0; size];
            loop {
                let count = tokio::select! {
                    count = from.read(&mut buffer) => count?,
                    () = sleep(KEEPALIVE) => {
                        sender.send(&TunnelPart::Data(Bytes::new())).await?;
                        continue;
                    }
                };
                if count == 0 {
                    return sender.send(&TunnelPart::End).await;
                }
                let part = Bytes::copy_from_slice(&buffer[..count]);
                sender.send(&TunnelPart::Data(part)).await?;
            }
        };
        let receiving = async {
            while let TunnelPart::Data(part) = receiver.next().await? {
                to.write_all(&part).await?;
            }
            Ok(to.shutdown().await?)
        };
        tokio::try_join!(sending, receiving)?;
        Ok(())
    }

    /// Connects two tunnels until both directions have ended.
    ///
    /// # Errors
    /// When one side breaks off.
    pub async fn relay(self, other: Self) -> Result<(), Error> {
        tokio::try_join!(
            forward(self.receiver, other.sender),
            forward(other.receiver, self.sender)
        )?;
        Ok(())
    }
}

async fn forward(
    mut from: MessageReceiver<TunnelPart>,
    mut to: MessageSender<TunnelPart>,
) -> Result<(), Error> {
    loop {
        let part = from.next().await?;
        to.send(&part).await?;
        if part == TunnelPart::End {
            return Ok(());
        }
    }
}
